/**
 * Listens on a TCP port, retrying while it is in use. Avoids node:net, whose server on Deno 2.6.10 accepts only 513
 * connections in total, and with a larger backlog leaks 100 bytes per connection.
 *
 * @module
 */

import { hostPort } from "../../base/address.ts";
import { reason } from "../../base/errors.ts";
import type { ListenAddress } from "../../settings/address.ts";
import type { Connection } from "../../http/connection.ts";
import type { PortLimits } from "../../http/descriptors.ts";
import { TcpConnections } from "../../http/tcp_connections.ts";
import type { SupervisorFact } from "../../observe/log/supervisor_fact.ts";
import { acceptAll, type Listening } from "./accept_loop.ts";

/** Retry interval for binding. During a rolling update, the new pod gets the port only after the old pod exits. */
const RETRY_MS = 1_000;

export interface Take {
  /** The log events for this listener. Defaults to those of the API. */
  readonly events?: { readonly listening: "metrics_listening"; readonly waits: "metrics_waits" };
  readonly bounds: PortLimits;
  /** If this returns true, new connections are closed immediately. */
  readonly isFull: () => boolean;
  readonly take: (connection: Connection, remoteAddress: string) => void;
}

/** Accepts TCP connections on `address`, within the total and per-address connection limits. */
export function listenOnTcp(address: ListenAddress, tell: (fact: SupervisorFact) => void, to: Take): Listening {
  const connections = new TcpConnections(to.bounds);
  const take = (client: Deno.TcpConn) => {
    const from = client.remoteAddr.hostname;
    if (to.isFull() || !connections.hasRoomFor(from)) client.close();
    else to.take(connections.wrapSocket(client), from);
  };
  const open = () => acceptAll(Deno.listen({ hostname: address.host, port: address.port }), take);
  return keepListening(address, tell, open, to.events);
}

/** Calls `open` once a second until it succeeds, and again whenever the listener calls `onLost`. */
export function keepListening(
  { host, port }: ListenAddress,
  tell: (fact: SupervisorFact) => void,
  open: (lost: (problem: string) => void) => Listening | Promise<Listening>,
  events?: Take["events"],
): Listening {
  const address = hostPort(host, port);
  let listening: Listening | undefined;
  let timer: ReturnType<typeof setTimeout> | undefined;
  let closed = false;
  let told = "";
  const again = (problem: string) => {
    if (closed) return;
    listening?.close();
    listening = undefined;
    if (problem !== told) tell({ kind: events?.waits ?? "api_waits", address, problem });
    told = problem;
    timer = setTimeout(() => void attempt(), RETRY_MS);
  };
  const attempt = async () => {
    try {
      listening = await open(again);
    } catch (error) {
      return again(reason(error));
    }
    if (closed) return listening.close();
    told = "";
    tell(events === undefined ? { kind: "api_listening", path: address } : { kind: events.listening, address });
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
