// Owns: the list of listening TCP sockets, by sock_diag(7) or else by `net/tcp`. Must not: say which process holds them.
// For `net/tcp` the kernel walks the hash table of all connections, even an empty one: 2 to 4 ms on a machine of 24 GB.

import { EMFILE, ENFILE, errno, type Libc, libc, SOCK_CLOEXEC, SOCK_DGRAM } from "../system/libc.ts";
import { type InetRow, listeningRows, readListeningTable } from "./socket_tables.ts";

/** The tables of this process' network namespace. sock_diag sees no other namespace. */
export const OWN_NET_DIR = "/proc/net";

type Table = "tcp" | "tcp6";

/** Undefined where the kernel has no such table. `port` leaves out the sockets of other ports. */
export async function tcpListeners(netDir: string, table: Table, port?: number): Promise<InetRow[] | undefined> {
  const rows = netDir === OWN_NET_DIR ? listenersBySockDiag(table, port) : undefined;
  if (rows !== undefined) return rows;
  const text = await readListeningTable(`${netDir}/${table}`, port);
  return text === "" ? undefined : listeningRows(text).filter((row) => port === undefined || row.port === port);
}

const AF_NETLINK = 16;
const NETLINK_SOCK_DIAG = 4;
const SOCK_NONBLOCK = 0o4000;
const SOCK_DIAG_BY_FAMILY = 20;
const NLM_F_REQUEST_DUMP = 0x301;
const NLMSG_DONE = 3;
const IPPROTO_TCP = 6;
const TCP_LISTEN = 10;
const FAMILIES = { tcp: 2, tcp6: 10 } as const;
/** Of `nlmsghdr`. */
const HEAD_BYTES = 16;

/** The kernel sends no longer datagram in a dump. */
const answer = new DataView(new ArrayBuffer(32_768));
/** A failure is final, except for a lack of descriptors: each further try could cost a line in the audit log, or a modprobe. */
let hasFailed = false;

/** Undefined where a sandbox forbids netlink, or the kernel lacks `tcp_diag`. */
export function listenersBySockDiag(table: Table, port = 0): InetRow[] | undefined {
  if (hasFailed) return undefined;
  let rows: InetRow[] | undefined;
  try {
    const fd = libc().socket(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, NETLINK_SOCK_DIAG);
    if (fd >= 0) rows = dumpAndClose(libc(), fd, table, port);
    else if ([EMFILE, ENFILE].includes(errno())) return undefined;
  } catch {
    // This process can't call libc.
  }
  hasFailed = rows === undefined;
  return rows;
}

/** No call waits: the kernel writes the first datagram during the request, and the next one during each read. */
function dumpAndClose({ sendto, read, close }: Libc, fd: number, table: Table, port: number): InetRow[] | undefined {
  try {
    const bytes = request(table, port);
    if (sendto(fd, bytes, BigInt(bytes.byteLength), 0, null, 0) < 0) return undefined;
    const rows: InetRow[] = [];
    for (;;) {
      const count = read(fd, answer.buffer, answer.byteLength);
      if (count <= 0) return undefined;
      for (let at = 0; at < count; at += answer.getUint32(at, true)) {
        const type = answer.getUint16(at + 4, true);
        // The last message holds the error number of the dump.
        if (type === NLMSG_DONE) return answer.getInt32(at + HEAD_BYTES, true) === 0 ? rows : undefined;
        if (type !== SOCK_DIAG_BY_FAMILY) return undefined;
        rows.push(rowAt(at + HEAD_BYTES, table));
      }
    }
  } finally {
    close(fd);
  }
}

/** `nlmsghdr` and `inet_diag_req_v2`. Ports are in network byte order; the rest is little endian on x86-64 and arm64. */
function request(table: Table, port: number): ArrayBuffer {
  const view = new DataView(new ArrayBuffer(HEAD_BYTES + 56));
  view.setUint32(0, view.byteLength, true);
  view.setUint16(4, SOCK_DIAG_BY_FAMILY, true);
  view.setUint16(6, NLM_F_REQUEST_DUMP, true);
  view.setUint8(HEAD_BYTES, FAMILIES[table]);
  view.setUint8(HEAD_BYTES + 1, IPPROTO_TCP);
  view.setUint32(HEAD_BYTES + 4, 1 << TCP_LISTEN, true);
  view.setUint16(HEAD_BYTES + 8, port);
  return view.buffer;
}

/** One `inet_diag_msg`. */
function rowAt(at: number, table: Table): InetRow {
  const word = (offset: number) => answer.getUint32(at + offset, true);
  const address = (table === "tcp" ? [8] : [8, 12, 16, 20]).map(word);
  return {
    inode: String(word(68)),
    port: answer.getUint16(at + 4),
    host: address.map((part) => part.toString(16).toUpperCase().padStart(8, "0")).join(""),
    uid: word(64),
  };
}
