/**
 * The fake Envoy's hot restart protocol: the shared memory segment, the abstract sockets and the parent-child messages.
 *
 * The socket names and the segment layout match Envoy's. The messages on the sockets are specific to this fake.
 *
 * @module
 */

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

/** Binds this epoch's hot restart sockets until the process exits. Returns undefined if one of the names is in use. */
export function bindHotRestartSockets(
  baseId: number,
  epoch: number,
): { readonly parent: Deno.UnixListener } | undefined {
  try {
    for (const role of ["child", "udp_child", "udp_parent"]) {
      Deno.listen({ transport: "unix", path: socketName(role, baseId, epoch) });
    }
    return { parent: Deno.listen({ transport: "unix", path: socketName("parent", baseId, epoch) }) };
  } catch (error) {
    if (error instanceof Deno.errors.AddrInUse) return undefined;
    throw error;
  }
}

/** The child's connection to its parent, over which it sends hot restart requests. */
export class ChildSide {
  #onLost = () => {};
  #terminateSent = false;
  readonly #pendingResponses: (() => void)[] = [];

  private constructor(readonly conn: Deno.UnixConn) {}

  static async connect(baseId: number, parentEpoch: number): Promise<ChildSide | undefined> {
    try {
      const path = socketName("parent", baseId, parentEpoch);
      const child = new ChildSide(await Deno.connect({ transport: "unix", path }));
      child.#readResponses();
      return child;
    } catch {
      return undefined;
    }
  }

  /** Registers a callback for the case that the parent exits before it was sent `terminate`. */
  onParentLost(lost: () => void): void {
    this.#onLost = lost;
  }

  async request(what: "shutdown_admin" | "drain" | "terminate"): Promise<void> {
    if (this.#terminateSent) return;
    if (what === "terminate") this.#terminateSent = true;
    const responded = new Promise<void>((resolve) => this.#pendingResponses.push(resolve));
    try {
      await this.conn.write(new TextEncoder().encode(`${what}\n`));
    } catch {
      return this.#onDisconnect();
    }
    await responded;
  }

  async #readResponses(): Promise<void> {
    const bytes = new Uint8Array(64);
    try {
      while (true) {
        const count = await this.conn.read(bytes);
        if (count === null) break;
        // Each response is a single byte.
        for (let i = 0; i < count; i++) this.#pendingResponses.shift()?.();
      }
    } catch { /* treat a read error like EOF */ }
    this.#onDisconnect();
  }

  #onDisconnect(): void {
    if (!this.#terminateSent) this.#onLost();
    for (const respond of this.#pendingResponses.splice(0)) respond();
  }
}

/**
 * Serves hot restart requests from children. A parent sees several children in sequence if earlier ones fail to start.
 */
export class ParentSide {
  static async serve(listener: Deno.UnixListener, onRequest: (what: string) => Promise<void>): Promise<void> {
    for await (const conn of listener) ParentSide.#serveChild(conn, onRequest).catch(() => {});
  }

  static async #serveChild(conn: Deno.UnixConn, onRequest: (what: string) => Promise<void>): Promise<void> {
    let text = "";
    const decoder = new TextDecoder();
    const bytes = new Uint8Array(256);
    while (true) {
      const count = await conn.read(bytes);
      if (count === null) return;
      text += decoder.decode(bytes.subarray(0, count));
      for (let at = text.indexOf("\n"); at >= 0; at = text.indexOf("\n")) {
        await onRequest(text.slice(0, at));
        text = text.slice(at + 1);
        await conn.write(new Uint8Array([1]));
      }
    }
  }
}

function socketName(role: string, baseId: number, epoch: number): string {
  // Envoy binds with the full length of sockaddr_un, so names are padded with NULs (shown as @ in /proc/net/unix).
  return `\0envoy_domain_socket_${role}_${baseId * 10 + epoch % 3}`.padEnd(108, "\0");
}
