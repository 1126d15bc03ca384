/**
 * Reads an Envoy's inventory: its listeners, clusters, xDS subscriptions and control plane connection. Statistics are
 * the cheapest source. What a `stats_matcher` hides is read from /listeners, /clusters and /config_dump instead.
 *
 * @module
 */

import { asJsonObject, asObjectList, type JsonObject } from "../../base/proto_json.ts";
import type { Inventory } from "../../core/model/event.ts";
import type { Subscription } from "../../core/model/xds.ts";
import type { InventoryQuery } from "../../runtime/service/ports.ts";
import { parseConfigDump } from "./config_dump.ts";
import {
  findDeclaredSubscriptions,
  findLastClusterUpdateMs,
  FULL_DUMP_URL,
  parseXdsSettings,
  XDS_SETTINGS_URL,
  type XdsSettings,
} from "./config_sources.ts";
import {
  CLUSTER_STATES_URLS,
  findListenerError,
  LISTENER_ERRORS_URL,
  LISTENER_STATES_URL,
  parseClusterVersions,
  parseDynamicListeners,
} from "./dynamic_resources.ts";
import { addInitialFetchTimeRemaining } from "./fetch_timeouts.ts";
import {
  buildHiddenSubscription,
  hasSubscriptions,
  parseSubscriptions,
  toStatName,
  UPDATE_COUNTERS_FILTER,
  UPDATE_TIME_FILTER,
} from "./subscriptions.ts";

type Stats = ReadonlyMap<string, number>;

/** Requests to one Envoy's admin interface. Each resolves to undefined if it fails. */
export interface AdminQueries {
  fetchBody(urlPath: string): Promise<string | undefined>;
  /** Resolves to `blocked` if `admin.allow_paths` does not allow /stats. */
  fetchGauges(filter: string): Promise<Stats | "blocked" | undefined>;
  /** Omits counters that were never incremented, which cuts the query to a third of the time with 1,000 listeners. */
  fetchUsedCounters(filter: string): Promise<Stats | undefined>;
  /**
   * Returns when one of Envoy's files was last modified or renamed, in Unix milliseconds, or Infinity if that is
   * unknown. Absent for another supervisor's Envoy, which may see other files.
   */
  readonly readFileChangedAtMs?: (path: string) => Promise<number>;
}

/** A full dump is reused for this multiple of the time that it took, so that polling does not slow a starting Envoy. */
const DUMP_REUSE_FACTOR = 5;

const CONSISTENT_READ_TRIES = 3;

/** Reads the inventory of one Envoy process, and caches what is slow to read. */
export class InventoryReader {
  #settings: XdsSettings | undefined;
  #declared: { readonly untilMs: number; readonly value: ReturnType<typeof parseFullDump> } | undefined;
  /** The last result of `#readResourceStates` for each subscription, with the counters that it belongs to. */
  readonly #resourceStates = new Map<string, { readonly key: string; readonly states: Partial<Subscription> }>();
  /** Remembers that LDS has responded, which /config_dump no longer shows once all listeners have been removed. */
  #listenersLoadedAtMs: number | undefined;
  readonly #pathBySubscription = new Map<string, string | undefined>();
  #ldsRejectionCounter: string | undefined;

  constructor(private readonly admin: AdminQueries) {}

  /** Returns the inventory, or undefined if the admin interface does not respond or does not allow these requests. */
  async read({ ageMs, isThorough }: InventoryQuery = {}): Promise<Inventory | undefined> {
    const startedAtMs = Date.now() - (ageMs ?? 0);
    const dump = this.#settings === undefined ? await this.#fetchDump(XDS_SETTINGS_URL) : undefined;
    this.#settings ??= dump && parseXdsSettings(dump);
    const response = await this.admin.fetchGauges(buildGaugeFilter(this.#settings));
    if (response === undefined) return undefined;
    const isBlocked = response === "blocked";
    const gauges: Stats = isBlocked ? new Map() : response;
    const settings = this.#settings && { ...this.#settings, mayHideStats: this.#settings.mayHideStats || isBlocked };
    const listeners = gauges.get("listener_manager.total_listeners_active") ??
      (settings && countListeners(await this.admin.fetchBody("/listeners?format=json")));
    const counters = hasSubscriptions(gauges) ? await this.admin.fetchUsedCounters(UPDATE_COUNTERS_FILTER) : new Map();
    if (listeners === undefined || counters === undefined) return undefined;
    const needsFullDump = ageMs !== undefined || (isThorough === true && settings?.mayHideStats === true);
    const full = needsFullDump ? await this.#readFullDump() : undefined;
    const known = addHiddenSubscriptions(parseSubscriptions(gauges, counters), settings, full);
    const subscriptions: Subscription[] = [];
    for (const one of known) {
      const detailed = await this.#addResourceStates(one, settings);
      if (detailed === undefined) return undefined;
      const isCurrent = await this.#hasAcceptedCurrentFile(detailed, settings);
      subscriptions.push(isCurrent ? { ...detailed, hasAcceptedCurrentFile: true } : detailed);
    }
    const controlPlaneConnected = await this.#isControlPlaneConnected(gauges, settings);
    const clusters = gauges.get("cluster_manager.active_clusters");
    const found = {
      listeners,
      ...(clusters !== undefined && { clusters }),
      ...(controlPlaneConnected !== undefined && { controlPlaneConnected }),
    };
    if (subscriptions.length === 0 && settings?.cds === undefined) return found;
    if (ageMs === undefined) return { ...found, subscriptions };
    const state = { subscriptions, settings, declared: full?.declared ?? [], startedAtMs, nowMs: Date.now() };
    return { ...found, subscriptions: addInitialFetchTimeRemaining(state) };
  }

  async #fetchDump(urlPath: string): Promise<readonly JsonObject[] | undefined> {
    return parseConfigDump(await this.admin.fetchBody(urlPath));
  }

  async #readFullDump(): Promise<ReturnType<typeof parseFullDump>> {
    const beganAtMs = performance.now();
    if (this.#declared !== undefined && beganAtMs < this.#declared.untilMs) return this.#declared.value;
    const value = parseFullDump(await this.#fetchDump(FULL_DUMP_URL));
    const nowMs = performance.now();
    this.#declared = { untilMs: nowMs + DUMP_REUSE_FACTOR * (nowMs - beganAtMs), value };
    return value;
  }

  /**
   * Adds what /config_dump says about the resources of an LDS or CDS subscription, if that is needed to follow a
   * rejection. Returns undefined if the state of the subscription is unknown.
   */
  async #addResourceStates(read: Subscription, settings: XdsSettings | undefined): Promise<Subscription | undefined> {
    const subscription: Subscription = isDelta(read, settings) ? { ...read, isDelta: true } : read;
    const { name, type, acceptedAtMs } = subscription;
    const isHidden = type === "LDS" && settings?.mayHideStats === true && await this.#isLdsRejectionCounterHidden();
    const updates = isHidden ? undefined : subscription.updates;
    if (type !== "LDS" && !(type === "CDS" && subscription.isDelta)) return subscription;
    if (updates === undefined) {
      if (type !== "LDS") return subscription;
      const states = await this.#readResourceStates({ ...subscription, updates });
      this.#listenersLoadedAtMs = states?.acceptedAtMs ?? this.#listenersLoadedAtMs;
      return states && { ...subscription, ...states, updates, acceptedAtMs: acceptedAtMs ?? this.#listenersLoadedAtMs };
    }
    if (updates.rejected === 0) return subscription;
    // Read the dump once per update, because it is slow with many resources.
    const cached = this.#resourceStates.get(name);
    if (cached?.key === `${acceptedAtMs} ${updates.rejected}`) return { ...subscription, ...cached.states };
    // An update that shows in only one of the dump and `acceptedAtMs` would be taken for a revert, so read again then.
    for (let [tries, beforeMs] = [0, acceptedAtMs]; tries < CONSISTENT_READ_TRIES; tries++) {
      const states = await this.#readResourceStates(subscription);
      if (states === undefined) break;
      const afterMs = subscription.isDelta ? await this.#readAcceptedAtMs(name) : beforeMs;
      // The gauge never returns to 0, so the query has failed.
      if (afterMs === undefined && acceptedAtMs !== undefined) break;
      if (afterMs === beforeMs) {
        this.#resourceStates.set(name, { key: `${afterMs} ${updates.rejected}`, states });
        return { ...subscription, ...states, acceptedAtMs: afterMs };
      }
      beforeMs = afterMs;
    }
    return subscription;
  }

  /** For a file, the order of a rejected and an accepted update follows from its timestamp. */
  async #hasAcceptedCurrentFile(subscription: Subscription, settings: XdsSettings | undefined): Promise<boolean> {
    const { name, type, resource, updates, acceptedAtMs } = subscription;
    if (!updates?.rejected || acceptedAtMs === undefined || this.admin.readFileChangedAtMs === undefined) return false;
    if (!this.#pathBySubscription.has(name)) {
      const source = type === "LDS" || type === "CDS"
        ? settings?.[type === "LDS" ? "lds" : "cds"]
        : (await this.#readFullDump())?.declared.find((one) => one.type === type && one.resource === resource);
      this.#pathBySubscription.set(name, source?.path);
    }
    const path = this.#pathBySubscription.get(name);
    return path !== undefined && await this.admin.readFileChangedAtMs(path) <= acceptedAtMs;
  }

  async #readAcceptedAtMs(statPrefix: string): Promise<number | undefined> {
    const gauge = `${statPrefix}.update_time`;
    const gauges = await this.admin.fetchGauges(`^${gauge}$`);
    return gauges === "blocked" ? undefined : gauges?.get(gauge) || undefined;
  }

  /** A query for used counters cannot tell a hidden counter from one that is 0, so this asks for it by name. */
  async #isLdsRejectionCounterHidden(): Promise<boolean> {
    this.#ldsRejectionCounter ??= await this.admin.fetchBody("/stats?filter=lds.update_rejected&type=Counters");
    return this.#ldsRejectionCounter?.includes("listener_manager.lds.update_rejected") !== true;
  }

  async #readResourceStates({ type, isDelta, updates }: Subscription): Promise<Partial<Subscription> | undefined> {
    if (type === "CDS") {
      const dumps = await Promise.all(CLUSTER_STATES_URLS.map((url) => this.#fetchDump(url)));
      return dumps.every((one) => one !== undefined) ? { versions: parseClusterVersions(dumps.flat()) } : undefined;
    }
    const dump = await this.#fetchDump(LISTENER_STATES_URL);
    if (dump === undefined) return undefined;
    const { versions, lastUpdatedMs, rejectedNames } = parseDynamicListeners(dump);
    return {
      ...(isDelta && { versions }),
      ...(updates === undefined && { acceptedAtMs: lastUpdatedMs }),
      rejectedNames,
      why: rejectedNames && findListenerError(await this.#fetchDump(LISTENER_ERRORS_URL) ?? dump),
    };
  }

  /** Returns undefined if Envoy has no gRPC control plane, or if the state of the connection cannot be seen. */
  async #isControlPlaneConnected(gauges: Stats, settings: XdsSettings | undefined): Promise<boolean | undefined> {
    const state = gauges.get("control_plane.connected_state");
    if (state === 0) return false;
    // Envoy sets `connected_state` when it opens the stream, so for an unreachable host it is 1 during every connect
    // timeout (1.38 to 1.40). A stream is connected only once it counts as an active request of its cluster.
    const streams = settings?.grpcStreams.filter((clusters) => clusters.length > 0) ?? [];
    const sum = (clusters: readonly string[], gauge: string) => {
      const values = clusters.map((name) => gauges.get(`cluster.${toStatName(name)}.${gauge}`));
      return values.every((one) => one !== undefined) ? values.reduce((total, one) => total + one, 0) : undefined;
    };
    let isKnown = state !== undefined;
    for (const clusters of streams) {
      const pending = sum(clusters, "upstream_rq_pending_active");
      // If Envoy reports a connection and nothing is pending, it is connected.
      if (state !== undefined && pending === 0) continue;
      const active = sum(clusters, "upstream_rq_active") ??
        countActiveRequests(await this.admin.fetchBody(buildClustersUrl(clusters)), clusters);
      if (active === 0) return false;
      isKnown ||= active !== undefined;
    }
    return isKnown ? true : undefined;
  }
}

function parseFullDump(dump: readonly JsonObject[] | undefined) {
  return dump && { declared: findDeclaredSubscriptions(dump), clustersUpdatedAtMs: findLastClusterUpdateMs(dump) };
}

/** Adds the subscriptions that Envoy's configuration has but its statistics do not show. */
function addHiddenSubscriptions(
  visible: readonly Subscription[],
  settings: XdsSettings | undefined,
  full: ReturnType<typeof parseFullDump>,
): readonly Subscription[] {
  if (settings?.mayHideStats !== true) return visible;
  const configured = [
    ...(settings.lds ? [buildHiddenSubscription("LDS", "")] : []),
    ...(settings.cds && full ? [buildHiddenSubscription("CDS", "", full.clustersUpdatedAtMs)] : []),
    ...(full?.declared ?? []).map((one) => buildHiddenSubscription(one.type, one.resource, one.acceptedAtMs)),
  ];
  const hidden = new Map(configured.map((one) => [`${one.type} ${one.resource}`, one]));
  for (const { type, resource } of visible) hidden.delete(`${type} ${resource}`);
  return [...visible, ...hidden.values()];
}

function isDelta({ type }: Subscription, settings: XdsSettings | undefined): boolean {
  if (type === "CDS") return settings?.cds?.isDelta === true;
  // Scoped routes name their source in a listener. It is nearly always the one that the listener came from.
  if (type === "LDS" || type === "SRDS") return settings?.lds?.isDelta === true;
  return type === "VHDS" || type === "LEDS";
}

function buildGaugeFilter(settings: XdsSettings | undefined): string {
  const clusters = (settings?.grpcStreams.flat() ?? []).map((name) => escapeRegex(toStatName(name)));
  const gauges = [
    "control_plane\\.connected_state",
    "listener_manager\\.total_listeners_active",
    "cluster_manager\\.active_clusters",
    UPDATE_TIME_FILTER,
    ...(clusters.length === 0 ? [] : [`cluster\\.(${clusters.join("|")})\\.upstream_rq_(pending_)?active`]),
  ];
  return `^(${gauges.join("|")})$`;
}

function buildClustersUrl(clusters: readonly string[]): string {
  return `/clusters?format=json&filter=${encodeURIComponent(`^(${clusters.map(escapeRegex).join("|")})$`)}`;
}

function escapeRegex(text: string): string {
  return text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&");
}

function countListeners(body: string | undefined): number | undefined {
  return parseList(body, "listener_statuses")?.length;
}

/** Sums the clusters' active requests in a /clusters response. No `stats_matcher` applies to these per-host gauges. */
function countActiveRequests(body: string | undefined, clusters: readonly string[]): number | undefined {
  return parseList(body, "cluster_statuses")?.filter(({ name }) => clusters.includes(String(name)))
    .flatMap((cluster) => asObjectList(cluster.host_statuses)).flatMap((host) => asObjectList(host.stats))
    .filter(({ name }) => name === "rq_active").reduce((total, { value }) => total + Number(value ?? 0), 0);
}

function parseList(body: string | undefined, field: string): readonly JsonObject[] | undefined {
  try {
    return asObjectList(asJsonObject(JSON.parse(body ?? ""))?.[field]);
  } catch {
    return undefined;
  }
}
