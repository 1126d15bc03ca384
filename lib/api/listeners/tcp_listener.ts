/**
 * Listens on a TCP port, retrying while it is in use. Avoids node:net, whose server on Deno 2.6.10 accepts only 513
 * connections in total, and with a larger backlog leaks 100 bytes per connection.
 *
 * @module
 */

import { formatHostPort } from "../../base/address.ts";
import { describeError } from "../../base/errors.ts";
import type { ListenAddress } from "../../settings/address.ts";
import type { Connection } from "../../http/connection.ts";
import type { PortLimits } from "../../http/descriptors.ts";
import { TcpConnections } from "../../http/tcp_connections.ts";
import type { SupervisorFact } from "../../observe/log/supervisor_fact.ts";
import { type Listening, startAcceptLoop } from "./accept_loop.ts";

/** Retry interval for binding. During a rolling update, the new pod gets the port only after it has taken over. */
const RETRY_MS = 1_000;

export interface TcpListenerOptions {
  /** The log events for this listener. Defaults to those of the API. */
  readonly events?: { readonly listening: "metrics_listening"; readonly retrying: "metrics_listen_retrying" };
  readonly limits: PortLimits;
  /** If this returns true, new connections are closed immediately. */
  readonly isFull: () => boolean;
  readonly onConnection: (connection: Connection, remoteAddress: string) => void;
}

/** Accepts TCP connections on `address`, within the total and per-address connection limits. */
export function listenOnTcp(
  address: ListenAddress,
  log: (fact: SupervisorFact) => void,
  options: TcpListenerOptions,
): Listening {
  const connections = new TcpConnections(options.limits);
  const take = (client: Deno.TcpConn) => {
    const from = client.remoteAddr.hostname;
    if (options.isFull() || !connections.isUnderStuckSocketLimit(from)) client.close();
    else options.onConnection(connections.wrapWithGracefulClose(client), from);
  };
  const open = () => startAcceptLoop(Deno.listen({ hostname: address.host, port: address.port }), take);
  return listenWithRetry(address, log, open, options.events);
}

/** Calls `open` once a second until it succeeds, and again whenever the listener calls `onLost`. */
export function listenWithRetry(
  { host, port }: ListenAddress,
  log: (fact: SupervisorFact) => void,
  open: (onLost: (problem: string) => void) => Listening | Promise<Listening>,
  events?: TcpListenerOptions["events"],
): Listening {
  const address = formatHostPort(host, port);
  let listening: Listening | undefined;
  let timer: ReturnType<typeof setTimeout> | undefined;
  let closed = false;
  let lastProblem = "";
  const scheduleRetry = (problem: string) => {
    if (closed) return;
    listening?.close();
    listening = undefined;
    if (problem !== lastProblem) log({ kind: events?.retrying ?? "api_listen_retrying", address, problem });
    lastProblem = problem;
    timer = setTimeout(() => void attempt(), RETRY_MS);
  };
  const attempt = async () => {
    try {
      listening = await open(scheduleRetry);
    } catch (error) {
      return scheduleRetry(describeError(error));
    }
    if (closed) return listening.close();
    lastProblem = "";
    log(events === undefined ? { kind: "api_listening", path: address } : { kind: events.listening, address });
  };
  void attempt();
  return {
    close() {
      closed = true;
      clearTimeout(timer);
      listening?.close();
    },
  };
}
