import type { EpochStatus, ServiceStatus } from "../core/status/status.ts";
import type { Observer } from "./record.ts";
import type { HandoffRecord } from "./handoff_history/handoff_tracker.ts";
import { HandoffHistory } from "./handoff_history/handoff_history.ts";
import type { OtelSettings } from "./tracing/otel_settings.ts";
import type { OtlpExporter } from "./tracing/otlp.ts";
import type { Metrics } from "./metrics/metrics.ts";
import type { ApiRequest, ConnectionCount, EnvoyScrape, ScrapeRequest, TelemetrySource } from "./telemetry_source.ts";

/** The subset of the runtime's `Control` interface that telemetry needs. */
export interface ObservedServices {
  status(): { readonly services: Readonly<Record<string, ServiceStatus>> };
  subscribe(observer: Observer, afterSeq?: number): () => void;
}

export interface TelemetryOptions {
  readonly control: ObservedServices;
  readonly pid: number;
  readonly droppedLogLines: () => number;
  readonly getStateDir: (service: string) => string | undefined;
  /** Reads connection counts from Envoy's admin interface, with a timeout. */
  readonly connectionCount: (service: string) => Promise<ConnectionCount | undefined>;
  readonly envoyMetrics: (service: string, request: ScrapeRequest) => Promise<EnvoyScrape>;
  /** Called when the handoff history cannot be written. */
  readonly onHistoryError: (problem: string) => void;
  readonly onTraceError?: (problem: string) => void;
  /** Trace export settings, or an error message if they are invalid. Tracing is off if absent. */
  readonly otel?: OtelSettings | string;
}

/**
 * Load the metrics module after this many facts even without a scrape. The supervisor buffers only the last 1,000
 * facts, and the metrics must replay all of them.
 */
const LOAD_METRICS_AFTER = 500;
/** How long connection counts are cached, which limits the load on Envoy regardless of the number of clients. */
const CONNECTION_COUNT_AGE_MS = 1_000;

/**
 * Provides metrics, handoff history, connection counts and traces for the supervisor's services. Metrics and tracing
 * are loaded lazily so that they do not slow down startup, and earlier facts are replayed.
 */
export class Telemetry implements TelemetrySource {
  readonly #history: HandoffHistory;
  /** Services whose draining predecessor belongs to another supervisor. */
  readonly #peerHandoffs = new Set<string>();
  readonly #earlyRequests: ApiRequest[] = [];
  /** Connections closed at the end of a drain since startup, by service. */
  readonly #connectionsCut = new Map<string, number>();
  #exporter: Promise<OtlpExporter> | undefined;
  #metrics: Metrics | undefined;
  #loading: Promise<Metrics> | undefined;
  #connectionCount:
    | { readonly atMs: number; readonly counts: Promise<Readonly<Record<string, ConnectionCount>>> }
    | undefined;

  constructor(private readonly options: TelemetryOptions) {
    const {
      pid,
      getStateDir,
      connectionCount,
      onHistoryError,
      control,
      otel,
      onTraceError,
    } = options;
    const onWritten = (entry: HandoffRecord) => {
      this.#addToForciblyClosedConnectionsTotal(entry);
      if (typeof otel === "object") void this.#exportTrace(otel, entry);
    };
    this.#history = new HandoffHistory({
      pid,
      getDirectory: getStateDir,
      connectionCount,
      onError: onHistoryError,
      onWritten,
    });
    if (typeof otel === "string") onTraceError?.(otel);
    control.subscribe((record) => {
      this.#history.observe(record);
      const { kind } = record.fact;
      if (kind === "predecessor_found") this.#peerHandoffs.add(record.service);
      else if (kind.startsWith("peer_")) this.#peerHandoffs.delete(record.service);
      if (record.seq === LOAD_METRICS_AFTER) void this.#lazyLoadMetricsModule();
    });
  }

  async metrics(): Promise<{ readonly text: string; readonly type: string }> {
    return await (await this.#lazyLoadMetricsModule()).render();
  }

  get services(): readonly string[] {
    return Object.keys(this.options.control.status().services);
  }

  envoyMetrics(service: string, request: ScrapeRequest): Promise<EnvoyScrape> {
    return this.options.envoyMetrics(service, request);
  }

  countRequest(request: ApiRequest): void {
    if (this.#metrics !== undefined) return this.#metrics.countApiRequest(request);
    this.#earlyRequests.push(request);
    if (this.#earlyRequests.length >= LOAD_METRICS_AFTER) void this.#lazyLoadMetricsModule();
  }

  handoffs(limit: number): Promise<readonly HandoffRecord[]> {
    return this.#history.recent(this.services, limit);
  }

  recordRequester(requestId: string, caller: string, reason?: string, clientProcess?: string): void {
    this.#history.recordRequester(requestId, caller, reason, clientProcess);
  }

  connections(): Promise<Readonly<Record<string, ConnectionCount>>> {
    const nowMs = performance.now();
    if (this.#connectionCount === undefined || nowMs - this.#connectionCount.atMs >= CONNECTION_COUNT_AGE_MS) {
      this.#connectionCount = { atMs: nowMs, counts: this.#countConnections() };
    }
    return this.#connectionCount.counts;
  }

  /** Resolves when the handoff history is written and pending traces are sent. */
  async close(): Promise<void> {
    await this.#history.finishOpenEntriesAndFlush();
    await (await this.#exporter)?.flushWithoutRetry();
  }

  /** Counts the connections that were still open when a completed handoff terminated the predecessor. */
  #addToForciblyClosedConnectionsTotal({ service, outcome, connectionsAtEnd = 0 }: HandoffRecord): void {
    if (outcome === "done") {
      this.#connectionsCut.set(service, (this.#connectionsCut.get(service) ?? 0) + connectionsAtEnd);
    }
  }

  /**
   * Returns the predecessor's connection count by service, and omits a service whose count is unknown. Queries Envoy
   * only if some service has a draining predecessor.
   */
  async #countDrainingConnections(): Promise<Readonly<Record<string, number>>> {
    const { services } = this.options.control.status();
    const names = Object.keys(services);
    const drains = (name: string) => this.#peerHandoffs.has(name) || services[name]!.epochs.some(isPredecessor);
    const counts = names.some(drains) ? await this.connections() : {};
    return Object.fromEntries(names.flatMap((name) => {
      const count = drains(name) ? counts[name]?.draining : 0;
      return count === undefined ? [] : [[name, count]];
    }));
  }

  async #exportTrace(otel: OtelSettings, entry: HandoffRecord): Promise<void> {
    this.#exporter ??= import("./tracing/otlp.ts").then(({ OtlpExporter }) =>
      new OtlpExporter({ ...otel, onError: (problem) => this.options.onTraceError?.(problem) })
    );
    (await this.#exporter).enqueueHandoffTrace(entry);
  }

  async #countConnections(): Promise<Readonly<Record<string, ConnectionCount>>> {
    const services = Object.entries(this.options.control.status().services);
    const found = await Promise.all(services.map(async ([name, { epochs }]) => {
      const connectionCount = await this.options.connectionCount(name).catch(() => undefined);
      if (connectionCount === undefined) return [];
      const { active, draining } = connectionCount;
      // Envoy still reports a connection count for a parent that has exited. Ignore that stale value.
      const drains = this.#peerHandoffs.has(name) || epochs.some(isPredecessor);
      return [[name, { active, ...(drains && draining !== undefined ? { draining } : {}) }] as const];
    }));
    return Object.fromEntries(found.flat());
  }

  #lazyLoadMetricsModule(): Promise<Metrics> {
    return this.#loading ??= import("./metrics/metrics.ts").then(({ Metrics }) => {
      const { control, droppedLogLines } = this.options;
      const metrics = new Metrics({
        status: () => control.status().services,
        droppedLogLines,
        connectionsCut: () => this.#connectionsCut,
        connectionsDraining: () => this.#countDrainingConnections(),
      });
      control.subscribe(metrics.observe, 0);
      for (const request of this.#earlyRequests.splice(0)) metrics.countApiRequest(request);
      return this.#metrics = metrics;
    });
  }
}

function isPredecessor({ role }: EpochStatus): boolean {
  return role === "predecessor";
}
