/**
 * Probes and binds unix sockets, whose names are abstract if they start with `@`. It calls libc directly, because Deno
 * can neither connect a datagram socket nor create one that a child inherits (2.6.10, 2.9.8).
 *
 * @module
 */

import { basename, dirname, join } from "node:path";
import {
  createOsError,
  EACCES,
  ECONNREFUSED,
  ENOENT,
  ENOTDIR,
  errno,
  libc,
  SOCK_CLOEXEC,
  SOCK_DGRAM,
  SOCK_NONBLOCK,
  SOCK_STREAM,
  toCString,
} from "./libc.ts";

export const AF_UNIX = 1;
const BACKLOG = 128;
const NOT_BOUND = [ECONNREFUSED, ENOENT, ENOTDIR];
const O_PATH_CLOEXEC = 0o12000000;
/** Maximum length of a unix socket name: `sun_path` has 108 bytes, including the terminating NUL. */
export const MAX_SOCKET_NAME_BYTES = 107;

/**
 * Whether a running process has bound a datagram socket to this name. The kernel matches a file by inode, so this also
 * works if that process sees it under another path.
 */
export function isDatagramSocketBound(name: string): boolean {
  if (!name.startsWith("@") && !isSocket(name)) return false;
  using short = openShortName(name);
  return isBound(short.name);
}

/** The O_PATH descriptors of the sockets that {@link pinSocketFile} keeps reachable, by path. */
const pinnedSockets = new Map<string, number>();

/** Lets {@link openShortName} reach this socket even if its file is removed, until the result is disposed of. */
export function pinSocketFile(path: string): Disposable {
  const fd = libc().open(toCString(path), O_PATH_CLOEXEC);
  if (fd >= 0) pinnedSockets.set(path, fd);
  return { [Symbol.dispose]: () => void (pinnedSockets.delete(path) && libc().close(fd)) };
}

/**
 * Returns a name for an existing socket that fits into a socket address, and is valid until it is disposed of. Another
 * pod may have bound the socket under a shorter path.
 */
export function openShortName(name: string): Disposable & { readonly name: string } {
  const pinned = pinnedSockets.get(name);
  if (pinned !== undefined && !isSocket(name)) return { name: `/proc/self/fd/${pinned}`, [Symbol.dispose]() {} };
  if (new TextEncoder().encode(name).length <= MAX_SOCKET_NAME_BYTES) return { name, [Symbol.dispose]() {} };
  const fd = libc().open(toCString(dirname(name)), O_PATH_CLOEXEC);
  return { name: `/proc/self/fd/${fd}/${basename(name)}`, [Symbol.dispose]: () => void libc().close(fd) };
}

function isSocket(path: string): boolean {
  try {
    return Deno.lstatSync(path).isSocket === true;
  } catch {
    return false;
  }
}

/** Whether a process listens on the stream socket `path`, and this user may connect to it. Never blocks. */
export function isListening(path: string): boolean {
  return new TextEncoder().encode(path).length <= MAX_SOCKET_NAME_BYTES && isBound(path, SOCK_STREAM | SOCK_NONBLOCK);
}

/**
 * Whether a path certainly leads to no bound socket. A listener sees no connection, because the probe is a datagram.
 */
export function isSocketFileDead(path: string): boolean {
  using short = openShortName(path);
  return withConnection(short.name, SOCK_DGRAM, (error) => NOT_BOUND.includes(error));
}

/** Connects to a socket file, and returns the process that last called listen(2) on it: 0 in another PID namespace. */
export function findListeningPid(path: string): number | undefined {
  const [SOL_SOCKET, SO_PEERCRED, credentials] = [1, 17, new Int32Array(3)];
  using short = openShortName(path);
  return withConnection(short.name, SOCK_STREAM | SOCK_NONBLOCK, (error, fd) => {
    const size = Uint32Array.of(credentials.byteLength);
    return error === 0 && libc().getsockopt(fd, SOL_SOCKET, SO_PEERCRED, credentials, size) === 0
      ? credentials[0]
      : undefined;
  });
}

/** Tests whether a socket file is in use by connecting to it. No data is sent. */
function isBound(path: string, type = SOCK_DGRAM): boolean {
  return withConnection(path, type, (error) => ![...NOT_BOUND, EACCES].includes(error));
}

/** Calls `use` with the errno of connect(2), or 0, and with the socket, which is closed afterwards. */
function withConnection<T>(path: string, type: number, use: (error: number, fd: number) => T): T {
  const { socket, connect, close } = libc();
  const address = encodeUnixAddress(path);
  const fd = socket(AF_UNIX, type | SOCK_CLOEXEC, 0);
  if (fd < 0) throw new Error(`cannot check whether ${path} is in use: cannot create a socket`);
  try {
    return use(connect(fd, address, address.length) === 0 ? 0 : errno(), fd);
  } finally {
    close(fd);
  }
}

/**
 * Returns the descriptor of a non-blocking socket with this name, which listens unless it is a datagram socket. An
 * existing file is replaced atomically, because Envoy aborts if it sends to a missing one.
 *
 * @throws {Error} With the errno, if the name cannot be bound.
 */
export function bindUnixSocket(name: string, type: number): number {
  const { socket, bind, listen, close } = libc();
  const isFile = !name.startsWith("@");
  const bound = isFile ? join(dirname(name), `.${crypto.randomUUID().slice(0, 8)}`) : name;
  const address = encodeUnixAddress(bound);
  const fd = socket(AF_UNIX, type | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  if (fd < 0) throw createOsError(errno());
  try {
    if (bind(fd, address, address.length) !== 0) throw createOsError(errno());
    if (type !== SOCK_DGRAM && listen(fd, BACKLOG) !== 0) throw createOsError(errno());
    if (isFile) {
      Deno.chmodSync(bound, 0o600);
      Deno.renameSync(bound, name);
    }
    return fd;
  } catch (error) {
    close(fd);
    throw error;
  }
}

/** Sends one datagram without blocking. It is lost if nothing is bound to the name. */
export function sendDatagram(name: string, bytes: Uint8Array<ArrayBuffer>): void {
  const { socket, sendto, close } = libc();
  using short = openShortName(name);
  const address = encodeUnixAddress(short.name);
  const fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  if (fd < 0) return;
  sendto(fd, bytes, BigInt(bytes.length), 0, address, address.length);
  close(fd);
}

/**
 * Calls `start` with copies of the descriptors, which a child that it spawns inherits. `start` is synchronous, so no
 * other child can inherit them.
 */
export function withInheritableCopies<T>(fds: readonly number[], start: (copies: readonly number[]) => T): T {
  const { dup, close } = libc();
  const copies: number[] = [];
  try {
    for (const fd of fds) {
      const copy = dup(fd);
      if (copy < 0) throw createOsError(errno());
      copies.push(copy);
    }
    return start(copies);
  } finally {
    for (const copy of copies) close(copy);
  }
}

/**
 * Encodes a full-length `struct sockaddr_un`, as Envoy does. The zero padding is part of an abstract name, while a path
 * ends at the first zero.
 */
export function encodeUnixAddress(name: string): Uint8Array<ArrayBuffer> {
  const bytes = new TextEncoder().encode(name.replace(/^@/, "\0"));
  if (bytes.length > MAX_SOCKET_NAME_BYTES) throw new Error(`${name} has more than ${MAX_SOCKET_NAME_BYTES} bytes`);
  const address = new Uint8Array(2 + MAX_SOCKET_NAME_BYTES + 1);
  address[0] = AF_UNIX;
  address.set(bytes, 2);
  return address;
}
