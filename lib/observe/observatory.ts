// Owns: everything that is observed of services beside their state: metrics, ledger, connections, traces; each made when it is first needed.
// Must not: hold up a start, or lose a fact that came before.

import type { EpochStatus, ServiceStatus } from "../core/status/status.ts";
import type { Observer } from "./record.ts";
import type { LedgerEntry } from "./ledger/ledger.ts";
import { LedgerKeeper } from "./ledger/ledger_keeper.ts";
import type { OtelSettings } from "./tracing/otel_settings.ts";
import type { OtlpExporter } from "./tracing/otlp.ts";
import type { Metrics } from "./metrics/metrics.ts";
import type { ApiRequest, ConnectionCount, EnvoyScrape, Observed, ScrapeRequest } from "./observed.ts";

/** What is watched; runtime's Control has it. */
export interface ObservedServices {
  status(): { readonly services: Readonly<Record<string, ServiceStatus>> };
  subscribe(observer: Observer, afterSeq?: number): () => void;
}

export interface ObservatoryOptions {
  readonly control: ObservedServices;
  readonly pid: number;
  readonly droppedLogLines: () => number;
  readonly stateDirOf: (service: string) => string | undefined;
  /** Asks Envoy, bounded. */
  readonly connectionCount: (service: string) => Promise<ConnectionCount | undefined>;
  readonly envoyMetrics: (service: string, request: ScrapeRequest) => Promise<EnvoyScrape>;
  /** Of the ledger; of the traces. */
  readonly problem: (problem: string) => void;
  readonly traceProblem?: (problem: string) => void;
  /** Absent: no traces. */
  readonly otel?: OtelSettings | string | undefined;
}

/** The supervisor keeps a thousand facts for late readers: metrics start before the first is lost. */
const LATE_SEQ = 500;
/** Envoy is asked no more often than this, however many clients watch. */
const CONNECTION_COUNT_AGE_MS = 1_000;

export class Observatory implements Observed {
  readonly #ledger: LedgerKeeper;
  /** Services whose predecessor is another supervisor's. */
  readonly #peerHandoffs = new Set<string>();
  readonly #earlyRequests: ApiRequest[] = [];
  /** Since the start, by service. */
  readonly #cut = new Map<string, number>();
  #exporter: Promise<OtlpExporter> | undefined;
  #metrics: Metrics | undefined;
  #loading: Promise<Metrics> | undefined;
  #connectionCount:
    | { readonly atMs: number; readonly answer: Promise<Readonly<Record<string, ConnectionCount>>> }
    | undefined;

  constructor(private readonly options: ObservatoryOptions) {
    const { pid, stateDirOf, connectionCount, problem, control, otel, traceProblem } = options;
    const written = (entry: LedgerEntry) => {
      this.#countCut(entry);
      if (typeof otel === "object") void this.#trace(otel, entry);
    };
    this.#ledger = new LedgerKeeper({
      pid,
      directoryOf: stateDirOf,
      connectionCount,
      problem,
      written,
    });
    if (typeof otel === "string") traceProblem?.(otel);
    control.subscribe((record) => {
      this.#ledger.observe(record);
      const { kind } = record.fact;
      if (kind === "predecessor_found") this.#peerHandoffs.add(record.service);
      else if (kind.startsWith("peer_")) this.#peerHandoffs.delete(record.service);
      if (record.seq === LATE_SEQ) void this.#loadMetrics();
    });
  }

  async metrics(): Promise<{ readonly text: string; readonly type: string }> {
    return await (await this.#loadMetrics()).text();
  }

  get services(): readonly string[] {
    return Object.keys(this.options.control.status().services);
  }

  envoyMetrics(service: string, request: ScrapeRequest): Promise<EnvoyScrape> {
    return this.options.envoyMetrics(service, request);
  }

  countRequest(request: ApiRequest): void {
    if (this.#metrics !== undefined) return this.#metrics.countRequest(request);
    this.#earlyRequests.push(request);
    if (this.#earlyRequests.length >= LATE_SEQ) void this.#loadMetrics();
  }

  handoffs(limit: number): Promise<readonly LedgerEntry[]> {
    return this.#ledger.recent(this.services, limit);
  }

  credit(request: string, who: string, reason?: string, peer?: string): void {
    this.#ledger.credit(request, who, reason, peer);
  }

  connections(): Promise<Readonly<Record<string, ConnectionCount>>> {
    const nowMs = performance.now();
    if (this.#connectionCount === undefined || nowMs - this.#connectionCount.atMs >= CONNECTION_COUNT_AGE_MS) {
      this.#connectionCount = { atMs: nowMs, answer: this.#countConnections() };
    }
    return this.#connectionCount.answer;
  }

  /** Resolves when the ledger is written and the traces are sent. */
  async close(): Promise<void> {
    await this.#ledger.close();
    await (await this.#exporter)?.close();
  }

  /** What the predecessor still held when its successor ended it. */
  #countCut({ service, outcome, connectionsAtEnd = 0 }: LedgerEntry): void {
    if (outcome === "done") this.#cut.set(service, (this.#cut.get(service) ?? 0) + connectionsAtEnd);
  }

  /** Envoy is asked only where something drains. */
  async #draining(): Promise<Readonly<Record<string, number>>> {
    const { services } = this.options.control.status();
    const names = Object.keys(services);
    const drains = (name: string) => this.#peerHandoffs.has(name) || services[name]!.epochs.some(isPredecessor);
    const counts = names.some(drains) ? await this.connections() : {};
    return Object.fromEntries(names.map((name) => [name, drains(name) ? counts[name]?.draining ?? 0 : 0]));
  }

  async #trace(otel: OtelSettings, entry: LedgerEntry): Promise<void> {
    this.#exporter ??= import("./tracing/otlp.ts").then(({ OtlpExporter }) =>
      new OtlpExporter({ ...otel, problem: (problem) => this.options.traceProblem?.(problem) })
    );
    (await this.#exporter).send(entry);
  }

  async #countConnections(): Promise<Readonly<Record<string, ConnectionCount>>> {
    const services = Object.entries(this.options.control.status().services);
    const found = await Promise.all(services.map(async ([name, { epochs }]) => {
      const connectionCount = await this.options.connectionCount(name).catch(() => undefined);
      if (connectionCount === undefined) return [];
      const { active, draining = 0 } = connectionCount;
      // Envoy still reports the number of a parent that has ended: it means nothing.
      const drains = this.#peerHandoffs.has(name) || epochs.some(isPredecessor);
      return [[name, { active, ...(drains ? { draining } : {}) }] as const];
    }));
    return Object.fromEntries(found.flat());
  }

  #loadMetrics(): Promise<Metrics> {
    return this.#loading ??= import("./metrics/metrics.ts").then(({ Metrics }) => {
      const { control, droppedLogLines } = this.options;
      const metrics = new Metrics({
        status: () => control.status().services,
        droppedLogLines,
        connectionsCut: () => this.#cut,
        connectionsDraining: () => this.#draining(),
      });
      control.subscribe(metrics.observe, 0);
      for (const request of this.#earlyRequests.splice(0)) metrics.countRequest(request);
      return this.#metrics = metrics;
    });
  }
}

function isPredecessor({ role }: EpochStatus): boolean {
  return role === "predecessor";
}
