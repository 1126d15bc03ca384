/**
 * Queries Envoy's admin interface and parses its responses.
 *
 * @module
 */

import { createMainThreadBusyCheck } from "../processes/proc_stat.ts";
import type { AdminAddress, Identity } from "../../core/model/epoch.ts";
import type { Connections, IdentityResult, Inventory, Subscription } from "../../core/model/event.ts";
import type { Admin } from "../../runtime/service/ports.ts";
import { formatAddress } from "../../base/address.ts";
import { AdminSocketVerifier } from "../sockets/admin_socket_verifier.ts";
import { detectStalledOutput } from "../processes/stalled_output.ts";
import { type AdminResult, sendAdminRequest } from "../http/admin_request.ts";
import { addInitialFetchTimeRemaining, CONFIG_SOURCES_URL, DYNAMIC_LISTENERS_URL } from "../xds/fetch_timeouts.ts";
import { findListenerError, LISTENER_ERROR_DETAILS_URL, LISTENER_ERRORS_URL } from "../xds/listener_errors.ts";
import type { TrafficCounters, TrafficQuery } from "../../core/model/traffic.ts";
import { buildTrafficStatsUrl, countSlowRequests, summarizeTraffic } from "./traffic_stats.ts";
import {
  hasSubscriptions,
  LDS_STAT_PREFIX,
  parseSubscriptions,
  UPDATE_COUNTERS_FILTER,
  UPDATE_TIME_FILTER,
} from "../xds/subscriptions.ts";

/** Limits and dependencies of the `EnvoyAdmin` client. */
export interface EnvoyAdminOptions {
  /** The request timeout; default 10 s. It is long enough for a healthy Envoy that gets no CPU for several seconds. */
  readonly timeoutMs?: number;
  /**
   * How long a request waits beyond `timeoutMs` while Envoy's main thread is busy; default one minute. That thread
   * serves the admin, and one scrape of 5,000 clusters occupies it for seconds (1.40.0). The limit catches an endless
   * loop.
   */
  readonly busyTimeoutMs?: number;
  /** The response size limit; default 8 MiB. For comparison, /server_info of Envoy 1.40.0 is 125 kB. */
  readonly maxBytes?: number;
  readonly holder?: AdminSocketVerifier;
  /**
   * The pids of all known Envoys on this base id. They share a log lock, so one that is blocked on its output can block
   * all.
   */
  readonly pids?: () => Iterable<number>;
}

/**
 * Client for Envoy's admin interface. It ignores responses from a socket that belongs to another process than the
 * expected Envoy.
 */
export class EnvoyAdmin implements Admin {
  readonly #timeoutMs: number;
  readonly #busyTimeoutMs: number;
  readonly #maxBytes: number;
  readonly #holder: AdminSocketVerifier;
  readonly #pids: () => Iterable<number>;
  #listenerError: { readonly key: string; readonly why: string | undefined } | undefined;
  #stall: { readonly atMs: number; readonly found: string | undefined } | undefined;

  constructor(options: EnvoyAdminOptions = {}) {
    this.#timeoutMs = options.timeoutMs ?? 10_000;
    this.#busyTimeoutMs = options.busyTimeoutMs ?? 60_000;
    this.#maxBytes = options.maxBytes ?? 8_388_608;
    this.#holder = options.holder ?? new AdminSocketVerifier();
    this.#pids = options.pids ?? (() => []);
  }

  async queryIdentity(admin: AdminAddress, pid?: number): Promise<IdentityResult> {
    const result = await this.request(admin, pid, "GET", "/server_info");
    if (result.kind === "none") {
      const stalled = this.#describeBlockedStdioWrite(pid);
      return { kind: "silent", why: result.why, detail: result.detail, stalled };
    }
    const identity = result.status === 200 ? parseServerInfo(result.body) : undefined;
    if (identity !== undefined) return { kind: "answered", identity };
    const detail = `GET /server_info returned status ${result.status} and ${
      JSON.stringify(result.body.slice(0, 80))
    }, which is not a valid Envoy response`;
    return { kind: "silent", why: "garbage", detail };
  }

  async queryLoadedResources(
    admin: AdminAddress,
    controlPlaneClusters?: readonly string[],
    pid?: number,
    envoyAgeMs?: number,
  ): Promise<Inventory | undefined> {
    const stats = await this.#fetchStats(
      admin,
      pid,
      buildGaugesUrl(buildResourceStatsFilter(controlPlaneClusters ?? [])),
    );
    const listeners = stats?.get("listener_manager.total_listeners_active");
    const clusters = stats?.get("cluster_manager.active_clusters");
    if (stats === undefined || listeners === undefined || clusters === undefined) return undefined;
    const connected = stats.get("control_plane.connected_state");
    const controlPlane = connected === undefined
      ? {}
      : { controlPlaneConnected: connected > 0 && !isControlPlaneConnectionPending(stats) };
    if (!hasSubscriptions(stats)) return { listeners, clusters, ...controlPlane };
    // `usedonly` omits counters that were never incremented, which cuts the query to a third of the time with 1,000
    // listeners.
    const counters = await this.#fetchStats(
      admin,
      pid,
      `${buildStatsUrl(UPDATE_COUNTERS_FILTER)}&type=Counters&usedonly`,
    );
    if (counters === undefined) return undefined;
    const subscriptions = await this.#attachLdsRejectionReason(admin, pid, parseSubscriptions(stats, counters));
    const found = { listeners, clusters, ...controlPlane, subscriptions };
    if (envoyAgeMs === undefined || subscriptions.every(({ hasAcceptedUpdate }) => hasAcceptedUpdate)) return found;
    const now = Date.now();
    const waiting = {
      subscriptions,
      updatedAt: (name: string) => stats.get(`${name}.update_time`) ?? 0,
      startedAt: now - envoyAgeMs,
      now,
      sources: await this.#fetchAdminBody(admin, pid, CONFIG_SOURCES_URL),
      listeners: await this.#fetchAdminBody(admin, pid, DYNAMIC_LISTENERS_URL),
    };
    return { ...found, subscriptions: addInitialFetchTimeRemaining(waiting) };
  }

  /**
   * Adds Envoy's error message to the LDS subscription if it has rejected an update. The message is fetched once per
   * update, because /config_dump is slow with many listeners.
   */
  async #attachLdsRejectionReason(
    admin: AdminAddress,
    pid: number | undefined,
    subscriptions: readonly Subscription[],
  ): Promise<readonly Subscription[]> {
    const lds = subscriptions.find(({ name, rejected }) => name === LDS_STAT_PREFIX && rejected > 0);
    if (lds === undefined) return subscriptions;
    const key = `${pid} ${lds.accepted} ${lds.rejected}`;
    if (this.#listenerError?.key !== key) {
      const why = findListenerError(await this.#fetchAdminBody(admin, pid, LISTENER_ERRORS_URL) ?? "") ??
        findListenerError(await this.#fetchAdminBody(admin, pid, LISTENER_ERROR_DETAILS_URL) ?? "");
      this.#listenerError = { key, why };
    }
    const { why } = this.#listenerError;
    return why === undefined ? subscriptions : subscriptions.map((one) => one === lds ? { ...one, why } : one);
  }

  async #fetchAdminBody(admin: AdminAddress, pid: number | undefined, urlPath: string): Promise<string | undefined> {
    const result = await this.request(admin, pid, "GET", urlPath);
    return result.kind === "reply" && result.status === 200 ? result.body : undefined;
  }

  async queryConnections(admin: AdminAddress, pid?: number): Promise<Connections | undefined> {
    const stats = await this.#fetchStats(admin, pid, CONNECTION_STATS_URL);
    return stats === undefined ? undefined : sumConnections(stats);
  }

  async queryTraffic(
    admin: AdminAddress,
    pid?: number,
    query: TrafficQuery = {},
  ): Promise<TrafficCounters | undefined> {
    const rows = parseStatRows(await this.#fetchAdminBody(admin, pid, buildTrafficStatsUrl(query)) ?? "");
    if (rows === undefined) return undefined;
    const { slowRequestMs: thresholdMs } = query;
    return {
      ...summarizeTraffic(toStatMap(rows)),
      ...(thresholdMs && { slowRequests: countSlowRequests(rows, thresholdMs) }),
    };
  }

  async drain(
    admin: AdminAddress,
    drainMethod: "fail_health" | "listeners",
    pid?: number,
  ): Promise<{ readonly ok: boolean; readonly detail: string }> {
    const target = drainMethod === "fail_health" ? "/healthcheck/fail" : "/drain_listeners?graceful";
    const result = await this.request(admin, pid, "POST", target);
    if (result.kind === "none") return { ok: false, detail: result.detail };
    return {
      ok: result.status === 200,
      detail: `POST ${target}: ${result.status} ${result.body.trim().slice(0, 120)}`,
    };
  }

  /**
   * Describes an Envoy that is blocked writing to stdout or stderr, if any. The result is cached for a second, because
   * a starting Envoy is polled every 10 ms.
   */
  #describeBlockedStdioWrite(pid: number | undefined): string | undefined {
    const now = performance.now();
    if (this.#stall === undefined || now - this.#stall.atMs >= BLOCKED_OUTPUT_CACHE_MS) {
      const pids = [...(pid === undefined ? [] : [pid]), ...this.#pids()];
      this.#stall = { atMs: now, found: detectStalledOutput(pids, this.#stall?.found) };
    }
    return this.#stall.found;
  }

  async #fetchStats(
    admin: AdminAddress,
    pid: number | undefined,
    urlPath: string,
  ): Promise<ReadonlyMap<string, number> | undefined> {
    const result = await this.request(admin, pid, "GET", urlPath);
    return result.kind === "reply" && result.status === 200 ? parseStats(result.body) : undefined;
  }

  /**
   * Sends a request to the admin interface of the Envoy process `pid`. The owner of the listening socket is checked
   * before and after the request. If it is another process, the result is `refused`, as if nothing listened: this Envoy
   * has released the admin address or has not bound it yet.
   */
  async request(
    admin: AdminAddress,
    pid: number | undefined,
    method: "GET" | "POST",
    target: string,
  ): Promise<AdminResult> {
    const checkSocketOwner = async (): Promise<AdminResult | undefined> => {
      const holder = await this.#holder.checkOwner(admin, pid);
      if (holder.kind !== "other") return undefined;
      return {
        kind: "none",
        why: "refused",
        detail: `${method} ${target} of ${formatAddress(admin)}: ${holder.detail}`,
      };
    };
    const before = await checkSocketOwner();
    if (before !== undefined) return before;
    const isBusy = pid === undefined ? () => false : createMainThreadBusyCheck(pid);
    const deadlineMs = performance.now() + this.#busyTimeoutMs;
    const result = await sendAdminRequest(admin, {
      method,
      target,
      timeoutMs: this.#timeoutMs,
      shouldKeepWaiting: () => performance.now() < deadlineMs && isBusy(),
      maxBytes: this.#maxBytes,
    });
    return result.kind === "none" ? result : await checkSocketOwner() ?? result;
  }
}

function buildStatsUrl(filter: string): string {
  return `/stats?format=json&filter=${encodeURIComponent(filter)}`;
}

/** The admin URL of the per-listener connection statistics that `sumConnections` adds up. */
export const CONNECTION_STATS_URL = buildStatsUrl("^listener\\..*\\.downstream_cx_(active|total)$");

/**
 * Builds the admin URL that returns the gauges matching a regular expression. Envoy's main thread runs the filter on
 * every name, which with 1,000 listeners takes 26 ms for all stats but 4 ms for gauges only (1.38.3 and 1.40.0).
 */
export function buildGaugesUrl(filter: string): string {
  return `${buildStatsUrl(filter)}&type=Gauges`;
}

/** Builds the stats filter for listener, cluster and xDS state. Envoy replaces `:` with `_` in stat names. */
function buildResourceStatsFilter(controlPlaneClusters: readonly string[]): string {
  const names = controlPlaneClusters.map((name) => name.replaceAll(":", "_").replaceAll(/[^\w]/g, "\\$&"));
  const rows = [
    "control_plane\\.connected_state",
    "listener_manager\\.total_listeners_active",
    "cluster_manager\\.active_clusters",
    UPDATE_TIME_FILTER,
    ...(names.length === 0 ? [] : [`cluster\\.(${names.join("|")})\\.upstream_rq_(pending_)?active`]),
  ];
  return `^(${rows.join("|")})$`;
}

/**
 * Whether the xDS stream is still waiting for a connection to the control plane. `connected_state` cannot tell: Envoy
 * sets it when it opens the stream, so for an unreachable host it is 1 during every connect timeout (1.38 to 1.40).
 */
function isControlPlaneConnectionPending(stats: ReadonlyMap<string, number>): boolean {
  let [pending, active] = [0, 0];
  for (const [name, value] of stats) {
    if (name.endsWith(".upstream_rq_pending_active")) pending += value;
    else if (name.endsWith(".upstream_rq_active")) active += value;
  }
  return pending > 0 && active === 0;
}

const BLOCKED_OUTPUT_CACHE_MS = 1_000;
/**
 * The start of the `node` field in /server_info. It comes last and is 99 % of the text (Envoy 1.38 to 1.40), so it is
 * cut off before parsing.
 */
const NODE_FIELD_START = ',\n "node": {';
const STATES = ["LIVE", "DRAINING", "PRE_INITIALIZING", "INITIALIZING"] as const;

/** Parses the epoch, state and versions from a /server_info response. Returns undefined if the body is not one. */
export function parseServerInfo(body: string): Identity | undefined {
  const node = body.indexOf(NODE_FIELD_START);
  const info = (node < 0 ? undefined : tryParseJsonObject(`${body.slice(0, node)}}`)) ?? tryParseJsonObject(body);
  const options = asObject(info?.command_line_options);
  const state = STATES.find((known) => known === info?.state);
  const epoch = options?.restart_epoch;
  const [version, hotRestartVersion] = [info?.version, info?.hot_restart_version];
  if (state === undefined || typeof epoch !== "number" || typeof version !== "string") return undefined;
  const concurrency = options?.concurrency;
  return {
    epoch,
    state,
    version,
    hotRestartVersion: typeof hotRestartVersion === "string" ? hotRestartVersion : "",
    ...(typeof concurrency === "number" && concurrency > 0 ? { concurrency } : {}),
  };
}

/** Parses the counters and gauges from a /stats?format=json response. Returns undefined if the body is not one. */
export function parseStats(body: string): ReadonlyMap<string, number> | undefined {
  const rows = parseStatRows(body);
  return rows && toStatMap(rows);
}

function parseStatRows(body: string): readonly unknown[] | undefined {
  const rows = tryParseJsonObject(body)?.stats;
  return Array.isArray(rows) ? rows : undefined;
}

/** Maps stat names to values. Histograms have no single value and are skipped. */
function toStatMap(rows: readonly unknown[]): ReadonlyMap<string, number> {
  const stats = new Map<string, number>();
  for (const row of rows) {
    const { name, value } = asObject(row) ?? {};
    if (typeof name === "string" && typeof value === "number") stats.set(name, value);
  }
  return stats;
}

/**
 * Sums the active and total downstream connections of all listeners. Skips the admin listener, and the per-worker
 * stats, which would count each connection twice.
 */
export function sumConnections(stats: ReadonlyMap<string, number>): Connections {
  let [active, total] = [0, 0];
  for (const [name, value] of stats) {
    if (name.startsWith("listener.admin.") || /\.(worker_\d+|main_thread)\.downstream_cx_(active|total)$/.test(name)) {
      continue;
    }
    if (name.endsWith(".downstream_cx_active")) active += value;
    else if (name.endsWith(".downstream_cx_total")) total += value;
  }
  return { active, total };
}

function tryParseJsonObject(text: string): Record<string, unknown> | undefined {
  try {
    return asObject(JSON.parse(text));
  } catch {
    return undefined;
  }
}

function asObject(value: unknown): Record<string, unknown> | undefined {
  return typeof value === "object" && value !== null && !Array.isArray(value)
    ? value as Record<string, unknown>
    : undefined;
}
