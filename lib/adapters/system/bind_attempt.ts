/**
 * Tests whether an IP address can be bound. It calls libc directly, because Deno binds and listens in one step, and a
 * listening socket would steal connections from the serving Envoy.
 *
 * @module
 */

import { getErrorMessage } from "../../base/errors.ts";
import { parseIpv4, parseIpv6 } from "../../base/ip_bytes.ts";
import { errno, type Libc, libc, SOCK_CLOEXEC, SOCK_DGRAM } from "./libc.ts";

export interface BindRequest {
  readonly protocol: "tcp" | "udp";
  /** A numeric IPv4 or IPv6 address. */
  readonly host: string;
  readonly port: number;
  /** Whether to set SO_REUSEPORT, which lets sockets of the same user share an address. */
  readonly reusePort: boolean;
  /** Whether an IPv6 wildcard address also accepts IPv4 (IPV6_V6ONLY is off). */
  readonly takesIpv4: boolean;
}

/**
 * The result of a test bind. `refused` carries the errno, such as EADDRINUSE (98), EADDRNOTAVAIL (99) or EACCES (13).
 * `unknown` means that the test could not be run.
 */
export type BindResult =
  | { readonly kind: "free" }
  | { readonly kind: "refused"; readonly errno: number }
  | { readonly kind: "unknown"; readonly why: string };

const AF_INET = 2;
const AF_INET6 = 10;
const SOCK_STREAM = 1;
const SOL_SOCKET = 1;
const SO_REUSEADDR = 2;
const SO_REUSEPORT = 15;
const IPPROTO_IPV6 = 41;
const IPV6_V6ONLY = 26;

/**
 * Binds a socket with the options that Envoy would use, then closes it immediately. A TCP socket that does not listen
 * receives no connections. A bound UDP socket does receive packets, so SO_REUSEPORT is never set for UDP: it would
 * steal packets from another process.
 */
export function attemptBind(request: BindRequest): BindResult {
  const address = encodeInetAddress(request.host, request.port);
  if (address === undefined) return { kind: "unknown", why: `${request.host} is not a numeric IP address` };
  let calls: Libc;
  try {
    calls = libc();
  } catch (error) {
    return { kind: "unknown", why: `cannot call libc: ${getErrorMessage(error)}` };
  }
  const { socket, setsockopt, bind, close } = calls;
  const isTcp = request.protocol === "tcp";
  const family = address.length === 28 ? AF_INET6 : AF_INET;
  const fd = socket(family, (isTcp ? SOCK_STREAM : SOCK_DGRAM) | SOCK_CLOEXEC, 0);
  if (fd < 0) return { kind: "unknown", why: "cannot create a socket" };
  try {
    const on = new Int32Array([1]);
    if (isTcp) setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, on, 4);
    if (isTcp && request.reusePort) setsockopt(fd, SOL_SOCKET, SO_REUSEPORT, on, 4);
    if (family === AF_INET6) {
      setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, new Int32Array([request.takesIpv4 ? 0 : 1]), 4);
    }
    return bind(fd, address, address.length) === 0 ? { kind: "free" } : { kind: "refused", errno: errno() };
  } finally {
    close(fd);
  }
}

/**
 * Encodes a `sockaddr_in` (16 bytes) or `sockaddr_in6` (28 bytes). Returns undefined if `host` is not a numeric IP
 * address.
 */
export function encodeInetAddress(host: string, port: number): Uint8Array<ArrayBuffer> | undefined {
  const four = parseIpv4(host);
  const bytes = four ?? parseIpv6(host);
  if (bytes === undefined) return undefined;
  const isV4 = four !== undefined;
  const address = new Uint8Array(isV4 ? 16 : 28);
  const view = new DataView(address.buffer);
  // The address family is in host byte order (little-endian on x86-64 and arm64), and the port is in network byte
  // order.
  view.setUint16(0, isV4 ? AF_INET : AF_INET6, true);
  view.setUint16(2, port);
  address.set(bytes, isV4 ? 4 : 8);
  return address;
}
