/**
 * Derives the state of Envoy's xDS subscriptions from its statistics. Every subscription has the same statistics under
 * its own prefix, whatever its type and transport (Envoy 1.38 to 1.40).
 *
 * @module
 */

import type { Subscription, XdsType } from "../../core/model/xds.ts";

/** Matches each subscription's `update_time` gauge, which is 0 until this epoch has accepted an update. */
export const UPDATE_TIME_FILTER = ".*\\.update_time";
/** Matches each subscription's counters of update attempts and their outcomes. */
export const UPDATE_COUNTERS_FILTER =
  "\\.(update_(attempt|success|rejected|failure)|init_fetch_timeout|config_(reload|fail)|ssl_context_update_by_sds)$";

const UPDATE_TIME_SUFFIX = ".update_time";

/** Recognises a subscription's type by its stat prefix. The group is the resource's name. The first match wins. */
const TYPE_PATTERNS: readonly (readonly [XdsType, RegExp])[] = [
  ["LDS", /^listener_manager\.lds()$/],
  ["CDS", /^cluster_manager\.cds()$/],
  ["RTDS", /^runtime()$/],
  ["SDS", /^sds\.(.+)$/],
  ["ECDS", /^extension_config_discovery\.[^.]+\.(.+)$/],
  ["LEDS", /^cluster\..+\.leds\.(.+)$/],
  ["EDS", /^cluster\.(.+)$/],
  ["VHDS", /\.vhds\.(.+)$/],
  ["SRDS", /\.scoped_rds\.(.+)$/],
  ["RDS", /\.rds\.(.+)$/],
];

/** Converts a resource name to the form in which it appears in statistics. */
export function toStatName(resourceName: string): string {
  return resourceName.replace(/^\.|\.$/g, "").replace(/:\/{0,2}/g, "_");
}

/** Builds a subscription whose statistics are hidden. Its name is as close to its stat prefix as can be known. */
export function buildHiddenSubscription(type: XdsType, resource: string, acceptedAtMs?: number): Subscription {
  const names: Partial<Record<XdsType, string>> = {
    LDS: "listener_manager.lds",
    CDS: "cluster_manager.cds",
    EDS: `cluster.${resource}`,
  };
  return { name: names[type] ?? `${type.toLowerCase()}.${resource}`, type, resource, acceptedAtMs };
}

/** Whether Envoy's gauges show at least one xDS subscription. */
export function hasSubscriptions(gauges: ReadonlyMap<string, number>): boolean {
  return gauges.keys().some((name) => name.endsWith(UPDATE_TIME_SUFFIX));
}

/**
 * Lists the xDS subscriptions found in Envoy's gauges, with their update counts.
 *
 * @param counters May omit counters that are 0.
 */
export function parseSubscriptions(
  gauges: ReadonlyMap<string, number>,
  counters: ReadonlyMap<string, number>,
): readonly Subscription[] {
  // Envoy counts the use of a new secret for each TLS context, without naming the secret.
  const tlsUpdates = [...counters].filter(([name]) => name.endsWith(".ssl_context_update_by_sds"))
    .reduce((sum, [, count]) => sum + count, 0);
  return [...gauges].filter(([name]) => name.endsWith(UPDATE_TIME_SUFFIX)).map(([gauge, updatedAtMs]) => {
    const name = gauge.slice(0, -UPDATE_TIME_SUFFIX.length);
    const [type, pattern] = TYPE_PATTERNS.find(([, pattern]) => pattern.test(name)) ?? ["other", /^(.*)$/];
    const count = (counter: string) => counters.get(`${name}.${counter}`) ?? 0;
    const [accepted, rejected] = [count("update_success"), count("update_rejected")];
    const outcomes = accepted + rejected + count("update_failure") + count("init_fetch_timeout");
    const aborted = Math.max(0, count("update_attempt") - outcomes);
    const filterUpdates = count("config_reload") - count("config_fail");
    const applied = type === "SDS" ? tlsUpdates : type === "ECDS" ? filterUpdates : 0;
    return {
      name,
      type,
      resource: pattern.exec(name)?.[1] ?? "",
      acceptedAtMs: updatedAtMs || undefined,
      // An accepted update that was not counted means that a stats matcher hides the counters.
      updates: updatedAtMs > 0 && accepted === 0
        ? undefined
        : { accepted, rejected, aborted, ...(applied > 0 && { applied }) },
    };
  });
}
