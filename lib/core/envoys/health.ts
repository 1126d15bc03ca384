/**
 * The watchdog. The serving epoch is hung only if the kernel shows that its clients are not served. Its admin runs on
 * the main thread and not on the workers, so a silent admin is only a warning (ADR 33).
 *
 * @module
 */

import type { Epoch } from "../model/epoch.ts";
import type { IdentityResult } from "../model/event.ts";
import type { Health, Stall } from "../model/health.ts";
import { pacedDelayMs } from "../model/pacing.ts";
import type { State } from "../model/state.ts";
import type { StepBuilder } from "../model/step_builder.ts";

/**
 * The admin is silent once more than this many polls are without a response. Polls are counted instead of time, so that
 * Envoy is not blamed for a pause of the supervisor.
 */
const MAX_UNANSWERED_POLLS = 3;

/** Returns the watchdog's poll interval: a second, or less if three polls would not fit into its timeout. */
export function watchdogTickMs(watchdogMs: number): number {
  return Math.min(1_000, Math.max(100, Math.floor(watchdogMs / 3)));
}

/** Returns what is known about an epoch's health. */
export function getHealth({ health }: State, { attempt }: Epoch): Health {
  return health?.attempt === attempt ? health : { attempt };
}

/** Whether an epoch has not served for `watchdog`. */
export function isHung(state: State, epoch: Epoch): boolean {
  return getHealth(state, epoch).stall?.isOverdue === true && mayBeHung(state, epoch);
}

/** Whether an epoch is hung, or will be if its current stall lasts. */
export function mayBeHung(state: State, epoch: Epoch): boolean {
  const kind = getHealth(state, epoch).stall?.kind;
  return kind === "stopped" || kind === "listener";
}

/** Whether an epoch's main thread does not respond. A successor would block on its first request to that thread. */
export function isAdminSilent(state: State, epoch: Epoch): boolean {
  return (getHealth(state, epoch).unanswered?.polls ?? 0) > MAX_UNANSWERED_POLLS;
}

/** Queries the serving epoch's admin and its vitals, and schedules the next poll. */
export function pollHealth(b: StepBuilder, epoch: Epoch): void {
  const { attempt, admin, number } = epoch;
  const { unanswered = { polls: 0, sinceMs: b.nowMs }, vitalsDueAtMs = 0 } = getHealth(b.state, epoch);
  updateHealth(b, epoch, { unanswered: { ...unanswered, polls: unanswered.polls + 1 } });
  if (unanswered.polls === MAX_UNANSWERED_POLLS) {
    const { sinceMs, detail = "no response yet" } = unanswered;
    b.report({ kind: "admin_silent", epoch: number, unresponsiveMs: b.nowMs - sinceMs, detail });
  }
  b.setTimer("watchdog", watchdogTickMs(b.settings.watchdogMs));
  b.addEffects({ kind: "query_identity", attempt, admin });
  if (b.nowMs >= vitalsDueAtMs) queryVitals(b, epoch);
}

/** Queries what the kernel shows about an epoch. */
export function queryVitals(b: StepBuilder, { attempt, admin, plan }: Epoch): void {
  const { canStopAccepting, hasDynamicListeners, sockets } = plan;
  b.addEffects({ kind: "query_vitals", attempt, admin, canStopAccepting, hasDynamicListeners, sockets });
}

/** Records the result of a /server_info request. */
export function recordAdminResponse(b: StepBuilder, epoch: Epoch, response: IdentityResult): void {
  const { unanswered } = getHealth(b.state, epoch);
  if (unanswered === undefined) return;
  const wasSilent = isAdminSilent(b.state, epoch);
  // A request that epochd could not send says nothing about Envoy, so it neither begins nor ends a silence.
  if (response.kind === "silent" && (wasSilent || response.why !== "unasked")) {
    return updateHealth(b, epoch, { unanswered: { ...unanswered, detail: response.stalled ?? response.detail } });
  }
  if (wasSilent) {
    b.report({ kind: "admin_restored", epoch: epoch.number, unresponsiveMs: b.nowMs - unanswered.sinceMs });
  }
  updateHealth(b, epoch, { unanswered: undefined });
}

/** Records the stall that a query of the vitals has found, if any, and reports when one begins or ceases to matter. */
export function recordStall(b: StepBuilder, epoch: Epoch, seen: Stall | undefined): void {
  const { nowMs, settings: { watchdogMs, onHang: policy } } = b;
  const { stall: before, overloadedAtMs = 0 } = getHealth(b.state, epoch);
  const wasHung = isHung(b.state, epoch);
  updateHealth(b, epoch, {
    vitalsDueAtMs: nowMs + Math.min(pacedDelayMs(b.state.queryCosts.vitals, 0), watchdogMs / 3),
  });
  // A hang lasts until Envoy accepts again, even if the state of its overload manager has become unknown.
  if (wasHung && seen !== undefined && seen.kind !== "sockets") return;
  const sinceMs = Math.max(nowMs - (seen?.forMs ?? 0), epoch.liveAtMs, seen?.kind === "listener" ? overloadedAtMs : 0);
  const stall = seen && { kind: seen.kind, detail: seen.detail, sinceMs, isOverdue: nowMs - sinceMs >= watchdogMs };
  updateHealth(b, epoch, { stall, ...(seen?.kind === "overload" && { overloadedAtMs: nowMs }) });
  if (before?.isOverdue && (wasHung || stall === undefined)) b.report({ kind: "epoch_restored", epoch: epoch.number });
  if (!stall?.isOverdue) return;
  const fields = { epoch: epoch.number, unresponsiveMs: nowMs - sinceMs, detail: stall.detail };
  if (isHung(b.state, epoch)) b.report({ kind: "epoch_hung", ...fields, policy });
  else if (wasHung || !before?.isOverdue) b.report({ kind: "epoch_stalled", ...fields });
}

/** Changes fields of an epoch's health. */
export function updateHealth(b: StepBuilder, epoch: Epoch, patch: Partial<Health>): void {
  b.set({ health: { ...getHealth(b.state, epoch), ...patch } });
}
