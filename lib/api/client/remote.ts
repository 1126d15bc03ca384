/**
 * Reads from the API of a supervisor on another machine, over TLS, with an API key.
 *
 * @module
 */

import { HttpConnection } from "../../adapters/http/http_client.ts";
import { getErrorMessage } from "../../base/errors.ts";
import { readBodyTextWithSizeLimit } from "../../base/limited_read.ts";

/** The address of a remote supervisor's API and the credentials for it. */
export interface RemoteAddress {
  readonly host: string;
  readonly port: number;
  /** The name that the server's certificate must match. It may differ from `host`: pods share one certificate. */
  readonly serverName: string;
  /** The CA certificate to trust, as PEM. Default: the certificate authorities of this machine. */
  readonly authority?: string;
  /** The API key, which is sent as a bearer token. */
  readonly key?: string;
}

/** The parsed JSON response of a remote supervisor, or a message that explains why the request failed. */
export type RemoteResult =
  | { readonly kind: "ok"; readonly value: unknown }
  | { readonly kind: "absent"; readonly why: string };

/**
 * The response size limit, enough for the status of several hundred services. It is low because parsed JSON can take
 * 30 times as much memory as its text.
 */
const MAX_BODY_BYTES = 1_048_576;

/**
 * Sends a GET request to a remote supervisor and parses the JSON response. Never rejects.
 *
 * @param timeoutMs Covers the whole exchange including the body, since a node that loses power closes no connection.
 */
export async function getFromRemoteSupervisor(
  address: RemoteAddress,
  requestPath: string,
  timeoutMs: number,
): Promise<RemoteResult> {
  const name = `${address.host}:${address.port}`;
  const { promise: result, resolve } = Promise.withResolvers<RemoteResult>();
  const timer = setTimeout(
    () => resolve(toFailure(`${name} did not respond within ${timeoutMs / 1_000} s`)),
    timeoutMs,
  );
  getJson(address, name, requestPath, result)
    .then(resolve, (error) => resolve(toFailure(`request to ${name} failed: ${getErrorMessage(error)}`)));
  return await result.finally(() => clearTimeout(timer));
}

/** Connects and sends the GET request. The connection is closed when `closeWhen` resolves. */
async function getJson(
  address: RemoteAddress,
  displayName: string,
  requestPath: string,
  closeWhen: Promise<unknown>,
): Promise<RemoteResult> {
  const socket = await connectTls(address);
  const connection = new HttpConnection(socket, "epochd");
  void closeWhen.then(() => connection.close());
  await socket.handshake();
  const headers = address.key === undefined ? undefined : { authorization: `Bearer ${address.key}` };
  const { status, body } = await connection.send({ method: "GET", target: requestPath, headers });
  const text = await readBodyTextWithSizeLimit(body, MAX_BODY_BYTES);
  if (status !== 200) return toFailure(`${displayName} returned status ${status}: ${extractErrorDetail(text)}`);
  return { kind: "ok", value: JSON.parse(text) };
}

function toFailure(why: string): RemoteResult {
  return { kind: "absent", why };
}

async function connectTls({ host, port, serverName, authority }: RemoteAddress): Promise<Deno.TlsConn> {
  const caCerts = authority === undefined ? undefined : [authority];
  const tcp = await Deno.connect({ hostname: host, port });
  try {
    // `close` does not abort a pending TLS handshake (Deno 2.9.8), so TCP keepalive has to detect a dead node.
    tcp.setKeepAlive(true);
    return await Deno.startTls(tcp, { hostname: serverName, caCerts });
  } catch (error) {
    try {
      tcp.close();
    } catch { /* `startTls` has already consumed the socket. */ }
    throw error;
  }
}

function extractErrorDetail(body: string): string {
  try {
    return String(JSON.parse(body).detail).slice(0, 200);
  } catch {
    return body.slice(0, 200);
  }
}
