// Owns: Envoy's own metrics as one scrape that goes on across epochs: who is asked for them, and what earlier epochs have counted.
// Must not: cost anything before they are asked for.
//
// Envoy's admin answers on a connection that it has accepted also when its successor has taken the address, and closes it by an answer once it
// drains (1.38.3 to 1.40.0). So two connections are kept to the epoch that is scraped: one for scrapes, and one for the last of them, by which
// it tells what it has come to when its successor is LIVE.

import { reason } from "../../base/errors.ts";
import type { Epoch } from "../../core/model/epoch.ts";
import { ContinuedScrape, firstScrape, lastScrape } from "../../observe/metrics/continued_scrape.ts";
import type { Exposition } from "../../observe/metrics/exposition.ts";
import type { EnvoyScrape, ScrapeQuery } from "../../observe/observed.ts";
import { Sums } from "../../observe/metrics/sums.ts";
import type { AdminHolder } from "../sockets/admin_holder.ts";
import { parseServerInfo } from "../envoy/admin.ts";
import type { HttpConnection } from "../http/http_client.ts";
import { getStream, getText, HttpStatusError, openAdmin } from "./own_admin.ts";
import type { KeptSums, SumsFile } from "./sums_file.ts";
import { TaskQueue } from "../../base/task_queue.ts";

const TARGET = "/stats/prometheus";
/** Envoy builds the whole text before it sends any: 1 to 3 s for 5,000 clusters. This is Prometheus' default timeout. */
const SILENCE_MS = 10_000;
/** About 100,000 clusters. */
const MAX_GZIP_BYTES = 67_108_864;

/** The epoch whose metrics are asked for. Its sums live as long as it: a counter that lost them would fall to what it has counted so far. */
interface Counted extends KeptSums {
  /** Absent: another supervisor's. */
  readonly attempt?: number;
  connection: HttpConnection;
  readonly forLast: HttpConnection;
}

export interface EnvoyMetricsOptions {
  readonly holder: AdminHolder;
  readonly file: SumsFile;
  /** Why counters begin anew, or can't be kept. */
  readonly problem: (problem: string) => void;
}

export class EnvoyMetrics {
  #counted: Counted | undefined;
  /** One at a time: what is seen of a counter must not be older than what was seen before. */
  readonly #queue = new TaskQueue();

  constructor(private readonly options: EnvoyMetricsOptions) {}

  /** Reads the whole text at Envoy's pace, so that no client can hold the connection. Never rejects. */
  async scrape(newest: Epoch, query: ScrapeQuery): Promise<EnvoyScrape> {
    try {
      const gzipChunks = await this.#queue.run(async () => {
        const counted = this.#counted ??= await this.#begin(newest);
        if (!counted.connection.isOpen) await this.#connectAgain(counted, newest);
        return await compress(readContinued(counted, query));
      });
      return { kind: "scraped", gzipChunks };
    } catch (error) {
      return error instanceof HttpStatusError && error.status === 400
        ? { kind: "invalid_filter", problem: error.body.trim() }
        : { kind: "unavailable", problem: reason(error) };
    }
  }

  /** This epoch is LIVE. */
  entered(epoch: Epoch): void {
    void this.#queue.run(async () => {
      const before = this.#counted;
      this.#counted = undefined;
      if (before === undefined) return await this.options.file.remove();
      try {
        this.#counted = await this.#goOn(before, epoch);
        await this.#keep(this.#counted);
      } catch (error) {
        await this.options.file.remove();
        // Nothing else is expected of an Envoy without a predecessor.
        if (epoch.number > 0) this.options.problem(`those of epoch ${epoch.number} begin at 0: ${reason(error)}`);
      } finally {
        close(before);
      }
    });
  }

  /** The first epoch here may succeed another supervisor's: epochd asks the peer's epoch as long as it has its admin. */
  joins(): void {
    void this.#queue.run(async () => {
      const kept = this.#counted === undefined ? await this.options.file.read() : undefined;
      if (kept === undefined) return;
      const connection = await openAdmin(this.options.holder, kept.admin, undefined);
      if (parseServerInfo(await getText(connection, "/server_info", SILENCE_MS))?.epoch === kept.epoch) {
        this.#counted = { ...kept, connection, forLast: connection };
      } else connection.close();
    }).catch(() => {
      // No Envoy is there any more.
    });
  }

  close(): void {
    if (this.#counted !== undefined) close(this.#counted);
  }

  async #begin(epoch: Epoch): Promise<Counted> {
    const connection = await openAdmin(this.options.holder, epoch.plan.admin, epoch.pid);
    const counted = await this.#follow(epoch, new Sums(), connection);
    await this.#keep(counted);
    return counted;
  }

  /** With a second connection, for its last scrape. */
  async #follow(
    { number, attempt, plan: { admin }, pid }: Epoch,
    sums: Sums,
    connection: HttpConnection,
  ): Promise<Counted> {
    try {
      const forLast = await openAdmin(this.options.holder, admin, pid);
      return { epoch: number, attempt, admin, sums, connection, forLast };
    } catch (error) {
      connection.close();
      throw error;
    }
  }

  async #connectAgain(counted: Counted, { attempt, plan, pid }: Epoch): Promise<void> {
    if (counted.attempt !== attempt) throw new Error(`epoch ${counted.epoch} can't be asked any more`);
    counted.connection = await openAdmin(this.options.holder, plan.admin, pid);
  }

  async #goOn({ epoch, sums, forLast }: Counted, successor: Epoch): Promise<Counted> {
    if (epoch + 1 !== successor.number) throw new Error(`it does not succeed epoch ${epoch}`);
    const connection = await openAdmin(this.options.holder, successor.plan.admin, successor.pid);
    try {
      // Both at once: what flows between the two looks is counted wrongly. Envoy makes the text when it is asked for it, however late it is read.
      const [first, last] = [getStream(connection, TARGET, SILENCE_MS), getStream(forLast, TARGET, SILENCE_MS)];
      await read(last, lastScrape(sums));
      sums.beginNext();
      await read(first, firstScrape(sums));
    } catch (error) {
      connection.close();
      throw error;
    }
    return await this.#follow(successor, sums, connection);
  }

  async #keep(counted: Counted): Promise<void> {
    const problem = await this.options.file.write(counted);
    if (problem !== undefined) this.options.problem(problem);
  }
}

/** Envoy's text with the counts of earlier epochs added. */
async function* readContinued(
  { sums, connection }: Counted,
  { usedOnly, filter }: ScrapeQuery,
): AsyncGenerator<Uint8Array<ArrayBuffer>> {
  const parameters = [...(usedOnly ? ["usedonly"] : []), ...(filter ? [`filter=${encodeURIComponent(filter)}`] : [])];
  const isPartial = parameters.length > 0;
  const scrape = new ContinuedScrape(sums, { isPartial });
  const target = isPartial ? `${TARGET}?${parameters.join("&")}` : TARGET;
  for await (const piece of getStream(connection, target, SILENCE_MS)) yield scrape.take(piece);
  if (!scrape.isWhole) throw new Error("Envoy's answer ends in the middle of a line");
}

async function compress(text: AsyncIterable<Uint8Array<ArrayBuffer>>): Promise<readonly Uint8Array<ArrayBuffer>[]> {
  const chunks: Uint8Array<ArrayBuffer>[] = [];
  let bytes = 0;
  for await (const chunk of ReadableStream.from(text).pipeThrough(new CompressionStream("gzip"))) {
    bytes += chunk.length;
    if (bytes > MAX_GZIP_BYTES) throw new Error(`the metrics take more than ${MAX_GZIP_BYTES} bytes when compressed`);
    chunks.push(chunk);
  }
  return chunks;
}

function close({ connection, forLast }: Counted): void {
  connection.close();
  forLast.close();
}

async function read(text: AsyncIterable<Uint8Array>, exposition: Exposition): Promise<void> {
  for await (const piece of text) exposition.take(piece);
  if (!exposition.isWhole) throw new Error("Envoy's answer ends in the middle of a line");
}
