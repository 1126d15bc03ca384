/**
 * The watchdog: derives the serving epoch's health from the responses of its private admin.
 *
 * @module
 */

import type { Epoch } from "../model/epoch.ts";
import type { IdentityResult } from "../model/event.ts";
import type { Health } from "../model/envoys.ts";
import type { StepBuilder } from "../model/step_builder.ts";

/** Returns the watchdog's poll interval, which gives Envoy three chances to respond within the timeout. */
export function watchdogTickMs(watchdogMs: number): number {
  return Math.max(100, Math.floor(watchdogMs / 3));
}

/** Queries the serving epoch's admin, and schedules the next query. */
export function pollHealth(b: StepBuilder, { attempt, admin }: Epoch): void {
  b.setTimer("watchdog", watchdogTickMs(b.settings.watchdogMs));
  b.addEffects({ kind: "query_identity", attempt, admin });
}

/** Returns the serving epoch's health after a /server_info request, and applies `on_hang` if it has just hung. */
export function healthAfterAdminResponse(
  b: StepBuilder,
  epoch: Epoch,
  health: Health,
  sentAtMs: number,
  response: IdentityResult,
): Health {
  // Ignore a request that was sent before LIVE or before the current problem began.
  if (sentAtMs < (health.kind === "answering" ? epoch.liveAtMs : health.sinceMs)) return health;
  if (response.kind === "answered") {
    if (health.kind === "hung") {
      b.report({ kind: "admin_restored", epoch: epoch.number, unresponsiveMs: b.nowMs - health.sinceMs });
    }
    return { kind: "answering" };
  }
  if (health.kind === "hung" || response.why === "unasked") return health;
  // Only Envoy's main thread is blocked, on writing its log. The workers still serve, so do not kill Envoy or mark it
  // unready.
  if (response.why === "timeout" && response.stalled !== undefined) return health;
  // Count from the first failed request, so that Envoy is not blamed for time in which the supervisor was paused.
  const sinceMs = health.kind === "silent" ? health.sinceMs : sentAtMs;
  const unresponsiveMs = b.nowMs - sinceMs;
  const { watchdogMs, onHang: policy } = b.settings;
  // The epoch may have been unresponsive for one poll interval before that request.
  if (unresponsiveMs < watchdogMs - watchdogTickMs(watchdogMs)) return { kind: "silent", sinceMs };
  b.report({ kind: "epoch_hung", epoch: epoch.number, unresponsiveMs, policy, detail: response.detail });
  // A stopped process would ignore SIGTERM.
  if (policy === "kill") b.addEffects({ kind: "signal", attempt: epoch.attempt, signal: "SIGKILL" });
  return { kind: "hung", sinceMs };
}
