/**
 * Sends requests on a keep-alive connection to an Envoy's private admin. Such a connection outlasts the commit of a
 * handoff, at which that Envoy stops accepting new ones.
 *
 * @module
 */

import { readBodyTextWithSizeLimit } from "../../base/limited_read.ts";
import type { HttpConnection } from "../http/http_client.ts";

/** The size limit for admin responses other than metrics scrapes. */
const MAX_BODY_BYTES = 8_388_608;
const MAX_ERROR_BODY_BYTES = 65_536;

/** Thrown for a response whose status is not 200. The body has been read, so the connection remains usable. */
export class HttpStatusError extends Error {
  constructor(target: string, readonly status: number, readonly body: string) {
    super(`GET ${target}: status ${status}`);
  }
}

/**
 * Sends a GET request immediately and returns the response body as a stream, which may be read later. Each chunk is
 * valid only until the next one is requested.
 *
 * @param idleTimeoutMs How long to wait for each chunk.
 * @throws {HttpStatusError} From the stream, if the status is not 200. Any other error closes the connection.
 */
export function httpGetStream(
  connection: HttpConnection,
  target: string,
  idleTimeoutMs: number,
): AsyncGenerator<Uint8Array, void, void> {
  const written = connection.writeRequest({ method: "GET", target, keepAlive: true });
  // A write error is thrown when the stream is read. Until then it must not count as an unhandled rejection.
  written.catch(() => {});
  return (async function* () {
    const { status, body } = await written.then(() => connection.readResponse(idleTimeoutMs)).catch((error) => {
      connection.close();
      throw error;
    });
    if (status !== 200) {
      throw new HttpStatusError(target, status, await readBodyTextWithSizeLimit(body, MAX_ERROR_BODY_BYTES));
    }
    yield* body;
  })();
}

/** Sends a GET request and returns the response body as text of at most 8 MiB. Throws like {@link httpGetStream}. */
export function httpGetText(connection: HttpConnection, target: string, idleTimeoutMs: number): Promise<string> {
  return readBodyTextWithSizeLimit(httpGetStream(connection, target, idleTimeoutMs), MAX_BODY_BYTES);
}
