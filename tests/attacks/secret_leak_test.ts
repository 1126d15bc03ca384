/**
 * Refusal messages must not leak secrets from the bootstrap to read-only API users.
 *
 * @module
 */
import assert from "node:assert/strict";
import { EnvoyChecks } from "../../lib/adapters/preflight/checks.ts";
import { parseBootstrap } from "../../lib/adapters/preflight/bootstrap.ts";
import { UNMASKED_FIELDS } from "../../lib/adapters/reasons/mask.ts";
import { bootstrap } from "../support/envoy/bootstrap.ts";
import { envoyPath } from "../support/envoy/envoys.ts";
import type { Json } from "../support/envoy/listeners.ts";
import { tempDir } from "../support/tempdir.ts";

const API = "type.googleapis.com/envoy.extensions.filters.http";

/** Returns a bootstrap with a string in each kind of field that Envoy quotes in error messages. */
function buildBootstrapWithManyStrings(): Json {
  const made = bootstrap({ adminPort: 9901, listenPort: 8080, upstreamPort: 8081, tcpProxyPort: 8082 });
  made.node.metadata = { token: "metadata-value" };
  const manager = made.static_resources.listeners[0].filter_chains[0].filters[0].typed_config;
  manager.access_log = [{
    name: "envoy.access_loggers.stdout",
    typed_config: {
      "@type": "type.googleapis.com/envoy.extensions.access_loggers.stream.v3.StdoutAccessLog",
      log_format: { text_format_source: { inline_string: "a line" } },
    },
  }];
  manager.http_filters.unshift(
    buildHttpFilter("api_key_auth", "ApiKeyAuth", {
      credentials: [{ key: "the-first-key", client: "one" }, { key: "another-key", client: "two" }],
      key_sources: [{ header: "x-api-key" }],
    }),
    buildHttpFilter("basic_auth", "BasicAuth", { users: { inline_string: "user:{SHA}t5eWCs7FL+tEjUiUtQX6IfPSaTc=" } }),
    buildHttpFilter("lua", "Lua", { default_source_code: { inline_string: "function envoy_on_request(handle) end" } }),
  );
  return made;
}

function buildHttpFilter(name: string, type: string, config: Json): Json {
  return { name, typed_config: { "@type": `${API}.${name}.v3.${type}`, ...config } };
}

/** Yields a setter for each string field that could hold a secret, which excludes `UNMASKED_FIELDS`. */
function* stringFieldSetters(tree: Json, field = ""): Generator<(value: string) => void> {
  for (const [key, value] of Object.entries(tree)) {
    const name = Array.isArray(tree) ? field : key;
    if (typeof value === "object" && value !== null) yield* stringFieldSetters(value, name);
    else if (typeof value === "string" && !UNMASKED_FIELDS.has(name)) yield (secret) => void (tree[key] = secret);
  }
}

function randomSecret(): string {
  return [...crypto.getRandomValues(new Uint8Array(18))].map((byte) => (byte % 36).toString(36)).join("");
}

const SHAPES = [
  (secret: string) => `Bearer ${secret}%BAD(`,
  (secret: string) => `${secret}"}\n'${secret}`,
  (secret: string) => secret,
];

Deno.test("validation errors never contain a secret from any string field of the bootstrap", async () => {
  await using dir = tempDir();
  const checks = new EnvoyChecks();
  const count = [...stringFieldSetters(buildBootstrapWithManyStrings())].length;
  assert.ok(count > 20, `${count} fields`);
  const cases = Array.from({ length: count }, (_, field) => SHAPES.map((shape) => ({ field, shape }))).flat();
  // Special case: for duplicate API keys, Envoy's error message quotes the key.
  const doubled = { field: -1, shape: SHAPES[2]! };
  let refusals = 0;
  const checkCase = async ({ field, shape }: typeof doubled, i: number) => {
    const secret = randomSecret();
    const made = buildBootstrapWithManyStrings();
    if (field >= 0) [...stringFieldSetters(made)][field]!(shape(secret));
    else {
      const manager = made.static_resources.listeners[0].filter_chains[0].filters[0].typed_config;
      const [keys] = manager.http_filters;
      for (const credential of keys.typed_config.credentials) credential.key = secret;
    }
    const text = JSON.stringify(made);
    const plan = {
      bootstrap: String(i),
      binary: "",
      bootstrapPath: dir.write(`${i}.json`, text),
      binaryPath: envoyPath(),
    } as const;
    const flags = { baseId: 0, concurrency: 1, drainTimeMs: 1_000, parentShutdownTimeMs: 2_000, userArgs: [] };
    const { refusal } = await checks.validate(plan, flags, "", AbortSignal.timeout(60_000));
    if (refusal !== undefined) refusals++;
    assertNoSecretFragmentInMessage(refusal?.detail ?? "", secret);
    if (field < 0) assert.match(refusal?.detail ?? "", /[Dd]uplicate/);
  };
  const waiting = [doubled, ...cases].entries();
  await Promise.all(Array.from({ length: 4 }, async () => {
    for (const [i, item] of waiting) await checkCase(item, i);
  }));
  assert.ok(refusals > count / 2, `only ${refusals} bootstraps were rejected`);
});

Deno.test("a bootstrap parse error does not quote the offending text", () => {
  for (const name of ["envoy.json", "envoy.yaml"]) {
    const secret = randomSecret();
    for (
      const text of [`{"key": "${secret}" ${secret}}`, `{"key": ${secret}`, `key: *${secret}\n`, `a: "${secret}\\q"`]
    ) {
      const read = parseBootstrap(text, name);
      assertNoSecretFragmentInMessage(read.kind === "unparsed" ? read.problem : "", secret);
    }
  }
});

/** Asserts that the message contains no six-character substring of the secret. */
function assertNoSecretFragmentInMessage(message: string, secret: string): void {
  for (let at = 0; at + 6 <= secret.length; at++) {
    assert.ok(!message.includes(secret.slice(at, at + 6)), `the secret ${secret} leaked in: ${message}`);
  }
}
