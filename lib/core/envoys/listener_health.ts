/**
 * Detects that the serving epoch is not accepting connections: its control plane has sent no listeners or removed them,
 * a unix listener has lost its file, or another program called /drain_listeners or /healthcheck/fail. epochd only
 * reports this, because shutdown managers make those calls on purpose.
 *
 * @module
 */

import type { Epoch, Identity } from "../model/epoch.ts";
import type { AdminState, Inventory } from "../model/event.ts";
import { lastKnownResources, queryLoadedResources, storeResourcesAndCheckIfXdsRejectionsCleared } from "./inventory.ts";
import type { ListenerHealth, State } from "../model/state.ts";
import type { Vitals } from "../model/health.ts";
import type { StepBuilder } from "../model/step_builder.ts";

/**
 * How many consecutive checks must find no listening socket before the listeners count as closed. One is not enough:
 * a peer's commit also closes them.
 */
const MISSES_UNTIL_CLOSED = 2;

/** Why an epoch is not accepting connections. `listeners_unasked` lasts only until the first query after LIVE. */
export type ListenerProblem =
  | "listeners_unasked"
  | "listeners_awaited"
  | "listeners_closed"
  | "listeners_removed"
  | "socket_file_lost"
  | "health_failed";

/** Returns why an epoch is not accepting connections, or undefined if it is. */
export function listenerProblem(state: State, epoch: Epoch): ListenerProblem | undefined {
  const { listenerHealth } = state;
  if (listenerHealth?.attempt !== epoch.attempt) return undefined;
  if (listenerHealth.listeners !== "there") return `listeners_${listenerHealth.listeners}`;
  if (listenerHealth.misses >= MISSES_UNTIL_CLOSED) {
    if (listenerHealth.lostSocketFile !== undefined) return "socket_file_lost";
    // Envoy still counts listeners closed by /drain_listeners as active (1.38 to 1.40).
    return lastKnownResources(state, epoch)?.last.listeners === 0 ? "listeners_removed" : "listeners_closed";
  }
  return listenerHealth.hasFailedHealth ? "health_failed" : undefined;
}

/** Holds back readiness of a newly LIVE epoch that gets its listeners by xDS, until it is known to have one. */
export function delayReadinessUntilListeners(b: StepBuilder, epoch: Epoch): void {
  if (epoch.plan.hasDynamicListeners) {
    b.set({ listenerHealth: { ...currentListenerHealth(b.state, epoch), listeners: "unasked" } });
  }
}

/** Updates the listener health from the epoch's listening sockets. */
export function onListeningSockets(b: StepBuilder, epoch: Epoch, vitals: Vitals): void {
  const listenerHealth = currentListenerHealth(b.state, epoch);
  const lostSocketFile = vitals.isListening === false ? undefined : vitals.lostSocketFile;
  // The files are visible even if Envoy's descriptors are not.
  if ((vitals.isListening ?? lostSocketFile ?? listenerHealth.lostSocketFile) === undefined) return;
  if (vitals.isListening === false && !listenerHealth.hasListened) return;
  const isListening = vitals.isListening !== false && lostSocketFile === undefined;
  const misses = isListening ? 0 : listenerHealth.misses + 1;
  // Envoy's listener count shows whether the control plane removed the listeners or another program closed them.
  if (misses === 1) queryLoadedResources(b, epoch);
  setListenerHealth(b, epoch, {
    ...listenerHealth,
    hasListened: true,
    misses,
    lostSocketFile,
    ...(isListening ? { listeners: "there" } : {}),
  });
}

/**
 * Records the serving epoch's loaded resources and listener health. Returns true if its rejected xDS updates have been
 * resolved.
 */
export function recordResourcesAndCheckIfXdsRejectionsCleared(
  b: StepBuilder,
  epoch: Epoch,
  inventory: Inventory,
): boolean {
  updateListenerHealthFromStats(b, epoch, inventory);
  return storeResourcesAndCheckIfXdsRejectionsCleared(b, epoch, inventory);
}

/**
 * Updates the listener health from Envoy's listener count and xDS subscriptions. Call it before storing those, since it
 * compares them with the previous poll.
 */
function updateListenerHealthFromStats(
  b: StepBuilder,
  epoch: Epoch,
  { listeners, subscriptions = [] }: Inventory,
): void {
  const isLdsPending = subscriptions.some(({ type, acceptedAtMs }) => type === "LDS" && acceptedAtMs === undefined);
  const isAwaited = listeners === 0 && isLdsPending && epoch.plan.hasDynamicListeners;
  const listenerHealth = currentListenerHealth(b.state, epoch);
  const areBack = listeners > 0 && lastKnownResources(b.state, epoch)?.last.listeners === 0;
  setListenerHealth(b, epoch, {
    ...listenerHealth,
    listeners: isAwaited ? "awaited" : "there",
    misses: areBack ? 0 : listenerHealth.misses,
  });
}

/** Updates the listener health from /server_info, where DRAINING means a failed health check (Envoy 1.38 to 1.40). */
export function recordHealthCheckFailureFromServerInfo(b: StepBuilder, epoch: Epoch, { state }: Identity): void {
  setListenerHealth(b, epoch, { ...currentListenerHealth(b.state, epoch), hasFailedHealth: state === "DRAINING" });
}

function currentListenerHealth({ listenerHealth }: State, { attempt }: Epoch): ListenerHealth {
  if (listenerHealth?.attempt === attempt) return listenerHealth;
  return { attempt, listeners: "there", hasListened: false, misses: 0, hasFailedHealth: false };
}

function setListenerHealth(b: StepBuilder, epoch: Epoch, listenerHealth: ListenerHealth): void {
  const before = listenerProblem(b.state, epoch);
  b.set({ listenerHealth });
  const why = listenerProblem(b.state, epoch);
  if (why === before || why === "listeners_unasked") return;
  if (why === "listeners_awaited") return b.report({ kind: "listeners_awaited", epoch: epoch.number });
  if (why !== undefined) {
    return b.report({ kind: "epoch_withdrawn", epoch: epoch.number, why, path: listenerHealth.lostSocketFile });
  }
  // Do not report the listeners as restored when the epoch gets its very first one.
  const isFirst = before === "listeners_unasked" || before === "listeners_awaited";
  if (!isFirst) b.report({ kind: "epoch_restored", epoch: epoch.number });
}

/** Reports what a committed epoch has taken over from its predecessor's admin. It is not Ready if that was not. */
export function inheritAdminState(b: StepBuilder, epoch: Epoch, state: AdminState): void {
  const { hasFailedHealth, carried, lost, unknown } = state;
  if (carried.length + lost.length + unknown.length > 0) {
    b.report({ kind: "admin_state_carried", epoch: epoch.number, carried, lost, unknown });
  }
  if (hasFailedHealth) b.set({ listenerHealth: { ...currentListenerHealth(b.state, epoch), hasFailedHealth } });
}
