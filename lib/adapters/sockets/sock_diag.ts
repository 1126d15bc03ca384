/**
 * Lists the listening TCP sockets through sock_diag(7). /proc/net/tcp has the same rows, but each read of it also walks
 * the kernel's whole hash table of connections, which takes milliseconds even if that is empty.
 *
 * @module
 */

import { libc, SOCK_CLOEXEC, SOCK_DGRAM, SOCK_NONBLOCK } from "../system/libc.ts";
import type { InetRow } from "./socket_tables.ts";

const [AF_INET, AF_INET6, AF_NETLINK, NETLINK_SOCK_DIAG] = [2, 10, 16, 4];
const [NLMSG_DONE, SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST_DUMP] = [3, 20, 0x301];
const [IPPROTO_TCP, TCP_LISTEN] = [6, 10];
/** The size of `nlmsghdr` plus `inet_diag_req_v2`. */
const REQUEST_BYTES = 72;
/** Byte offsets in a reply, which is an `nlmsghdr` followed by an `inet_diag_msg` or an error number. */
const AT = { type: 4, error: 16, port: 20, host: 24, queued: 72, uid: 80, inode: 84 };
/** The kernel sends at most 32 kB at a time. */
const buffer = new Uint8Array(32_768);

/** Returns the listeners of this network namespace, or undefined if the kernel or a sandbox does not allow the query. */
export function queryTcpListeners(table: "tcp" | "tcp6"): InetRow[] | undefined {
  const fd = libc().socket(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, NETLINK_SOCK_DIAG);
  if (fd < 0) return undefined;
  try {
    const request = new Uint32Array(REQUEST_BYTES / 4);
    const header = [REQUEST_BYTES, SOCK_DIAG_BY_FAMILY | NLM_F_REQUEST_DUMP << 16, 0, 0];
    request.set([...header, (table === "tcp" ? AF_INET : AF_INET6) | IPPROTO_TCP << 8, 1 << TCP_LISTEN]);
    libc().sendto(fd, request, BigInt(REQUEST_BYTES), 0, null, 0);
    return receiveRows(fd, table === "tcp" ? [0] : [0, 4, 8, 12]);
  } finally {
    libc().close(fd);
  }
}

function receiveRows(fd: number, hostOffsets: readonly number[]): InetRow[] | undefined {
  const rows: InetRow[] = [];
  const view = new DataView(buffer.buffer);
  const word = (at: number) => view.getUint32(at, true);
  for (let count; (count = libc().read(fd, buffer, buffer.length)) > 0;) {
    for (let at = 0; at < count; at += word(at)) {
      const type = view.getUint16(at + AT.type, true);
      if (type !== SOCK_DIAG_BY_FAMILY) return type === NLMSG_DONE && word(at + AT.error) === 0 ? rows : undefined;
      rows.push({
        inode: String(word(at + AT.inode)),
        port: view.getUint16(at + AT.port),
        host: hostOffsets.map((by) => word(at + AT.host + by).toString(16).padStart(8, "0")).join("").toUpperCase(),
        uid: word(at + AT.uid),
        queued: word(at + AT.queued),
      });
    }
  }
  return undefined;
}
