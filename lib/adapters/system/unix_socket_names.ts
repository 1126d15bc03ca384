/**
 * Probes and reserves the names of unix sockets. It calls libc directly, because Deno can neither connect a datagram
 * socket nor create one that a child inherits (2.6.10, 2.9.8).
 *
 * @module
 */

import {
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
} from "./libc.ts";

const AF_UNIX = 1;
/** Maximum length of a unix socket name: `sun_path` has 108 bytes, including the terminating NUL. */
const MAX_NAME_BYTES = 107;

/**
 * Returns the socket files that a running process is bound to. The kernel matches by inode, so this also works if that
 * process sees the file under another path.
 */
export function filterBoundSocketFiles(paths: readonly string[]): readonly string[] {
  return paths.filter((path) => isSocket(path) && isBound(path));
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
  return new TextEncoder().encode(path).length <= MAX_NAME_BYTES && isBound(path, SOCK_STREAM | SOCK_NONBLOCK);
}

/** Tests whether a socket file is in use by connecting to it. No data is sent. */
function isBound(path: string, type = SOCK_DGRAM): boolean {
  const { socket, connect, close } = libc();
  const address = encodeUnixAddress(path);
  const fd = socket(AF_UNIX, type | SOCK_CLOEXEC, 0);
  if (fd < 0) throw new Error(`cannot check whether ${path} is in use: cannot create a socket`);
  try {
    if (connect(fd, address, address.length) === 0) return true;
    return ![ECONNREFUSED, ENOENT, ENOTDIR, EACCES].includes(errno());
  } finally {
    close(fd);
  }
}

/**
 * Binds the abstract socket `name` and calls `start`. A child spawned by `start` inherits the socket, so the name stays
 * reserved until that child exits. If the name cannot be bound, returns the errno without calling `start`.
 */
export function spawnWithReservedSocketName<T>(
  name: string,
  start: () => T,
): { readonly started: T } | { readonly errno: number } {
  const { socket, bind, close } = libc();
  // Omit SOCK_CLOEXEC so that the child inherits the socket. `start` is synchronous, so no other child can inherit it.
  const fd = socket(AF_UNIX, SOCK_DGRAM, 0);
  if (fd < 0) return { errno: -1 };
  try {
    const address = encodeUnixAddress(`\0${name}`);
    return bind(fd, address, address.length) === 0 ? { started: start() } : { errno: errno() };
  } finally {
    close(fd);
  }
}

/**
 * Encodes a full-length `struct sockaddr_un`, as Envoy does. The zero padding is part of an abstract name, while a path
 * ends at the first zero.
 */
function encodeUnixAddress(name: string): Uint8Array<ArrayBuffer> {
  const bytes = new TextEncoder().encode(name);
  if (bytes.length > MAX_NAME_BYTES) throw new Error(`${name} has more than ${MAX_NAME_BYTES} bytes`);
  const address = new Uint8Array(2 + MAX_NAME_BYTES + 1);
  address[0] = AF_UNIX;
  address.set(bytes, 2);
  return address;
}
