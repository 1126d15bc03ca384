// Owns: the API as a whole: its listeners, who asks on each, and its end. Must not: know routes' meaning.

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
  /** What clients use; becomes a link. */
  readonly path: string;
  readonly control: Control;
  readonly configuration: Configuration;
  readonly observed: Observed;
  readonly binaries: Binaries;
  readonly log: Pick<Log, "supervisor">;
  readonly upgrade?: UpgradeControl;
  readonly limits?: Partial<ApiLimits>;
  /** Once it resolves, the link may be taken from a living supervisor, one time; else this one waits for the other's end. */
  readonly turn?: Promise<void>;
}

export interface RunningApi {
  /** What of a new configuration holds at once. */
  use(config: RunConfig): void;
  /** Ends listening at once, then ends streams and waits and gives their last answers a moment. */
  close(): Promise<void>;
}

/** Where it can't listen, that is told and nothing more: the API is no reason to keep Envoy from serving. */
export async function startApi(
  { path, control, configuration, observed, binaries, log, limits: some, turn, upgrade }: ApiOptions,
): Promise<RunningApi> {
  const limits = { ...defaultLimits, ...some };
  const connections = fitConnectionLimit(limits.connections);
  const tell: Log["supervisor"] = (fact) => log.supervisor(fact);
  const denials = new DenialLog(tell);
  const context = { control, configuration, observed, binaries, limits, tell, denials, ...(upgrade && { upgrade }) };
  const app = routes(context, (error) => {
    tell({ kind: "bug", problem: `API: ${error.stack ?? error.message}` });
  });
  const ask = (request: Request, client: Client) => app.fetch(request, client);
  // A gate and a quota for each listener: too many clients over TCP do not shut out kubectl exec.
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

/** Its libraries are loaded where it is asked for. */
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
