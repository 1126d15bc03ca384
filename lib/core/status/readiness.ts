/**
 * Defines when the service is Ready, and keeps the ready marker file in step with that.
 *
 * @module
 */

import type { StepBuilder } from "../model/step_builder.ts";
import { isHung } from "../envoys/health.ts";
import { listenerProblem } from "../envoys/listener_health.ts";
import type { Epoch } from "../model/epoch.ts";
import type { State } from "../model/state.ts";

/** Returns the epoch that receives new connections, or undefined if no healthy epoch does. */
export function readyEpoch(state: State): Epoch | undefined {
  const epoch = readyEpochIgnoringHealth(state);
  if (epoch === undefined || listenerProblem(state, epoch) !== undefined) return undefined;
  // A superseded supervisor is Ready on behalf of its successor.
  return state.phase.kind !== "superseded" && isHung(state, epoch) ? undefined : epoch;
}

function readyEpochIgnoringHealth(state: State): Epoch | undefined {
  const { phase } = state;
  switch (phase.kind) {
    case "serving":
      return isOlderPodReady(state) ? undefined : phase.epoch;
    // This epoch's listeners stay open until the commit.
    case "handing_over":
      return phase.hasClosedListeners || isOlderPodReady(state) ? undefined : phase.epoch;
    case "superseded":
      return phase.markerHeld ? phase.epoch : undefined;
    // The epoch keeps serving until it is known whether a peer will take over.
    case "stopping":
      return phase.step.kind === "awaiting_successor" && !isOlderPodReady(state) ? phase.newest : undefined;
    case "replacing":
      return isOlderPodReady(state) ? undefined : phase.from;
    case "idle":
    case "standing_by":
    case "joining":
    case "starting":
    case "pausing":
    case "ended":
      return undefined;
  }
}

/** Whether the pod that this one replaces is still Ready. Kubernetes deletes it as soon as this one is. */
function isOlderPodReady({ draining }: State): boolean {
  return draining.some(({ isOfOlderPod }) => isOfOlderPod);
}

/**
 * Whether the service is Ready. kubelet sees only the ready marker file, so a marker that cannot be written means not
 * Ready.
 */
export function isReady(state: State): boolean {
  return readyEpoch(state) !== undefined && state.markerProblem === undefined;
}

/** Writes or removes the ready marker, and reports the change, if readiness differs from that of `before`. */
export function updateReadiness(b: StepBuilder, before: State): void {
  const was = readyEpoch(before);
  const is = readyEpoch(b.state);
  if (is !== undefined && is.attempt !== was?.attempt) refreshReadyMarker(b);
  const ready = isReady(b.state);
  if (ready !== isReady(before)) {
    b.report({ kind: "ready_changed", ready, epoch: is?.number });
  }
  if (is !== undefined || was === undefined) return;
  b.stopTimer("marker");
  b.addEffects({ kind: "remove_marker" });
}

/**
 * Rewrites the ready marker and schedules the next refresh. This runs on the event queue, so the marker goes stale if
 * the supervisor hangs.
 */
export function refreshReadyMarker(b: StepBuilder): void {
  const epoch = readyEpoch(b.state);
  if (epoch === undefined) return;
  b.addEffects({ kind: "write_marker", epoch: epoch.number });
  b.setTimer("marker", b.settings.markerRefreshMs);
}
