import assert from "node:assert/strict";
import { isReady, readyEpoch } from "../../../lib/core/status/readiness.ts";
import { makeEpoch, makeServingState, makeState } from "./states.ts";

Deno.test("no epoch is ready before the first LIVE, during shutdown or after exit", () => {
  assert.equal(readyEpoch(makeState({ kind: "idle" })), undefined);
  assert.equal(readyEpoch(makeState({ kind: "ended", exitCode: 0, reason: "" })), undefined);
  const stopping = {
    kind: "stopping",
    exitCode: 0,
    reason: "",
    times: 1,
    child: undefined,
  } as const;
  assert.equal(
    readyEpoch(makeState({ ...stopping, newest: makeEpoch(2, 0), step: { kind: "terminating" } })),
    undefined,
  );
});

Deno.test("a service is not ready if its ready marker cannot be written", () => {
  assert.equal(isReady(makeServingState()), true);
  assert.equal(isReady({ ...makeServingState(), markerProblem: "read-only file system" }), false);
});
