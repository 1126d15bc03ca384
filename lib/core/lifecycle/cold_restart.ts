/**
 * Cold restart (`epochd restart --cold`): the serving epoch drains and exits, then epoch 0 of the new plan starts.
 * It closes connections and briefly refuses new ones, so it only runs on request, or to roll back a cold restart.
 *
 * @module
 */

import type { StepBuilder } from "../model/step_builder.ts";
import type { Exit, Plan } from "../model/epoch.ts";
import type { Connections } from "../model/event.ts";
import type { ColdRestart, StartGoal } from "../model/envoys.ts";
import type { Phase, Replacing, Stopping } from "../model/state.ts";
import { type Refusal, refusal } from "../model/refusal.ts";
import { drainTimeoutMs } from "../envoys/termination.ts";
import { type Change, probationMsAfter } from "../probation/probation.ts";
import { baselineTraffic } from "../probation/sampling.ts";
import { isSamePlan } from "../model/inputs.ts";
import { reportFailure } from "./handoff_outcome.ts";

/** Queries the serving epoch's connection count after preflight, so that the log can say how many will be closed. */
export function queryConnectionCountBeforeColdRestart(
  b: StepBuilder,
  phase: Replacing,
  attempt: number,
  plan: Plan,
): void {
  b.setPhase({ ...phase, step: { kind: "counting", attempt, plan } });
  b.addEffects({ kind: "query_connections", attempt: phase.from.attempt, admin: phase.from.admin });
}

/** Starts draining the serving epoch as in a shutdown. `connections` is undefined if they are unknown. */
export function beginColdRestartDrain(
  b: StepBuilder,
  phase: Replacing,
  plan: Plan,
  connections: Connections | undefined,
): void {
  const { handoff, from } = phase;
  b.report({
    kind: "cold_restart",
    handoff: handoff.id,
    epoch: from.number,
    connections: connections?.active,
    timeoutMs: drainTimeoutMs(b, from),
    requests: handoff.requests,
  });
  const stopping: Stopping = {
    kind: "stopping",
    exitCode: 0,
    reason: "cold restart",
    times: 0,
    child: undefined,
    newest: from,
    after: { handoff, from, plan, sinceMs: b.nowMs },
    step: { kind: "ending_child" },
  };
  b.requestPhase({ kind: "stop", stopping });
}

/** Starts epoch 0 of the new plan after the last Envoy has exited. */
export function startEpochZeroAfterDrain(b: StepBuilder, cold: ColdRestart): void {
  const after: ColdRestart = { ...cold, endedAtMs: b.nowMs };
  const goal: StartGoal = { ...buildEpochZeroStartGoal(b, cold.plan), cause: "cold", cold: after };
  b.requestPhase({ kind: "start_afresh", goal });
}

/** Reports a cold restart as both LIVE and done, since no predecessor is left to drain. */
export function reportColdRestartLive(
  b: StepBuilder,
  { handoff, from, sinceMs, endedAtMs }: ColdRestart,
  to: number,
): Change {
  const of = { handoff: handoff.id, from: from.number, to, requests: handoff.requests };
  b.report(
    {
      kind: "handoff_live",
      ...of,
      tookMs: b.nowMs - handoff.beganAtMs,
      isCold: true,
      probationMs: probationMsAfter(handoff, b.settings),
    },
    { kind: "handoff_done", ...of, drainedMs: (endedAtMs ?? b.nowMs) - sinceMs },
  );
  return { handoff, baseline: baselineTraffic(b, from) };
}

/** Restarts the previous plan after the new one failed to start. Returns false if the two plans are the same. */
export function rollBackColdRestart(b: StepBuilder, cold: ColdRestart, reason: Refusal, exit: Exit): boolean {
  const { from, plan } = cold;
  reportColdRestartFailed(b, cold, reason);
  if (isSamePlan(plan, from.plan)) return false;
  b.report({ kind: "serving_epoch_died", epoch: 0, exit, answer: "rollback" });
  const goal = { ...buildEpochZeroStartGoal(b, from.plan), gapSinceMs: cold.endedAtMs ?? b.nowMs };
  b.requestPhase({ kind: "start_afresh", goal });
  return true;
}

/** Returns the cold restart that is in progress in this phase, if any. */
function coldRestartInProgress(phase: Phase): ColdRestart | undefined {
  switch (phase.kind) {
    case "stopping":
      return phase.after === "stand_by" ? undefined : phase.after;
    case "starting":
    case "pausing":
      return phase.goal.cold;
    case "joining":
      return phase.restartGoal?.cold;
    default:
      return undefined;
  }
}

/**
 * Reports the cold restart in progress, if any, as failed because of a shutdown or a takeover by another supervisor.
 */
export function abandonColdRestart(b: StepBuilder, phase: Phase, name: "stopping" | "superseded"): void {
  const cold = coldRestartInProgress(phase);
  if (cold === undefined) return;
  const reason = name === "stopping" ? "supervisor is stopping" : "another supervisor started an epoch first";
  reportColdRestartFailed(b, cold, refusal(name, reason));
}

/** Turns the drain of a cold restart into a real shutdown, after which nothing is started. */
export function convertToShutdown(phase: Stopping, reason: string): Stopping {
  const { after: _, ...rest } = phase;
  return { ...rest, times: 1, reason };
}

function reportColdRestartFailed(b: StepBuilder, { handoff, from }: ColdRestart, reason: Refusal): void {
  reportFailure(b, handoff, from, reason, "outage");
}

function buildEpochZeroStartGoal(b: StepBuilder, plan: Plan): StartGoal {
  return { cause: "crash", number: 0, plan, peerEpoch: undefined, gapSinceMs: b.nowMs, tries: 0 };
}
