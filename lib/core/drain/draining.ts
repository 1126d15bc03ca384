// Owns: Envoys whose successor is LIVE: the predecessor and third generations, from the handoff until they are reaped.
// Must not: know what the service does meanwhile; the activity hears that an epoch has ended.

import { KILL_AFTER_MS, overdueAfterMs, PREDECESSOR_MARGIN_MS } from "../model/timing.ts";
import type { Exit, Plan } from "../model/epoch.ts";
import type { Predecessor } from "../model/envoys.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { beginEmptying } from "./emptying.ts";
import { endChild, exited } from "../envoys/termination.ts";

/** From now on the protocol ends it: a successor of this plan is LIVE, or was. */
export function beginDraining(
  b: StepBuilder,
  { epoch, handoff, drainsSinceMs, revivals }: Omit<Predecessor, "boundMs" | "emptying">,
  successor: Plan,
): void {
  const boundMs = overdueAfterMs(b.settings, successor);
  b.setEnvoys({ predecessor: { epoch, handoff, drainsSinceMs, revivals, boundMs } });
  b.timer("predecessor", boundMs);
  beginEmptying(b);
}

/** The predecessor's successor has one of its own, or is gone: the protocol has ended the predecessor, or nothing else will. */
export function becomeThirdGeneration(b: StepBuilder): void {
  const { predecessor, thirdGenerations } = b.state.envoys;
  if (predecessor === undefined) return;
  b.setEnvoys({ predecessor: undefined, thirdGenerations: [...thirdGenerations, predecessor] });
  b.timer("third_generation", Math.max(0, overdueAtMs(predecessor) - b.nowMs));
}

/** The predecessor serves another supervisor's successor: the activity has it from here on. */
export function handOverPredecessor(b: StepBuilder): Predecessor | undefined {
  const { predecessor } = b.state.envoys;
  if (predecessor === undefined) return undefined;
  b.setEnvoys({ predecessor: undefined });
  return predecessor;
}

/** Takes out the one that has exited, and tells that its handoff is done. Undefined: it was none of these. */
export function reapDraining(
  b: StepBuilder,
  attempt: number,
  exit: Exit,
): "predecessor" | "third_generation" | undefined {
  const { predecessor, thirdGenerations } = b.state.envoys;
  if (predecessor?.epoch.attempt === attempt) {
    b.setEnvoys({ predecessor: undefined });
    tellDone(b, predecessor, exit);
    return "predecessor";
  }
  const gone = thirdGenerations.find(({ epoch }) => epoch.attempt === attempt);
  if (gone === undefined) return undefined;
  const others = thirdGenerations.filter((one) => one !== gone);
  b.setEnvoys({ thirdGenerations: others });
  tellDone(b, gone, exit);
  return "third_generation";
}

/** Its exit, and the end of the handoff that began with it. */
export function tellDone(b: StepBuilder, { epoch, handoff, drainsSinceMs }: Predecessor, exit: Exit): void {
  b.say(exited(b, epoch, exit, "predecessor"), {
    kind: "handoff_done",
    handoff: handoff.id,
    from: epoch.number,
    to: epoch.number + 1,
    requests: handoff.requests,
    drainedMs: b.nowMs - drainsSinceMs,
  });
}

/**
 * The successor tells its predecessor to terminate and closes the relation at parent-shutdown-time. An Envoy that still lives so long
 * after it is stopped or dead-locked, drains nothing, and would block every later handoff (docs/adr/0003).
 */
export function predecessorIsOverdue(b: StepBuilder): void {
  const { predecessor } = b.state.envoys;
  if (predecessor === undefined) return;
  killOverdue(b, predecessor);
  b.timer("predecessor", PREDECESSOR_MARGIN_MS);
}

/** The bound of the first third generation is over. */
export function thirdGenerationIsOverdue(b: StepBuilder): void {
  const { thirdGenerations } = b.state.envoys;
  for (const one of thirdGenerations) if (overdueAtMs(one) <= b.nowMs) killOverdue(b, one);
  if (thirdGenerations.length > 0) b.timer("third_generation", PREDECESSOR_MARGIN_MS);
}

function killOverdue(b: StepBuilder, { epoch: { number, attempt }, boundMs }: Predecessor): void {
  b.say({ kind: "predecessor_overdue", epoch: number, boundMs });
  b.do({ kind: "signal", attempt, signal: "SIGKILL" });
}

function overdueAtMs({ drainsSinceMs, boundMs }: Predecessor): number {
  return drainsSinceMs + boundMs;
}

/** No other Envoy lives, so none is attached to the third generations and none ends them. */
export function killThirdGenerations(b: StepBuilder): void {
  for (const { epoch } of b.state.envoys.thirdGenerations) {
    endChild(b, epoch, "predecessor", "SIGKILL", KILL_AFTER_MS);
  }
}

/** A predecessor that is stopped holds its successor up, which asks it for counters and waits: SIGCONT harms no other. */
export function wakePredecessor(b: StepBuilder): void {
  const { predecessor } = b.state.envoys;
  if (predecessor !== undefined) b.do({ kind: "signal", attempt: predecessor.epoch.attempt, signal: "SIGCONT" });
}
