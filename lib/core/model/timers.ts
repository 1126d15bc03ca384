/**
 * Lists the timers that each state allows, so that a state change cancels the obsolete ones. `marker` and `heartbeat`
 * are managed separately, in readiness.ts and coordination.ts.
 *
 * @module
 */

import type { TimerName } from "./event.ts";
import type { Joining } from "./peer_phases.ts";
import type { Phase, ReplaceStep, StartStep, State, StopStep } from "./state.ts";

/** Returns the timers that may run in this state. */
export function allowedTimers(state: State): readonly TimerName[] {
  const { phase, draining } = state;
  return [
    ...timersAllowedForChanges(state),
    ...timersIf(draining.length > 0, "drain_poll"),
    ...timersAllowedInPhase(phase),
  ];
}

function timersAllowedForChanges({ debouncing, queued, failure, probation }: State): readonly TimerName[] {
  return [
    ...timersIf(debouncing !== undefined, "debounce", "debounce_max"),
    ...timersIf(queued !== undefined, "jitter"),
    ...timersIf(failure?.retry?.kind === "timer", "retry"),
    ...timersIf(probation?.step.kind === "running", "probation"),
  ];
}

function timersAllowedInPhase(phase: Phase): readonly TimerName[] {
  switch (phase.kind) {
    case "idle":
    case "ended":
      return [];
    case "starting":
      return timersAllowedInStartStep(phase.step);
    case "pausing":
      return ["backoff"];
    case "serving":
      return ["watchdog", "observe_peers", "inventory", "traffic"];
    case "replacing":
      return ["watchdog", "observe_peers", "traffic", ...timersAllowedInHandoffStep(phase.step)];
    case "stopping":
      return ["observe_peers", ...timersAllowedInShutdownStep(phase.step)];
    case "joining":
      return timersAllowedInJoinStep(phase.step);
    case "handing_over":
    case "superseded":
    case "standing_by":
      return ["observe_peers"];
  }
}

function timersAllowedInStartStep(step: StartStep): readonly TimerName[] {
  switch (step.kind) {
    case "initialising":
      return timersAllowedForStartingChild(step);
    case "ending":
      return ["kill"];
    case "clearing":
      return timersIf(step.child !== undefined, "kill");
    case "locking":
    case "preflight":
    case "repairing":
    case "diagnosing":
      return [];
  }
}

function timersAllowedInHandoffStep(step: ReplaceStep): readonly TimerName[] {
  switch (step.kind) {
    case "awaiting_control_plane":
      return ["control_plane_poll", "control_plane_deadline"];
    case "initialising":
      return timersAllowedForStartingChild(step);
    case "ending":
      return ["kill"];
    case "preflight":
    case "counting":
    case "freeing_memory":
    case "locking":
    case "repairing":
      return [];
  }
}

/** After its deadline a child is no longer polled. Only the response to one last request is awaited. */
function timersAllowedForStartingChild(
  { deadlineAtMs }: Extract<StartStep, { kind: "initialising" }>,
): readonly TimerName[] {
  return deadlineAtMs === undefined ? ["poll", "deadline"] : ["deadline"];
}

function timersAllowedInShutdownStep(step: StopStep): readonly TimerName[] {
  switch (step.kind) {
    case "pre_drain":
      return ["pre_drain"];
    case "draining":
      return ["drain", "connections"];
    case "ending_child":
    case "terminating":
      return ["kill"];
    case "awaiting_successor":
    case "awaiting_draining_epochs":
    case "verifying":
      return [];
  }
}

function timersAllowedInJoinStep({ kind }: Joining["step"]): readonly TimerName[] {
  switch (kind) {
    case "deciding":
    case "giving_way":
    case "standing_back":
      return ["observe_peers"];
    case "awaiting_control_plane":
      return ["control_plane_poll"];
    case "locking":
    case "looking":
    case "preflight":
    case "repairing":
      return [];
  }
}

function timersIf(condition: boolean, ...names: TimerName[]): readonly TimerName[] {
  return condition ? names : [];
}
