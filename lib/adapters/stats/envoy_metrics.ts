/**
 * Reads Envoy's Prometheus metrics from its private admin socket, so that nobody has to expose the admin interface.
 *
 * @module
 */

import { describeError } from "../../base/errors.ts";
import { readBodyTextWithSizeLimit } from "../../base/limited_read.ts";
import { TaskQueue } from "../../base/task_queue.ts";
import type { AdminAddress } from "../../core/model/epoch.ts";
import type { EnvoyScrape, ScrapeRequest } from "../../observe/telemetry_source.ts";
import { HttpConnection } from "../http/http_client.ts";

/** The timeout of a whole query. Envoy takes 1 to 3 s to build the response for 5,000 clusters. */
const TIMEOUT_MS = 30_000;
/** The size limit for a compressed scrape, enough for about 100,000 clusters. */
const MAX_GZIP_BYTES = 67_108_864;
const MAX_ERROR_BODY_BYTES = 65_536;

/** Scrapes the serving epoch. Runs one query at a time, because Envoy builds each response on its main thread. */
export class EnvoyMetrics {
  readonly #queue = new TaskQueue();

  /** @param findAdmin Returns the private admin socket of the serving epoch, if there is one. */
  constructor(private readonly findAdmin: () => AdminAddress | undefined) {}

  /** Returns the whole response as gzip, so that a slow client cannot delay the next query. Never rejects. */
  scrape(request: ScrapeRequest): Promise<EnvoyScrape> {
    return this.#queue.run(() => {
      request.clientDisconnected.throwIfAborted();
      const admin = this.findAdmin();
      if (admin === undefined) throw new Error("no epoch is serving");
      return queryMetrics(admin, request);
    }).catch((error) => ({ kind: "unavailable", problem: describeError(error) }));
  }
}

/** Returns a successful scrape without any metrics. */
export async function buildEmptyScrape(): Promise<EnvoyScrape> {
  return { kind: "scraped", gzipChunks: await gzipWithLimit(ReadableStream.from([new TextEncoder().encode("\n")])) };
}

async function queryMetrics(admin: AdminAddress, { usedOnly, filter }: ScrapeRequest): Promise<EnvoyScrape> {
  const parameters = [...(usedOnly ? ["usedonly"] : []), ...(filter ? [`filter=${encodeURIComponent(filter)}`] : [])];
  const target = `/stats/prometheus${parameters.length > 0 ? `?${parameters.join("&")}` : ""}`;
  const connection = await HttpConnection.open(admin);
  try {
    return await connection.withTimeout(requestMetrics(connection, target), TIMEOUT_MS);
  } finally {
    connection.close();
  }
}

async function requestMetrics(connection: HttpConnection, target: string): Promise<EnvoyScrape> {
  const { status, body } = await connection.send({ method: "GET", target });
  if (status === 200) return { kind: "scraped", gzipChunks: await gzipWithLimit(body) };
  if (status !== 400) return { kind: "unavailable", problem: `GET ${target}: status ${status}` };
  return { kind: "invalid_filter", problem: (await readBodyTextWithSizeLimit(body, MAX_ERROR_BODY_BYTES)).trim() };
}

async function gzipWithLimit(body: AsyncIterable<Uint8Array>): Promise<readonly Uint8Array<ArrayBuffer>[]> {
  const chunks: Uint8Array<ArrayBuffer>[] = [];
  let bytes = 0;
  for await (const chunk of ReadableStream.from(copyChunks(body)).pipeThrough(new CompressionStream("gzip"))) {
    bytes += chunk.length;
    if (bytes > MAX_GZIP_BYTES) throw new Error(`the compressed metrics exceed ${MAX_GZIP_BYTES} bytes`);
    chunks.push(chunk);
  }
  return chunks;
}

/** A stream reads ahead, and the HTTP client reuses its read buffer, so each chunk needs its own memory. */
async function* copyChunks(body: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array<ArrayBuffer>> {
  for await (const chunk of body) yield chunk.slice();
}
