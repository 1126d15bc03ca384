/**
 * Inspects and repairs Envoy's hot restart shared memory segment in /dev/shm, and checks whether Envoys are running on
 * a base id.
 *
 * @module
 */

import { dirname } from "node:path";
import { readBytes } from "../../base/content.ts";
import { type Refusal, refusal } from "../../core/model/refusal.ts";
import type { RepairOutcome } from "../../core/model/event.ts";
import type { SharedMemorySegment } from "../../runtime/service/ports.ts";
import { findSocketOwnerPids, type HotRestartSocket, readHotRestartSockets } from "./hot_restart_sockets.ts";
import { describeError, getErrno } from "../../base/errors.ts";
import { getTemporaryPath } from "../../base/temporary_name.ts";

/**
 * The segment layout for hot restart version 11.104 (Envoy 1.38 to 1.40): size (u64) at offset 0, layout version (u64)
 * at 8, two mutexes, then flags (u64) at 96.
 */
const SEGMENT_BYTES = 104;
const LAYOUT_VERSION = 11;
const FLAGS_OFFSET = 96;
const INITIALIZING = 1;
const ENOSPC = 28;
/**
 * EPERM, ENOENT, EACCES, ENOTDIR and EROFS, which mean that Envoy could not create a file in /dev/shm either. Other
 * errors may be specific to epochd's process.
 */
const SHM_UNUSABLE_ERRNOS = [1, 2, 13, 20, 30];

/** The state of Envoy's shared memory segment. */
export type SegmentState =
  | { readonly kind: "absent" }
  | { readonly kind: "unreadable"; readonly why: string }
  | {
    readonly kind: "present";
    readonly uid: number;
    readonly ours: boolean;
    readonly sizeBytes: number;
    /**
     * The size and layout version stored in the segment. Absent if the segment is too short or belongs to another user.
     */
    readonly header?: { readonly sizeBytes: number; readonly layout: number };
    readonly initializing?: boolean;
  };

/** System paths and timeouts of `SharedMemory`. */
export interface SharedMemoryOptions {
  readonly shmDir?: string;
  readonly procDir?: string;
  /** The state directory, which has the hot restart sockets of the Envoys that epochd has started. */
  readonly stateDir?: string;
  /**
   * How long a first start waits for the Envoys of a killed supervisor to exit; default 12 s. They have received
   * SIGTERM and normally exit within a second, but take longer on a busy machine.
   */
  readonly exitWaitMs?: number;
}

/** The shared memory segment and the hot restart sockets of one Envoy base id. */
export class SharedMemory implements SharedMemorySegment {
  readonly path: string;
  readonly #procDir: string;
  readonly #exitWaitMs: number;

  constructor(private readonly baseId: number, private readonly options: SharedMemoryOptions = {}) {
    this.path = `${options.shmDir ?? "/dev/shm"}/envoy_shared_memory_${baseId * 10}`;
    this.#procDir = options.procDir ?? "/proc";
    this.#exitWaitMs = options.exitWaitMs ?? 12_000;
  }

  async inspect(): Promise<SegmentState> {
    try {
      const info = await Deno.lstat(this.path);
      const known = {
        kind: "present",
        uid: info.uid ?? -1,
        ours: info.uid === Deno.uid(),
        sizeBytes: info.size,
      } as const;
      if (!info.isFile) return { kind: "unreadable", why: "not a regular file" };
      // Another user's segment is not readable, and its owner is all that callers need.
      if (!known.ours) return known;
      const bytes = await readBytes(this.path);
      if (bytes.length < 16) return known;
      const view = new DataView(bytes.buffer);
      const header = { sizeBytes: Number(view.getBigUint64(0, true)), layout: Number(view.getBigUint64(8, true)) };
      if (!isKnownLayout(bytes.length, header)) return { ...known, header };
      return { ...known, header, initializing: ((bytes[FLAGS_OFFSET] ?? 0) & INITIALIZING) !== 0 };
    } catch (error) {
      if (error instanceof Deno.errors.NotFound) return { kind: "absent" };
      return { kind: "unreadable", why: describeError(error) };
    }
  }

  /**
   * Returns the uids that an Envoy on this base id may run as: epochd's own and root. If epochd runs as root, which can
   * take over from any user, the owner of the segment is included.
   */
  getAllowedEnvoyUids(): readonly number[] {
    const own = Deno.uid() ?? -1;
    if (own !== 0) return [own, 0];
    try {
      return [...new Set([own, Deno.lstatSync(this.path).uid ?? own])];
    } catch {
      return [own];
    }
  }

  async clearInitializingFlag(): Promise<RepairOutcome> {
    const failed = (why: string): RepairOutcome => ({
      kind: "failed",
      detail: `clear INITIALIZING in ${this.path}: ${why}`,
    });
    try {
      using file = await Deno.open(this.path, { read: true, write: true });
      const bytes = new Uint8Array(SEGMENT_BYTES + 1);
      const size = await readIntoBuffer(file, bytes);
      const view = new DataView(bytes.buffer);
      const header = { sizeBytes: Number(view.getBigUint64(0, true)), layout: Number(view.getBigUint64(8, true)) };
      if (!isKnownLayout(size, header)) {
        return failed(
          `expected ${SEGMENT_BYTES} bytes with layout ${LAYOUT_VERSION}, found ${
            size > SEGMENT_BYTES ? "more" : size
          } bytes whose header has size ${header.sizeBytes} and layout ${header.layout}`,
        );
      }
      const flags = bytes[FLAGS_OFFSET] ?? 0;
      if ((flags & INITIALIZING) === 0) return { kind: "clean" };
      await file.seek(FLAGS_OFFSET, Deno.SeekMode.Start);
      // Write only the byte that holds the flag, so that the rest of Envoy's flags word is untouched.
      await file.write(Uint8Array.of(flags & ~INITIALIZING));
      return { kind: "cleared" };
    } catch (error) {
      return failed(describeError(error));
    }
  }

  listSockets(): Promise<HotRestartSocket[]> {
    return readHotRestartSockets(this.baseId, { procDir: this.#procDir, stateDir: this.options.stateDir });
  }

  /**
   * Returns a refusal if epoch 0 must not start now, because the base id is in use or its segment is unusable. Envoy
   * itself does not notice a running epoch 1 or 2 on the same base id, and both would serve the same ports.
   *
   * @param readBinaryLayout Returns the binary's `--hot-restart-version`. Called only if the segment's layout is unknown
   *   to epochd.
   */
  async checkBaseIdFreeForEpochZero(
    readBinaryLayout?: () => Promise<string | undefined>,
  ): Promise<Refusal | undefined> {
    const held = await this.#waitForHotRestartSocketsToClose();
    if (held.length > 0) return refusal("base_id_held", await this.#describeBaseIdInUse(held));
    const segment = await this.inspect();
    if (segment.kind === "absent" || isUninitializedSegment(segment)) return await this.checkShmWritable();
    return await this.checkSegmentReplaceable(segment, readBinaryLayout);
  }

  /** Returns a refusal if epoch 0 cannot or must not replace this segment. */
  async checkSegmentReplaceable(
    segment: Exclude<SegmentState, { kind: "absent" }>,
    readBinaryLayout?: () => Promise<string | undefined>,
  ): Promise<Refusal | undefined> {
    const refuseSegment = (why: string) =>
      refusal(
        "segment_foreign",
        `start on base id ${this.baseId}: ${this.path} ${why}; remove it if nothing uses it, or use another --base-id`,
      );
    if (segment.kind === "unreadable") return refuseSegment(`cannot be used: ${segment.why}`);
    if (!segment.ours) {
      // Root can start despite another user's shared memory segment: epoch 0 unlinks the old segment first, which root
      // may do to any file (CAP_FOWNER).
      return Deno.uid() === 0
        ? undefined
        : refuseSegment(`belongs to uid ${segment.uid}, epochd and Envoy run as uid ${Deno.uid()}`);
    }
    if (segment.header === undefined || segment.header.sizeBytes !== segment.sizeBytes) {
      return refuseSegment("was not created by an Envoy with hot restart");
    }
    if (isKnownLayout(segment.sizeBytes, segment.header)) return undefined;
    const layout = `${segment.header.layout}.${segment.sizeBytes}`;
    const printed = await readBinaryLayout?.();
    return printed === layout
      ? undefined
      : refuseSegment(`has layout ${layout}, expected ${printed ?? `${LAYOUT_VERSION}.${SEGMENT_BYTES}`}`);
  }

  /**
   * Checks that a segment can be created in /dev/shm. Otherwise Envoy would die without a useful message: of SIGBUS if
   * /dev/shm is full (1.40.0), or of SIGABRT if it cannot create the file.
   */
  async checkShmWritable(): Promise<Refusal | undefined> {
    const directory = dirname(this.path);
    const probe = getTemporaryPath(`${directory}/epochd-room`);
    try {
      await Deno.writeFile(probe, new Uint8Array(SEGMENT_BYTES), { createNew: true, mode: 0o600 });
      return undefined;
    } catch (error) {
      const errno = getErrno(error);
      if (SHM_UNUSABLE_ERRNOS.includes(errno)) {
        return refusal(
          "shared_memory_unusable",
          `start on base id ${this.baseId}: cannot create a file in ${directory}, which Envoy needs: ${
            describeError(error)
          }`,
        );
      }
      if (errno !== ENOSPC) return undefined;
      return refusal(
        "disk_full",
        `start on base id ${this.baseId}: ${directory} is full, and Envoy needs one page there; free some space`,
      );
    } finally {
      await Deno.remove(probe).catch(() => {});
    }
  }

  /**
   * Returns a refusal if the segment belongs to another user. A successor would exit with "Permission denied" (Envoy
   * 1.38 to 1.40), and epochd could not repair the segment either.
   */
  async checkSegmentOwnedByThisUser(): Promise<Refusal | undefined> {
    const segment = await this.inspect();
    if (segment.kind !== "present" || segment.ours || Deno.uid() === 0) return undefined;
    return refusal(
      "segment_foreign",
      `join the Envoy on base id ${this.baseId}: ${this.path} belongs to uid ${segment.uid}, epochd and Envoy run as uid ${Deno.uid()}; ` +
        "delete the old pod before starting the new one, or run both as the same user",
    );
  }

  /**
   * Returns a refusal if an Envoy is running but its segment has been removed. A successor would abort with "cannot
   * open shared memory region" (1.38 to 1.40). systemd's RemoveIPC= removes the segment when a non-system user logs
   * out.
   */
  async checkSegmentNotDeleted(): Promise<Refusal | undefined> {
    if (await exists(this.path)) return undefined;
    const pids = await findSocketOwnerPids(await this.listSockets(), this.#procDir);
    // The running Envoy may see a different /dev/shm than epochd does, so look through its root directory too.
    const hasSegment = await Promise.all(pids.map((pid) => exists(`${this.#procDir}/${pid}/root${this.path}`)));
    if (pids.length === 0 || hasSegment.includes(true)) return undefined;
    return refusal(
      "segment_missing",
      `hot restart on base id ${this.baseId}: ${this.path} was removed, and nothing can take over from Envoy ${
        pids.join(" and ")
      } without it; ` +
        "run `epochd restart --cold`, or, if epochd is not running, send SIGTERM to that Envoy and start epochd",
    );
  }

  async #waitForHotRestartSocketsToClose(): Promise<HotRestartSocket[]> {
    const deadline = performance.now() + this.#exitWaitMs;
    for (;;) {
      const sockets = await this.listSockets();
      if (sockets.length === 0 || performance.now() >= deadline) return sockets;
      await new Promise((resolve) => setTimeout(resolve, 25));
    }
  }

  async #describeBaseIdInUse(sockets: readonly HotRestartSocket[]): Promise<string> {
    const suffixes = [...new Set(sockets.map(({ suffix }) => suffix))].sort();
    const pids = await findSocketOwnerPids(sockets, this.#procDir);
    const owner = pids.length > 0
      ? `process ${pids.join(" and ")}`
      : "a process that is not visible to epochd (another user or container)";
    return `start on base id ${this.baseId}: an Envoy is already running on it (hot restart sockets ${
      suffixes.join(", ")
    }), held by ${owner}; ` + "stop it or use another --base-id";
  }
}

async function exists(path: string): Promise<boolean> {
  try {
    await Deno.lstat(path);
    return true;
  } catch (error) {
    return !(error instanceof Deno.errors.NotFound);
  }
}

/**
 * Whether the segment is empty or zeroed because its Envoy died before initializing it. The next epoch 0 recreates it.
 */
function isUninitializedSegment(segment: SegmentState): boolean {
  if (segment.kind !== "present" || !segment.ours) return false;
  if (segment.sizeBytes === 0) return true;
  return segment.sizeBytes === SEGMENT_BYTES && segment.header?.sizeBytes === 0 && segment.header.layout === 0;
}

function isKnownLayout(sizeBytes: number, header: { readonly sizeBytes: number; readonly layout: number }): boolean {
  return sizeBytes === SEGMENT_BYTES && header.sizeBytes === SEGMENT_BYTES && header.layout === LAYOUT_VERSION;
}

async function readIntoBuffer(file: Deno.FsFile, into: Uint8Array): Promise<number> {
  let filled = 0;
  while (filled < into.length) {
    const count = await file.read(into.subarray(filled));
    if (count === null) break;
    filled += count;
  }
  return filled;
}
