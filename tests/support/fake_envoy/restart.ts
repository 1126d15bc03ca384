/**
 * The fake Envoy's hot restart protocol: the shared memory segment, the sockets and the parent-child messages.
 *
 * The socket names, the messages and the segment layout match Envoy's, so that the fake works with epochd-relay.
 *
 * @module
 */

import type { FakeFlags } from "./args.ts";

const SEGMENT_BYTES = 104;
const FLAGS_AT = 96;
const INITIALIZING = 1n;

export class Segment {
  private constructor(readonly path: string) {}

  /**
   * Creates the hot restart shared memory segment for epoch 0, or opens it for a later epoch. Returns undefined if a
   * later epoch finds no segment.
   */
  static createOrOpen(baseId: number, epoch: number): Segment | undefined {
    const path = `/dev/shm/envoy_shared_memory_${baseId * 10}`;
    try {
      if (epoch > 0) {
        Deno.statSync(path);
        return new Segment(path);
      }
      Deno.removeSync(path);
    } catch (error) {
      if (!(error instanceof Deno.errors.NotFound)) throw error;
      if (epoch > 0) return undefined;
    }
    const bytes = new Uint8Array(SEGMENT_BYTES);
    const view = new DataView(bytes.buffer);
    view.setBigUint64(0, BigInt(SEGMENT_BYTES), true);
    view.setBigUint64(8, 11n, true);
    Deno.writeFileSync(path, bytes, { mode: 0o600, createNew: true });
    return new Segment(path);
  }

  get initializing(): boolean {
    const bytes = Deno.readFileSync(this.path);
    return (new DataView(bytes.buffer).getBigUint64(FLAGS_AT, true) & INITIALIZING) !== 0n;
  }

  set initializing(value: boolean) {
    using file = Deno.openSync(this.path, { write: true });
    file.seekSync(FLAGS_AT, Deno.SeekMode.Start);
    file.writeSync(new Uint8Array([value ? 1 : 0]));
  }
}

/** The requests that change the state of a parent. */
export type ParentRequest = "shutdown_admin" | "drain" | "terminate";

/** The field numbers of the requests and replies in Envoy's hot_restart.proto. */
const TYPES = { pass_listen_socket: 1, shutdown_admin: 2, stats: 3, drain: 4, terminate: 5, test_connection: 7 };
const [REQUEST, REPLY] = [1, 2];
const NOT_RECOGNIZED = [0x18, 1];
const MINUS_ONE = [...Array<number>(9).fill(0xFF), 1];
const LENGTH_BYTES = 8;
const [AF_UNIX, SOCK_DGRAM] = [1, 2];

const libc = Deno.dlopen("libc.so.6", {
  socket: { parameters: ["i32", "i32", "i32"], result: "i32" },
  bind: { parameters: ["i32", "buffer", "u32"], result: "i32" },
  sendto: { parameters: ["i32", "buffer", "usize", "i32", "buffer", "u32"], result: "isize" },
  recv: { parameters: ["i32", "buffer", "usize", "i32"], result: "isize", nonblocking: true },
}).symbols;

/** The datagram sockets of one epoch. They stay bound until the process exits. */
export class HotRestartSockets {
  #hasParent: boolean;

  private constructor(readonly flags: FakeFlags, readonly asChild: number, readonly asParent: number) {
    this.#hasParent = flags.epoch > 0;
  }

  /** Returns undefined if one of the names is in use. */
  static bind(flags: FakeFlags): HotRestartSockets | undefined {
    const fds = ["child", "parent", "udp_child", "udp_parent"].map((role) => {
      const fd = libc.socket(AF_UNIX, SOCK_DGRAM, 0);
      const address = encodeAddress(flags, role, flags.epoch);
      return libc.bind(fd, address, address.length) === 0 ? fd : -1;
    });
    return fds.includes(-1) ? undefined : new HotRestartSockets(flags, fds[0]!, fds[1]!);
  }

  /** Sends a request, unless this is epoch 0 or it has sent `terminate`. Returns false if the parent is missing. */
  async askParent(what: ParentRequest): Promise<boolean> {
    if (!this.#hasParent) return true;
    this.#hasParent = what !== "terminate";
    const parent = encodeAddress(this.flags, "parent", this.flags.epoch - 1);
    if (!send(this.asChild, parent, encodeField(REQUEST, encodeField(TYPES[what], [])))) return false;
    if (what === "shutdown_admin") await receive(this.asChild);
    return true;
  }

  /** Handles requests until the process exits. Like Envoy, it replies to its child's name and not to the sender. */
  async serveChildren(
    countConnections: () => number,
    onRequest: (what: ParentRequest) => Promise<void>,
  ): Promise<never> {
    const child = encodeAddress(this.flags, "child", this.flags.epoch + 1);
    while (true) {
      const type = ((await receive(this.asParent))[2] ?? 0) >> 3;
      const reply = (body: number[]) => send(this.asParent, child, encodeField(REPLY, encodeField(type, body)));
      if (type === TYPES.pass_listen_socket) reply([0x08, ...MINUS_ONE]);
      else if (type === TYPES.stats) reply([0x10, ...encodeVarint(countConnections())]);
      else if (type === TYPES.shutdown_admin) await onRequest("shutdown_admin").then(() => reply([]));
      else if (type === TYPES.drain) await onRequest("drain");
      else if (type === TYPES.terminate) await onRequest("terminate");
      else if (type !== TYPES.test_connection) send(this.asParent, child, NOT_RECOGNIZED);
    }
  }
}

function encodeVarint(value: number): number[] {
  return value < 0x80 ? [value] : [value & 0x7F | 0x80, ...encodeVarint(value >>> 7)];
}

function encodeField(number: number, body: number[]): number[] {
  return [number << 3 | 2, ...encodeVarint(body.length), ...body];
}

function send(fd: number, address: Uint8Array<ArrayBuffer>, body: number[]): boolean {
  const message = new Uint8Array([...Array(LENGTH_BYTES - 1).fill(0), body.length, ...body]);
  return libc.sendto(fd, message, BigInt(message.length), 0, address, address.length) >= 0;
}

async function receive(fd: number): Promise<Uint8Array> {
  const bytes = new Uint8Array(4096);
  while (true) {
    const count = Number(await libc.recv(fd, bytes, BigInt(bytes.length), 0));
    // A signal may have interrupted the call.
    if (count >= 0) return bytes.subarray(LENGTH_BYTES, count);
  }
}

/** Envoy uses the full length of sockaddr_un, so abstract names are padded with NULs (shown as @ in /proc/net/unix). */
function encodeAddress({ socketPath, baseId }: FakeFlags, role: string, epoch: number): Uint8Array<ArrayBuffer> {
  const name = `${socketPath.replace(/^@/, "\0")}_${role}_${baseId * 10 + epoch % 3}`;
  const address = new Uint8Array(110);
  address[0] = AF_UNIX;
  address.set(new TextEncoder().encode(name), 2);
  return address;
}
