/**
 * Aborts a LIVE successor that has failed its check: it stops accepting, finishes its connections and is terminated.
 *
 * @module
 */

import type { Child } from "../model/epoch.ts";
import type { Event } from "../model/event.ts";
import { refusal } from "../model/refusal.ts";
import type { AbortingChild, EndingChild } from "../model/state.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { ABORT_POLL_MS, KILL_AFTER_MS } from "../model/timing.ts";
import { drainTimeoutMs, terminateEnvoy } from "./termination.ts";

/** How many of the missing resources a refusal names. */
const MAX_NAMED = 5;

/** Starts to drain a successor that lacks the resources in `missing`, and returns its next step. */
export function beginAbort(b: StepBuilder, child: Child, missing: readonly string[]): AbortingChild {
  const { attempt, admin, number } = child;
  b.addEffects({ kind: "abort", attempt, admin });
  b.setTimer("connections", ABORT_POLL_MS);
  const more = missing.length > MAX_NAMED ? ` and ${missing.length - MAX_NAMED} more` : "";
  const detail = `epoch ${number} lacked ${missing.slice(0, MAX_NAMED).join(", ")}${more}, which the change does not ` +
    "explain; the previous epoch keeps serving. If that is intended, use `epochd restart --force`";
  const reason = refusal("successor_incomplete", detail);
  return { kind: "aborting", child, refusal: reason, sinceMs: b.nowMs, wasEmpty: false };
}

/** Applies an event to an aborted successor. It gets SIGTERM after two polls without connections, or `drain_time`. */
export function continueAbort(b: StepBuilder, step: AbortingChild, event: Event): AbortingChild | EndingChild {
  const { child, refusal, sinceMs, wasEmpty } = step;
  const { attempt, admin, number: epoch } = child;
  if (event.kind === "timer" && event.name === "connections") b.addEffects({ kind: "count_sockets", attempt, admin });
  if (event.kind !== "connections" || event.attempt !== attempt) return step;
  const connections = event.connections?.active;
  const drainedMs = b.nowMs - sinceMs;
  const isEmpty = connections === 0;
  if (!(isEmpty && wasEmpty) && drainedMs < drainTimeoutMs(b, child)) {
    b.setTimer("connections", ABORT_POLL_MS);
    return { ...step, wasEmpty: isEmpty };
  }
  if (!isEmpty) b.report({ kind: "drain_cut", epoch, why: "abort", connections, drainedMs });
  terminateEnvoy(b, child, "child", "SIGTERM", KILL_AFTER_MS);
  return { kind: "ending", child, refusal };
}
