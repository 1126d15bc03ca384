/**
 * Starts and stops the API's listeners: the unix socket, TCP and metrics.
 *
 * @module
 */

import type { RunConfig } from "../config/run_config.ts";
import type { Log } from "../observe/log/log.ts";
import type { TelemetrySource } from "../observe/telemetry_source.ts";
import type { Binaries } from "../runtime/binaries/binaries.ts";
import type { Configuration } from "../runtime/configuration/configuration.ts";
import type { Control } from "../runtime/control.ts";
import type { RevisionHistory } from "../runtime/rollback/revision_history.ts";
import type { Rollback } from "../runtime/rollback/rollback.ts";
import type { UpgradeControl } from "../runtime/upgrade/upgrade_status.ts";
import { checkHostHeader } from "./auth/browser_guard.ts";
import { type Identify, identifySocketClient } from "./auth/client_identity.ts";
import { DenialLog } from "./auth/denial_log.ts";
import { Quota } from "./auth/quota.ts";
import type { Connection, Handler } from "../http/connection.ts";
import type { ClientCredentials } from "../adapters/system/client_credentials.ts";
import { ConnectionLimiter, type ListenerLimits } from "../http/connection_limit.ts";
import { capConnectionsToOpenFileLimit, computePerPortDescriptorLimits } from "../http/descriptors.ts";
import { hasStreamedBody } from "./operations/operations.ts";
import { type RouteLimits, routeLimits } from "./operations/route_limits.ts";
import type { RequestBindings } from "./routes/context.ts";
import { createRouter } from "./routes/router.ts";
import { listenOnSocket } from "./listeners/unix_listener.ts";

export interface ApiLimits extends ListenerLimits, RouteLimits {}

const defaultLimits: ApiLimits = {
  ...routeLimits,
  connections: 64,
  headBytes: 16_384,
  bodyBytes: 262_144,
  requestMs: 5_000,
  stallMs: 30_000,
  uploadMs: 900_000,
  isStreamed: hasStreamedBody,
  writeMs: 10_000,
};

export interface ApiOptions {
  /** The socket path that clients use. It becomes a symlink to this supervisor's own socket. */
  readonly path: string;
  readonly control: Control;
  readonly configuration: Configuration;
  readonly telemetry: TelemetrySource;
  readonly binaries: Binaries;
  readonly revisions: RevisionHistory;
  readonly rollback: Rollback;
  /** Resolves once what has happened so far is in the journals. */
  readonly flushJournal: () => Promise<void>;
  readonly log: Pick<Log, "supervisor">;
  readonly upgrade?: UpgradeControl;
  readonly limits?: Partial<ApiLimits>;
  /**
   * Resolves when this supervisor has taken over from another one, and may repoint the API socket symlink to itself
   * once. If absent, the symlink is repointed only after the other supervisor exits.
   */
  readonly takeover?: Promise<void>;
}

export interface RunningApi {
  /** Applies the API settings that can change at runtime, which are the client certificate roles. */
  updateClientCertificateRoles(config: RunConfig): void;
  /** Closes or reopens the TCP and metrics listeners, whose ports a peer needs. Calls must not overlap. */
  setTcpListening(isListening: boolean): Promise<void>;
  /**
   * Stops listening immediately, then closes streams and waiting requests, allowing a short time for their final
   * responses.
   */
  close(): Promise<void>;
}

/** Starts the API. A failure to listen is only logged, because it must not keep Envoy from serving. */
export async function startApi(
  { path, log: logger, limits: overrides, takeover, ...backends }: ApiOptions,
): Promise<RunningApi> {
  const limits = { ...defaultLimits, ...overrides };
  const connections = capConnectionsToOpenFileLimit(limits.connections);
  const log: Log["supervisor"] = (fact) => logger.supervisor(fact);
  const denials = new DenialLog(log);
  const { configuration, telemetry } = backends;
  const context = { ...backends, limits, log, denials };
  const app = createRouter(context, (error) => {
    log({ kind: "bug", problem: `API: ${error.stack ?? error.message}` });
  });
  const dispatch = (request: Request, client: RequestBindings) => app.fetch(request, client);
  // Each listener has its own limits, so that a flood of TCP clients cannot lock out `kubectl exec` on the unix socket.
  const local = new ConnectionLimiter({ ...limits, connections });
  const localQuota = new Quota({
    requestsPerClient: Infinity,
    streams: limits.eventStreams,
    streamsPerClient: limits.eventStreams,
  });
  const onConnection = (connection: Connection, peer: ClientCredentials | undefined) => {
    const identity = identifySocketClient(peer);
    const onSocket: Handler = (request, clientDisconnected) =>
      dispatch(request, {
        clientDisconnected,
        identify: () => identity,
        quota: localQuota,
        checkHost: checkHostHeader,
      });
    void local.serve(connection, onSocket);
  };
  const socket = await listenOnSocket(path, log, onConnection, takeover);
  if ("problem" in socket) log({ kind: "api_failed", path, problem: socket.problem });
  const bounds = { ...limits, connections };
  const startTcpListeners = async () => {
    const { config } = configuration.running;
    const remote = await startTcpListenerIfConfigured(config, bounds, dispatch, log);
    const { metricsListen } = config;
    const metrics = metricsListen === undefined
      ? undefined
      : (await import("./listeners/metrics_listener.ts")).listenForMetrics(metricsListen, telemetry, bounds, log);
    const close = async () => {
      remote?.close();
      await Promise.all([remote?.gate.close(), metrics?.close()]);
    };
    return { credentials: remote?.credentials, close };
  };
  let tcp: Awaited<ReturnType<typeof startTcpListeners>> | undefined = await startTcpListeners();
  return {
    updateClientCertificateRoles: (config) => tcp?.credentials?.setRoleRules(config.apiClientRoles),
    async setTcpListening(isListening) {
      if (!isListening) await tcp?.close();
      tcp = isListening ? tcp ?? await startTcpListeners() : undefined;
    },
    async close() {
      if (!("problem" in socket)) socket.close();
      await Promise.all([local.close(), tcp?.close()]);
      denials.logSuppressedCountsAndReset();
    },
  };
}

/** Starts the TCP listener if one is configured, loading its modules only then. */
async function startTcpListenerIfConfigured(
  { apiListen, apiClientRoles }: RunConfig,
  limits: ApiLimits,
  dispatch: (request: Request, client: RequestBindings) => Response | Promise<Response>,
  log: Log["supervisor"],
) {
  if (apiListen === undefined) return undefined;
  const [
    { Credentials },
    { listenOnTcp },
    { listenOnTlsForApiKeyClients },
    { adaptNodeSocket },
    { ActiveRequests },
  ] = await Promise
    .all([
      import("./auth/credentials.ts"),
      import("./listeners/tcp_listener.ts"),
      import("./listeners/keys_tls_listener.ts"),
      import("../http/socket_connection.ts"),
      import("./auth/active_requests.ts"),
    ]);
  const gate = new ConnectionLimiter(limits);
  const activeRequests = new ActiveRequests();
  const credentials = new Credentials(
    apiListen.keysPath,
    apiClientRoles,
    log,
    () => activeRequests.abortRequestsWithChangedIdentity(),
  );
  credentials.loadAndWatchKeysFile();
  const { connections, eventStreams } = limits;
  const quota = new Quota({
    requestsPerClient: Math.ceil(connections / 2),
    streams: eventStreams,
    streamsPerClient: Math.ceil(eventStreams / 2),
  });
  const checkHost = apiListen.tls === undefined
    ? (request: Request) => checkHostHeader(request, apiListen.address.host)
    : undefined;
  const serve = (connection: Connection, identify: Identify, from: string | undefined) => {
    const handler: Handler = (request, clientDisconnected) =>
      dispatch(request, {
        clientDisconnected: activeRequests.abortOnDisconnectOrRevocation(request, identify, clientDisconnected),
        identify,
        quota,
        checkHost,
      });
    gate.serve(connection, handler, from);
  };
  const isFull = () => gate.isFull || gate.isClosing;
  const { address, tls } = apiListen;
  const onConnection = (connection: Connection, remoteAddress: string) =>
    serve(connection, credentials.createRequestAuthenticator(remoteAddress), remoteAddress);
  const listen = async () => {
    const options = { limits: computePerPortDescriptorLimits(connections), isFull, onConnection };
    if (tls === undefined) return listenOnTcp(address, log, options);
    const { clientCaPath } = tls;
    if (clientCaPath === undefined) return listenOnTlsForApiKeyClients(address, tls, log, options);
    const { listenWithClientCertificates } = await import("./listeners/mutual_tls_listener.ts");
    return listenWithClientCertificates(address, { ...tls, clientCaPath }, log, {
      isFull,
      handshakeMs: limits.requestMs,
      maxHandshakes: connections,
      onCertificatesChanged: () => activeRequests.abortRequestsWithChangedIdentity(),
      onConnection: (socket, certificate) =>
        serve(
          adaptNodeSocket(socket),
          credentials.createRequestAuthenticator(socket.remoteAddress, certificate),
          socket.remoteAddress,
        ),
    });
  };
  const listening = await listen();
  const close = () => {
    listening.close();
    credentials.stopWatchingKeysFile();
    activeRequests.stopRecheckTimer();
  };
  return { gate, credentials, close };
}
