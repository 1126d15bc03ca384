/**
 * The API's TLS listener with client certificates. Only node:tls can request them, and only from Deno 2.7.14 on.
 *
 * @module
 */

import type net from "node:net";
import tls from "node:tls";
import { createPrivateKey, X509Certificate } from "node:crypto";
import { readText } from "../../base/content.ts";
import { readOwnerWritableText } from "../../adapters/files/owner_writable_file.ts";
import type { ListenAddress } from "../../settings/address.ts";
import type { SupervisorFact } from "../../observe/log/supervisor_fact.ts";
import { reason } from "../../base/errors.ts";
import { Authority } from "../auth/authority.ts";
import { HalfOpenConnections } from "./half_open.ts";
import { OwnPort } from "./own_port.ts";
import type { Listening } from "./accept_loop.ts";
import { keepListening, type Take } from "./tcp_listener.ts";
import { type TlsFiles, watchFiles } from "./tls_files.ts";

export interface MutualTake extends Pick<Take, "isFull"> {
  readonly handshakeMs: number;
  /** Maximum number of concurrent TLS handshakes. */
  readonly halfOpen: number;
  /** Called after the certificates have been reloaded, since the client CA may have changed. */
  readonly changed: () => void;
  /** Receives each verified connection. `isCertificateValid` rechecks its certificate against the current CA. */
  readonly take: (socket: net.Socket, stands: () => boolean) => void;
}

/**
 * Listens for mutual TLS connections on `address`, and reloads the certificate, key and client CA when their files
 * change.
 */
export function listenWithClientCertificates(
  address: ListenAddress,
  files: Required<TlsFiles>,
  tell: (fact: SupervisorFact) => void,
  to: MutualTake,
): Listening {
  const { host, port } = address;
  let server: tls.Server | undefined;
  const authority = new Authority();
  const renew = async () => {
    if (server === undefined) return;
    try {
      const context = await readContext(files);
      server?.setSecureContext(context);
      authority.use(context.ca);
      to.changed();
      tell({ kind: "api_credentials_read", what: "certificates", count: 1 });
    } catch (error) {
      tell({ kind: "api_credentials_failed", what: "certificates", problem: reason(error) });
    }
  };
  const watches = watchFiles(files, () => void renew());
  const listening = keepListening(address, tell, async (lost) => {
    const fresh = await makeServer(files, to, authority);
    // Later errors are ignored. `AcceptWatchdog` detects a listener that has stopped accepting connections.
    await new Promise<void>((resolve, reject) => fresh.on("error", reject).listen({ host, port }, resolve));
    const ownPort = new OwnPort(host, port, lost);
    server = fresh.on("connection", () => ownPort.accepted());
    return {
      close() {
        server = undefined;
        ownPort.close();
        fresh.close();
      },
    };
  });
  return { close: () => [...watches, listening].forEach((each) => each.close()) };
}

async function makeServer(files: Required<TlsFiles>, to: MutualTake, authority: Authority): Promise<tls.Server> {
  const { handshakeMs } = to;
  const context = await readContext(files);
  authority.use(context.ca);
  const halfOpen = new HalfOpenConnections(to.halfOpen, handshakeMs);
  const server = tls.createServer({
    ...context,
    minVersion: "TLSv1.2",
    requestCert: true,
    rejectUnauthorized: true,
    handshakeTimeout: handshakeMs,
  }, (socket) => {
    const generation = halfOpen.done(socket);
    const certificate = socket.getPeerCertificate()?.raw as Uint8Array | undefined;
    // Check again, in case the runtime does not enforce `rejectUnauthorized`.
    if (!socket.authorized || certificate === undefined || generation === undefined) return void socket.destroy();
    const session = { generation, isResumed: socket.isSessionReused(), certificate: new Uint8Array(certificate) };
    const stands = () => authority.accepts(session);
    if (stands()) to.take(socket, stands);
    else socket.destroy();
  });
  server.on("connection", (socket: net.Socket) => {
    if (to.isFull()) socket.destroy();
    else halfOpen.add(socket, authority.generation);
  });
  server.on("tlsClientError", () => {});
  return server;
}

async function readContext(paths: Required<TlsFiles>) {
  const [cert, key, ca] = await Promise.all([
    readText(paths.certPath),
    readOwnerWritableText(paths.keyPath),
    readOwnerWritableText(paths.clientCaPath),
  ]);
  // During a rotation, one of the two files may still be the old one.
  if (!new X509Certificate(cert).checkPrivateKey(createPrivateKey(key))) {
    throw new Error(`${paths.keyPath} is not the key of ${paths.certPath}`);
  }
  new X509Certificate(ca);
  return { cert, key, ca };
}
