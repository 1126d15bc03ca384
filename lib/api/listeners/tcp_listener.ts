// Owns: listening on a TCP port, and trying on while another supervisor has it. Must not: speak TLS, or hold up anything else.
// Not by node:net: on Deno 2.6.10 its server accepts 513 connections in its life, and with a greater backlog it keeps 100 bytes of each.

import { hostPort } from "../../base/address.ts";
import { reason } from "../../base/errors.ts";
import type { ListenAddress } from "../../settings/address.ts";
import type { Connection } from "../../http/connection.ts";
import type { PortLimits } from "../../http/descriptors.ts";
import { TcpConnections } from "../../http/tcp_connections.ts";
import type { SupervisorFact } from "../../observe/log/supervisor_fact.ts";
import { acceptAll, type Listening } from "./accept_loop.ts";

/** Two pods of one node want the same port during a roll: the newcomer gets it when the old one has ended. */
const RETRY_MS = 1_000;

export interface Take {
  /** What the log calls this listener's events; absent: the API's. */
  readonly events?: { readonly listening: "metrics_listening"; readonly waits: "metrics_waits" };
  readonly bounds: PortLimits;
  /** Full: what comes is closed before it costs anything. */
  readonly isFull: () => boolean;
  readonly take: (connection: Connection, remoteAddress: string) => void;
}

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

/** Calls `open` each second until it does not throw, and again after the listener has called `lost`. */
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
