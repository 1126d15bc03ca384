/**
 * The API's TLS listener for clients that authenticate with API keys. Client certificates need node:tls and Deno 2.7.14
 * or later; see mutual_tls_listener.ts.
 *
 * A plain TCP listener relays each connection to `Deno.listenTls` on a loopback port. The relay is needed because a
 * `Deno.listenTls` connection cannot be closed before the client completes its handshake (2.6.10, 2.9.8), and because
 * such a listener cannot change its certificate. @module
 */

import { readText } from "../../base/content.ts";
import { describeError } from "../../base/errors.ts";
import { readTextIfOnlyOwnerCanWrite } from "../../adapters/files/owner_writable_file.ts";
import type { ListenAddress } from "../../settings/address.ts";
import { closeQuietly, type Connection, writeAll } from "../../http/connection.ts";
import type { SupervisorFact } from "../../observe/log/supervisor_fact.ts";
import { type Listening, startAcceptLoop } from "./accept_loop.ts";
import { listenOnTcp, type TcpListenerOptions } from "./tcp_listener.ts";
import { type TlsFiles, watchTlsFiles } from "./tls_files.ts";

/**
 * How long a relay stays open after the server closes. Megabytes for a slow client may still be in the loopback
 * buffers.
 */
const LINGER_MS = 10_000;
const LOOPBACK = "127.0.0.1";
/** The maximum size of a TLS record. */
const BUFFER_BYTES = 16_384;

/** The relay between one client and the loopback TLS listener. */
interface Relay {
  readonly remoteAddress: string;
  /** Closes the relay after `ms` at the latest. It closes earlier once all data has reached the client. */
  closeWithin(ms: number): void;
}

/** Listens for TLS connections on `address`, and reloads the certificate and key when their files change. */
export function listenOnTlsForApiKeyClients(
  address: ListenAddress,
  files: TlsFiles,
  log: (fact: SupervisorFact) => void,
  options: TcpListenerOptions,
): Listening {
  /** The open relays, keyed by the source port of the loopback connection. */
  const relays = new Map<number, Relay>();
  const connecting = new Set<Promise<unknown>>();
  let inner: Listening & { readonly port: number } | undefined;
  let outer: Listening | undefined;
  let closed = false;

  const isFull = () => options.isFull() || relays.size + connecting.size >= options.limits.relays;
  const reloadCertificate = async (): Promise<void> => {
    try {
      const [cert, key] = await Promise.all([readText(files.certPath), readTextIfOnlyOwnerCanWrite(files.keyPath)]);
      if (closed) return;
      const fresh = Deno.listenTls({ hostname: LOOPBACK, port: 0, cert, key });
      inner?.close();
      inner = { ...startAcceptLoop(fresh, (connection) => void take(connection)), port: fresh.addr.port };
      if (outer !== undefined) log({ kind: "api_credentials_read", what: "certificates", count: 1 });
      outer ??= listenOnTcp(address, log, {
        ...options,
        isFull,
        onConnection: (client, from) => void relay(client, from),
      });
    } catch (error) {
      log({ kind: "api_credentials_failed", what: "certificates", problem: describeError(error) });
    }
  };
  const relay = async (client: Connection, remoteAddress: string): Promise<void> => {
    const connected = Deno.connect({ hostname: LOOPBACK, port: inner!.port }).catch(() => undefined);
    connecting.add(connected);
    const loopback = await connected;
    connecting.delete(connected);
    if (loopback === undefined) return client.close();
    const { port } = loopback.localAddr;
    const { promise: ended, resolve: end } = Promise.withResolvers<void>();
    const closeWithin = (ms: number) => {
      const timer = setTimeout(end, ms);
      void ended.then(() => clearTimeout(timer));
    };
    relays.set(port, { remoteAddress, closeWithin });
    copyUntilClosed(client, loopback).then(() => loopback.closeWrite()).catch(() => {});
    void copyUntilClosed(loopback, client).then(end);
    await ended;
    relays.delete(port);
    [loopback, client].forEach(closeQuietly);
  };
  const take = async (connection: Deno.TlsConn): Promise<void> => {
    const { port } = connection.remoteAddr;
    // The accept can complete before our own `Deno.connect` resolves and registers the relay.
    if (!relays.has(port)) await Promise.all(connecting);
    const relay = relays.get(port);
    if (relay === undefined) closeQuietly(connection);
    else options.onConnection(wrapConnectionToAlsoCloseRelay(connection, relay), relay.remoteAddress);
  };
  const watches = watchTlsFiles(files, () => void reloadCertificate());
  void reloadCertificate();
  return {
    close() {
      closed = true;
      for (const each of [...watches, outer, inner]) each?.close();
    },
  };
}

/** Copies bytes until either side closes or fails. */
async function copyUntilClosed(from: Connection, to: Connection): Promise<void> {
  const buffer = new Uint8Array(BUFFER_BYTES);
  try {
    for (let count; (count = await from.read(buffer)) !== null;) await writeAll(to, buffer.subarray(0, count));
  } catch { /* The caller closes the other side. */ }
}

function wrapConnectionToAlsoCloseRelay(connection: Deno.TlsConn, relay: Relay): Connection {
  let hasWritten = false;
  return {
    read: (buffer) => connection.read(buffer),
    async write(bytes) {
      const count = await connection.write(bytes);
      hasWritten = true;
      return count;
    },
    close() {
      closeQuietly(connection);
      relay.closeWithin(hasWritten ? LINGER_MS : 0);
    },
  };
}
