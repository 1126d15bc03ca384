/**
 * Tracks the serving epoch's inventory: its listeners, clusters, xDS subscriptions and control plane connection.
 *
 * @module
 */

import type { Epoch } from "../model/epoch.ts";
import type { Inventory, Subscription } from "../model/event.ts";
import type { KnownInventory, State } from "../model/state.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { CONTROL_PLANE_POLL_MS, INVENTORY_POLL_MS } from "../model/timing.ts";

/** Queries an epoch's loaded resources and its control plane connection. */
export function queryLoadedResources(b: StepBuilder, { attempt, plan: { admin, controlPlaneClusters } }: Epoch): void {
  b.addEffects({
    kind: "query_inventory",
    attempt,
    admin,
    controlPlaneClusters,
  });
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
  const rejected = rejectedSubscriptions(inventory, before);
  b.set({
    inventory: {
      attempt: epoch.attempt,
      last: inventory,
      controlPlaneSinceMs: before !== undefined && isSame ? before.controlPlaneSinceMs : b.nowMs,
      rejected,
    },
  });
  const known = before?.rejected ?? [];
  const hasNewRejection = rejected.some((name) => !known.includes(name));
  if (hasNewRejection) b.report({ kind: "update_rejected", epoch: epoch.number, subscriptions: rejected });
  const isResolved = rejected.length === 0 && known.length > 0;
  if (isResolved) b.report({ kind: "update_accepted", epoch: epoch.number });
  return isResolved;
}

/**
 * Schedules the next query of the loaded resources if the epoch uses xDS. `isUrgent` polls faster, because readiness
 * depends on the result.
 */
export function scheduleLoadedResourcesPoll(b: StepBuilder, epoch: Epoch, isUrgent: boolean): void {
  const known = lastKnownResources(b.state, epoch);
  if (known !== undefined && known.last.subscriptions === undefined) return;
  b.setTimer("inventory", isUrgent ? CONTROL_PLANE_POLL_MS : INVENTORY_POLL_MS);
}

/**
 * Returns the subscriptions whose last update was rejected. Envoy only counts accepted and rejected updates, so this
 * compares with the previous poll. If both counters grew, the update counts as accepted.
 */
function rejectedSubscriptions(
  { subscriptions = [] }: Inventory,
  before: KnownInventory | undefined,
): readonly string[] {
  const was = new Map(before?.last.subscriptions?.map((one) => [one.name, one]));
  const isRejected = ({ name, hasAcceptedUpdate, accepted, rejected }: Subscription) => {
    const last = was.get(name);
    if (!hasAcceptedUpdate || last === undefined || accepted > last.accepted) return false;
    return rejected > last.rejected || before?.rejected.includes(name) === true;
  };
  return subscriptions.filter(isRejected).map(({ name }) => name);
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
export function missingSubscriptions(predecessor: Inventory, successor: Inventory): readonly string[] {
  const had = new Set(
    predecessor.subscriptions?.filter(({ hasAcceptedUpdate }) => hasAcceptedUpdate).map(({ name }) => name),
  );
  return (successor.subscriptions ?? []).filter(({ name, hasAcceptedUpdate }) => !hasAcceptedUpdate && had.has(name))
    .map((
      { name },
    ) => name);
}
