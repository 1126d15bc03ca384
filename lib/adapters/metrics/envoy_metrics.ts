/**
 * Scrapes Envoy's Prometheus metrics and adds the totals of earlier epochs, so that counters do not reset at a hot
 * restart. Nothing is done until the first scrape.
 *
 * At the commit the predecessor closes its admin socket. It still responds on connections that it has already accepted,
 * but may close each one after a response. epochd therefore keeps two connections to the scraped epoch:
 * one for regular scrapes, and a spare to read the final counter values.
 *
 * @module
 */

import { describeError } from "../../base/errors.ts";
import type { AdminAddress, Epoch } from "../../core/model/epoch.ts";
import {
  ContinuedScrape,
  createParserThatSavesFinalTotals,
  createParserThatSubtractsInheritedCounts,
} from "../../observe/metrics/continued_scrape.ts";
import type { ExpositionParser } from "../../observe/metrics/exposition.ts";
import type { EnvoyScrape, ScrapeQuery } from "../../observe/telemetry_source.ts";
import { CounterOffsets } from "../../observe/metrics/counter_offsets.ts";
import { HttpConnection } from "../http/http_client.ts";
import { httpGetStream, HttpStatusError } from "./admin_connection.ts";
import type { CounterOffsetsFile, SavedCounterOffsets } from "./counter_offsets_file.ts";
import { TaskQueue } from "../../base/task_queue.ts";

const PROMETHEUS_PATH = "/stats/prometheus";
/**
 * The idle timeout of a scrape, equal to Prometheus' default timeout. Envoy builds the whole response before sending
 * any of it, which takes 1 to 3 s for 5,000 clusters.
 */
const IDLE_TIMEOUT_MS = 10_000;
/** The size limit for a compressed scrape, enough for about 100,000 clusters. */
const MAX_GZIP_BYTES = 67_108_864;

/**
 * The epoch being scraped. Its counter offsets must be kept as long as it serves, or the exported counters would drop.
 */
interface ScrapedEpoch extends SavedCounterOffsets {
  readonly admin: AdminAddress;
  connection: HttpConnection;
  readonly finalScrapeConnection: HttpConnection;
}

/** The dependencies of `EnvoyMetrics`. */
export interface EnvoyMetricsOptions {
  /** Returns the private admin socket of an epoch, also of a peer's, or undefined if that epoch is not running. */
  readonly findAdmin: (epoch: number) => AdminAddress | undefined;
  readonly file: CounterOffsetsFile;
  /** Called with an explanation when counters reset to zero or their offsets cannot be saved. */
  readonly problem: (problem: string) => void;
}

/** Exports the serving Envoy's metrics with counters that continue across hot restarts. */
export class EnvoyMetrics {
  #scraped: ScrapedEpoch | undefined;
  /** The number of the epoch whose counters are being carried over to its successor. */
  #carriedEpoch: number | undefined;
  /** Serializes scrapes and epoch changes, so that a counter value is never processed after a newer one. */
  readonly #queue = new TaskQueue();

  constructor(private readonly options: EnvoyMetricsOptions) {}

  /**
   * Scrapes the serving epoch. The whole response is buffered as gzip, so a slow client cannot tie up the admin
   * connection. Never rejects.
   */
  async scrape(serving: Epoch, query: ScrapeQuery): Promise<EnvoyScrape> {
    try {
      const gzipChunks = await this.#queue.run(async () => {
        const scraped = this.#scraped ??= await this.#connectWithZeroOffsets(serving);
        if (!scraped.connection.isOpen) scraped.connection = await HttpConnection.open(scraped.admin);
        return await gzipWithLimit(streamMetricsWithOffsets(scraped, query));
      });
      return { kind: "scraped", gzipChunks };
    } catch (error) {
      return error instanceof HttpStatusError && error.status === 400
        ? { kind: "invalid_filter", problem: error.body.trim() }
        : { kind: "unavailable", problem: describeError(error) };
    }
  }

  /** Switches to an epoch that has become LIVE, and adds its predecessor's final counter values to the offsets. */
  onEpochLive(epoch: Epoch): void {
    void this.#queue.run(async () => {
      const before = this.#scraped;
      this.#scraped = undefined;
      this.#carriedEpoch = before?.epoch;
      if (before === undefined) return await this.options.file.remove();
      try {
        this.#scraped = await this.#carryCountersOver(before, epoch);
        await this.#saveOffsets(this.#scraped);
      } catch (error) {
        await this.options.file.remove();
        // After a crash or a cold restart, a counter reset is expected and not reported.
        if (before.epoch + 1 === epoch.number && this.options.findAdmin(before.epoch) !== undefined) {
          this.options.problem(`the counters of epoch ${epoch.number} restart at 0: ${describeError(error)}`);
        }
      } finally {
        this.#carriedEpoch = undefined;
        closeConnections(before);
      }
    });
  }

  /**
   * Whether the counters of this epoch's predecessor are still to be carried over to it. All that the epoch has merged
   * by then is taken to be in the predecessor's final scrape, so it must not yet be sent what other epochs counted.
   */
  awaitsCarryOver(epoch: number): boolean {
    return (this.#scraped?.epoch ?? this.#carriedEpoch) === epoch - 1;
  }

  /**
   * Prepares for an epoch that starts while this supervisor has no serving one. If it takes over from another
   * supervisor's Envoy, this loads that one's counter offsets and connects to it before the commit.
   */
  onStartWithoutOwnPredecessor(epoch: number): void {
    void this.#queue.run(async () => {
      this.close();
      this.#scraped = undefined;
      const admin = this.options.findAdmin(epoch - 1);
      const saved = admin && await this.options.file.read();
      if (admin === undefined || saved?.epoch !== epoch - 1) return;
      const connection = await HttpConnection.open(admin);
      this.#scraped = { ...saved, admin, connection, finalScrapeConnection: connection };
    }).catch(() => {
      // The predecessor has exited or is draining, so there are no counters to continue.
    });
  }

  close(): void {
    if (this.#scraped !== undefined) closeConnections(this.#scraped);
  }

  async #connectWithZeroOffsets(epoch: Epoch): Promise<ScrapedEpoch> {
    const connection = await HttpConnection.open(epoch.admin);
    const scraped = await this.#openFinalScrapeConnection(epoch, new CounterOffsets(), connection);
    await this.#saveOffsets(scraped);
    return scraped;
  }

  /** Starts tracking an epoch, and opens the spare connection for its final scrape. */
  async #openFinalScrapeConnection(
    { number, admin }: Epoch,
    counterOffsets: CounterOffsets,
    connection: HttpConnection,
  ): Promise<ScrapedEpoch> {
    try {
      const finalScrapeConnection = await HttpConnection.open(admin);
      return { epoch: number, admin, offsets: counterOffsets, connection, finalScrapeConnection };
    } catch (error) {
      connection.close();
      throw error;
    }
  }

  async #carryCountersOver(
    { epoch, offsets, finalScrapeConnection }: ScrapedEpoch,
    successor: Epoch,
  ): Promise<ScrapedEpoch> {
    if (epoch + 1 !== successor.number) throw new Error(`it is not the direct successor of epoch ${epoch}`);
    const connection = await HttpConnection.open(successor.admin);
    try {
      // Send both requests together, because traffic between the two snapshots is miscounted. Envoy builds a response
      // when the request arrives, however late it is read.
      const [first, last] = [
        httpGetStream(connection, PROMETHEUS_PATH, IDLE_TIMEOUT_MS),
        httpGetStream(finalScrapeConnection, PROMETHEUS_PATH, IDLE_TIMEOUT_MS),
      ];
      await feedStreamToParser(last, createParserThatSavesFinalTotals(offsets));
      offsets.foldLastValuesIntoOffsets();
      await feedStreamToParser(first, createParserThatSubtractsInheritedCounts(offsets));
    } catch (error) {
      connection.close();
      throw error;
    }
    return await this.#openFinalScrapeConnection(successor, offsets, connection);
  }

  async #saveOffsets(scraped: ScrapedEpoch): Promise<void> {
    const problem = await this.options.file.write(scraped);
    if (problem !== undefined) this.options.problem(problem);
  }
}

/** Streams Envoy's Prometheus text with the counter offsets of earlier epochs added. */
async function* streamMetricsWithOffsets(
  { offsets, connection }: ScrapedEpoch,
  { usedOnly, filter }: ScrapeQuery,
): AsyncGenerator<Uint8Array<ArrayBuffer>> {
  const parameters = [...(usedOnly ? ["usedonly"] : []), ...(filter ? [`filter=${encodeURIComponent(filter)}`] : [])];
  const isPartial = parameters.length > 0;
  const scrape = new ContinuedScrape(offsets, { isPartial });
  const target = isPartial ? `${PROMETHEUS_PATH}?${parameters.join("&")}` : PROMETHEUS_PATH;
  for await (const piece of httpGetStream(connection, target, IDLE_TIMEOUT_MS)) yield scrape.addOffsetsToChunk(piece);
  if (!scrape.isComplete) throw new Error("Envoy's response ends in the middle of a line");
}

async function gzipWithLimit(
  text: AsyncIterable<Uint8Array<ArrayBuffer>>,
): Promise<readonly Uint8Array<ArrayBuffer>[]> {
  const chunks: Uint8Array<ArrayBuffer>[] = [];
  let bytes = 0;
  for await (const chunk of ReadableStream.from(text).pipeThrough(new CompressionStream("gzip"))) {
    bytes += chunk.length;
    if (bytes > MAX_GZIP_BYTES) throw new Error(`the compressed metrics exceed ${MAX_GZIP_BYTES} bytes`);
    chunks.push(chunk);
  }
  return chunks;
}

function closeConnections({ connection, finalScrapeConnection }: ScrapedEpoch): void {
  connection.close();
  finalScrapeConnection.close();
}

async function feedStreamToParser(text: AsyncIterable<Uint8Array>, parser: ExpositionParser): Promise<void> {
  for await (const piece of text) parser.parseChunk(piece);
  if (!parser.isComplete) throw new Error("Envoy's response ends in the middle of a line");
}
