/**
 * Queries Envoy's admin interface and parses its responses.
 *
 * @module
 */

import { createMainThreadBusyCheck } from "../system/proc_stat.ts";
import type { AdminAddress, Identity } from "../../core/model/epoch.ts";
import type { Connections, IdentityResult, Inventory } from "../../core/model/event.ts";
import type { Admin, InventoryQuery } from "../../runtime/service/ports.ts";
import { formatAddress } from "../../base/address.ts";
import { findUntrustedAdminOwner } from "../sockets/admin_owner.ts";
import { detectStalledOutput } from "../system/stalled_output.ts";
import { type AdminRequest, type AdminResult, sendAdminRequest } from "../http/admin_request.ts";
import { InventoryReader } from "../xds/inventory_reader.ts";
import { BLOCKED_STATUS, ENVOY_STATES, type RestrictedAdminIdentity } from "./restricted_admin.ts";
import { resolveFromStartDirectory } from "../../base/start_directory.ts";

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
  /** Returns the users who may own an admin address that is not private. By default, anyone may. */
  readonly trustedUids?: () => readonly number[];
  /**
   * The pids of all known Envoys on this base id. They share a log lock, so one that is blocked on its output can block
   * all.
   */
  readonly pids?: () => Iterable<number>;
  /** Identifies an Envoy whose `admin.allow_paths` blocks /server_info. */
  readonly restricted?: RestrictedAdminIdentity;
  /** Called once for each path, without its query, that `admin.allow_paths` turns out to block. */
  readonly onPathBlocked?: (path: string) => void;
}

/** Client for Envoy's admin interface. */
export class EnvoyAdmin implements Admin {
  readonly #timeoutMs: number;
  readonly #busyTimeoutMs: number;
  readonly #maxBytes: number;
  readonly #pids: () => Iterable<number>;
  readonly #inventoryReaders = new Map<number, InventoryReader>();
  #stall: { readonly atMs: number; readonly found: string | undefined } | undefined;
  readonly #blockedPaths = new Set<string>();
  /** The pid and target of each request that was blocked. It is not repeated, because Envoy logs every attempt. */
  readonly #blockedRequests = new Set<string>();

  constructor(private readonly options: EnvoyAdminOptions = {}) {
    this.#timeoutMs = options.timeoutMs ?? 10_000;
    this.#busyTimeoutMs = options.busyTimeoutMs ?? 60_000;
    this.#maxBytes = options.maxBytes ?? 8_388_608;
    this.#pids = options.pids ?? (() => []);
  }

  async queryIdentity(admin: AdminAddress, pid?: number): Promise<IdentityResult> {
    const result = await this.request(admin, pid, "GET", "/server_info");
    if (result.kind === "none") {
      const stalled = this.#describeBlockedStdioWrite(pid);
      return { kind: "silent", why: result.why, detail: result.detail, stalled };
    }
    if (result.status === BLOCKED_STATUS && this.options.restricted !== undefined) {
      const response = await this.options.restricted.query(admin, pid, () => this.request(admin, pid, "GET", "/ready"));
      return response.kind === "silent" ? { ...response, stalled: this.#describeBlockedStdioWrite(pid) } : response;
    }
    const identity = result.status === 200 ? parseServerInfo(result.body) : undefined;
    if (identity !== undefined) return { kind: "answered", identity };
    const detail = `GET /server_info returned status ${result.status} and ${
      JSON.stringify(result.body.slice(0, 80))
    }, which is not a valid Envoy response`;
    return { kind: "silent", why: "garbage", detail };
  }

  queryLoadedResources(admin: AdminAddress, pid?: number, query?: InventoryQuery): Promise<Inventory | undefined> {
    const reader = (pid === undefined ? undefined : this.#inventoryReaders.get(pid)) ?? new InventoryReader({
      fetchBody: (urlPath) => this.#fetchAdminBody(admin, pid, urlPath),
      fetchGauges: async (filter) => {
        const result = await this.request(admin, pid, "GET", buildGaugesUrl(filter));
        if (result.kind === "none") return undefined;
        return result.status === BLOCKED_STATUS ? "blocked" : parseStats(result.body);
      },
      fetchUsedCounters: (filter) => this.#fetchStats(admin, pid, `${buildStatsUrl(filter)}&type=Counters&usedonly`),
      readFileChangedAtMs: pid === undefined ? undefined : readFileChangedAtMs,
    });
    const running = new Set(this.#pids());
    for (const known of this.#inventoryReaders.keys()) if (!running.has(known)) this.#inventoryReaders.delete(known);
    if (pid !== undefined && running.has(pid)) this.#inventoryReaders.set(pid, reader);
    return reader.read(query);
  }

  async #fetchAdminBody(admin: AdminAddress, pid: number | undefined, urlPath: string): Promise<string | undefined> {
    const result = await this.request(admin, pid, "GET", urlPath);
    return result.kind === "reply" && result.status === 200 ? result.body : undefined;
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
   * Sends a request to the admin interface of the Envoy process `pid`. Unless the address is private, its owner is
   * checked before and after the request. If that is an untrusted user, the result is `refused`, as if nothing listened.
   */
  async request(
    admin: AdminAddress,
    pid: number | undefined,
    method: "GET" | "POST",
    target: string,
    limits?: Pick<AdminRequest, "timeoutMs" | "maxBytes">,
  ): Promise<AdminResult> {
    if (this.#blockedRequests.has(`${pid} ${target}`)) {
      return { kind: "reply", status: BLOCKED_STATUS, body: "not in admin.allow_paths" };
    }
    const checkSocketOwner = async (): Promise<AdminResult | undefined> => {
      const uids = admin.kind === "unix" && admin.epoch !== undefined ? undefined : this.options.trustedUids?.();
      const owner = uids && await findUntrustedAdminOwner(admin, uids);
      if (owner === undefined) return undefined;
      return { kind: "none", why: "refused", detail: `${method} ${target} of ${formatAddress(admin)}: ${owner}` };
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
      ...limits,
    });
    const verified = result.kind === "none" ? result : await checkSocketOwner() ?? result;
    if (verified.kind === "reply" && verified.status === BLOCKED_STATUS) this.#recordBlockedRequest(pid, target);
    return verified;
  }

  #recordBlockedRequest(pid: number | undefined, target: string): void {
    // Without a pid, the Envoy is another supervisor's, and may be a different one at the next request.
    if (pid === undefined) return;
    if (this.#blockedRequests.size > 64) this.#blockedRequests.clear();
    // The watchdog needs a real response from /ready, even a refusal.
    if (target !== "/ready") this.#blockedRequests.add(`${pid} ${target}`);
    const path = target.split("?")[0]!;
    if (!this.#blockedPaths.has(path)) this.options.onPathBlocked?.(path);
    this.#blockedPaths.add(path);
  }
}

async function readFileChangedAtMs(path: string): Promise<number> {
  const info = await Deno.stat(resolveFromStartDirectory(path)).catch(() => undefined);
  // A rename changes only the ctime, which Deno truncates to whole seconds.
  return info?.ctime && info.mtime ? Math.max(info.ctime.getTime(), info.mtime.getTime()) : Infinity;
}

/** Builds the admin URL that returns the statistics matching a regular expression. */
export function buildStatsUrl(filter: string): string {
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

const BLOCKED_OUTPUT_CACHE_MS = 1_000;
/**
 * The start of the `node` field in /server_info. It comes last and is 99 % of the text (Envoy 1.38 to 1.40), so it is
 * cut off before parsing.
 */
const NODE_FIELD_START = ',\n "node": {';

/** Parses the epoch, state and versions from a /server_info response. Returns undefined if the body is not one. */
export function parseServerInfo(body: string): Identity | undefined {
  const node = body.indexOf(NODE_FIELD_START);
  const info = (node < 0 ? undefined : tryParseJsonObject(`${body.slice(0, node)}}`)) ?? tryParseJsonObject(body);
  const options = asObject(info?.command_line_options);
  const state = ENVOY_STATES.find((known) => known === info?.state);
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
  const rows = tryParseJsonObject(body)?.stats;
  if (!Array.isArray(rows)) return undefined;
  const stats = new Map<string, number>();
  for (const row of rows) {
    const { name, value } = asObject(row) ?? {};
    if (typeof name === "string" && typeof value === "number") stats.set(name, value);
  }
  return stats;
}

/**
 * Sums the active and total downstream connections of the listeners that have statistics. Skips the admin listener,
 * and the per-worker stats, which would count each connection twice.
 */
export function sumConnections(stats: ReadonlyMap<string, number>): Connections {
  let [active, total] = [0, 0];
  for (const [name, value] of stats) {
    // A listener may have a `stat_prefix` such as "worker_0", so the name alone does not identify a per-worker stat.
    const aggregateName = name.replace(/\.worker_\d+(\.downstream_cx_\w+)$/, "$1");
    const isPerWorker = aggregateName !== name && stats.has(aggregateName);
    if (isPerWorker || /^listener\.admin\.(main_thread\.)?downstream_cx_/.test(name)) continue;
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
