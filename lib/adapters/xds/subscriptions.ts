/**
 * Derives the state of Envoy's xDS subscriptions (LDS, CDS, RDS and SDS) from its statistics.
 *
 * @module
 */

import type { Subscription } from "../../core/model/event.ts";

const SUBSCRIPTION_PREFIXES = "listener_manager\\.lds|cluster_manager\\.cds|http\\..+\\.(scoped_)?rds\\..+|sds\\..+";

/**
 * Matches each subscription's `update_time` gauge, which is 0 until this epoch has accepted an update (Envoy 1.38 to
 * 1.40).
 */
export const UPDATE_TIME_FILTER = `(${SUBSCRIPTION_PREFIXES})\\.update_time`;
/** Matches each subscription's counters of accepted and rejected updates. */
export const UPDATE_COUNTERS_FILTER = `^(${SUBSCRIPTION_PREFIXES})\\.update_(success|rejected)$`;

/** The stat prefix of the LDS subscription. */
export const LDS_STAT_PREFIX = "listener_manager.lds";
const UPDATE_TIME_SUFFIX = ".update_time";

/** Whether Envoy's gauges show at least one xDS subscription. */
export function hasSubscriptions(gauges: ReadonlyMap<string, number>): boolean {
  return gauges.keys().some((name) => name.endsWith(UPDATE_TIME_SUFFIX));
}

/** Lists the xDS subscriptions found in Envoy's gauges, with their update counts. A missing counter counts as 0. */
export function parseSubscriptions(
  gauges: ReadonlyMap<string, number>,
  counters: ReadonlyMap<string, number>,
): readonly Subscription[] {
  return [...gauges].filter(([name]) => name.endsWith(UPDATE_TIME_SUFFIX)).map(([gauge, updatedAt]) => {
    const name = gauge.slice(0, -UPDATE_TIME_SUFFIX.length);
    return {
      name,
      hasAcceptedUpdate: updatedAt > 0,
      accepted: counters.get(`${name}.update_success`) ?? 0,
      rejected: counters.get(`${name}.update_rejected`) ?? 0,
    };
  });
}
