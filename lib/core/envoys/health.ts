/**
 * Derives the serving epoch's health from its admin responses, its process and its sockets.
 *
 * @module
 */

import type { Epoch } from "../model/epoch.ts";
import type { IdentityResult, ProcessCheckResult } from "../model/event.ts";
import type { Health } from "../model/envoys.ts";
import type { StepBuilder } from "../model/step_builder.ts";

/** Returns the watchdog's poll interval, which gives Envoy three chances to respond within the timeout. */
export function watchdogTickMs(watchdogMs: number): number {
  return Math.max(100, Math.floor(watchdogMs / 3));
}

/**
 * Distinguishes a lost admin endpoint from a hang. A hung Envoy still holds its admin socket, so an unresponsive one
 * without that socket has handed it to a successor.
 */
export function healthAfterProcessCheck(
  b: StepBuilder,
  epoch: Epoch,
  health: Health,
  { alive, listens }: ProcessCheckResult,
): Health {
  const isUnresponsive = health.kind === "silent" || (health.kind === "hung" && health.by === "admin");
  if (!isUnresponsive || !alive || listens === undefined || listens.admin || health.lost !== undefined) return health;
  b.report({ kind: "admin_lost", epoch: epoch.number, policy: b.settings.onLostAdmin });
  return { kind: "admin_lost", sinceMs: health.sinceMs, recoveries: 0, unwellSinceMs: undefined };
}

/** Returns the serving epoch's health after a /server_info request succeeded or failed. */
export function healthAfterAdminResponse(
  b: StepBuilder,
  epoch: Epoch,
  health: Health,
  sentAtMs: number,
  response: IdentityResult,
): Health {
  // Ignore a request that was sent before LIVE or before the current problem began.
  if (sentAtMs < (health.kind === "answering" ? epoch.liveAtMs : health.sinceMs)) return health;
  if (response.kind === "answered" && response.identity.epoch === epoch.number) {
    if (health.kind === "hung" || health.kind === "admin_lost") {
      b.report({ kind: "admin_restored", epoch: epoch.number, unresponsiveMs: b.nowMs - health.sinceMs });
    }
    return { kind: "answering" };
  }
  if (health.kind === "admin_lost" || health.kind === "hung") return health;
  if (response.kind === "silent" && response.why === "unasked") return health;
  // Only Envoy's main thread is blocked, on writing its log. The workers still serve, so do not kill Envoy or mark it
  // unready.
  if (response.kind === "silent" && response.why === "timeout" && response.stalled !== undefined) return health;
  // Count from the first failed request, so that Envoy is not blamed for time in which the supervisor was paused.
  const sinceMs = health.kind === "silent" ? health.sinceMs : sentAtMs;
  // The epoch may have been unresponsive for one poll interval before that request.
  const { watchdogMs } = b.settings;
  if (b.nowMs - sinceMs < watchdogMs - watchdogTickMs(watchdogMs)) return { kind: "silent", sinceMs, lost: undefined };
  return reportHangAndKillIfConfigured(
    b,
    epoch,
    sinceMs,
    response.kind === "silent" ? response.detail : `epoch ${response.identity.epoch} responds instead`,
  );
}

/** Reports the serving epoch as hung, applies `on_hang`, and returns the new health. */
export function reportHangAndKillIfConfigured(
  b: StepBuilder,
  epoch: Epoch,
  sinceMs: number,
  detail: string,
): Extract<Health, { kind: "hung" }> {
  const policy = b.settings.onHang;
  b.report({ kind: "epoch_hung", epoch: epoch.number, unresponsiveMs: b.nowMs - sinceMs, policy, detail });
  // A stopped process would ignore SIGTERM.
  if (policy === "kill") b.addEffects({ kind: "signal", attempt: epoch.attempt, signal: "SIGKILL" });
  return { kind: "hung", sinceMs, by: "admin", lost: undefined };
}
