import assert from "node:assert/strict";
import { createSecretMasker } from "../../../../lib/adapters/reasons/mask.ts";

const maskWith = (value: string) => createSecretMasker([JSON.stringify({ name: "web_service", value })]);

Deno.test("masking keeps Envoy's words, field names and types that also occur in a value", () => {
  const cases = [
    ["./lds.resources.listeners.yaml", "static_resources.listeners is invalid"],
    ["the unknown cluster page", "route: unknown cluster 'web_service'"],
    ["cluster", "cluster manager: duplicate cluster 'web_service'"],
    ["web_service.internal", "route: unknown cluster 'web_service'"],
    ["ccessLogConfig!", "AccessLogConfig is invalid"],
    ["https://www.googleapis.com/envoy", "could not find @type 'type.googleapis.com/envoy.a.B'"],
  ] as const;
  for (const [value, message] of cases) assert.equal(maskWith(value)(message), message);
});

Deno.test("masking hides an ordinary word where Envoy prints a value", () => {
  assert.equal(maskWith("secret")("Duplicate key: secret"), "Duplicate key: ***");
  assert.equal(maskWith("a:secret")("invalid key 'secret' in list"), "invalid key '***' in list");
  assert.equal(maskWith("my secret key")("key my secret key is invalid"), "key *** is invalid");
  assert.equal(maskWith("user:hunter")("key hunter is invalid"), "key *** is invalid");
  assert.equal(maskWith("web_service:hunter2")("bad web_service:hunter2"), "bad ***");
});

Deno.test("masking an unparsable file hides its values and keeps Envoy's words", () => {
  const mask = createSecretMasker([`static_resources: {listeners: [{key: ab12, b: "aHVudGVyMiE=" # duplicate cluster`]);
  assert.equal(
    mask("duplicate cluster in static_resources.listeners"),
    "duplicate cluster in static_resources.listeners",
  );
  assert.equal(mask("bad key ab12 or hunter2!"), "bad key *** or ***");
});
