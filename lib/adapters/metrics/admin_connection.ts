/**
 * Keep-alive connections to the private admin socket of one Envoy.
 *
 * @module
 */

import { readBodyTextWithSizeLimit } from "../../base/limited_read.ts";
import type { AdminAddress } from "../../core/model/epoch.ts";
import { HttpConnection } from "../http/http_client.ts";
import { openShortName } from "../system/unix_socket_names.ts";

/** The size limit for admin responses other than metrics scrapes. */
const MAX_BODY_BYTES = 8_388_608;
const MAX_ERROR_BODY_BYTES = 65_536;

/** Thrown for a response whose status is not 200. The body has been read, so the connection remains usable. */
export class HttpStatusError extends Error {
  constructor(target: string, readonly status: number, readonly body: string) {
    super(`GET ${target}: status ${status}`);
  }
}

/** Connects to a private admin socket. That of a peer's Envoy may have a longer path here than a socket name allows. */
export async function connectToAdmin(admin: AdminAddress): Promise<HttpConnection> {
  if (admin.kind !== "unix") return await HttpConnection.open(admin);
  using socket = openShortName(admin.path);
  return await HttpConnection.open({ ...admin, path: socket.name });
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
