// Owns: what Ready means, and the marker that follows it. Must not: write files.

import type { StepBuilder } from "../model/step_builder.ts";
import { askIntake, intakeProblem } from "../envoys/listener_health.ts";
import type { Epoch } from "../model/epoch.ts";
import type { Envoys } from "../model/envoys.ts";
import type { State } from "../model/state.ts";

/** The epoch that new connections reach, where one serves and is well. */
export function readyEpoch(state: State): Epoch | undefined {
  const epoch = servingEpoch(state);
  return epoch !== undefined && intakeProblem(state, epoch) !== undefined ? undefined : epoch;
}

function servingEpoch(state: State): Epoch | undefined {
  const { envoys, phase } = state;
  switch (phase.kind) {
    case "serving":
      return phase.health.kind === "hung" || isOthers(envoys) ? undefined : phase.epoch;
    // Its own listeners are open until a successor is LIVE; from then on the successor must be there.
    case "handing_over":
      return phase.isDeaf && !phase.successorLive ? undefined : phase.epoch;
    case "superseded":
      return phase.markerHeld ? phase.epoch : undefined;
    // It serves as before until it is known whether a successor comes.
    case "stopping":
      return phase.step.kind === "awaiting_successor" && !isOthers(envoys) ? phase.newest : undefined;
    case "replacing":
      return phase.health.kind === "hung" ? undefined : phase.from;
    case "idle":
    case "standing_by":
    case "joining":
    case "starting":
    case "pausing":
    case "ended":
      return undefined;
  }
}

/** Another pod is Ready as long as its Envoy drains. No supervisor is Ready for an orphan. */
function isOthers({ peerEpoch }: Envoys): boolean {
  return peerEpoch !== undefined && peerEpoch.orphanPid === undefined;
}

/** What is told: for kubelet a pod is Ready only with a marker that can be written. */
export function isReady(state: State): boolean {
  return readyEpoch(state) !== undefined && state.markerProblem === undefined;
}

/** Called after every step: the marker appears and goes with readiness, in the step that changed it. */
export function readiness(b: StepBuilder, before: State): void {
  const was = readyEpoch(before);
  const is = readyEpoch(b.state);
  if (is !== undefined && is.attempt !== was?.attempt) refreshMarker(b);
  const ready = isReady(b.state);
  if (ready !== isReady(before)) {
    b.say({ kind: "ready_changed", ready, ...(is === undefined ? {} : { epoch: is.number }) });
  }
  if (is !== undefined || was === undefined) return;
  b.stopTimer("marker");
  b.do({ kind: "remove_marker" });
}

/** Refreshed through the same queue as every decision: a supervisor that hangs lets its marker go stale. */
export function refreshMarker(b: StepBuilder): void {
  const epoch = readyEpoch(b.state);
  if (epoch === undefined) return;
  b.do({ kind: "write_marker", epoch: epoch.number });
  b.timer("marker", b.settings.markerRefreshMs);
  if (b.state.phase.kind === "serving") askIntake(b, epoch);
}
