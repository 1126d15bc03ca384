/**
 * Starts and stops the API's listeners: the unix socket, TCP and metrics.
 *
 * @module
 */

import type { RunConfig } from "../config/run_config.ts";
import type { Log } from "../observe/log/log.ts";
import type { Observed } from "../observe/observed.ts";
import type { Binaries } from "../runtime/binaries/binaries.ts";
import type { Configuration } from "../runtime/configuration/configuration.ts";
import type { Control } from "../runtime/control.ts";
import type { UpgradeControl } from "../runtime/upgrade/upgrade_status.ts";
import { calledByOtherName } from "./auth/browser_guard.ts";
import { type Identify, socketClientOf } from "./auth/client_identity.ts";
import { DenialLog } from "./auth/denial_log.ts";
import { Quota } from "./auth/quota.ts";
import type { Connection, Handler } from "../http/connection.ts";
import type { ClientCredentials } from "../adapters/system/client_credentials.ts";
import { ConnectionLimiter, type ListenerLimits } from "../http/connection_limit.ts";
import { computePortLimits, fitConnectionLimit } from "../http/descriptors.ts";
import { isStreamed } from "./operations/operations.ts";
import { type RouteLimits, routeLimits } from "./operations/route_limits.ts";
import type { Client } from "./routes/context.ts";
import { routes } from "./routes/router.ts";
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
  isStreamed,
  writeMs: 10_000,
};

export interface ApiOptions {
  /** The socket path that clients use. It becomes a symlink to this supervisor's own socket. */
  readonly path: string;
  readonly control: Control;
  readonly configuration: Configuration;
  readonly observed: Observed;
  readonly binaries: Binaries;
  readonly log: Pick<Log, "supervisor">;
  readonly upgrade?: UpgradeControl;
  readonly limits?: Partial<ApiLimits>;
  /**
   * Once this resolves, the socket link may be taken from a running supervisor, one time. Without it, this supervisor
   * waits for the other to exit.
   */
  readonly turn?: Promise<void>;
}

export interface RunningApi {
  /** Applies the API settings that can change at runtime, which are the client certificate roles. */
  use(config: RunConfig): void;
  /**
   * Stops listening immediately, then closes streams and waiting requests, allowing a short time for their final
   * responses.
   */
  close(): Promise<void>;
}

/** Starts the API. A failure to listen is only logged, because it must not keep Envoy from serving. */
export async function startApi(
  { path, control, configuration, observed, binaries, log, limits: some, turn, upgrade }: ApiOptions,
): Promise<RunningApi> {
  const limits = { ...defaultLimits, ...some };
  const connections = fitConnectionLimit(limits.connections);
  const tell: Log["supervisor"] = (fact) => log.supervisor(fact);
  const denials = new DenialLog(tell);
  const context = { control, configuration, observed, binaries, limits, tell, denials, upgrade };
  const app = routes(context, (error) => {
    tell({ kind: "bug", problem: `API: ${error.stack ?? error.message}` });
  });
  const ask = (request: Request, client: Client) => app.fetch(request, client);
  // Each listener has its own limits, so that a flood of TCP clients cannot lock out `kubectl exec` on the unix socket.
  const local = new ConnectionLimiter({ ...limits, connections });
  const localQuota = new Quota({
    requestsEach: Infinity,
    streams: limits.eventStreams,
    streamsEach: limits.eventStreams,
  });
  const take = (connection: Connection, peer: ClientCredentials | undefined) => {
    const identity = socketClientOf(peer);
    const onSocket: Handler = (request, gone) =>
      ask(request, { gone, identify: () => identity, quota: localQuota, otherName: calledByOtherName });
    void local.serve(connection, onSocket);
  };
  const socket = await listenOnSocket(path, tell, take, turn);
  if ("problem" in socket) tell({ kind: "api_failed", path, problem: socket.problem });
  const { config } = configuration.running;
  const bounds = { ...limits, connections };
  const remote = await startTcp(config, bounds, ask, tell);
  const metrics = config.metricsListen === undefined
    ? undefined
    : (await import("./listeners/metrics_listener.ts")).listenForMetrics(config.metricsListen, observed, bounds, tell);
  return {
    use: (config) => remote?.credentials.useRules(config.apiClientRoles),
    async close() {
      if (!("problem" in socket)) socket.close();
      remote?.close();
      await Promise.all([local.close(), remote?.gate.close(), metrics?.close()]);
      denials.flush();
    },
  };
}

/** Starts the TCP listener if one is configured, loading its modules only then. */
async function startTcp(
  { apiListen, apiClientRoles }: RunConfig,
  limits: ApiLimits,
  ask: (request: Request, client: Client) => Response | Promise<Response>,
  tell: Log["supervisor"],
) {
  if (apiListen === undefined) return undefined;
  const [{ Credentials }, { listenOnTcp }, { listenWithKeys }, { adaptNodeSocket: socketConnection }, { Admissions }] =
    await Promise
      .all([
        import("./auth/credentials.ts"),
        import("./listeners/tcp_listener.ts"),
        import("./listeners/keys_tls_listener.ts"),
        import("../http/socket_connection.ts"),
        import("./auth/admissions.ts"),
      ]);
  const gate = new ConnectionLimiter(limits);
  const admissions = new Admissions();
  const credentials = new Credentials(apiListen.keysPath, apiClientRoles, tell, () => admissions.review());
  credentials.begin();
  const { connections, eventStreams } = limits;
  const quota = new Quota({
    requestsEach: Math.ceil(connections / 2),
    streams: eventStreams,
    streamsEach: Math.ceil(eventStreams / 2),
  });
  const otherName = apiListen.tls !== undefined
    ? {}
    : { otherName: (request: Request) => calledByOtherName(request, apiListen.address.host) };
  const serve = (connection: Connection, identify: Identify, from: string | undefined) => {
    const handler: Handler = (request, gone) =>
      ask(request, { gone: admissions.admit(request, identify, gone), identify, quota, ...otherName });
    gate.serve(connection, handler, from);
  };
  const isFull = () => gate.isFull || gate.isClosing;
  const { address, tls } = apiListen;
  const take = (connection: Connection, remoteAddress: string) =>
    serve(connection, credentials.identifier({ remoteAddress }), remoteAddress);
  const listen = async () => {
    const to = { bounds: computePortLimits(connections), isFull, take };
    if (tls === undefined) return listenOnTcp(address, tell, to);
    const { clientCaPath } = tls;
    if (clientCaPath === undefined) return listenWithKeys(address, tls, tell, to);
    const { listenWithClientCertificates } = await import("./listeners/mutual_tls_listener.ts");
    return listenWithClientCertificates(address, { ...tls, clientCaPath }, tell, {
      isFull,
      handshakeMs: limits.requestMs,
      halfOpen: connections,
      changed: () => admissions.review(),
      take: (connected, stands) =>
        serve(socketConnection(connected), credentials.identifier(connected, stands), connected.remoteAddress),
    });
  };
  const listening = await listen();
  const close = () => {
    listening.close();
    credentials.close();
    admissions.close();
  };
  return { gate, credentials, close };
}
