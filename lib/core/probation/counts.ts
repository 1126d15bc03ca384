/**
 * Arithmetic on counts of failures, and the comparison of listener addresses.
 *
 * @module
 */

import type { Count, FailureCount, Signal, Traffic } from "../model/traffic.ts";

/** Returns a key that is unique among the counts of one sample. */
export function toCountKey({ signal, scope }: Count): string {
  return `${signal} ${scope}`;
}

/** Returns the counts by their keys. */
export function indexCounts<T extends Count>(counts: readonly T[]): Map<string, T> {
  return new Map(counts.map((count) => [toCountKey(count), count]));
}

/**
 * Returns a sample in which no number of failures is lower than in the previous result. Some are differences of two
 * counters, which fall and rise again, and the rise must not count twice.
 */
export function keepPeakFailures(now: Traffic, before: Traffic | undefined): Traffic {
  const earlier = indexCounts(before?.counts ?? []);
  const counts = now.counts.map((count) => {
    const { failed = 0 } = earlier.get(toCountKey(count)) ?? {};
    return failed > count.failed ? { ...count, failed } : count;
  });
  return { ...now, counts };
}

/** Returns the increase of each count between two results of `keepPeakFailures`. */
export function subtractCounts(now: Traffic, before: Traffic | undefined): readonly Count[] {
  const earlier = indexCounts(before?.counts ?? []);
  return now.counts.map((count) => {
    const { total = 0, failed = 0 } = earlier.get(toCountKey(count)) ?? {};
    // A response can be counted in one sample, and its reset in the next.
    return { ...count, total: Math.max(count.total - total, count.failed - failed), failed: count.failed - failed };
  });
}

/** Adds up operations and failures. */
export function sumCounts(counts: readonly FailureCount[]): FailureCount {
  return {
    total: counts.reduce((sum, { total }) => sum + total, 0),
    failed: counts.reduce((sum, { failed }) => sum + failed, 0),
  };
}

/** Returns the share of failures, from 0 to 1. Without operations it is 0. */
export function failureShare({ total, failed }: FailureCount): number {
  return total === 0 ? 0 : failed / total;
}

/**
 * Returns a bound of the Wilson score interval for the share of failures.
 *
 * @param z The distance in standard deviations: positive for the upper bound, negative for the lower one.
 */
export function boundFailureShare(count: FailureCount, z: number): number {
  const { total, failed } = count;
  const spread = Math.sqrt(failed * (1 - failureShare(count)) + z * z / 4);
  return (failed + z * z / 2 + z * spread) / (total + z * z);
}

/** Formats a count as `3 of 200 (1.5 %)`. */
export function formatCount(count: FailureCount): string {
  return `${count.failed} of ${count.total} (${Number((failureShare(count) * 100).toFixed(1))} %)`;
}

/** Returns a predicate for whether a listener on one of `addresses` may receive the clients of another address. */
export function createAddressMatcher(addresses: readonly string[]): (address: string) => boolean {
  const exact = new Set(addresses);
  // A listener that moves from a wildcard to a loopback address refuses all remote clients.
  const ports = new Set(addresses.filter((address) => !isLoopback(address)).map(toPort));
  const wildcardPorts = new Set(addresses.filter(isWildcard).map(toPort));
  return (address) => exact.has(address) || (isWildcard(address) ? ports : wildcardPorts).has(toPort(address));
}

function isWildcard(address: string): boolean {
  return address.startsWith("0.0.0.0:") || address.startsWith("[::]:");
}

function isLoopback(address: string): boolean {
  return address.startsWith("127.") || address.startsWith("[::1]:");
}

function toPort(address: string): string {
  return address.slice(address.lastIndexOf(":"));
}

/** Adds up the counts of one signal. */
export function sumSignal(counts: readonly Count[], signal: Signal): FailureCount {
  return sumCounts(counts.filter((count) => count.signal === signal));
}

/** Estimates the successful requests. The signals overlap, and a failed gRPC call has the HTTP status 200. */
export function countSuccessfulRequests(counts: readonly Count[]): number {
  const failed = (...signals: Signal[]) => sumCounts(signals.map((signal) => sumSignal(counts, signal))).failed;
  return sumSignal(counts, "responses").total - Math.max(
    failed("responses", "client_errors"),
    failed("missing_clusters", "denials", "upstream_responses"),
    failed("grpc_statuses", "grpc_rejections"),
    failed("resets"),
  );
}
