/**
 * Runs a real epochd-relay for an Envoy that the test plays, through sockets with that Envoy's names.
 *
 * @module
 */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import {
  EpochDirectories,
  type EpochDirectory,
  getSocketName,
  type SocketRole,
} from "../../../lib/adapters/relay/epoch_directories.ts";
import { encodeStatsReply } from "../../../lib/adapters/relay/protocol.ts";
import { sendRelayCommand } from "../../../lib/adapters/relay/relay_client.ts";
import { RelayProcess } from "../../../lib/adapters/relay/relay_process.ts";
import { SOCK_DGRAM } from "../../../lib/adapters/system/libc.ts";
import { ensureRelayExecutableBuilt } from "../../../tools/native/relay.ts";
import { freeBaseId } from "../../support/envoy/base_ids.ts";
import { findRelayPid } from "../../support/envoy/relays.ts";
import { fromHex } from "../../support/hex.ts";
import { tempDir } from "../../support/tempdir.ts";
import { until } from "../../support/until.ts";
import { type Received, UnixSocket } from "../../support/system/unix_socket.ts";

export const CHUNK_BYTES = 4096;
const FAST = { everyMs: 1 };

/** Prefixes protobuf bytes with their length, as Envoy does. */
export function frame(hex: string): Uint8Array {
  return fromHex((hex.length / 2).toString(16).padStart(16, "0") + hex);
}

export const REQUESTS = {
  shutdownAdmin: frame("0a021200"),
  stats: frame("0a021a00"),
  drainListeners: frame("0a022200"),
  terminate: frame("0a022a00"),
  unknown: frame("0a044a020801"),
  /** What a restarted relay sends to find the end of Envoy's earlier replies. */
  barrier: frame("0a00"),
};

export const REPLIES = {
  listenSocket: frame("12040a020807"),
  shutdownAdmin: frame("1206120408051001"),
  emptyStats: frame("12021a00"),
  notRecognized: frame("1801"),
};

/** Returns a Stats reply of a little more than `bytes`, in which no two chunks are equal. */
export function makeStatsReply(bytes: number): Uint8Array {
  const gauges = new Map(
    Array.from({ length: bytes / 500 }, (_, index) => [`${index}.`.padEnd(500, "x"), { value: 1n, metadata: [] }]),
  );
  return encodeStatsReply({ memoryAllocated: 1n, numConnections: 2n, counterDeltas: new Map(), gauges });
}

/** Compares two messages without printing them, because they may be large. */
export function assertSameBytes(actual: Uint8Array, expected: Uint8Array): void {
  const describe = (bytes: Uint8Array) =>
    `${bytes.length} bytes: ${Buffer.from(bytes.subarray(0, 24)).toString("hex")}`;
  assert.ok(Buffer.compare(actual, expected) === 0, `got ${describe(actual)}; expected ${describe(expected)}`);
}

/** One of Envoy's four sockets, and the name that it sends to. */
export class Endpoint {
  constructor(readonly socket: UnixSocket, readonly to: string) {}

  /** Sends a message in chunks, and waits while the receiver's queue is full. */
  async send(message: Uint8Array, fds: readonly number[] = []): Promise<void> {
    for (let at = 0; at < message.length; at += CHUNK_BYTES) {
      const trySend = () => this.socket.send(message.subarray(at, at + CHUNK_BYTES), { to: this.to, fds }) === 0;
      if (!trySend()) await until("the relay takes a chunk", trySend, FAST);
    }
  }

  /** Receives a message, which must come in chunks as Envoy requires. `onChunk` gets the number received so far. */
  async receive(onChunk?: (count: number) => Promise<unknown>): Promise<Received> {
    const chunks: Received[] = [];
    for (let missing = Infinity; missing > 0; await onChunk?.(chunks.length)) {
      const chunk = this.socket.receive() ?? await until("the relay sends a chunk", () => this.socket.receive(), FAST);
      if (chunks.push(chunk) === 1) missing = 8 + Number(Buffer.from(chunk.bytes).readBigUInt64BE());
      assert.equal(chunk.bytes.length, Math.min(CHUNK_BYTES, missing));
      missing -= chunk.bytes.length;
    }
    return { bytes: Buffer.concat(chunks.map(({ bytes }) => bytes)), passed: chunks[0]!.passed };
  }

  async expect(message: Uint8Array): Promise<Received> {
    const received = await this.receive();
    assertSameBytes(received.bytes, message);
    return received;
  }
}

export interface ScriptedEnvoy {
  readonly directory: EpochDirectory;
  readonly relay: RelayProcess;
  readonly endpoints: Readonly<Record<SocketRole, Endpoint>>;
  /** The problems that `RelayProcess` has reported. */
  readonly failures: readonly string[];
  readonly isGone: () => boolean;
  findRelayPid(): Promise<number>;
  /** Kills the relay, and waits until it has been started again. */
  killRelay(): Promise<void>;
  closeSockets(): void;
}

export interface ScriptedEnvoyOptions {
  readonly program?: string;
  readonly mode?: "spawned" | "adopted";
  readonly pid?: number;
  readonly isForeign?: boolean;
  readonly adminListener?: number;
  readonly keptSockets?: readonly number[];
  /** Runs when the sockets are bound, before the relay starts. */
  readonly beforeStart?: (endpoints: ScriptedEnvoy["endpoints"]) => void;
}

/** Commits a handoff as epochd does, and waits until the predecessor has been told to drain. */
export async function commitHandoff(old: ScriptedEnvoy, next: ScriptedEnvoy): Promise<void> {
  Deno.writeTextFileSync(`${old.directory.path}/draining`, "");
  sendRelayCommand(old.directory, "drain");
  sendRelayCommand(next.directory, "commit");
  await old.endpoints.parent.expect(REQUESTS.shutdownAdmin);
  await old.endpoints.parent.send(REPLIES.shutdownAdmin);
  await old.endpoints.parent.expect(REQUESTS.drainListeners);
}

/** A chain of scripted Envoys, each of which succeeds the one before. */
export class ScriptedChain implements AsyncDisposable {
  readonly baseId = freeBaseId();
  readonly #cleanup = new AsyncDisposableStack();
  readonly stateDir = this.#cleanup.use(tempDir());
  readonly #directories: EpochDirectory[] = [];

  async add(options: ScriptedEnvoyOptions = {}): Promise<ScriptedEnvoy> {
    const { baseId } = this;
    const { program = await ensureRelayExecutableBuilt(), mode = "spawned", pid = 0, isForeign } = options;
    const [epoch, parent] = [this.#directories.length, this.#directories.at(-1)];
    const directory = new EpochDirectories(this.stateDir.path, baseId).create(epoch, { isForeign });
    this.#directories.push(directory);
    if (parent !== undefined) Deno.symlinkSync(parent.path, `${directory.path}/parent`);
    const sockets = this.#cleanup.use(new DisposableStack());
    const nameOf = (role: SocketRole, offset = 0) => getSocketName(directory.socketPath, role, baseId, epoch + offset);
    const open = (role: SocketRole, to: string) =>
      new Endpoint(sockets.use(UnixSocket.bind(nameOf(role), SOCK_DGRAM)), to);
    const endpoints = {
      child: open("child", nameOf("parent", 2)),
      parent: open("parent", nameOf("child", 1)),
      udp_child: open("udp_child", nameOf("udp_parent", 2)),
      udp_parent: open("udp_parent", nameOf("udp_child", 1)),
    };
    const failures: string[] = [];
    const relay = new RelayProcess({
      directory,
      baseId,
      program: () => program,
      getAdminListener: () => options.adminListener,
      listKeptSockets: () => options.keptSockets ?? [],
      onFailure: (why) => failures.push(why),
    });
    this.#cleanup.defer(() => relay.close());
    options.beforeStart?.(endpoints);
    let isGone = false;
    relay.start(mode, pid, () => isGone = true);
    const findPid = () => until("the relay is running", () => findRelayPid(baseId, epoch));
    return {
      directory,
      relay,
      endpoints,
      failures,
      isGone: () => isGone,
      findRelayPid: findPid,
      async killRelay() {
        const [old, count] = [await findPid(), failures.length];
        Deno.kill(old, "SIGKILL");
        await until("the relay has been restarted", () => failures.length > count && findRelayPid(baseId, epoch));
      },
      closeSockets: () => sockets.dispose(),
    };
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#cleanup.disposeAsync();
  }
}
