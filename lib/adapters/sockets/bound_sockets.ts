import { parseIpv4, parseIpv6 } from "../../base/ip_bytes.ts";
import {
  type InetRow,
  parseListeningUnixRows,
  parseUnconnectedUdpRows,
  readProcTable,
  readTcpListeners,
  type UnixRow,
} from "./socket_tables.ts";

export type BindAddress =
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

  async findConflicts(address: BindAddress): Promise<readonly BoundSocket[]> {
    if (address.kind === "unix") {
      this.#unix ??= readProcTable(`${this.procDir}/net/unix`).then(parseListeningUnixRows, () => []);
      return (await this.#unix).filter(({ path }) => path === address.path)
        .map(({ inode }) => ({ inode: Number(inode), isExact: true }));
    }
    const wanted = parseIpv4(address.host) ?? parseIpv6(address.host);
    if (wanted === undefined) return [];
    const tables = await Promise.all([
      this.#readRowsByPort(address.protocol),
      this.#readRowsByPort(`${address.protocol}6`),
    ]);
    return tables.flatMap((rows) => rows.get(address.port) ?? []).flatMap(({ host, inode, uid }) => {
      const bytes = parseKernelAddress(host);
      const isExact = bytes.join() === wanted.join();
      const covers = isExact || isWildcard(bytes) || isWildcard(wanted);
      return covers ? [{ inode: Number(inode), uid, isExact }] : [];
    });
  }

  #readRowsByPort(table: "tcp" | "tcp6" | "udp" | "udp6"): Promise<ReadonlyMap<number, readonly InetRow[]>> {
    const known = this.#inet.get(table);
    if (known !== undefined) return known;
    const netDir = `${this.procDir}/net`;
    const read = table === "tcp" || table === "tcp6"
      ? readTcpListeners(netDir, table)
      : readProcTable(`${netDir}/${table}`).then(parseUnconnectedUdpRows);
    const rows = read.then((all = []) => Map.groupBy(all, ({ port }) => port), () => new Map());
    this.#inet.set(table, rows);
    return rows;
  }
}

/**
 * Converts an IP address from /proc/net to bytes. The kernel prints 32-bit words in host byte order, which is
 * little-endian on x86-64 and arm64.
 */
function parseKernelAddress(hex: string): Uint8Array {
  const bytes = Uint8Array.from(hex.match(/../g) ?? [], (pair) => Number.parseInt(pair, 16));
  for (let at = 0; at + 4 <= bytes.length; at += 4) bytes.subarray(at, at + 4).reverse();
  return bytes;
}

function isWildcard(bytes: Uint8Array): boolean {
  return bytes.every((byte) => byte === 0);
}
