/**
 * Works out which rejected xDS updates still stand. An Envoy that rejects an update keeps serving the older resource,
 * but its successor would receive only the rejected one and start without it.
 *
 * Envoy counts accepted and rejected updates but does not report their order, and names the rejected resource for
 * listeners only (1.38 to 1.40). So this compares consecutive polls. In doubt, a rejection stands.
 *
 * @module
 */

import { type Refusal, refusal } from "../model/refusal.ts";
import type { Rejection, RejectionRecord, Subscription, Suspects, UpdateCounts, XdsType } from "../model/xds.ts";

/** The counters of a new subscription. Starting it counts as an attempt. */
const NO_UPDATES: UpdateCounts = { accepted: 0, rejected: 0, aborted: 1 };

/** How clearly the change since the last poll shows that a subscription's own resource was rejected last. */
const EVIDENCE = { none: 0, orderUnknown: 1, rejectedLast: 2, ownResource: 3 } as const;

/**
 * Returns the rejections that stand after a poll.
 *
 * @param before The subscriptions at the previous poll of this epoch. For the first poll, see `findInheritedCounts`.
 * @param standing The rejections that stood after the previous poll.
 */
export function updateRejections(
  subscriptions: readonly Subscription[],
  before: readonly Subscription[],
  standing: readonly Rejection[],
): readonly Rejection[] {
  const previousByName = new Map(before.map((one) => [one.name, one]));
  const standingByName = new Map(standing.map((one) => [one.subscription, one]));
  const rejectedTypes = new Set(subscriptions.filter(({ name }) => standingByName.has(name)).map(({ type }) => type));
  const changes = subscriptions.filter((one) => !one.hasAcceptedCurrentFile).map((now) => {
    const previous = previousByName.get(now.name);
    const growth = counterGrowth(now, previous);
    const earlier = standingByName.get(now.name);
    const hasAccepted = now.acceptedAtMs !== previous?.acceptedAtMs;
    return { now, growth, earlier, evidence: weighEvidence(now, growth, hasAccepted, rejectedTypes.has(now.type)) };
  });
  // Envoy counts one invalid resource against all subscriptions of its type, so blame only the likeliest ones. The
  // others might never get another update that would clear them.
  const strongest = new Map<XdsType, number>();
  for (const { now, evidence } of changes) strongest.set(now.type, Math.max(evidence, strongest.get(now.type) ?? 0));
  return changes.flatMap(({ now, growth, earlier, evidence }) => {
    const remaining = earlier && applyAcceptedUpdates(earlier, now);
    const isNew = evidence !== EVIDENCE.none && evidence === strongest.get(now.type);
    return (isNew ? recordRejection(now, growth, remaining) : remaining) ?? [];
  });
}

/**
 * Returns the baseline for a successor's first poll: the subscriptions whose rejections it may have inherited. The
 * rejections of all others are its own.
 *
 * @param predecessor The predecessor's subscriptions before the handoff, if they are known.
 */
export function findInheritedCounts(
  subscriptions: readonly Subscription[],
  predecessor: readonly Subscription[] | undefined,
): readonly Subscription[] {
  const names = new Set(predecessor?.filter(({ updates }) => updates?.rejected !== 0).map(({ name }) => name));
  return subscriptions.filter(({ name }) => predecessor === undefined || names.has(name));
}

function counterGrowth({ updates = NO_UPDATES }: Subscription, previous: Subscription | undefined): UpdateCounts {
  const { accepted, rejected, aborted, applied = 0 } = previous?.updates ?? NO_UPDATES;
  return {
    accepted: updates.accepted - accepted,
    rejected: updates.rejected - rejected,
    aborted: updates.aborted - aborted,
    applied: (updates.applied ?? 0) - applied,
  };
}

/** @param wasRejected Whether a rejection of this type of resource stood after the previous poll. */
function weighEvidence(now: Subscription, growth: UpdateCounts, hasAccepted: boolean, wasRejected: boolean): number {
  // Envoy loads the valid listeners of a rejected update, so it can have some without ever having accepted one.
  if (hasRejectedLoadedResource(now) && (growth.rejected > 0 || !wasRejected || now.updates === undefined)) {
    return EVIDENCE.ownResource;
  }
  // Without an older version, this epoch has nothing that a successor would lack.
  if (now.acceptedAtMs === undefined || growth.rejected <= 0) return EVIDENCE.none;
  // `acceptedAtMs` is never inherited. If it stayed while the counter grew, the draining predecessor counted these.
  if (!hasAccepted && growth.accepted > 0) return EVIDENCE.none;
  if (now.isDelta || growth.aborted > 0) return EVIDENCE.ownResource;
  if (!hasAccepted) return EVIDENCE.rejectedLast;
  // Many control planes repeat a rejected update until it is corrected, so after a rejection the accepted one was last.
  // For listeners, Envoy would still report the error otherwise.
  return wasRejected || now.type === "LDS" ? EVIDENCE.none : EVIDENCE.orderUnknown;
}

function hasRejectedLoadedResource({ rejectedNames = [] }: Subscription): boolean {
  return rejectedNames.length > 0;
}

function recordRejection(now: Subscription, growth: UpdateCounts, earlier: Rejection | undefined): Rejection {
  const { name: subscription, acceptedAtMs, why } = now;
  // If `applied` changed too, a valid update came as well or the invalid one failed so early that a revert changes
  // nothing. In both cases it might never grow again.
  const applied = growth.applied === 0 ? now.updates?.applied : undefined;
  return {
    subscription,
    acceptedAtMs,
    applied,
    why: why ?? earlier?.why,
    suspects: findSuspects(now, growth, earlier),
  };
}

function findSuspects(now: Subscription, growth: UpdateCounts, earlier: Rejection | undefined): Suspects | undefined {
  const { versions, rejectedNames, updates } = now;
  if (versions === undefined || (earlier !== undefined && earlier.suspects === undefined)) return undefined;
  // `rejectedNames` covers only the latest update that could be decoded, which is counted as an aborted attempt.
  const isComplete = updates === undefined || (growth.rejected <= 1 && growth.aborted === growth.rejected);
  const added = (isComplete ? rejectedNames : undefined) ?? Object.keys(versions);
  const names = [...new Set([...earlier?.suspects?.names ?? [], ...added])].filter((name) =>
    Object.hasOwn(versions, name)
  );
  const count = (earlier?.suspects?.count ?? 0) + Math.max(growth.rejected, rejectedNames?.length ?? 0);
  return { names, count: Math.min(count, names.length), versions };
}

/** Returns what remains of a rejection after the updates that Envoy has accepted since, or undefined if it is over. */
function applyAcceptedUpdates(rejection: Rejection, now: Subscription): Rejection | undefined {
  const { acceptedAtMs, versions, isDelta, updates } = now;
  const isOnlyResent = rejection.applied !== undefined && (updates?.applied ?? 0) <= rejection.applied;
  const hasAccepted = acceptedAtMs !== rejection.acceptedAtMs && !isOnlyResent;
  if (!isDelta) {
    // Without counters, or next to a resource that stays invalid, a revert shows only in Envoy's list of errors.
    const reliesOnErrors = updates === undefined || acceptedAtMs === undefined;
    return hasAccepted || (reliesOnErrors && !hasRejectedLoadedResource(now)) ? undefined : rejection;
  }
  const { suspects } = rejection;
  if (!hasAccepted || versions === undefined || suspects === undefined) return rejection;
  const hasChanged = (name: string) => versions[name] !== suspects.versions[name];
  // A delta update carries what differs from the last one sent. If it changes nothing in Envoy, the control plane has
  // reverted a rejected resource.
  const isRevert = !Object.keys({ ...versions, ...suspects.versions }).some(hasChanged);
  const names = suspects.names.filter((name) => !hasChanged(name));
  const count = Math.min(names.length, suspects.count - (isRevert ? 1 : 0));
  return count <= 0 ? undefined : { ...rejection, acceptedAtMs, suspects: { names, count, versions } };
}

/** Builds the record that peers need to tell whether they may take over from this epoch. */
export function buildRejectionRecord(
  subscriptions: readonly Subscription[],
  rejections: readonly Rejection[],
): RejectionRecord {
  return { rejections, rejectedUpdates: sumRejectedUpdates(subscriptions) };
}

function sumRejectedUpdates(subscriptions: readonly Subscription[]): number {
  return subscriptions.filter(hasRejectedAndAccepted).reduce((sum, { updates }) => sum + (updates?.rejected ?? 0), 0);
}

function hasRejectedAndAccepted({ acceptedAtMs, updates = NO_UPDATES }: Subscription): boolean {
  return acceptedAtMs !== undefined && updates.rejected > 0;
}

/**
 * Returns the standing rejections of a peer's epoch.
 *
 * @param subscriptions The result of a fresh poll of that epoch, or undefined if its admin interface did not respond.
 * @param published The peer's record, which is a few seconds old, or older if the peer has died. Undefined if no epochd
 *   has watched this Envoy, in which case its counters say nothing about the latest update.
 */
export function findPeerRejections(
  subscriptions: readonly Subscription[] | undefined,
  published: RejectionRecord | undefined,
): readonly Rejection[] {
  const recorded = published?.rejections ?? [];
  if (subscriptions === undefined) return recorded;
  const standing = updateRejections(subscriptions, subscriptions, recorded);
  if (standing.length > 0 || published === undefined) return standing;
  const isOutOfDate = sumRejectedUpdates(subscriptions) > published.rejectedUpdates;
  return isOutOfDate ? subscriptions.filter(hasRejectedAndAccepted).map(({ name }) => ({ subscription: name })) : [];
}

/** How many subscriptions a refusal names. One invalid endpoint can be counted against thousands of clusters. */
const MAX_NAMED = 5;

/**
 * Builds the refusal of a handoff away from an epoch with standing rejections.
 *
 * @param forceCommand The command that hands over anyway.
 */
export function rejectionRefusal(epoch: number, rejections: readonly Rejection[], forceCommand: string): Refusal {
  const named = rejections.slice(0, MAX_NAMED).map(({ subscription, why }) =>
    why === undefined ? subscription : `${subscription} (${why})`
  );
  const more = rejections.length > MAX_NAMED ? ` and ${rejections.length - MAX_NAMED} more` : "";
  return refusal(
    "resource_rejected",
    `epoch ${epoch} rejected the last update of ${named.join(", ")}${more} and still serves the previous version, ` +
      `which a new epoch cannot fetch; if the control plane has already corrected it, run ${forceCommand}`,
  );
}
