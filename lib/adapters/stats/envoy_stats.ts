/**
 * Reads connection and traffic counts from an Envoy whose statistics may be hidden, in whole or for some resources.
 * What Envoy does not report is read from the kernel or returned as unknown, never as 0.
 *
 * @module
 */

import { asJsonObject, asObjectList, type JsonObject } from "../../base/proto_json.ts";
import type { AdminAddress } from "../../core/model/epoch.ts";
import type { Connections } from "../../core/model/event.ts";
import type { Traffic } from "../../core/model/traffic.ts";
import type { EnvoyEndpoint, Stats } from "../../runtime/service/ports.ts";
import {
  countFailures,
  type StatsDescription,
  TRAFFIC_COUNTERS_FILTER,
  TRAFFIC_GAUGES_FILTER,
} from "./traffic_stats.ts";
import {
  buildGaugesUrl,
  buildStatsUrl,
  CONNECTION_STATS_URL,
  type EnvoyAdmin,
  parseStats,
  sumConnections,
} from "../envoy/admin.ts";
import { type AcceptedSockets, readAcceptedSockets } from "../sockets/listening_sockets.ts";
import { findHiddenStats, type HiddenStat, readStatsConfig, type StatsConfig } from "./hidden_stats.ts";
import {
  areConnectionsVisibleInProc,
  formatListenerAddresses,
  getListenerStatScope,
  getOwnStatsMatcher,
  listListenerPorts,
} from "./listeners.ts";
import { type MergedCounters, OwnCounters } from "../relay/own_counters.ts";
import { CHECK_ERRORS, type ProtectionSettings } from "./protections.ts";

/** `name_regex` matches no resource, so that Envoy does not build the dumps that the mask would discard. */
const BOOTSTRAP_URL = "/config_dump?name_regex=%5E%24&mask=bootstrap.stats_config,bootstrap.dynamic_resources";
const CLUSTER_MASK = ["name", "alt_stat_name", "metadata", "eds_cluster_config"].map((field) => `cluster.${field}`);
const ACTIVE_GAUGES_URL = buildGaugesUrl("^listener\\..*\\.downstream_cx_active$");
const TRAFFIC_COUNTERS_URL = `${buildStatsUrl(TRAFFIC_COUNTERS_FILTER)}&type=Counters&usedonly`;
/** `usedonly` would omit a gauge that has only a draining epoch's value. */
const TRAFFIC_GAUGES_URL = buildGaugesUrl(TRAFFIC_GAUGES_FILTER);
/** How often the counters are requested if Envoy merges those of draining epochs during each request. */
const COUNTER_TRIES = 3;
/** The number of Envoy processes whose listeners are cached: a successor, the serving epoch and its predecessor. */
const CACHED_PROCESSES = 3;

/** What is known about the listeners of one Envoy. */
interface Listeners {
  /** The response of /listeners. The configurations are fetched again when it changes. */
  readonly text: string;
  /** The bound addresses from /listeners, in the form of listener configurations. */
  readonly bound: readonly JsonObject[];
  /** The configurations, if they were needed and could be read. /config_dump is slow with many listeners. */
  configs?: readonly JsonObject[];
  hasRequestedConfigs?: true;
}

/** The statistics that are hidden in a running Envoy. */
export type StatsVisibility =
  | { readonly kind: "known"; readonly hidden: readonly HiddenStat[] }
  /** `admin.allow_paths` blocks this path. */
  | { readonly kind: "blocked"; readonly path: "/stats" | "/config_dump" };

/** Reads the statistics of one service's Envoys. */
export class EnvoyStats implements Stats {
  readonly #listeners = new Map<number | undefined, Listeners>();
  #visibility: { readonly key: string; readonly found: Promise<StatsVisibility | undefined> } | undefined;
  readonly #ownCounters = new Map<number | undefined, OwnCounters>();

  /** @param getMergedCounters Returns what the Envoy with this pid has been sent from draining epochs so far. */
  constructor(
    private readonly envoy: EnvoyAdmin,
    private readonly settings: () => ProtectionSettings,
    private readonly getMergedCounters: (pid: number | undefined) => MergedCounters | undefined = () => undefined,
  ) {}

  async queryConnections(admin: AdminAddress, pid?: number): Promise<Connections | undefined> {
    const endpoint = { admin, pid };
    const stats = await this.fetchStats(endpoint, CONNECTION_STATS_URL);
    if (stats === undefined) return undefined;
    const counted = sumConnections(stats);
    const uncounted = await this.#findUncountedListeners(endpoint, stats, ["active", "total"]);
    const isComplete = uncounted?.length === 0;
    if (isComplete && counted.active > 0) return counted;
    // Confirm even a complete count of 0, because a removed listener that still drains is not in /listeners.
    const sockets = await this.#readSockets(endpoint, uncounted);
    if (sockets === undefined) return isComplete ? counted : undefined;
    return {
      active: Math.max(counted.active, sockets.count, sockets.withQueuedBytes),
      total: counted.total,
      ...(!isComplete && sockets.hasJustClosedOne ? { hasJustClosedOne: true } : {}),
    };
  }

  /**
   * Counts an Envoy's open connections, or returns undefined if they are unknown. Envoy's gauges include the
   * connections of its predecessor, and the kernel's count does not.
   */
  async countActiveConnections(
    endpoint: EnvoyEndpoint,
  ): Promise<{ readonly count: number; readonly includesPredecessor: boolean } | undefined> {
    const stats = await this.fetchStats(endpoint, ACTIVE_GAUGES_URL);
    if (stats === undefined) return undefined;
    const uncounted = await this.#findUncountedListeners(endpoint, stats, ["active"]);
    if (uncounted?.length === 0 && stats.size > 0) {
      return { count: sumConnections(stats).active, includesPredecessor: true };
    }
    const count = (await this.#readSockets(endpoint, this.#listeners.get(endpoint.pid)?.configs))?.count;
    return count === undefined ? undefined : { count, includesPredecessor: false };
  }

  async queryTraffic(admin: AdminAddress, pid?: number): Promise<Traffic | undefined> {
    const endpoint = { admin, pid };
    const visibility = await this.queryVisibility(endpoint);
    if (visibility === undefined) return undefined;
    const [counters, gauges, refreshed] = await Promise.all([
      this.#fetchOwnCounters(endpoint),
      this.fetchStats(endpoint, TRAFFIC_GAUGES_URL),
      this.#refreshListeners(endpoint),
    ]);
    if (counters === undefined || gauges === undefined) return undefined;
    const bound = refreshed ?? this.#listeners.get(pid)?.bound;
    const byScope = Map.groupBy(await this.#listListenerScopes(endpoint, bound ?? [], gauges), ({ scope }) => scope);
    const addresses = new Map([...byScope].map(([scope, [first]]) => [scope, first!.addresses[0]!]));
    const { isHidden, why } = findHiddenTrafficStats(visibility);
    // Listeners that share a `stat_prefix` cannot be told apart, so they count as one.
    const listeners = [...byScope].map(([scope, sharing]) => ({
      addresses: sharing.flatMap((one) => one.addresses),
      connections: gauges.get(`${scope}.downstream_cx_active`),
    }));
    return {
      counts: countFailures(new Map([...counters, ...gauges]), { addresses, isHidden }),
      listeners: bound && listeners,
      hidden: why ?? (bound === undefined ? "Envoy's /listeners could not be read" : undefined),
    };
  }

  /**
   * Returns the traffic counters without what the Envoy has merged. Its main thread, which also serves the admin
   * interface, is blocked from its Stats request to the merge. So only a reply during this request leaves a doubt.
   */
  async #fetchOwnCounters(endpoint: EnvoyEndpoint): Promise<ReadonlyMap<string, number> | undefined> {
    const { pid } = endpoint;
    const own = this.#ownCounters.get(pid) ?? new OwnCounters();
    this.#ownCounters.set(pid, own);
    if (this.#ownCounters.size > CACHED_PROCESSES) this.#ownCounters.delete(this.#ownCounters.keys().next().value);
    for (let tries = 0; tries < COUNTER_TRIES; tries++) {
      const replies = this.getMergedCounters(pid)?.replies;
      const counters = await this.fetchStats(endpoint, TRAFFIC_COUNTERS_URL);
      const merged = this.getMergedCounters(pid);
      if (merged?.replies === replies) return counters && own.update(counters, merged);
    }
    return undefined;
  }

  /** Returns each listener's addresses, and the start of the names of its statistics. */
  async #listListenerScopes(
    endpoint: EnvoyEndpoint,
    bound: readonly JsonObject[],
    gauges: ReadonlyMap<string, number>,
  ): Promise<readonly { readonly scope: string; readonly addresses: readonly string[] }[]> {
    const toScopes = (listeners: readonly JsonObject[]) =>
      listeners.flatMap((listener) => {
        const [scope, addresses] = [getListenerStatScope(listener), formatListenerAddresses(listener)];
        return scope === undefined || addresses.length === 0 ? [] : [{ scope, addresses }];
      });
    const byAddress = toScopes(bound);
    const names = new Set(byAddress.map(({ scope }) => scope));
    const hasStatPrefix = gauges.keys().some((name) => {
      const scope = /^(listener\.(?!admin\.).+?)(\.worker_\d+)?\.downstream_cx_active$/.exec(name)?.[1];
      return scope !== undefined && !names.has(scope);
    });
    if (!hasStatPrefix) return byAddress;
    const configs = toScopes(await this.#loadListenerConfigs(endpoint) ?? []);
    const configured = Map.groupBy(configs, ({ addresses }) => addresses[0]);
    // A TCP and a UDP listener can have the same address. The configurations also include removed listeners.
    return byAddress.flatMap((one) => configured.get(one.addresses[0]) ?? one);
  }

  /**
   * Finds the hidden statistics from the configuration that Envoy reports, once for each process. Returns undefined if
   * Envoy does not respond.
   */
  async queryVisibility(endpoint: EnvoyEndpoint): Promise<StatsVisibility | undefined> {
    const settings = this.settings();
    const key = `${endpoint.pid} ${settings.rollbackOn}`;
    if (this.#visibility?.key !== key) this.#visibility = { key, found: this.#fetchVisibility(endpoint, settings) };
    const cached = this.#visibility;
    const found = await cached.found;
    if (found === undefined && this.#visibility === cached) this.#visibility = undefined;
    return found;
  }

  /** Returns the statistics at `url`: none if `admin.allow_paths` blocks it, and undefined if the request fails. */
  async fetchStats(endpoint: EnvoyEndpoint, url: string): Promise<ReadonlyMap<string, number> | undefined> {
    const { body, isBlocked } = await this.#get(endpoint, url);
    return isBlocked ? new Map() : parseStats(body ?? "");
  }

  async #fetchVisibility(endpoint: EnvoyEndpoint, settings: ProtectionSettings): Promise<StatsVisibility | undefined> {
    const reply = await this.#get(endpoint, CONNECTION_STATS_URL);
    if (reply.isBlocked) return { kind: "blocked", path: "/stats" };
    const dump = await this.#get(endpoint, BOOTSTRAP_URL);
    if (dump.isBlocked) return { kind: "blocked", path: "/config_dump" };
    const [stats, bootstrap] = [parseStats(reply.body ?? ""), parseList(dump.body, "configs")?.[0]?.bootstrap];
    if (stats === undefined || dump.body === undefined) return undefined;
    const base = readStatsConfig(asObjectList([bootstrap]));
    const uncounted = await this.#findUncountedListeners(endpoint, stats, ["active", "total"]);
    // Spare Envoy the dumps of all its resources if nothing points to a matcher and no error check depends on one.
    if (base.matcher === undefined && uncounted?.length === 0 && settings.rollbackOn !== "errors") {
      return { kind: "known", hidden: [] };
    }
    const config: StatsConfig = {
      ...base,
      listeners: await this.#loadListenerConfigs(endpoint),
      clusters: await this.#fetchResources(endpoint, "cluster", [
        `static_clusters&mask=${CLUSTER_MASK}`,
        `dynamic_active_clusters&mask=${CLUSTER_MASK}`,
      ]),
    };
    return { kind: "known", hidden: findHiddenStats(config, settings) };
  }

  /** Returns the listeners whose `downstream_cx_*` statistics are missing, or undefined if that cannot be told. */
  async #findUncountedListeners(
    endpoint: EnvoyEndpoint,
    stats: ReadonlyMap<string, number>,
    names: readonly ("active" | "total")[],
  ): Promise<readonly JsonObject[] | undefined> {
    const isUncounted = (listener: JsonObject) => {
      const scope = getListenerStatScope(listener);
      // A listener can share its scope with the admin interface, or with a listener that has another matcher.
      return scope !== undefined && (scope === "listener.admin" || getOwnStatsMatcher(listener) !== undefined ||
        names.some((name) => !stats.has(`${scope}.downstream_cx_${name}`)));
    };
    const bound = await this.#refreshListeners(endpoint);
    if (bound === undefined) return undefined;
    // The usual case needs no configuration: each listener has statistics that are named after its own address.
    const hasDistinctAddresses = new Set(bound.map(getListenerStatScope)).size === bound.length;
    if (hasDistinctAddresses && !bound.some(isUncounted)) return [];
    return (await this.#loadListenerConfigs(endpoint))?.filter(isUncounted);
  }

  /**
   * Reads the accepted sockets, unless they may miss connections of `listeners`. If the listeners are not known, any
   * unconnected UDP socket may be a QUIC listener.
   */
  async #readSockets(
    { admin, pid }: EnvoyEndpoint,
    listeners: readonly JsonObject[] | undefined,
  ): Promise<AcceptedSockets | undefined> {
    if (pid === undefined || listeners?.every(areConnectionsVisibleInProc) === false) return undefined;
    const sockets = await readAcceptedSockets(pid, admin, this.#listeners.get(pid)?.bound.flatMap(listListenerPorts));
    return listeners === undefined && sockets?.hasUdpSocket ? undefined : sockets;
  }

  async #refreshListeners(endpoint: EnvoyEndpoint): Promise<readonly JsonObject[] | undefined> {
    const { body: text } = await this.#get(endpoint, "/listeners?format=json");
    const cached = this.#listeners.get(endpoint.pid);
    if (cached !== undefined && cached.text === text) return cached.bound;
    const bound = parseList(text, "listener_statuses")?.map((status) => ({
      address: status.local_address,
      additional_addresses: asObjectList(status.additional_local_addresses).map((address) => ({ address })),
    }));
    if (text === undefined || bound === undefined) return undefined;
    this.#listeners.set(endpoint.pid, { text, bound });
    if (this.#listeners.size > CACHED_PROCESSES) this.#listeners.delete(this.#listeners.keys().next().value);
    return bound;
  }

  async #loadListenerConfigs(endpoint: EnvoyEndpoint): Promise<readonly JsonObject[] | undefined> {
    const cached = this.#listeners.get(endpoint.pid);
    if (cached?.hasRequestedConfigs) return cached.configs;
    const configs = await this.#fetchResources(endpoint, "listener", ["static_listeners", "dynamic_listeners"]);
    // A failure is cached too, or a dump that exceeds the size limit would be repeated at every poll.
    if (cached !== undefined) Object.assign(cached, { configs, hasRequestedConfigs: true });
    return configs;
  }

  /** Fetches the listeners or clusters of /config_dump. Returns undefined if one of the requests fails. */
  async #fetchResources(
    endpoint: EnvoyEndpoint,
    field: "listener" | "cluster",
    queries: readonly string[],
  ): Promise<readonly JsonObject[] | undefined> {
    const found: JsonObject[] = [];
    for (const query of queries) {
      const entries = parseList((await this.#get(endpoint, `/config_dump?resource=${query}`)).body, "configs");
      if (entries === undefined) return undefined;
      const states = asObjectList(entries.flatMap((entry) => [entry, entry.active_state, entry.draining_state]));
      found.push(...asObjectList(states.map((state) => state[field])));
    }
    return found;
  }

  async #get({ admin, pid }: EnvoyEndpoint, url: string): Promise<{ body: string | undefined; isBlocked: boolean }> {
    const result = await this.envoy.request(admin, pid, "GET", url);
    const reply = result.kind === "reply" ? result : undefined;
    return { body: reply?.status === 200 ? reply.body : undefined, isBlocked: reply?.status === 403 };
  }
}

/** Returns which of the error check's statistics are hidden, and the reason for its result if there are any. */
function findHiddenTrafficStats(visibility: StatsVisibility): Pick<StatsDescription, "isHidden"> & { why?: string } {
  if (visibility.kind === "blocked") {
    // Any statistic may be hidden. Only the response codes cannot show too many failures because of that.
    return { isHidden: (owner) => owner !== "listener_http", why: `admin.allow_paths blocks ${visibility.path}` };
  }
  const hidden = visibility.hidden.filter(({ protection }) => protection.name === CHECK_ERRORS);
  const names = new Set(hidden.map(({ need }) => `${need.owner} ${need.name}`));
  const more = hidden.length > 1 ? ` and ${hidden.length - 1} more` : "";
  const why = hidden[0] && `a stats_matcher hides ${hidden[0].name}${more}; see \`epochd doctor\``;
  return { isHidden: (owner, name) => names.has(`${owner} ${name}`), why };
}

/** Parses a repeated field of a JSON response. Envoy omits the field if it is empty. */
function parseList(body: string | undefined, field: string): readonly JsonObject[] | undefined {
  try {
    const response = asJsonObject(JSON.parse(body ?? ""));
    return response && asObjectList(response[field]);
  } catch {
    return undefined;
  }
}
