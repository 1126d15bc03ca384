// Owns: connections that have not shaken hands yet: how many there are, in all and by address, and their end. Must not: shake hands.

import type { Socket } from "node:net";
import { findLargestClientGroup, getClientNetwork } from "../../http/client_network.ts";

interface HalfOpen {
  readonly socket: Socket;
  readonly from: string;
  readonly timer: ReturnType<typeof setTimeout>;
  readonly generation: number;
}

export class HalfOpenConnections {
  /** By address and port of the client: two clients may have the same port. */
  readonly #open = new Map<string, HalfOpen>();

  constructor(readonly most: number, readonly boundMs: number) {}

  /** One too many ends the oldest of the address that has most. `generation`: of the authority by now. */
  add(socket: Socket, generation: number): void {
    if (this.#open.size >= this.most) {
      const oldest = findLargestClientGroup(this.#open.values())[0];
      // Its `close` comes later, and it would be the oldest for the next ones too.
      if (oldest !== undefined) this.done(oldest.socket);
      oldest?.socket.destroy();
    }
    const key = keyOf(socket);
    const end = () => {
      clearTimeout(timer);
      if (this.#open.get(key)?.socket === socket) this.#open.delete(key);
    };
    const timer = setTimeout(() => socket.destroy(), this.boundMs);
    this.#open.set(key, { socket, from: getClientNetwork(socket.remoteAddress ?? ""), timer, generation });
    socket.once("close", end);
    if (socket.destroyed) end();
  }

  /** It has shaken hands: the generation it was accepted in; undefined where it is none that was added. */
  done(socket: Socket): number | undefined {
    const key = keyOf(socket);
    const known = this.#open.get(key);
    this.#open.delete(key);
    clearTimeout(known?.timer);
    return known?.generation;
  }
}

function keyOf({ remoteAddress, remotePort }: Socket): string {
  return `${remoteAddress} ${remotePort}`;
}
