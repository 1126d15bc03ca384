/**
 * Tracks the serving epoch's inventory: its listeners, clusters, xDS subscriptions and control plane connection.
 *
 * @module
 */

import type { Epoch } from "../model/epoch.ts";
import type { Inventory } from "../model/event.ts";
import type { KnownInventory, State } from "../model/state.ts";
import { pacedDelayMs } from "../model/pacing.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { CONTROL_PLANE_POLL_MS, INVENTORY_POLL_MS } from "../model/timing.ts";
import type { Subscription } from "../model/xds.ts";
import { findInheritedCounts, updateRejections } from "./rejections.ts";

/** Queries an epoch's loaded resources and its control plane connection. */
export function queryLoadedResources(b: StepBuilder, { attempt, admin }: Epoch): void {
  b.addEffects({ kind: "query_inventory", attempt, admin });
}

/** Queries everything that an epoch has loaded, so that its successor can be compared with it. */
export function queryResourcesBeforeHandoff(b: StepBuilder, { attempt, admin }: Epoch): void {
  b.addEffects({ kind: "query_inventory", attempt, admin, isThorough: true });
}

/**
 * Returns an epoch's last known listeners, clusters and xDS subscriptions, or undefined before the first query has
 * returned.
 */
export function lastKnownResources(
  { inventory }: State,
  { attempt }: Pick<Epoch, "attempt">,
): KnownInventory | undefined {
  return inventory?.attempt === attempt ? inventory : undefined;
}

/**
 * Starts or resumes polling the serving epoch's listeners, clusters and xDS subscriptions. A fully static configuration
 * is queried only once.
 */
export function startPollingLoadedResources(b: StepBuilder, epoch: Epoch): void {
  const known = lastKnownResources(b.state, epoch);
  if (known === undefined) return queryLoadedResources(b, epoch);
  if (known.last.subscriptions !== undefined) b.setTimer("inventory", INVENTORY_POLL_MS);
}

/**
 * Stores the serving epoch's loaded resources and reports rejected xDS updates. Returns true if all rejections have
 * been resolved.
 */
export function storeResourcesAndCheckIfXdsRejectionsCleared(
  b: StepBuilder,
  epoch: Epoch,
  inventory: Inventory,
): boolean {
  const before = lastKnownResources(b.state, epoch);
  const isSame = before?.last.controlPlaneConnected === inventory.controlPlaneConnected;
  const { subscriptions = [] } = inventory;
  const previous = before === undefined
    ? firstBaseline(b.state, epoch, subscriptions)
    : before.last.subscriptions ?? [];
  const rejections = updateRejections(subscriptions, previous, before?.rejections ?? []);
  b.set({
    inventory: {
      attempt: epoch.attempt,
      last: inventory,
      controlPlaneSinceMs: before !== undefined && isSame ? before.controlPlaneSinceMs : b.nowMs,
      rejections,
    },
  });
  const rejected = rejections.map(({ subscription }) => subscription);
  const known = new Set(before?.rejections.map(({ subscription }) => subscription));
  const hasNewRejection = rejected.some((name) => !known.has(name));
  if (hasNewRejection) b.report({ kind: "update_rejected", epoch: epoch.number, subscriptions: rejected });
  const isResolved = rejected.length === 0 && known.size > 0;
  if (isResolved) b.report({ kind: "update_accepted", epoch: epoch.number });
  return isResolved;
}

function firstBaseline(
  { phase }: State,
  epoch: Epoch,
  subscriptions: readonly Subscription[],
): readonly Subscription[] {
  if (epoch.number === 0) return [];
  const predecessor = phase.kind === "serving" ? phase.compare : undefined;
  return findInheritedCounts(subscriptions, predecessor && (predecessor.subscriptions ?? []));
}

/**
 * Schedules the next query of the loaded resources if the epoch uses xDS. `isUrgent` polls faster, because readiness
 * depends on the result.
 */
export function scheduleLoadedResourcesPoll(b: StepBuilder, epoch: Epoch, isUrgent: boolean): void {
  const known = lastKnownResources(b.state, epoch);
  if (known !== undefined && known.last.subscriptions === undefined) return;
  const intervalMs = isUrgent ? CONTROL_PLANE_POLL_MS : INVENTORY_POLL_MS;
  b.setTimer("inventory", pacedDelayMs(b.state.queryCosts.inventory, intervalMs));
}

/**
 * Returns the xDS subscriptions without a response that a starting successor is about to give up on, after which it
 * would become LIVE without them. "About to" is the last quarter of `initial_fetch_timeout`, which leaves time on a
 * busy machine.
 */
export function subscriptionsAboutToTimeOut(predecessor: Inventory, successor: Inventory): readonly string[] {
  const missing = missingSubscriptions(predecessor, successor);
  return (successor.subscriptions ?? []).filter(({ name, givesUp }) =>
    missing.includes(name) && givesUp !== undefined && givesUp.inMs <= givesUp.ofMs / 4
  ).map(({ name }) => name);
}

/** Returns the xDS subscriptions for which the predecessor has received a response but the successor has not. */
function missingSubscriptions(predecessor: Inventory, successor: Inventory): readonly string[] {
  const key = ({ type, resource }: Subscription) => `${type} ${resource}`;
  const previous = new Map(predecessor.subscriptions?.map((one) => [key(one), one]));
  return (successor.subscriptions ?? []).filter((one) => {
    const before = previous.get(key(one));
    if (before === undefined || one.acceptedAtMs !== undefined) return false;
    return before.acceptedAtMs !== undefined || (isPartlyLoaded(before) && !isPartlyLoaded(one));
  }).map(({ name }) => name);
}

/** Envoy loads the valid listeners and clusters of an update that it counts as rejected (1.38 to 1.40). */
function isPartlyLoaded({ type, updates }: Subscription): boolean {
  return (type === "LDS" || type === "CDS") && (updates?.rejected ?? 0) > 0;
}
