/**
 * A non-blocking socket for sd_notify messages to systemd. It calls libc directly, because Deno 2.6.10 has no abstract
 * unix datagram sockets (`@...`), and both 2.6.10 and 2.9.8 need an unstable flag for path-based ones.
 *
 * @module
 */

import { getErrorMessage } from "../../base/errors.ts";
import { errno, type Libc, libc } from "./libc.ts";

/** Maximum length of a unix socket path: `sun_path` has 108 bytes, including the terminating NUL. */
const MAX_PATH_BYTES = 107;
const AF_UNIX = 1;
/** SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, the same on x86-64 and arm64. */
const DATAGRAM = 2 | 0o2000000 | 0o4000;
const MSG_NOSIGNAL = 0x4000;
const CLOCK_MONOTONIC = 1;
const EAGAIN = 11;

const encoder = new TextEncoder();

export interface NotifySocket {
  /** Sends one datagram without blocking. Returns an error message, or undefined on success. */
  send(text: string): string | undefined;
  /** Returns CLOCK_MONOTONIC in microseconds as a decimal string, which systemd requires with RELOADING=1. */
  monotonicUsec(): string;
  close(): void;
}

/**
 * Opens a socket for sd_notify messages. Failures are returned, not thrown.
 *
 * @param address The value of NOTIFY_SOCKET: a path, or an abstract name that starts with `@`.
 */
export function openNotifySocket(address: string): NotifySocket | { readonly problem: string } {
  const to = encodeNotifyAddress(address);
  if (typeof to === "string") return { problem: to };
  let calls: Libc;
  try {
    calls = libc();
  } catch (error) {
    return { problem: `cannot call libc: ${getErrorMessage(error)}` };
  }
  const { socket, sendto, close, clock_gettime } = calls;
  const fd = socket(AF_UNIX, DATAGRAM, 0);
  if (fd < 0) return { problem: `cannot create a datagram socket: errno ${errno()}` };
  return {
    send(text) {
      const bytes = encoder.encode(text);
      if (sendto(fd, bytes, BigInt(bytes.length), MSG_NOSIGNAL, to, to.length) >= 0n) return undefined;
      const code = errno();
      return `cannot send to ${address}: ${code === EAGAIN ? "its reader is too slow" : `errno ${code}`}`;
    },
    monotonicUsec() {
      const time = new BigInt64Array(2);
      clock_gettime(CLOCK_MONOTONIC, time);
      return String(time[0]! * 1_000_000n + time[1]! / 1_000n);
    },
    close: () => void close(fd),
  };
}

/** Encodes a NOTIFY_SOCKET address as a `struct sockaddr_un`. Returns an error message if the address is invalid. */
function encodeNotifyAddress(address: string): Uint8Array<ArrayBuffer> | string {
  const bytes = encoder.encode(address);
  const isAbstract = address.startsWith("@");
  const shown = JSON.stringify(address.slice(0, 120));
  if (!isAbstract && !address.startsWith("/")) return `${shown}: expected a path or an abstract name (@...)`;
  if (bytes.length < 2) return `${shown}: expected a name after ${address}`;
  if (bytes.includes(0)) return `${shown}: contains a zero byte`;
  if (bytes.length > MAX_PATH_BYTES) return `${shown}: too long by ${bytes.length - MAX_PATH_BYTES} bytes`;
  const struct = new Uint8Array(2 + bytes.length + (isAbstract ? 0 : 1));
  new DataView(struct.buffer).setUint16(0, AF_UNIX, true);
  struct.set(bytes, 2);
  if (isAbstract) struct[2] = 0;
  return struct;
}
