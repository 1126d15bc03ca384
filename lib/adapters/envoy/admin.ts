// Owns: what Envoy's admin is asked and what its answers mean. Must not: keep connections, judge an epoch, or take the answer of a socket
// that is not this Envoy's.

import { watchMainThread } from "../processes/main_thread.ts";
import type { AdminAddress, Identity } from "../../core/model/epoch.ts";
import type { Connections, IdentityAnswer, Inventory, Subscription } from "../../core/model/event.ts";
import type { Admin } from "../../runtime/service/ports.ts";
import { addressText } from "../../base/address.ts";
import { AdminHolder } from "../sockets/admin_holder.ts";
import { stalledOutput } from "../processes/stalled_output.ts";
import { type AdminResult, sendAdminRequest } from "../http/admin_request.ts";
import { LISTENERS_TARGET, SOURCES_TARGET, withTimeouts } from "../xds/fetch_timeouts.ts";
import { listenerError, REASONS_ALONE, WITH_LISTENERS } from "../xds/listener_errors.ts";
import type { TrafficAnswer, TrafficQuestion } from "../../core/model/traffic.ts";
import { slowRequestsIn, trafficIn, trafficTarget } from "./traffic_stats.ts";
import { COUNTERS, hasSubscriptions, LISTENERS, subscriptionsIn, TIMES } from "../xds/subscriptions.ts";

export interface EnvoyAdminOptions {
  /** Default: what no Envoy takes that does not hang, also without a CPU for seconds. */
  readonly timeoutMs?: number;
  /**
   * How long a request waits beyond `timeoutMs` while Envoy's main thread is busy; default one minute. That thread
   * serves the admin, and one scrape of 5,000 clusters occupies it for seconds (1.40.0). The limit catches an endless
   * loop.
   */
  readonly busyTimeoutMs?: number;
  /** /server_info of 1.40.0 has 125 kB, most of it the list of extensions. */
  readonly maxBytes?: number;
  readonly holder?: AdminHolder;
  /** All Envoys of this base id that this process knows: they share a lock for their log. */
  readonly pids?: () => Iterable<number>;
}

export class EnvoyAdmin implements Admin {
  readonly #timeoutMs: number;
  readonly #busyTimeoutMs: number;
  readonly #maxBytes: number;
  readonly #holder: AdminHolder;
  readonly #pids: () => Iterable<number>;
  #listenerError: { readonly key: string; readonly why: string | undefined } | undefined;
  #stall: { readonly atMs: number; readonly found: string | undefined } | undefined;

  constructor(options: EnvoyAdminOptions = {}) {
    this.#timeoutMs = options.timeoutMs ?? 10_000;
    this.#busyTimeoutMs = options.busyTimeoutMs ?? 60_000;
    this.#maxBytes = options.maxBytes ?? 8_388_608;
    this.#holder = options.holder ?? new AdminHolder();
    this.#pids = options.pids ?? (() => []);
  }

  async identity(admin: AdminAddress, pid?: number): Promise<IdentityAnswer> {
    const reply = await this.ask(admin, pid, "GET", "/server_info");
    if (reply.kind === "none") {
      const stalled = this.#stalledOf(pid);
      return { kind: "silent", why: reply.why, detail: reply.detail, ...(stalled === undefined ? {} : { stalled }) };
    }
    const identity = reply.status === 200 ? parseServerInfo(reply.body) : undefined;
    if (identity !== undefined) return { kind: "answered", identity };
    const detail = `GET /server_info: status ${reply.status}, ${
      JSON.stringify(reply.body.slice(0, 80))
    } is not Envoy's answer`;
    return { kind: "silent", why: "garbage", detail };
  }

  async inventory(
    admin: AdminAddress,
    controlPlaneClusters?: readonly string[],
    pid?: number,
    ageMs?: number,
  ): Promise<Inventory | undefined> {
    const stats = await this.#stats(admin, pid, gaugesTarget(inventoryFilter(controlPlaneClusters ?? [])));
    const listeners = stats?.get("listener_manager.total_listeners_active");
    const clusters = stats?.get("cluster_manager.active_clusters");
    if (stats === undefined || listeners === undefined || clusters === undefined) return undefined;
    const connected = stats.get("control_plane.connected_state");
    const controlPlane = connected === undefined
      ? {}
      : { controlPlaneConnected: connected > 0 && !isConnecting(stats) };
    if (!hasSubscriptions(stats)) return { listeners, clusters, ...controlPlane };
    // Those that are 0 are left out: of 1,000 listeners that takes a third of the time.
    const counters = await this.#stats(admin, pid, `${statsTarget(COUNTERS)}&type=Counters&usedonly`);
    if (counters === undefined) return undefined;
    const subscriptions = await this.#withWhy(admin, pid, subscriptionsIn(stats, counters));
    const found = { listeners, clusters, ...controlPlane, subscriptions };
    if (ageMs === undefined || subscriptions.every(({ isAnswered }) => isAnswered)) return found;
    const now = Date.now();
    const waiting = {
      subscriptions,
      updatedAt: (name: string) => stats.get(`${name}.update_time`) ?? 0,
      startedAt: now - ageMs,
      now,
      sources: await this.#body(admin, pid, SOURCES_TARGET),
      listeners: await this.#body(admin, pid, LISTENERS_TARGET),
    };
    return { ...found, subscriptions: withTimeouts(waiting) };
  }

  /** Asked for once after each update: of many listeners the answer takes Envoy a while. */
  async #withWhy(
    admin: AdminAddress,
    pid: number | undefined,
    subscriptions: readonly Subscription[],
  ): Promise<readonly Subscription[]> {
    const lds = subscriptions.find(({ name, rejected }) => name === LISTENERS && rejected > 0);
    if (lds === undefined) return subscriptions;
    const key = `${pid} ${lds.accepted} ${lds.rejected}`;
    if (this.#listenerError?.key !== key) {
      const why = listenerError(await this.#body(admin, pid, WITH_LISTENERS) ?? "") ??
        listenerError(await this.#body(admin, pid, REASONS_ALONE) ?? "");
      this.#listenerError = { key, why };
    }
    const { why } = this.#listenerError;
    return why === undefined ? subscriptions : subscriptions.map((one) => one === lds ? { ...one, why } : one);
  }

  async #body(admin: AdminAddress, pid: number | undefined, target: string): Promise<string | undefined> {
    const reply = await this.ask(admin, pid, "GET", target);
    return reply.kind === "reply" && reply.status === 200 ? reply.body : undefined;
  }

  async connections(admin: AdminAddress, pid?: number): Promise<Connections | undefined> {
    const stats = await this.#stats(admin, pid, CONNECTIONS_TARGET);
    return stats === undefined ? undefined : sumConnections(stats);
  }

  async traffic(
    admin: AdminAddress,
    pid?: number,
    question: TrafficQuestion = {},
  ): Promise<TrafficAnswer | undefined> {
    const rows = parseRows(await this.#body(admin, pid, trafficTarget(question)) ?? "");
    if (rows === undefined) return undefined;
    const { slowRequestMs: boundMs } = question;
    return { ...trafficIn(numbersOf(rows)), ...(boundMs && { slowRequests: slowRequestsIn(rows, boundMs) }) };
  }

  async drain(
    admin: AdminAddress,
    form: "fail_health" | "listeners",
    pid?: number,
  ): Promise<{ readonly ok: boolean; readonly detail: string }> {
    const target = form === "fail_health" ? "/healthcheck/fail" : "/drain_listeners?graceful";
    const reply = await this.ask(admin, pid, "POST", target);
    if (reply.kind === "none") return { ok: false, detail: reply.detail };
    return { ok: reply.status === 200, detail: `POST ${target}: ${reply.status} ${reply.body.trim().slice(0, 120)}` };
  }

  /** Looked at once a second: an epoch that starts is asked every 10 ms. */
  #stalledOf(pid: number | undefined): string | undefined {
    const now = performance.now();
    if (this.#stall === undefined || now - this.#stall.atMs >= STALL_LOOK_MS) {
      const pids = [...(pid === undefined ? [] : [pid]), ...this.#pids()];
      this.#stall = { atMs: now, found: stalledOutput(pids, this.#stall?.found) };
    }
    return this.#stall.found;
  }

  async #stats(
    admin: AdminAddress,
    pid: number | undefined,
    target: string,
  ): Promise<ReadonlyMap<string, number> | undefined> {
    const reply = await this.ask(admin, pid, "GET", target);
    return reply.kind === "reply" && reply.status === 200 ? parseStats(reply.body) : undefined;
  }

  /**
   * Looked at before and after the question: a socket that was this Envoy's at both times answered in between. Otherwise it
   * counts as no listener: this Envoy has given its admin up, or has none yet.
   */
  async ask(
    admin: AdminAddress,
    pid: number | undefined,
    method: "GET" | "POST",
    target: string,
  ): Promise<AdminResult> {
    const foreign = async (): Promise<AdminResult | undefined> => {
      const holder = await this.#holder.look(admin, pid);
      if (holder.kind !== "other") return undefined;
      return { kind: "none", why: "refused", detail: `${method} ${target} of ${addressText(admin)}: ${holder.detail}` };
    };
    const before = await foreign();
    if (before !== undefined) return before;
    const isBusy = pid === undefined ? () => false : watchMainThread(pid);
    const deadlineMs = performance.now() + this.#busyTimeoutMs;
    const reply = await sendAdminRequest(admin, {
      method,
      target,
      timeoutMs: this.#timeoutMs,
      shouldKeepWaiting: () => performance.now() < deadlineMs && isBusy(),
      maxBytes: this.#maxBytes,
    });
    return reply.kind === "none" ? reply : await foreign() ?? reply;
  }
}

function statsTarget(filter: string): string {
  return `/stats?format=json&filter=${encodeURIComponent(filter)}`;
}

/** For `sumConnections`. */
export const CONNECTIONS_TARGET = statsTarget("^listener\\..*\\.downstream_cx_(active|total)$");

/**
 * Envoy's main thread tries the filter on every name: of 1,000 listeners' stats that takes it 26 ms, of their gauges alone 4 ms (1.38.3
 * and 1.40.0).
 */
export function gaugesTarget(filter: string): string {
  return `${statsTarget(filter)}&type=Gauges`;
}

/** In names of stats Envoy writes `_` for `:`. */
function inventoryFilter(controlPlaneClusters: readonly string[]): string {
  const names = controlPlaneClusters.map((name) => name.replaceAll(":", "_").replaceAll(/[^\w]/g, "\\$&"));
  const rows = [
    "control_plane\\.connected_state",
    "listener_manager\\.total_listeners_active",
    "cluster_manager\\.active_clusters",
    TIMES,
    ...(names.length === 0 ? [] : [`cluster\\.(${names.join("|")})\\.upstream_rq_(pending_)?active`]),
  ];
  return `^(${rows.join("|")})$`;
}

/**
 * Envoy sets `connected_state` when it opens a stream, before there is a connection for it: to a host that is gone that is 1 for the
 * cluster's connect timeout, again and again (1.38 to 1.40). The cluster tells whether the stream still waits.
 */
function isConnecting(stats: ReadonlyMap<string, number>): boolean {
  let [pending, active] = [0, 0];
  for (const [name, value] of stats) {
    if (name.endsWith(".upstream_rq_pending_active")) pending += value;
    else if (name.endsWith(".upstream_rq_active")) active += value;
  }
  return pending > 0 && active === 0;
}

const STALL_LOOK_MS = 1_000;
/** In /server_info, `node` with its list of extensions is 99 % of the text and comes last (1.38 to 1.40). */
const NODE = ',\n "node": {';
const STATES = ["LIVE", "DRAINING", "PRE_INITIALIZING", "INITIALIZING"] as const;

/** Identity from /server_info; undefined when it is something else. */
export function parseServerInfo(body: string): Identity | undefined {
  const node = body.indexOf(NODE);
  const info = (node < 0 ? undefined : parseObject(`${body.slice(0, node)}}`)) ?? parseObject(body);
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

/** Counters and gauges of /stats?format=json; undefined when it is something else. */
export function parseStats(body: string): ReadonlyMap<string, number> | undefined {
  const rows = parseRows(body);
  return rows && numbersOf(rows);
}

function parseRows(body: string): readonly unknown[] | undefined {
  const rows = parseObject(body)?.stats;
  return Array.isArray(rows) ? rows : undefined;
}

/** Histograms have no value and are left out. */
function numbersOf(rows: readonly unknown[]): ReadonlyMap<string, number> {
  const stats = new Map<string, number>();
  for (const row of rows) {
    const { name, value } = asObject(row) ?? {};
    if (typeof name === "string" && typeof value === "number") stats.set(name, value);
  }
  return stats;
}

/** Sums the listeners' own rows: without admin's and without those of each worker, which say the same again. */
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

function parseObject(text: string): Record<string, unknown> | undefined {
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
