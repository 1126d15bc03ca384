/**
 * Identifies the client process of an accepted unix socket connection (SO_PEERCRED). The result is best effort and must
 * not be used for access control.
 *
 * Deno 2.6.10 to 2.9.8 expose neither a connection's descriptor nor its peer. Each accept creates exactly one
 * descriptor, so this module finds it by comparing /proc/self/fd with the previous listing. @module
 */

import { type Libc, libc } from "./libc.ts";

const SOL_SOCKET = 1;
const SO_PEERCRED = 17;
const SO_ACCEPTCONN = 30;
const AF_UNIX = 1;
/** Buffer size for a `struct sockaddr_un` with the longest possible path. */
const ADDRESS_BYTES = 112;

export interface ClientCredentials {
  readonly pid: number;
  readonly uid: number;
  readonly gid: number;
  /** The client's command name from /proc. Absent if the process has exited or is in another PID namespace. */
  readonly command?: string;
}

/** Looks up the client credentials of the connections that one unix socket listener accepts. */
export class ClientCredentialsReader {
  readonly #path: string;
  readonly #libc: Libc | undefined;
  /** The sockets that this process had open at the previous scan, as `socket:[inode]`. */
  #known: ReadonlySet<string> = new Set();

  /**
   * Must be constructed before the first accept.
   *
   * @param path The path that the listener is bound to.
   */
  constructor(path: string) {
    this.#path = path;
    try {
      this.#libc = libc();
      this.#scanNewSockets();
    } catch { /* libc is unavailable, so client credentials are never reported. */ }
  }

  /**
   * Returns the credentials of the client that was just accepted. Call it after each accept and before the next.
   * Returns undefined unless exactly one new connection is found.
   */
  readLastAccepted(): ClientCredentials | undefined {
    if (this.#libc === undefined) return undefined;
    try {
      const fresh = this.#scanNewSockets().filter((fd) => this.#isConnectionOnThisListener(fd));
      return fresh.length === 1 ? this.#readCredentials(fresh[0]!) : undefined;
    } catch {
      return undefined;
    }
  }

  /** Returns the descriptors of the sockets opened since the previous scan. */
  #scanNewSockets(): readonly number[] {
    const now = new Set<string>();
    const fresh: number[] = [];
    for (const { name } of Deno.readDirSync("/proc/self/fd")) {
      const target = readOwnDescriptorLink(name);
      if (target === undefined || !target.startsWith("socket:") || now.has(target)) continue;
      now.add(target);
      if (!this.#known.has(target)) fresh.push(Number(name));
    }
    this.#known = now;
    return fresh;
  }

  #isConnectionOnThisListener(fd: number): boolean {
    const { getsockname } = this.#libc!;
    const address = new Uint8Array(ADDRESS_BYTES);
    const length = new Uint32Array([ADDRESS_BYTES]);
    if (getsockname(fd, address, length) !== 0 || address[0] !== AF_UNIX) return false;
    const path = new TextDecoder().decode(address.subarray(2, length[0])).replace(/\0.*$/s, "");
    return path === this.#path && this.#getSocketOption(fd, SO_ACCEPTCONN, 4)?.getInt32(0, true) === 0;
  }

  #readCredentials(fd: number): ClientCredentials | undefined {
    const found = this.#getSocketOption(fd, SO_PEERCRED, 12);
    if (found === undefined) return undefined;
    const pid = found.getInt32(0, true);
    const command = readCommandName(pid);
    return {
      pid,
      uid: found.getUint32(4, true),
      gid: found.getUint32(8, true),
      command,
    };
  }

  #getSocketOption(fd: number, name: number, bytes: number): DataView | undefined {
    const value = new Uint8Array(bytes);
    const status = this.#libc!.getsockopt(fd, SOL_SOCKET, name, value, new Uint32Array([bytes]));
    return status === 0 ? new DataView(value.buffer) : undefined;
  }
}

function readOwnDescriptorLink(fd: string): string | undefined {
  try {
    return Deno.readLinkSync(`/proc/self/fd/${fd}`);
  } catch {
    // The descriptor that was used to list /proc/self/fd is closed by now.
    return undefined;
  }
}

function readCommandName(pid: number): string | undefined {
  try {
    return pid > 0 ? Deno.readTextFileSync(`/proc/${pid}/comm`).trim() : undefined;
  } catch {
    return undefined;
  }
}
