/**
 * Aborts a LIVE successor before the commit: it stops accepting, finishes its connections and is terminated.
 *
 * @module
 */

import type { Child } from "../model/epoch.ts";
import type { Event } from "../model/event.ts";
import { type Refusal, refusal } from "../model/refusal.ts";
import type { AbortingChild, EndingChild, Phase } from "../model/state.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { ABORT_AT_STOP_MS, ABORT_POLL_MS, KILL_AFTER_MS } from "../model/timing.ts";
import { drainTimeoutMs, terminateEnvoy } from "./termination.ts";

/** How many of the missing resources a refusal names. */
const MAX_NAMED = 5;

/** Starts to drain a successor that lacks the resources in `missing`, and returns its next step. */
export function abortIncompleteSuccessor(b: StepBuilder, child: Child, missing: readonly string[]): AbortingChild {
  const more = missing.length > MAX_NAMED ? ` and ${missing.length - MAX_NAMED} more` : "";
  const names = `${missing.slice(0, MAX_NAMED).join(", ")}${more}`;
  const detail = `epoch ${child.number} lacked ${names}, which the change does not explain; the previous epoch keeps ` +
    `serving. If that is intended, use ${describeHowToForce(b.state.phase)}`;
  return beginAbort(b, child, refusal("successor_incomplete", detail));
}

function describeHowToForce(phase: Phase): string {
  if (phase.kind !== "starting") return "`epochd restart --force`";
  if (phase.goal.takeover !== undefined) return "`epochd takeover --force`";
  return "`epochd restart --force` on the supervisor of the serving epoch";
}

/** Returns the first step of a stop if the phase has a LIVE successor, which may have accepted connections. */
export function abortSuccessorForStop(b: StepBuilder, phase: Phase): AbortingChild | undefined {
  if ((phase.kind !== "starting" && phase.kind !== "replacing") || b.settings.onStop === "end") return undefined;
  const { step } = phase;
  // The serving epoch still needs its whole drain time afterwards.
  const stopAtMs = phase.kind === "replacing" ? b.nowMs + ABORT_AT_STOP_MS : undefined;
  if (step.kind === "aborting") return { ...step, stopAtMs };
  if (step.kind !== "initialising" || !step.wasLive) return undefined;
  return { ...beginAbort(b, step.child, refusal("stopping", "supervisor is stopping")), stopAtMs };
}

function beginAbort(b: StepBuilder, child: Child, reason: Refusal): AbortingChild {
  b.addEffects({ kind: "abort", attempt: child.attempt, admin: child.admin });
  b.setTimer("connections", ABORT_POLL_MS);
  return { kind: "aborting", child, refusal: reason, sinceMs: b.nowMs, wasEmpty: false };
}

/** Applies an event to an aborted successor. It gets SIGTERM after two polls without connections, or `drain_time`. */
export function continueAbort(b: StepBuilder, step: AbortingChild, event: Event): AbortingChild | EndingChild {
  const { child, refusal, sinceMs, wasEmpty, stopAtMs = Infinity } = step;
  const { attempt, admin, number: epoch } = child;
  if (event.kind === "timer" && event.name === "connections") b.addEffects({ kind: "count_sockets", attempt, admin });
  if (event.kind !== "connections" || event.attempt !== attempt) return step;
  const connections = event.connections?.active;
  const drainedMs = b.nowMs - sinceMs;
  const isEmpty = connections === 0;
  const isStopDue = b.nowMs >= stopAtMs;
  if (!(isEmpty && wasEmpty) && !isStopDue && drainedMs < drainTimeoutMs(b, child)) {
    b.setTimer("connections", ABORT_POLL_MS);
    return { ...step, wasEmpty: isEmpty };
  }
  if (!isEmpty) b.report({ kind: "drain_cut", epoch, why: isStopDue ? "stop" : "abort", connections, drainedMs });
  terminateEnvoy(b, child, "child", "SIGTERM", KILL_AFTER_MS);
  return { kind: "ending", child, refusal };
}
