/**
 * Lets concurrent clients share one query of Envoy's metrics, and limits how much of Envoy's main thread
 * unauthenticated clients can use.
 *
 * @module
 */

import type { EnvoyScrape, ScrapeQuery, ScrapeRequest } from "../../observe/telemetry_source.ts";
import type { Clock } from "../../runtime/service/ports.ts";

/** Fetches the metrics from Envoy. Must not reject. */
export type QueryEnvoy = (query: ScrapeQuery) => Promise<EnvoyScrape>;

/**
 * After each scrape, a queue pauses for this multiple of the scrape's duration. Unauthenticated full scrapes thus get
 * at most a quarter of Envoy's main thread, and the two cheaper kinds an eighth each. Each kind has its own queue, so
 * it cannot delay the others.
 */
const PAUSE_FACTORS = { authenticated: 0, complete: 3, usedOnly: 7, filtered: 7 };
/**
 * If a scrape queue will stay paused for longer than this, a client with the same query gets the previous result
 * instead of waiting.
 */
const MAX_WAIT_MS = 1_000;

/** Merges identical concurrent scrapes of Envoy's metrics, and throttles unauthenticated ones. */
export class SharedScrapes {
  readonly #queues = new Map<keyof typeof PAUSE_FACTORS, ScrapeQueue>();

  constructor(private readonly queryEnvoy: QueryEnvoy, private readonly clock: Clock) {}

  /** Resolves when the metrics have been read from Envoy, or when the client has disconnected. Never rejects. */
  scrape({ usedOnly, filter, isAuthenticated, clientDisconnected }: ScrapeRequest): Promise<EnvoyScrape> {
    const kind = isAuthenticated ? "authenticated" : filter !== "" ? "filtered" : usedOnly ? "usedOnly" : "complete";
    const queue = this.#queues.get(kind) ?? new ScrapeQueue(this.queryEnvoy, this.clock, PAUSE_FACTORS[kind]);
    this.#queues.set(kind, queue);
    return queue.scrape({ usedOnly, filter }, clientDisconnected);
  }

  /** Ends the pauses between scrapes, since the cached results and measured costs belong to the previous epoch. */
  onEpochLive(): void {
    for (const queue of this.#queues.values()) queue.endPause();
  }
}

interface PendingQuery {
  readonly query: ScrapeQuery;
  readonly clients: Set<(result: EnvoyScrape) => void>;
}

const CLIENT_LEFT: EnvoyScrape = { kind: "unavailable", problem: "the client has disconnected" };

/** Runs distinct metrics queries one at a time in arrival order, with a pause after each. */
class ScrapeQueue {
  /** The queued or running queries that still have a waiting client. */
  readonly #pending = new Map<string, PendingQuery>();
  #isWorking = false;
  #pause:
    | { readonly untilMs: number; readonly lastKey: string; readonly lastResult: EnvoyScrape; end(): void }
    | undefined;

  constructor(
    private readonly queryEnvoy: QueryEnvoy,
    private readonly clock: Clock,
    private readonly pauseFactor: number,
  ) {}

  scrape(query: ScrapeQuery, clientDisconnected: AbortSignal): Promise<EnvoyScrape> {
    if (clientDisconnected.aborted) return Promise.resolve(CLIENT_LEFT);
    const key = `${query.usedOnly} ${query.filter}`;
    const pause = this.#pause;
    if (pause?.lastKey === key && pause.untilMs - this.clock.nowMs() > MAX_WAIT_MS) {
      return Promise.resolve(pause.lastResult);
    }
    const pending = this.#pending.get(key) ?? { query, clients: new Set() };
    this.#pending.set(key, pending);
    return new Promise((resolve) => {
      pending.clients.add(resolve);
      clientDisconnected.addEventListener("abort", () => {
        pending.clients.delete(resolve);
        if (pending.clients.size === 0) this.#remove(key, pending);
        resolve(CLIENT_LEFT);
      }, { once: true });
      if (!this.#isWorking) void this.#processQueue();
    });
  }

  endPause(): void {
    this.#pause?.end();
    this.#pause = undefined;
  }

  async #processQueue(): Promise<void> {
    this.#isWorking = true;
    // A Map's iterator also visits the entries that are added meanwhile.
    for (const [key, pending] of this.#pending) {
      const startMs = this.clock.nowMs();
      const result = await this.queryEnvoy(pending.query);
      this.#remove(key, pending);
      for (const resolve of pending.clients) resolve(result);
      const pauseMs = this.pauseFactor * (this.clock.nowMs() - startMs);
      await new Promise<void>((end) => {
        this.#pause = { untilMs: this.clock.nowMs() + pauseMs, lastKey: key, lastResult: result, end };
        this.clock.after(pauseMs, end);
      });
      this.#pause = undefined;
    }
    this.#isWorking = false;
  }

  #remove(key: string, pending: PendingQuery): void {
    if (this.#pending.get(key) === pending) this.#pending.delete(key);
  }
}
