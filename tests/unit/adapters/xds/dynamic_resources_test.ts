import assert from "node:assert/strict";
import { findListenerError, parseDynamicListeners } from "../../../../lib/adapters/xds/dynamic_resources.ts";

const makeDump = (error_state?: unknown) => [{ name: "edge", error_state }];

Deno.test("a listener error from Envoy has the values of the rejected configuration redacted", () => {
  const failed_configuration = { listener_filters: [{ token: "s3cr3t-of-mine" }] };
  const details = "Unable to parse: s3cr3t-of-mine is no number";
  assert.equal(
    findListenerError(makeDump({ failed_configuration, details })),
    "edge: Unable to parse: *** is no number",
  );
});

Deno.test("without the rejected configuration, a listener error is shown only if it names nothing but types", () => {
  const details = "Didn't find a registered implementation for 'a.b' with type URL: 'c.D'";
  assert.equal(findListenerError(makeDump({ details })), `edge: ${details}`);
  assert.equal(findListenerError(makeDump({ details: "Unable to parse: s3cr3t-of-mine" })), "edge");
  assert.equal(findListenerError(makeDump()), undefined);
});

Deno.test("a listener's version is that of its warming state, and a draining listener counts as removed", () => {
  const at = (seconds: number) => ({ last_updated: new Date(seconds * 1_000).toISOString() });
  const dump = [
    { name: "warming", active_state: at(1), warming_state: at(3) },
    { name: "rejected", active_state: at(2), error_state: { details: "x" } },
    { name: "draining" },
    { name: "never loaded", error_state: { details: "x" } },
    { error_state: { details: "x" } },
  ];
  assert.deepEqual(parseDynamicListeners(dump), {
    versions: { warming: "3000", rejected: "2000" },
    lastUpdatedMs: 3_000,
    rejectedNames: ["rejected"],
  });
});
