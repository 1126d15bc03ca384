/**
 * Computes when a starting Envoy's `initial_fetch_timeout` expires. After that, Envoy becomes LIVE without the xDS
 * resources that it was waiting for.
 *
 * @module
 */

import type { Subscription } from "../../core/model/event.ts";
import { LDS_STAT_PREFIX } from "./subscriptions.ts";
import { asJsonObject, asObjectList, getProtoField, type JsonObject } from "../../base/proto_json.ts";

/** Envoy's default `initial_fetch_timeout` (1.38 to 1.40). */
const DEFAULT_FETCH_TIMEOUT_MS = 15_000;

/** The admin URL that returns the config sources of LDS and CDS. */
export const CONFIG_SOURCES_URL = "/config_dump?mask=bootstrap.dynamic_resources";
/** The admin URL that returns the dynamic listeners, which contain the config sources of RDS and SDS. */
export const DYNAMIC_LISTENERS_URL = "/config_dump?resource=dynamic_listeners";

/** The xDS state of an Envoy that is still initializing. */
export interface InitialFetchState {
  readonly subscriptions: readonly Subscription[];
  /** Returns a subscription's `update_time` gauge in Unix milliseconds, or 0 if it has received no update. */
  readonly updatedAt: (name: string) => number;
  /** When Envoy started, in Unix milliseconds like `now`. */
  readonly startedAt: number;
  readonly now: number;
  /** The responses to `CONFIG_SOURCES_URL` and `DYNAMIC_LISTENERS_URL`. Each is undefined if its request failed. */
  readonly sources: string | undefined;
  readonly listeners: string | undefined;
}

/** Adds to each pending xDS subscription the time left until its `initial_fetch_timeout` expires. */
export function addInitialFetchTimeRemaining(state: InitialFetchState): readonly Subscription[] {
  const { subscriptions, updatedAt, startedAt, now } = state;
  const resources = parseConfigDump(state.sources).map((one) =>
    getProtoField(asJsonObject(one.bootstrap), "dynamic_resources")
  );
  const timeoutOf = (name: string) =>
    Math.min(...resources.flatMap((tree) => collectFetchTimeoutsMs(getProtoField(asJsonObject(tree), name))));
  const clusters = timeoutOf("cds_config");
  const listeners = timeoutOf("lds_config");
  // An RDS or SDS stat name does not identify its config source, so assume the shortest timeout in any listener. If the
  // listener dump is unavailable (too large, or Envoy cannot print it), assume the LDS timeout, which is usually the
  // same.
  const others = state.listeners === undefined
    ? listeners
    : Math.min(...parseConfigDump(state.listeners).flatMap((one) => collectFetchTimeoutsMs(one)));
  return subscriptions.map((one) => {
    if (one.hasAcceptedUpdate) return one;
    // Envoy requests clusters first, then listeners, then the routes and secrets that they refer to. Each timer starts
    // when the previous step completes.
    const [timeoutMs, since] = one.name === CLUSTERS
      ? [clusters, startedAt]
      : one.name === LDS_STAT_PREFIX
      ? [listeners, updatedAt(CLUSTERS) || startedAt]
      : [others, updatedAt(LDS_STAT_PREFIX)];
    if (!Number.isFinite(timeoutMs) || since === 0) return one;
    return { ...one, givesUp: { inMs: since + timeoutMs - now, ofMs: timeoutMs } };
  });
}

const CLUSTERS = "cluster_manager.cds";

function parseConfigDump(body: string | undefined): readonly JsonObject[] {
  try {
    return asObjectList(asJsonObject(JSON.parse(body ?? ""))?.configs);
  } catch {
    return [];
  }
}

/**
 * Collects the `initial_fetch_timeout`, in milliseconds, of every config source that uses a control plane. Omits 0,
 * which means no timeout.
 */
function collectFetchTimeoutsMs(value: unknown): readonly number[] {
  if (Array.isArray(value)) return value.flatMap(collectFetchTimeoutsMs);
  const tree = asJsonObject(value);
  if (tree === undefined) return [];
  const usesControlPlane = ["ads", "api_config_source", "self"].some((kind) => getProtoField(tree, kind) !== undefined);
  if (!usesControlPlane) return Object.values(tree).flatMap(collectFetchTimeoutsMs);
  const given = /^(\d+(?:\.\d+)?)s$/.exec(String(getProtoField(tree, "initial_fetch_timeout")))?.[1];
  const timeoutMs = given === undefined ? DEFAULT_FETCH_TIMEOUT_MS : Number(given) * 1_000;
  return timeoutMs === 0 ? [] : [timeoutMs];
}
