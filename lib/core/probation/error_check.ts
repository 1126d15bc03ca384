/**
 * Decides whether the clients of a new epoch see more errors than those of its predecessor. Each signal of each
 * listener, stat prefix and cluster has its own sequential test, so a large healthy one cannot hide a small broken one.
 *
 * A client can add failures, but it cannot take away other clients' successes. So a failure that any client can cause
 * counts only in place of a success that is missing, and such a test fails once more than half of them are.
 *
 * @module
 */

import { formatDuration } from "../../base/duration.ts";
import {
  type Baseline,
  type BaselineCount,
  type CheckedCount,
  type Count,
  type ErrorCheck,
  EXPECTED_SUCCESSES,
  type FailureCount,
  type Signal,
  SIGNALS,
  type Traffic,
} from "../model/traffic.ts";
import {
  boundFailureShare,
  countSuccessfulRequests,
  createAddressMatcher,
  failureShare,
  formatCount,
  indexCounts,
  keepPeakFailures,
  subtractCounts,
  sumCounts,
  sumSignal,
  toCountKey,
} from "./counts.ts";
import { measureEvidence, NEW_TEST, type Observation, updateTest } from "./cusum.ts";
import { deductLateFailures, hasOnlyLateFailures } from "./late_failures.ts";
import { SIGNAL_RULES } from "./signals.ts";
import type { ProbationResult } from "../model/probation.ts";

/** How many standard deviations the predecessor's true share of failures may be above the measured one. */
const BASELINE_Z = 3;
/** The share of the usual successes that must be replaced by failures which clients can cause. */
const COLLAPSE_SHARE = 0.5;
/** How many times the baseline's rate of such failures is still normal, as for a health checker that always fails. */
const USUAL_FAILURES_FACTOR = 1.5;
/** How long a listener must be missing. A single sample could race with an update from the control plane. */
const MISSING_LISTENER_MS = 500;
/** How many standard deviations above its limit a count must be to prevent a pass. 1.64 is 95 % confidence. */
const DOUBT_Z = 1.64;
/** The part of the expected successes below which a scope has lost its traffic, although a health check still works. */
const REMAINING_SHARE = 0.1;
/** How long samples, or the responses to pending requests, may be absent at the end of a probation that passes. */
const MAX_SILENCE_MS = 5_000;

/** Begins the check of an epoch whose counters start at zero. */
export function beginErrorCheck(baseline: Baseline | undefined, nowMs: number): ErrorCheck {
  const missingAddresses = baseline?.listeners.flatMap(({ addresses }) => addresses) ?? [];
  return { baseline, beganAtMs: nowMs, counts: [], combined: {}, missingAddresses };
}

/**
 * Adds a sample of the new epoch's counters.
 *
 * @param maxErrorIncrease By how much the share of failures may rise. 0.02 means two percentage points.
 */
export function addSample(check: ErrorCheck, sample: Traffic, nowMs: number, maxErrorIncrease: number): ErrorCheck {
  const traffic = keepPeakFailures(sample, check.last?.traffic);
  const intervalMs = nowMs - (check.last?.atMs ?? check.beganAtMs);
  const findBaseline = createBaselineLookup(check.baseline, traffic);
  const counts = indexCounts(check.counts);
  const observations = new Map<Signal, Observation[]>(SIGNALS.map((signal) => [signal, []]));
  const interval = subtractCounts(traffic, check.last?.traffic);
  const previous = indexCounts(check.last?.traffic.counts ?? []);
  for (const [at, increase] of interval.entries()) {
    const key = toCountKey(increase);
    const { total = 0, failed = 0, peakPending = 0, activeAtMs = check.beganAtMs, test = NEW_TEST } = counts.get(key) ??
      {};
    const { canBeClientsFault, isLate } = SIGNAL_RULES[increase.signal];
    const responses = traffic.counts[at]!.total - (previous.get(key)?.total ?? 0);
    const { added = increase, late } = isLate ? deductLateFailures(increase, responses, counts.get(key)?.late) : {};
    const before = findBaseline(added);
    const limit = canBeClientsFault ? COLLAPSE_SHARE : computeLimit(before, maxErrorIncrease);
    const earlier = { ...added, total, failed, peakPending, activeAtMs, before, limit, test, late };
    const observation = added.total === 0 || limit >= 1
      ? undefined
      : canBeClientsFault
      ? observeLostSuccesses(check, earlier, added, interval, nowMs)
      : observe(earlier, added, nowMs);
    if (observation !== undefined) observations.get(added.signal)!.push(observation);
    counts.set(key, {
      ...earlier,
      ...sumCounts([earlier, added]),
      peakPending: Math.max(peakPending, added.pending ?? 0),
      activeAtMs: added.total > 0 ? nowMs : activeAtMs,
      test: observation === undefined ? test : updateTest(test, [observation], intervalMs),
    });
  }
  const combined = { ...check.combined };
  for (const [signal, all] of observations) {
    if (all.length > 0) combined[signal] = updateTest(combined[signal] ?? NEW_TEST, all, intervalMs);
  }
  // A listener that has existed once was not removed by the change, but for example by the control plane.
  const isListening = createListenerMatcher(traffic);
  const missingAddresses = check.missingAddresses.filter((address) => !isListening(address));
  return { ...check, last: { atMs: nowMs, traffic }, counts: [...counts.values()], combined, missingAddresses };
}

function createListenerMatcher({ listeners = [] }: Traffic): (address: string) => boolean {
  return createAddressMatcher(listeners.flatMap(({ addresses }) => addresses));
}

/**
 * Returns a function that finds the baseline of a count. A new scope may be one of those that have disappeared, under a
 * new name. It gets the worst of them on its own listener, or else the worst of the rest if that may be mostly failing.
 */
function createBaselineLookup(
  baseline: Baseline | undefined,
  traffic: Traffic,
): (count: Count) => BaselineCount | undefined {
  const [exact, current] = [indexCounts(baseline?.counts ?? []), indexCounts(traffic.counts)];
  const addresses = new Set(traffic.listeners?.map(({ addresses }) => addresses[0]));
  const gone = Map.groupBy(
    [...exact.values()].filter((one) => !current.has(toCountKey(one)))
      .sort((one, other) => failureShare(other) - failureShare(one)),
    ({ signal, listener }) => addresses.has(listener) ? `${signal} ${listener}` : signal,
  );
  return (count) => {
    const worst = gone.get(count.signal)?.[0];
    const isMostlyFailing = worst !== undefined && worst.failed > 0 && boundFailureShare(worst, BASELINE_Z) > 0.5;
    return exact.get(toCountKey(count)) ?? gone.get(`${count.signal} ${count.listener}`)?.[0] ??
      (isMostlyFailing ? worst : undefined);
  };
}

/** Returns the highest acceptable share of failures. With little or no baseline, a clear majority is too much. */
function computeLimit(before: FailureCount | undefined, maxErrorIncrease: number): number {
  if (before === undefined) return 0.5 + maxErrorIncrease;
  return Math.min(boundFailureShare(before, BASELINE_Z), (1 + failureShare(before)) / 2) + maxErrorIncrease;
}

/** Raises the number of operations of one sample for the harmless reasons why its share of failures can be high. */
function observe({ before, limit, activeAtMs, peakPending }: CheckedCount, added: Count, nowMs: number): Observation {
  const { total: usualTotal = 0, failed: usualFailed = 0, durationMs = Infinity } = before ?? {};
  const elapsedMs = nowMs - activeAtMs;
  // Failures can be quick and successes slow, so that a new epoch at first finishes only failures.
  const begun = added.total + Math.max(0, (added.pending ?? 0) - peakPending);
  // A health checker that has always failed is all that remains while the other clients pause.
  const total = Math.max(begun, Math.min(usualTotal, (usualFailed + 1) / limit) * elapsedMs / durationMs);
  return { total, failed: added.failed, limit, counted: added };
}

/** Counts the failures of one sample only as far as they take the place of the usual successes. */
function observeLostSuccesses(
  { baseline, beganAtMs, last }: ErrorCheck,
  { signal, listener, before, activeAtMs, peakPending }: CheckedCount,
  added: Count,
  interval: readonly Count[],
  nowMs: number,
): Observation | undefined {
  // A filter that the change has added has no baseline of its own, and may be in front of a TCP proxy.
  const signals: readonly Signal[] = before === undefined ? ["responses", "tcp_connections"] : ["responses"];
  const isRequests = (one: Count) => signals.includes(one.signal) && one.listener === (listener ?? one.listener);
  const requests = SIGNAL_RULES[signal].isOfConnections ? baseline?.counts.filter(isRequests) ?? [] : [];
  const usualRate = (requests.length > 0 ? requests : [before])
    .reduce((sum, one) => sum + (one?.leastSuccessesPerSecond ?? 0), 0);
  const successes = requests.length > 0
    ? sumCounts(interval.filter(isRequests)).total
    : added.total - added.failed + Math.max(0, (added.pending ?? 0) - peakPending);
  const elapsedMs = nowMs - (requests.length > 0 ? last?.atMs ?? beganAtMs : activeAtMs);
  const usualFailures = before === undefined ? 0 : before.failed * (nowMs - activeAtMs) / before.durationMs;
  const missing = haveClientsMoved(baseline, listener, usualRate, nowMs - beganAtMs)
    ? usualRate * elapsedMs / 1_000 - successes
    : 0;
  const failed = Math.max(0, Math.min(missing, added.failed - USUAL_FAILURES_FACTOR * usualFailures));
  const total = successes + failed;
  return total === 0 ? undefined : { total, failed, limit: COLLAPSE_SHARE, counted: added };
}

/**
 * Whether most keep-alive clients must have left the predecessor, which serves them until then. It closes a connection
 * after a response, with a probability that rises from 0 to 1 during its drain time (`--drain-strategy gradual`).
 */
function haveClientsMoved(baseline: Baseline | undefined, listener: string | undefined, rate: number, ms: number) {
  const connections = (baseline?.listeners ?? []).filter(({ addresses: [first] }) => first === (listener ?? first))
    .reduce((sum, one) => sum + (one.connections ?? 0), 0);
  const expectedCloses = rate * ms / 1_000 * ms / (ms + 2 * (baseline?.drainTimeMs ?? 0));
  // A single connection survives nine expected closes once in 8,000 times.
  return connections === 0 || expectedCloses >= 2 * connections + 7;
}

/** Returns why the epoch has failed the check, in one line, or undefined if it has not so far. */
export function findFailure(check: ErrorCheck): string | undefined {
  const { last, beganAtMs, counts, combined, baseline } = check;
  const missing = describeMissingListener(check);
  if (missing !== undefined && last!.atMs - beganAtMs >= MISSING_LISTENER_MS) return missing;
  for (const signal of SIGNALS) {
    const failed = counts.find((one) => one.signal === signal && measureEvidence(one.test) >= 1);
    if (failed !== undefined) return describeFailures(failed.scope, signal, failed.test.recent, failed.before);
    const test = combined[signal] ?? NEW_TEST;
    if (measureEvidence(test) < 1) continue;
    const scopes = counts.filter((one) => one.signal === signal);
    const where = scopes.length === 1 ? scopes[0]!.scope : "all listeners";
    return describeFailures(where, signal, test.recent, sumSignal(baseline?.counts ?? [], signal));
  }
  return undefined;
}

/** Whether the latest samples point to a failure, so that the next one should not be delayed. */
export function isFailureLikely({ counts, combined }: ErrorCheck): boolean {
  return [...counts.map(({ test }) => test), ...Object.values(combined)].some((test) => measureEvidence(test) > 0.2);
}

function describeMissingListener({ last, missingAddresses: [address] }: ErrorCheck): string | undefined {
  if (address === undefined || last?.traffic.listeners === undefined) return undefined;
  return `listener ${address} had traffic and is gone`;
}

function describeFailures(scope: string, signal: Signal, now: FailureCount, before: FailureCount | undefined): string {
  const comparison = before?.total ? `before ${formatCount(before)}` : "with no earlier traffic to compare";
  return `${scope}: ${formatCount(now)} ${SIGNAL_RULES[signal].description}, ${comparison}`;
}

/** Returns the result of a check that has not failed by the end of the probation. A pass needs evidence of success. */
export function concludeErrorCheck(check: ErrorCheck, nowMs: number): ProbationResult {
  const waiting = findHangingRequests(check);
  if (waiting !== undefined) return { outcome: "unknown", why: waiting, areClientsWaiting: true };
  const doubt = findGapInMeasurement(check, nowMs) ?? describeMissingListener(check) ?? findExcessFailures(check) ??
    findSilentScope(check);
  if (doubt !== undefined) return { outcome: "unknown", why: doubt };
  const successes = [
    { count: countCompleteResponses(check.counts), of: sumSignal(check.counts, "responses"), unit: "requests" },
    { count: countProxied(check.counts), of: sumSignal(check.counts, "tcp_connections"), unit: "TCP connections" },
  ].filter(({ count }) => count > 0).map(({ count, of, unit }) => `${count} of ${of.total} ${unit}`);
  if (successes.length > 0) return { outcome: "passed", why: `${successes.join(" and ")} succeeded` };
  const hadTraffic = check.counts.some(({ total, pending = 0 }) => total + pending > 0);
  return { outcome: "unknown", why: hadTraffic ? "no request or TCP connection succeeded" : "there was no traffic" };
}

function findGapInMeasurement({ last }: ErrorCheck, nowMs: number): string | undefined {
  if (last === undefined) return "Envoy's statistics could not be read";
  if (nowMs - last.atMs <= MAX_SILENCE_MS) return last.traffic.hidden;
  return `Envoy's statistics could not be read for the last ${formatSeconds(nowMs - last.atMs)}`;
}

/** Finds failures that are above their limit, but were too few or too brief to fail the sequential test. */
function findExcessFailures({ counts }: ErrorCheck): string | undefined {
  const found = counts.find((one) =>
    !SIGNAL_RULES[one.signal].canBeClientsFault && boundFailureShare(one, -DOUBT_Z) > one.limit
  );
  return found && `too few or too brief to decide: ${describeFailures(found.scope, found.signal, found, found.before)}`;
}

/** Finds a listener or stat prefix that should have had many successes by now, and has had none. */
function findSilentScope({ baseline, counts, last, beganAtMs }: ErrorCheck): string | undefined {
  if (baseline === undefined || last === undefined) return undefined;
  const isListening = createListenerMatcher(last.traffic);
  const known = indexCounts(baseline.counts);
  const succeeding = indexCounts(counts.filter(({ total, failed }) => total > failed));
  const hasSucceeded = (before: BaselineCount) => {
    if (succeeding.has(toCountKey(before))) return true;
    const isSameListener = createAddressMatcher([before.listener ?? ""]);
    return succeeding.values().some((one) => {
      const isRenamed = one.signal === before.signal && !known.has(toCountKey(one));
      const impliesConnection = before.signal === "connections" && one.signal === "responses";
      return (isRenamed || impliesConnection) && isSameListener(one.listener ?? "");
    });
  };
  const silent = baseline.counts.find((before) =>
    ["responses", "tcp_connections", "connections"].includes(before.signal) &&
    (before.listener === undefined || isListening(before.listener)) &&
    expectSuccesses(before, last.atMs - beganAtMs) >= EXPECTED_SUCCESSES && !hasSucceeded(before)
  );
  return silent && `${silent.scope} had traffic before the change, and no success since`;
}

/** Finds a scope whose responses have stopped while requests wait. Clients without a timeout cause no failure. */
function findHangingRequests({ counts, last, beganAtMs }: ErrorCheck): string | undefined {
  const nowMs = last?.atMs ?? 0;
  for (const { scope, signal, total, pending = 0, activeAtMs, before } of counts) {
    if (signal !== "unanswered" || pending === 0) continue;
    const silentMs = nowMs - activeAtMs;
    const isOverdue = expectSuccesses(before, silentMs) >= EXPECTED_SUCCESSES ||
      sumSignal(counts, "responses").total === 0;
    if (silentMs > MAX_SILENCE_MS && isOverdue) {
      return `${scope}: ${pending} requests are waiting, and none got a response for ${formatSeconds(silentMs)}`;
    }
    if (
      pending >= Math.max(total, EXPECTED_SUCCESSES) &&
      total < expectSuccesses(before, nowMs - beganAtMs) * REMAINING_SHARE
    ) {
      return `${scope}: ${pending} requests are waiting, and only ${total} got a response`;
    }
  }
  return undefined;
}

/** Returns the number of successes that the baseline predicts within a time. */
function expectSuccesses(before: BaselineCount | undefined, withinMs: number): number {
  return before === undefined ? 0 : (before.total - before.failed) * Math.min(1, withinMs / before.durationMs);
}

function countCompleteResponses(counts: readonly CheckedCount[]): number {
  const doomed = sumCounts(counts.filter(hasOnlyLateFailures)).total;
  return Math.min(countSuccessfulRequests(counts), sumSignal(counts, "responses").total - doomed);
}

function countProxied(counts: readonly Count[]): number {
  const { total, failed } = sumSignal(counts, "tcp_connections");
  return total - failed - sumSignal(counts, "tcp_upstreams").failed;
}

function formatSeconds(ms: number): string {
  return formatDuration(Math.round(ms / 1_000) * 1_000);
}
