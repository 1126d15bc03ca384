/**
 * Receives file descriptors over unix sockets (SCM_RIGHTS), which Deno cannot do (2.6.10, 2.9.8).
 *
 * @module
 */

import { rmSync } from "node:fs";
import {
  createOsError,
  errno,
  libc,
  SOCK_CLOEXEC,
  SOCK_DGRAM,
  SOCK_NONBLOCK,
  SOCK_STREAM,
  waitUntilReadable,
} from "./libc.ts";
import { AF_UNIX, encodeUnixAddress, openShortName } from "./unix_socket_names.ts";

const EINTR = 4;
const EAGAIN = 11;
const SOL_SOCKET = 1;
const SO_RCVTIMEO = 20;
const MSG_CTRUNC = 8;
const MSG_CMSG_CLOEXEC = 0x40000000;
/** How often a wait checks its abort signal. */
const POLL_TIMEOUT_MS = 250;

/** Offsets in the one buffer that holds a `struct msghdr` and all that it points to, on x86-64 and arm64. */
const AT = { iovPointer: 16, controlPointer: 32, flags: 48, iov: 56, control: 72, fd: 88, data: 96 };
const MAX_DATA_BYTES = 256;

/** The start of a response, and the descriptor that came with it. The caller must close that. */
export interface Received {
  readonly bytes: Uint8Array;
  readonly fd: number | undefined;
}

/**
 * Sends a request on a new stream connection and receives the response.
 *
 * @throws {Error} If the connection fails, or `signal` aborts.
 */
export async function requestDescriptor(
  path: string,
  request: Uint8Array<ArrayBuffer>,
  signal: AbortSignal,
): Promise<Received> {
  using cleanup = new DisposableStack();
  const fd = cleanup.adopt(openSocket(SOCK_STREAM | SOCK_NONBLOCK), libc().close);
  connectAndSend(fd, path, request);
  while (!await waitUntilReadable(fd, POLL_TIMEOUT_MS)) signal.throwIfAborted();
  return receive(fd);
}

/**
 * Sends one datagram to `path`, and blocks until the reply arrives at the socket file `replyPath`. An abstract name would
 * not work across network namespaces, and another user could bind it to receive a late reply.
 *
 * @throws {Error} If nothing is bound to `path`, or there is no reply within `timeoutSeconds`.
 */
export function requestDescriptorSync(
  path: string,
  replyPath: string,
  request: Uint8Array<ArrayBuffer>,
  timeoutSeconds: number,
): Received {
  using cleanup = new DisposableStack();
  const fd = cleanup.adopt(openSocket(SOCK_DGRAM), libc().close);
  const address = encodeUnixAddress(cleanup.use(openShortName(replyPath)).name);
  // A process that was killed here has left its file.
  rmSync(replyPath, { force: true });
  if (libc().bind(fd, address, address.length) !== 0) throw createOsError(errno());
  cleanup.defer(() => rmSync(replyPath, { force: true }));
  libc().setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, BigInt64Array.of(BigInt(timeoutSeconds), 0n), 16);
  connectAndSend(fd, path, request);
  return receive(fd);
}

function openSocket(type: number): number {
  const fd = libc().socket(AF_UNIX, type | SOCK_CLOEXEC, 0);
  if (fd < 0) throw createOsError(errno());
  return fd;
}

function connectAndSend(fd: number, path: string, request: Uint8Array<ArrayBuffer>): void {
  const MSG_DONTWAIT_NOSIGNAL = 0x4040;
  using short = openShortName(path);
  const address = encodeUnixAddress(short.name);
  if (libc().connect(fd, address, address.length) !== 0) throw createOsError(errno());
  const sent = libc().sendto(fd, request, BigInt(request.length), MSG_DONTWAIT_NOSIGNAL, null, 0);
  if (Number(sent) !== request.length) throw createOsError(sent < 0 ? errno() : EAGAIN);
}

function receive(fd: number): Received {
  const message = new Uint8Array(new ArrayBuffer(AT.data + MAX_DATA_BYTES));
  const view = new DataView(message.buffer);
  const base = BigInt(Deno.UnsafePointer.value(Deno.UnsafePointer.of(message)));
  const setBuffer = (at: number, target: number, length: number) => {
    view.setBigUint64(at, base + BigInt(target), true);
    view.setBigUint64(at + 8, BigInt(length), true);
  };
  setBuffer(AT.iovPointer, AT.iov, 1);
  setBuffer(AT.controlPointer, AT.control, AT.fd + 4 - AT.control);
  setBuffer(AT.iov, AT.data, MAX_DATA_BYTES);
  let count: number;
  do count = Number(libc().recvmsg(fd, message, MSG_CMSG_CLOEXEC)); while (count < 0 && errno() === EINTR);
  if (count < 0) throw createOsError(errno());
  if ((view.getInt32(AT.flags, true) & MSG_CTRUNC) !== 0) throw new Error("no room for another file descriptor");
  const hasDescriptor = view.getBigUint64(AT.control, true) > 0n;
  return { bytes: message.slice(AT.data, AT.data + count), fd: hasDescriptor ? view.getInt32(AT.fd, true) : undefined };
}
