import { parseIpv4, parseIpv6 } from "../../base/ip_bytes.ts";
import {
  type InetRow,
  listeningUnixRows,
  readTable,
  tcpListeners,
  unconnectedRows,
  type UnixRow,
} from "./socket_tables.ts";

export type Place =
  | { readonly kind: "inet"; readonly protocol: "tcp" | "udp"; readonly host: string; readonly port: number }
  | { readonly kind: "unix"; readonly path: string };

export interface BoundSocket {
  readonly inode: number;
  /** The socket's owner. Absent for unix sockets, because /proc/net/unix does not list it. */
  readonly uid?: number;
  /** True if the socket is bound to exactly this address, false if the two only overlap through a wildcard. */
  readonly isExact: boolean;
}

/**
 * Finds the listening TCP and unix sockets and the unconnected UDP sockets that conflict with an address. Each
 * /proc/net table is read once and cached, because a bootstrap can have thousands of addresses.
 */
export class BoundSockets {
  readonly #inet = new Map<string, Promise<ReadonlyMap<number, readonly InetRow[]>>>();
  #unix: Promise<readonly UnixRow[]> | undefined;

  constructor(private readonly procDir = "/proc") {}

  async at(place: Place): Promise<readonly BoundSocket[]> {
    if (place.kind === "unix") {
      this.#unix ??= readTable(`${this.procDir}/net/unix`).then(listeningUnixRows, () => []);
      return (await this.#unix).filter(({ path }) => path === place.path)
        .map(({ inode }) => ({ inode: Number(inode), isExact: true }));
    }
    const wanted = parseIpv4(place.host) ?? parseIpv6(place.host);
    if (wanted === undefined) return [];
    const tables = await Promise.all([this.#rows(place.protocol), this.#rows(`${place.protocol}6`)]);
    return tables.flatMap((rows) => rows.get(place.port) ?? []).flatMap(({ host, inode, uid }) => {
      const bytes = kernelBytes(host);
      const isExact = bytes.join() === wanted.join();
      const covers = isExact || isWildcard(bytes) || isWildcard(wanted);
      return covers ? [{ inode: Number(inode), uid, isExact }] : [];
    });
  }

  #rows(table: "tcp" | "tcp6" | "udp" | "udp6"): Promise<ReadonlyMap<number, readonly InetRow[]>> {
    const known = this.#inet.get(table);
    if (known !== undefined) return known;
    const netDir = `${this.procDir}/net`;
    const read = table === "tcp" || table === "tcp6"
      ? tcpListeners(netDir, table)
      : readTable(`${netDir}/${table}`).then(unconnectedRows);
    const rows = read.then((all = []) => Map.groupBy(all, ({ port }) => port), () => new Map());
    this.#inet.set(table, rows);
    return rows;
  }
}

/**
 * Converts an IP address from /proc/net to bytes. The kernel prints 32-bit words in host byte order, which is
 * little-endian on x86-64 and arm64.
 */
function kernelBytes(hex: string): Uint8Array {
  const bytes = Uint8Array.from(hex.match(/../g) ?? [], (pair) => Number.parseInt(pair, 16));
  for (let at = 0; at + 4 <= bytes.length; at += 4) bytes.subarray(at, at + 4).reverse();
  return bytes;
}

function isWildcard(bytes: Uint8Array): boolean {
  return bytes.every((byte) => byte === 0);
}
