import type { ServiceStatus } from "../core/status/status.ts";
import type { Observer } from "./record.ts";
import type { HandoffRecord } from "./handoff_history/handoff_tracker.ts";
import { HandoffHistory } from "./handoff_history/handoff_history.ts";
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
  readonly relayFailures: (service: string) => number;
  /** Reads connection counts from Envoy's admin interface, with a timeout. */
  readonly connectionCount: (service: string) => Promise<ConnectionCount | undefined>;
  readonly envoyMetrics: (service: string, request: ScrapeRequest) => Promise<EnvoyScrape>;
  readonly saveHandoff: (handoff: HandoffRecord) => void;
}

/**
 * Load the metrics module after this many facts even without a scrape. The supervisor buffers only the last 1,000
 * facts, and the metrics must replay all of them.
 */
const LOAD_METRICS_AFTER = 500;
/** How long connection counts are cached, which limits the load on Envoy regardless of the number of clients. */
const CONNECTION_COUNT_AGE_MS = 1_000;

/**
 * Provides metrics, handoff history and connection counts for the supervisor's services. The metrics are loaded lazily
 * so that they do not slow down startup, and earlier facts are replayed.
 */
export class Telemetry implements TelemetrySource {
  readonly #history: HandoffHistory;
  readonly #earlyRequests: ApiRequest[] = [];
  #metrics: Metrics | undefined;
  #loading: Promise<Metrics> | undefined;
  #connectionCount:
    | { readonly atMs: number; readonly counts: Promise<Readonly<Record<string, ConnectionCount>>> }
    | undefined;

  constructor(private readonly options: TelemetryOptions) {
    const { pid, saveHandoff, control } = options;
    this.#history = new HandoffHistory({
      pid,
      save: saveHandoff,
      getDrainingEpochs: (service) => control.status().services[service]?.draining ?? [],
    });
    control.subscribe((record) => {
      this.#history.observe(record);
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

  listOpenHandoffs(): readonly HandoffRecord[] {
    return this.#history.listOpen();
  }

  recordRequester(requestId: string, caller: string, reason?: string, clientProcess?: string): void {
    this.#history.recordRequester(requestId, caller, reason, clientProcess);
  }

  findRequester(source: HandoffRecord["source"], requests: readonly string[]) {
    return this.#history.findRequester(source, requests);
  }

  connections(): Promise<Readonly<Record<string, ConnectionCount>>> {
    const nowMs = performance.now();
    if (this.#connectionCount === undefined || nowMs - this.#connectionCount.atMs >= CONNECTION_COUNT_AGE_MS) {
      this.#connectionCount = { atMs: nowMs, counts: this.#countConnections() };
    }
    return this.#connectionCount.counts;
  }

  /** Saves the handoffs that are still in progress. */
  close(): void {
    this.#history.close();
  }

  async #countConnections(): Promise<Readonly<Record<string, ConnectionCount>>> {
    const services = Object.entries(this.options.control.status().services);
    const found = await Promise.all(services.map(async ([name, { draining: epochs }]) => {
      const connectionCount = await this.options.connectionCount(name).catch(() => undefined);
      if (connectionCount === undefined) return [];
      const { draining, ...others } = connectionCount;
      return [[name, { ...others, ...(epochs.length > 0 && draining !== undefined ? { draining } : {}) }] as const];
    }));
    return Object.fromEntries(found.flat());
  }

  #lazyLoadMetricsModule(): Promise<Metrics> {
    return this.#loading ??= import("./metrics/metrics.ts").then(({ Metrics }) => {
      const { control, droppedLogLines, relayFailures } = this.options;
      const metrics = new Metrics({
        status: () => control.status().services,
        droppedLogLines,
        relayFailures,
      });
      control.subscribe(metrics.observe, 0);
      for (const request of this.#earlyRequests.splice(0)) metrics.countApiRequest(request);
      return this.#metrics = metrics;
    });
  }
}
