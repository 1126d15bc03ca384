import assert from "node:assert/strict";
import type { WaitReason } from "../../../lib/core/model/desired.ts";
import { type Refusal, refusal } from "../../../lib/core/model/refusal.ts";
import { deriveStatus } from "../../../lib/core/status/view.ts";
import type { State } from "../../../lib/core/model/state.ts";
import { makeDraining, makeEpoch, makeServingState, makeState, plan, settings } from "./states.ts";

/** Returns the status as an API client sees it, without the fields that are undefined. */
function deriveStatusWithJsonRoundTrip(state: State, nowMs: number): ReturnType<typeof deriveStatus> {
  return JSON.parse(JSON.stringify(deriveStatus(state, settings, nowMs)));
}

Deno.test("the status shows all details of the serving epoch", () => {
  const { phase, ready, note, epochs } = deriveStatusWithJsonRoundTrip(makeServingState(), 11_500);
  assert.deepEqual({ phase, ready, note }, { phase: "serving", ready: true, note: undefined });
  assert.deepEqual(epochs, [{
    epoch: 0,
    attempt: 2,
    role: "newest",
    pid: 1002,
    version: "1.40.0",
    liveForMs: 10_000,
    bootstrapDigest: "b0",
    binaryDigest: "x0",
    admin: "127.0.0.1:9901",
    ageMs: 10_500,
  }]);
});

Deno.test("the status lists epochs from newest to oldest", () => {
  const state = makeServingState({ epoch: makeEpoch(4, 2) }, [makeDraining(3, 1), makeDraining(2, 0)]);
  const { step, epochs } = deriveStatusWithJsonRoundTrip(state, 2_000);
  assert.equal(step, "predecessor_drains");
  assert.deepEqual(epochs.map(({ epoch, role }) => [epoch, role]), [
    [2, "newest"],
    [1, "predecessor"],
    [0, "predecessor"],
  ]);
});

Deno.test("the status shows each draining epoch's age, usage and deadline, which a stop brings forward", () => {
  const usage = { connections: 5, busyConnections: 2, memoryBytes: 9, droppedUdpPackets: 0, hasSupervisor: true };
  const state = makeServingState({ epoch: makeEpoch(3, 1) }, [makeDraining(2, 0, { usage })]);
  const [shown] = deriveStatusWithJsonRoundTrip(state, 2_500).draining;
  assert.deepEqual(
    [shown?.epoch, shown?.pid, shown?.drainingForMs, shown?.endsInMs],
    [0, 1002, 1_000, 899_000],
  );
  assert.deepEqual([shown?.connections, shown?.busyConnections, shown?.memoryBytes], [5, 2, 9]);
  assert.equal(deriveStatus({ ...state, stopDrainsAtMs: 9_000 }, settings, 2_500).draining[0]?.endsInMs, 6_500);
});

Deno.test("the status of a hung epoch is not ready, with a note", () => {
  const stall = { kind: "stopped", sinceMs: 1_000, isOverdue: true, detail: "it is stopped" } as const;
  const state = { ...makeServingState(), health: { attempt: 2, stall } };
  const { ready, note } = deriveStatusWithJsonRoundTrip(state, 2_000);
  assert.deepEqual({ ready, note }, { ready: false, note: "the serving epoch is hung: it is stopped" });
});

Deno.test("the status is not ready if the ready marker cannot be written", () => {
  const { ready, note } = deriveStatusWithJsonRoundTrip({
    ...makeServingState(),
    markerProblem: "no space left on device",
  }, 2_000);
  assert.deepEqual({ ready, note }, { ready: false, note: "ready marker: no space left on device" });
});

Deno.test("the status shows the last failure with its age and its next attempt", () => {
  const [why, retry] = [refusal("child_died", "why"), { kind: "timer", atMs: 6_500 } as const];
  const failure = {
    plan: plan("b1"),
    refusal: why,
    stage: "successor",
    attempts: 1,
    successors: 1,
    atMs: 1_500,
    retry,
  } as const;
  assert.deepEqual(deriveStatusWithJsonRoundTrip({ ...makeServingState(), failure }, 2_000).refused, [
    { refusal: why, bootstrapDigest: "b1", binaryDigest: "x0", agoMs: 500, retryInMs: 4_500 },
  ]);
});

Deno.test("the status shows why a trigger is queued and when it will start", () => {
  const waiting = (state: State, waitReason: WaitReason | undefined, untilMs?: number, why?: Refusal) => {
    const queued = { sources: ["bootstrap"], sinceMs: 1_000, waitReason, untilMs, refusal: why } as const;
    return deriveStatusWithJsonRoundTrip({ ...state, queued }, 4_000).waiting;
  };
  const common = { sources: ["bootstrap"], forMs: 3_000 };
  assert.deepEqual(waiting(makeServingState(), "jitter", 41_000), { ...common, reason: "jitter", startsInMs: 37_000 });
  assert.deepEqual(waiting(makeServingState(), "jitter", 3_999), { ...common, reason: "jitter", startsInMs: 0 });
  const drains = makeServingState({ epoch: makeEpoch(3, 1) }, [makeDraining(2, 0)]);
  const last = { ...common, reason: "predecessor_drains", startsInMs: 43_000, epoch: 0 };
  assert.deepEqual(waiting(drains, "predecessor_drains", 47_000), last);
  assert.deepEqual(waiting(makeServingState(), undefined), common);
  const invalidBootstrap = refusal("bootstrap_invalid", "no_such_field");
  assert.deepEqual(waiting(makeServingState(), undefined, undefined, invalidBootstrap), {
    ...common,
    refusal: invalidBootstrap,
  });
});

Deno.test("the status shows a peer's draining epoch, with a note only while that blocks readiness", () => {
  const peerEpoch = makeDraining(0, 1, { process: undefined });
  const withPeer = deriveStatusWithJsonRoundTrip(makeServingState({}, [{ ...peerEpoch, isOfOlderPod: true }]), 2_000);
  assert.deepEqual([withPeer.ready, withPeer.step, withPeer.note], [
    false,
    "predecessor_drains",
    "epoch 1 of another supervisor is draining; ready when it has exited",
  ]);
  const takenOver = deriveStatusWithJsonRoundTrip(
    makeServingState({}, [peerEpoch]),
    2_000,
  );
  assert.deepEqual([takenOver.ready, takenOver.step, takenOver.note], [true, "predecessor_drains", undefined]);
});

Deno.test("the status does not count refusals before a spawn as handoffs", () => {
  const { handoffs, refusals } = deriveStatusWithJsonRoundTrip(
    { ...makeServingState(), handoffs: 6, refusals: 2 },
    2_000,
  );
  assert.deepEqual([handoffs, refusals], [4, 2]);
});

Deno.test("the status shows each watched file's digest or error, or that it has not been read yet", () => {
  const watch = { bootstrap: "events", binary: "polling" } as const;
  const observed = { bootstrap: { kind: "unusable", problem: "it is a directory", atMs: 0 } } as const;
  assert.deepEqual(deriveStatusWithJsonRoundTrip({ ...makeServingState(), watch, observed }, 2_000).watch, [
    { subject: "bootstrap", mode: "events", content: "it is a directory" },
    { subject: "binary", mode: "polling", content: "not read yet" },
  ]);
});

Deno.test("the status of an exited service shows its exit code and reason", () => {
  const { phase, epochs, exitCode, note } = deriveStatusWithJsonRoundTrip(
    makeState({ kind: "ended", exitCode: 1, reason: "epoch 0 died" }),
    2_000,
  );
  assert.deepEqual({ phase, epochs, exitCode, note }, {
    phase: "ended",
    epochs: [],
    exitCode: 1,
    note: "epoch 0 died",
  });
});
