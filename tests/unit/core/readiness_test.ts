import assert from "node:assert/strict";
import type { Health } from "../../../lib/core/model/envoys.ts";
import type { Replacing } from "../../../lib/core/model/state.ts";
import { isReady, readyEpoch } from "../../../lib/core/status/readiness.ts";
import { handoff, makeEpoch, makeServingState, makeState } from "./states.ts";

const healths: readonly (readonly [Health, boolean])[] = [
  [{ kind: "answering" }, true],
  [{ kind: "silent", sinceMs: 1 }, true],
  [{ kind: "hung", sinceMs: 1 }, false],
];

for (const [health, expected] of healths) {
  Deno.test(`the serving epoch is ${expected ? "ready" : "not ready"} while its health is ${JSON.stringify(health)}`, () => {
    const replacing: Replacing = {
      kind: "replacing",
      from: makeEpoch(2, 0),
      health,
      handoff,
      step: { kind: "preflight", attempt: 3, beganAtMs: 1_000 },
    };
    for (const state of [makeServingState({ health }), makeState(replacing)]) {
      assert.equal(readyEpoch(state)?.number, expected ? 0 : undefined);
    }
  });
}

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
