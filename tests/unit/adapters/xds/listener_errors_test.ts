import assert from "node:assert/strict";
import { findListenerError } from "../../../../lib/adapters/xds/listener_errors.ts";

const makeConfigDump = (error_state?: unknown) => JSON.stringify({ configs: [{ name: "edge", error_state }] });

Deno.test("a listener error from Envoy has the values of the rejected configuration redacted", () => {
  const failed_configuration = { listener_filters: [{ token: "s3cr3t-of-mine" }] };
  const details = "Unable to parse: s3cr3t-of-mine is no number";
  assert.equal(
    findListenerError(makeConfigDump({ failed_configuration, details })),
    "edge: Unable to parse: *** is no number",
  );
});

Deno.test("without the rejected configuration, a listener error is shown only if it names nothing but types", () => {
  const details = "Didn't find a registered implementation for 'a.b' with type URL: 'c.D'";
  assert.equal(findListenerError(makeConfigDump({ details })), `edge: ${details}`);
  assert.equal(findListenerError(makeConfigDump({ details: "Unable to parse: s3cr3t-of-mine" })), undefined);
  assert.equal(findListenerError(makeConfigDump()), undefined);
  assert.equal(findListenerError("Failed to convert protobuf message to JSON string"), undefined);
});
