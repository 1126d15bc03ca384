/**
 * Selects the handoff events that `--wait` shows as progress.
 *
 * @module
 */

import type { RecordedFact } from "../../observe/record.ts";
import { factToLogEntry } from "../../observe/log/describe.ts";

export interface ProgressStep {
  /** The label of the activity that starts now. Undefined after the last step. */
  readonly next: string | undefined;
  /** The message for the step that has just completed. */
  readonly done: string;
}

type Kind = RecordedFact["fact"]["kind"];

/**
 * How far the restart request shown by `--wait` has progressed. While it is queued (`waiting`), events belong to
 * another handoff and are not shown.
 */
type Stage = "elsewhere" | "waiting" | "running" | "draining";

/**
 * Returns a function that takes the event stream's records in order and returns a progress step for those that belong
 * to this request.
 */
export function createEventToProgressStepMapper(
  service: string,
  request: string,
): (record: RecordedFact) => ProgressStep | undefined {
  let stage: Stage = "elsewhere";
  let predecessor: number | undefined;
  return ({ service: subject, fact }) => {
    if (subject !== service) return undefined;
    if ("requests" in fact) {
      if (!fact.requests.includes(request)) return undefined;
      if (fact.kind !== "probation_ended") stage = getStageAfter(fact.kind);
      if (fact.kind === "trigger_coalesced" && fact.handoff !== undefined) stage = "running";
      if (fact.kind === "handoff_live") predecessor = fact.from;
    }
    // The epochs of other handoffs may be draining too, and exit at any time.
    if (fact.kind === "epoch_exited" && (fact.role === "predecessor" || fact.role === "aborted")) return undefined;
    if (
      (fact.kind === "predecessor_empty" || fact.kind === "drain_cut") && (fact.epoch !== predecessor || fact.isAborted)
    ) {
      return undefined;
    }
    const isAborting = stage === "running" && fact.kind === "successor_incomplete" && fact.isAborted;
    const next = isAborting ? "aborting" : steps[stage][fact.kind];
    return next === undefined
      ? undefined
      : { done: factToLogEntry(fact).message, next: next === "" ? undefined : next };
  };
}

function getStageAfter(kind: Kind): Stage {
  if (kind === "trigger_accepted" || kind === "trigger_coalesced") return "waiting";
  if (kind === "handoff_began" || kind === "cold_restart") return "running";
  return kind === "handoff_live" ? "draining" : "elsewhere";
}

/** For each stage, the events that are shown as steps and the label of the activity that follows each. */
const steps: Readonly<Record<Stage, Partial<Record<Kind, string>>>> = {
  elsewhere: { hand_back_requested: "waiting for the other slot", handoff_done: "", probation_ended: "" },
  waiting: { trigger_accepted: "waiting", trigger_coalesced: "waiting", trigger_deferred: "waiting" },
  running: {
    handoff_began: "preflight",
    trigger_coalesced: "initialising",
    control_plane_awaited: "waiting for the control plane",
    preflight_passed: "start",
    epoch_spawned: "initialising",
    epoch_progress: "initialising",
    successor_incomplete: "LIVE",
    successor_unchecked: "LIVE",
    admin_state_carried: "LIVE",
    epoch_live: "LIVE",
    cold_restart: "draining",
    drain_began: "draining",
    drain_ended: "exiting",
    epoch_exited: "start",
    start_began: "start",
  },
  draining: {
    handoff_live: "draining",
    probation_ended: "draining",
    predecessor_empty: "exiting",
    drain_cut: "exiting",
  },
};
