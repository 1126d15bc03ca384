/**
 * Gives an inherited listen socket the properties that a new one would have. Envoy sets its listener's options on such a
 * socket, which the predecessor shares, but never removes one, and ignores a pipe's mode (1.38.3 to 1.40.2).
 *
 * @module
 */

import { Buffer } from "node:buffer";
import { type Refusal, refusal } from "../../core/model/refusal.ts";
import type { SocketOption, StaticListener } from "../../core/model/sockets.ts";
import { libc, SOCK_CLOEXEC, SOCK_STREAM } from "../system/libc.ts";
import { getSocketFile } from "./socket_files.ts";

const [SOL_SOCKET, SO_BUF_LOCK] = [1, 72];
/** SO_SNDBUF, SO_RCVBUF and their privileged forms, with the bit of SO_BUF_LOCK that ends the kernel's own tuning. */
const BUFFER_SIZES: Readonly<Record<string, { readonly name: number; readonly lock: number }>> = {
  "1/7": { name: 7, lock: 1 },
  "1/8": { name: 8, lock: 2 },
  "1/32": { name: 7, lock: 1 },
  "1/33": { name: 8, lock: 2 },
};
/** A new socket reports 536, but only 0 means that there is no limit. */
const TCP_MAXSEG = "6/2";
/** SO_REUSEADDR, which Envoy sets on every socket. */
const ALWAYS_SET = "1/2";
/** SO_REUSEPORT, SO_BINDTODEVICE, SO_BINDTOIFINDEX and IPV6_V6ONLY decide what the bind claims. */
const FIXED_AT_BIND = ["1/15", "1/25", "1/62", "41/26"];
const SYSTEM_BACKLOG = -1;

/** Returns a refusal if a listener differs from the serving one in a way that its inherited socket cannot follow. */
export function checkInheritable(
  serving: readonly StaticListener[],
  next: readonly StaticListener[],
): Refusal | undefined {
  const byUrl = new Map(serving.map((one) => [one.url, one]));
  for (const listener of next) {
    const before = byUrl.get(listener.url);
    const field = before && findFixedDifference(before, listener);
    if (field === undefined) continue;
    const why = `${field} of the listener on ${listener.url} cannot change while its socket is open`;
    return refusal("socket_not_inheritable", `${why}: use \`epochd restart --cold\`, which closes all connections`);
  }
  return undefined;
}

function findFixedDifference(before: StaticListener, after: StaticListener): string | undefined {
  const field = Object.keys(after.fixed).find((name) => after.fixed[name] !== before.fixed[name]);
  if (field !== undefined) return field;
  const [old, next] = [indexOptions(before), indexOptions(after)];
  const [, option] = [...old, ...next].find(([key, one]) => {
    if (old.get(key)?.value === next.get(key)?.value) return false;
    if (FIXED_AT_BIND.includes(key)) return key !== "1/15" || !after.fixed.enable_reuse_port;
    // epochd has no copy of a UDP socket, so it cannot remove an option there.
    return after.url.startsWith("udp:") ? !next.has(key) : readDefault(after.url, one) === undefined;
  }) ?? [];
  return option && `the socket option with level ${option.level} and name ${option.name} (socket_options)`;
}

/**
 * Sets the properties of `wanted` on its sockets, where one of `others` has asked for something else. A property that
 * `wanted` does not name gets its default.
 */
export function restoreProperties(
  fds: readonly number[],
  wanted: StaticListener,
  others: readonly StaticListener[],
): void {
  const own = indexOptions(wanted);
  for (const [key, other] of new Map(others.flatMap((one) => [...indexOptions(one)]))) {
    const option = own.get(key);
    if (key === ALWAYS_SET || FIXED_AT_BIND.includes(key)) continue;
    const bytes = option === undefined ? readDefault(wanted.url, other) : encodeValue(option);
    for (const fd of fds) {
      if (bytes !== undefined) libc().setsockopt(fd, other.level, other.name, bytes, bytes.byteLength);
      if (option === undefined && key in BUFFER_SIZES) unlockBuffer(fd, BUFFER_SIZES[key]!.lock);
    }
  }
  if (others.some(({ backlog }) => backlog !== wanted.backlog)) {
    for (const fd of fds) libc().listen(fd, wanted.backlog ?? SYSTEM_BACKLOG);
  }
  const path = getSocketFile(wanted.url);
  if (path === undefined || others.every(({ mode }) => mode === wanted.mode)) return;
  try {
    Deno.chmodSync(path, wanted.mode ?? 0o777 & ~Deno.umask());
  } catch {
    // The file was removed. The next Envoy binds a new socket, with the right mode.
  }
}

function indexOptions({ options }: StaticListener): ReadonlyMap<string, SocketOption> {
  return new Map(options.map((option) => [`${option.level}/${option.name}`, option]));
}

function encodeValue({ value }: SocketOption): Uint8Array<ArrayBuffer> {
  return typeof value === "number"
    ? new Uint8Array(Int32Array.of(value).buffer)
    : Uint8Array.from(Buffer.from(value, "base64"));
}

/** Returns the value that undoes an option, which a new socket shows. Undefined if the kernel does not show one. */
function readDefault(url: string, option: SocketOption): Uint8Array<ArrayBuffer> | undefined {
  const key = `${option.level}/${option.name}`;
  if (key === TCP_MAXSEG) return encodeValue({ ...option, value: 0 });
  const [AF_UNIX, AF_INET, AF_INET6] = [1, 2, 10];
  const fd = libc().socket(
    url.startsWith("unix:") ? AF_UNIX : url.includes("[") ? AF_INET6 : AF_INET,
    SOCK_STREAM | SOCK_CLOEXEC,
    0,
  );
  const [bytes, length] = [new Uint8Array(256), Uint32Array.of(256)];
  const result = libc().getsockopt(fd, option.level, BUFFER_SIZES[key]?.name ?? option.name, bytes, length);
  libc().close(fd);
  if (result < 0 || length[0] === 0) return undefined;
  // The kernel doubles a buffer size when it is set.
  return key in BUFFER_SIZES
    ? encodeValue({ ...option, value: new Int32Array(bytes.buffer)[0]! / 2 })
    : bytes.slice(0, length[0]);
}

/** Lets the kernel tune a buffer's size again. It does nothing before Linux 5.14. */
function unlockBuffer(fd: number, lock: number): void {
  const locks = Int32Array.of(0);
  libc().getsockopt(fd, SOL_SOCKET, SO_BUF_LOCK, locks, Uint32Array.of(4));
  libc().setsockopt(fd, SOL_SOCKET, SO_BUF_LOCK, Int32Array.of(locks[0]! & ~lock), 4);
}
