/**
 * Non-blocking unix sockets that can pass descriptors, which Deno's own cannot.
 *
 * @module
 */
import { errno, libc, SOCK_CLOEXEC, SOCK_NONBLOCK } from "../../../lib/adapters/system/libc.ts";
import { bindUnixSocket } from "../../../lib/adapters/system/unix_socket_names.ts";

const { sendmsg, recvmsg } = Deno.dlopen("libc.so.6", {
  sendmsg: { parameters: ["i32", "buffer", "i32"], result: "isize" },
  recvmsg: { parameters: ["i32", "buffer", "i32"], result: "isize" },
}).symbols;

const [AF_UNIX, SOL_SOCKET, SCM_RIGHTS, MSG_NOSIGNAL, MSG_CMSG_CLOEXEC] = [1, 1, 1, 0x4000, 0x40000000];
const ADDRESS_BYTES = 110;
/** One buffer holds a `struct msghdr` and, at these offsets, everything that it points to. */
const [IOVEC_AT, ADDRESS_AT, CONTROL_AT, DATA_AT] = [64, 80, 192, 256];
const CMSG_HEADER_BYTES = 16;
const buffer = new Uint8Array(DATA_AT + 2 ** 18);
const view = new DataView(buffer.buffer);
const base = Number(Deno.UnsafePointer.value(Deno.UnsafePointer.of(buffer)));

export interface Received {
  readonly bytes: Uint8Array;
  /** The link in /proc of the descriptor that came with the data, such as `socket:[123]`. */
  readonly passed?: string;
}

export class UnixSocket implements Disposable {
  private constructor(readonly fd: number) {}

  static bind(name: string, type: number): UnixSocket {
    return new UnixSocket(bindUnixSocket(name, type));
  }

  static create(type: number): UnixSocket {
    return new UnixSocket(libc().socket(AF_UNIX, type | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
  }

  /** Its link in /proc, which every copy of the descriptor shares. */
  get identity(): string {
    return Deno.readLinkSync(`/proc/self/fd/${this.fd}`);
  }

  connect(name: string): boolean {
    return libc().connect(this.fd, encodeAddress(name), ADDRESS_BYTES) === 0;
  }

  /** Returns 0, or the errno if nothing was sent. */
  send(bytes: Uint8Array, { to, fds = [] }: { readonly to?: string; readonly fds?: readonly number[] } = {}): number {
    const controlBytes = fds.length === 0 ? 0 : CMSG_HEADER_BYTES + 4 * fds.length;
    prepareHeader(bytes.length, controlBytes, to);
    buffer.set(bytes, DATA_AT);
    view.setUint32(CONTROL_AT, controlBytes, true);
    [SOL_SOCKET, SCM_RIGHTS, ...fds].forEach((word, index) => view.setInt32(CONTROL_AT + 8 + 4 * index, word, true));
    return sendmsg(this.fd, buffer, MSG_NOSIGNAL) < 0 ? errno() : 0;
  }

  /** Returns undefined if there is nothing to read. */
  receive(): Received | undefined {
    prepareHeader(buffer.length - DATA_AT, CMSG_HEADER_BYTES + 4);
    const count = Number(recvmsg(this.fd, buffer, MSG_CMSG_CLOEXEC));
    if (count < 0) return undefined;
    const bytes = buffer.slice(DATA_AT, DATA_AT + count);
    if (view.getUint32(CONTROL_AT, true) === 0) return { bytes };
    using passed = new UnixSocket(view.getInt32(CONTROL_AT + CMSG_HEADER_BYTES, true));
    return { bytes, passed: passed.identity };
  }

  [Symbol.dispose](): void {
    libc().close(this.fd);
  }
}

function prepareHeader(dataBytes: number, controlBytes: number, to?: string): void {
  buffer.fill(0, 0, DATA_AT);
  if (to !== undefined) buffer.set(encodeAddress(to), ADDRESS_AT);
  const name = to === undefined ? [0, 0] : [base + ADDRESS_AT, ADDRESS_BYTES];
  const header = [...name, base + IOVEC_AT, 1, base + CONTROL_AT, controlBytes, 0, 0];
  [...header, base + DATA_AT, dataBytes].forEach((word, index) => view.setBigUint64(8 * index, BigInt(word), true));
}

function encodeAddress(name: string): Uint8Array<ArrayBuffer> {
  const address = new Uint8Array(ADDRESS_BYTES);
  address[0] = AF_UNIX;
  address.set(new TextEncoder().encode(name.replace(/^@/, "\0")), 2);
  return address;
}
