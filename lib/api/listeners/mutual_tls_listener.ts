/**
 * The API's TLS listener with client certificates. Only node:tls can request them, and only from Deno 2.7.14 on.
 *
 * @module
 */

import type net from "node:net";
import tls from "node:tls";
import { createPrivateKey, X509Certificate } from "node:crypto";
import { readText } from "../../base/content.ts";
import { readTextIfOnlyOwnerCanWrite } from "../../adapters/files/owner_writable_file.ts";
import type { ListenAddress } from "../../settings/address.ts";
import type { SupervisorFact } from "../../observe/log/supervisor_fact.ts";
import { describeError } from "../../base/errors.ts";
import { readCertificateNames } from "../auth/certificate.ts";
import type { ClientCertificate } from "../auth/credentials.ts";
import { ClientCa } from "../auth/client_ca.ts";
import { PendingHandshakes } from "./pending_handshakes.ts";
import { AcceptWatchdog } from "./accept_watchdog.ts";
import type { Listening } from "./accept_loop.ts";
import { listenWithRetry, type TcpListenerOptions } from "./tcp_listener.ts";
import { type TlsFiles, watchTlsFiles } from "./tls_files.ts";

export interface MutualTlsOptions extends Pick<TcpListenerOptions, "isFull"> {
  readonly handshakeMs: number;
  /** Maximum number of concurrent TLS handshakes. */
  readonly maxHandshakes: number;
  /** Called after the certificates have been reloaded, since the client CA may have changed. */
  readonly onCertificatesChanged: () => void;
  /** Receives each connection whose client certificate has been verified. */
  readonly onConnection: (socket: net.Socket, certificate: ClientCertificate) => void;
}

/**
 * Listens for mutual TLS connections on `address`, and reloads the certificate, key and client CA when their files
 * change.
 */
export function listenWithClientCertificates(
  address: ListenAddress,
  files: Required<TlsFiles>,
  log: (fact: SupervisorFact) => void,
  options: MutualTlsOptions,
): Listening {
  const { host, port } = address;
  let server: tls.Server | undefined;
  const clientCa = new ClientCa();
  const reloadCertificates = async () => {
    if (server === undefined) return;
    try {
      const context = await readTlsFiles(files);
      server?.setSecureContext(context);
      clientCa.setBundle(context.ca);
      options.onCertificatesChanged();
      log({ kind: "api_credentials_read", what: "certificates", count: 1 });
    } catch (error) {
      log({ kind: "api_credentials_failed", what: "certificates", problem: describeError(error) });
    }
  };
  const watches = watchTlsFiles(files, () => void reloadCertificates());
  const listening = listenWithRetry(address, log, async (onLost) => {
    const fresh = await createTlsServer(files, options, clientCa);
    // Later errors are ignored. `AcceptWatchdog` detects a listener that has stopped accepting connections.
    await new Promise<void>((resolve, reject) => fresh.on("error", reject).listen({ host, port }, resolve));
    const watchdog = new AcceptWatchdog(host, port, onLost);
    server = fresh.on("connection", () => watchdog.onAccepted());
    return {
      close() {
        server = undefined;
        watchdog.close();
        fresh.close();
      },
    };
  });
  return { close: () => [...watches, listening].forEach((each) => each.close()) };
}

async function createTlsServer(
  files: Required<TlsFiles>,
  options: MutualTlsOptions,
  clientCa: ClientCa,
): Promise<tls.Server> {
  const { handshakeMs } = options;
  const context = await readTlsFiles(files);
  clientCa.setBundle(context.ca);
  const halfOpen = new PendingHandshakes(options.maxHandshakes, handshakeMs);
  const server = tls.createServer({
    ...context,
    minVersion: "TLSv1.2",
    requestCert: true,
    rejectUnauthorized: true,
    handshakeTimeout: handshakeMs,
  }, (socket) => {
    const generation = halfOpen.untrackAndGetCaBundleVersion(socket);
    const certificate = socket.getPeerCertificate()?.raw as Uint8Array | undefined;
    // Check again, in case the runtime does not enforce `rejectUnauthorized`.
    if (!socket.authorized || certificate === undefined || generation === undefined) return void socket.destroy();
    const session = { generation, isResumed: socket.isSessionReused(), certificate: new Uint8Array(certificate) };
    const isValid = () => clientCa.isSessionTrusted(session);
    if (isValid()) options.onConnection(socket, { names: readCertificateNames(session.certificate), isValid });
    else socket.destroy();
  });
  server.on("connection", (socket: net.Socket) => {
    if (options.isFull()) socket.destroy();
    else halfOpen.add(socket, clientCa.generation);
  });
  server.on("tlsClientError", () => {});
  return server;
}

async function readTlsFiles(paths: Required<TlsFiles>) {
  const [cert, key, ca] = await Promise.all([
    readText(paths.certPath),
    readTextIfOnlyOwnerCanWrite(paths.keyPath),
    readTextIfOnlyOwnerCanWrite(paths.clientCaPath),
  ]);
  // During a rotation, one of the two files may still be the old one.
  if (!new X509Certificate(cert).checkPrivateKey(createPrivateKey(key))) {
    throw new Error(`${paths.keyPath} is not the key of ${paths.certPath}`);
  }
  new X509Certificate(ca);
  return { cert, key, ca };
}
