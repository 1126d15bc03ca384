import { Buffer } from "node:buffer";
import { basename, dirname, extname, join } from "node:path";
import { getTemporaryPath } from "../../base/temporary_name.ts";
import { type FileContent, readAndHashFile, sha256 } from "../../base/content.ts";
import { describeError } from "../../base/errors.ts";
import { TaskQueue } from "../../base/task_queue.ts";

/** The path of a bootstrap snapshot, or the reason why it could not be written. */
export type SnapshotResult =
  | { readonly kind: "taken"; readonly path: string }
  | { readonly kind: "failed"; readonly problem: string };

/**
 * Minimum age at which a bootstrap snapshot that another process may be using can be deleted. Envoy reads its bootstrap
 * well within this time.
 */
const PRUNE_MIN_AGE_MS = 60_000;

/**
 * Stores copies of bootstraps in the state directory, named by their SHA-256. Envoy starts from such a snapshot, so it
 * runs exactly the content that was validated.
 */
export class Snapshots {
  readonly #directory: string;
  readonly #isShared: boolean;
  readonly #listRetained: () => Promise<readonly string[]>;
  /** Serializes file operations, so that pruning cannot remove a snapshot that was just found to exist. */
  readonly #queue = new TaskQueue();
  /** The digests of the two latest snapshots. They are never pruned, since an epoch may be about to start from one. */
  #recentDigests: readonly string[] = [];
  /** The content of each snapshot by stem, so that it can be restored if another supervisor prunes the file. */
  readonly #contentByStem = new Map<string, Uint8Array<ArrayBuffer>>();

  /**
   * @param options.isShared Whether another supervisor uses the same state directory. Its recent snapshots are then not
   *   pruned.
   * @param options.listRetained Returns the digests of further snapshots that must not be pruned.
   */
  constructor(
    stateDir: string,
    { isShared = false, listRetained = (): Promise<readonly string[]> => Promise.resolve([]) } = {},
  ) {
    this.#listRetained = listRetained;
    this.#isShared = isShared;
    this.#directory = join(stateDir, "bootstrap");
  }

  /**
   * Writes a snapshot atomically. It keeps the extension of `originalPath`, from which Envoy infers the format. The
   * file is not synced, because that would dominate the startup time; instead, an existing snapshot is compared byte by
   * byte before reuse.
   */
  save(digest: string, originalPath: string, bytes: Uint8Array<ArrayBuffer>): Promise<SnapshotResult> {
    this.#recentDigests = [digest, ...this.#recentDigests.filter((other) => other !== digest)].slice(0, 2);
    this.#contentByStem.set(digest, bytes);
    return this.#queue.run(() => this.#writeSnapshot(digest + extname(originalPath), bytes));
  }

  /** Writes a text protobuf that was derived from the snapshot with this digest, and is pruned together with it. */
  saveDerived(digest: string, text: string): Promise<SnapshotResult> {
    const [stem, bytes] = [`${digest}-${sha256(text).slice(0, 16)}`, new TextEncoder().encode(text)];
    this.#contentByStem.set(stem, bytes);
    return this.#queue.run(() => this.#writeSnapshot(stem + ".pb_text", bytes));
  }

  /** Reads the bootstrap at `path` and takes a snapshot of it. */
  async saveFromFile(path: string): Promise<SnapshotResult> {
    const read = await readAndHashFile(path);
    return read.kind === "read"
      ? await this.save(read.digest, path, read.bytes)
      : { kind: "failed", problem: read.problem };
  }

  /**
   * Reads a snapshot by file name. Returns undefined if it is missing or its content does not match the digest in its
   * name.
   */
  async read(name: string): Promise<Extract<FileContent, { kind: "read" }> | undefined> {
    if (!/^[0-9a-f]{64}(\.[^./]*)?$/.test(name)) return undefined;
    const path = join(this.#directory, name);
    this.rewriteIfMissingOrModified(path);
    const read = await readAndHashFile(path);
    return read.kind === "read" && name.startsWith(read.digest) ? read : undefined;
  }

  /** Removes all snapshots except the given digests, the retained ones and the two latest. Errors are ignored. */
  prune(keepDigests: readonly string[]): Promise<void> {
    const keep = new Set([...keepDigests, ...this.#recentDigests]);
    for (const stem of this.#contentByStem.keys()) if (!keep.has(stem.slice(0, 64))) this.#contentByStem.delete(stem);
    return this.#queue.run(async () => this.#removeUnused(new Set([...keep, ...await this.#listRetained()])));
  }

  /**
   * Rewrites a snapshot that has been removed or modified. It is synchronous and bypasses the queue, because it runs
   * immediately before Envoy is spawned.
   */
  rewriteIfMissingOrModified(path: string): void {
    const bytes = this.#contentByStem.get(basename(path, extname(path)));
    if (bytes === undefined) return;
    this.#touch(path);
    if (fileContentEqualsSync(path, bytes)) return;
    const temporary = getTemporaryPath(path);
    try {
      Deno.mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
      Deno.writeFileSync(temporary, bytes, { mode: 0o600, createNew: true });
      Deno.renameSync(temporary, path);
    } catch {
      // If the snapshot cannot be restored, Envoy reports the missing file.
    }
  }

  /** Updates the snapshot's mtime, so that another supervisor in the same state directory does not prune it. */
  #touch(path: string): void {
    try {
      if (this.#isShared) Deno.utimeSync(path, new Date(), new Date());
    } catch {
      // If the snapshot is missing, the caller writes it next.
    }
  }

  async #writeSnapshot(name: string, bytes: Uint8Array<ArrayBuffer>): Promise<SnapshotResult> {
    const path = join(this.#directory, name);
    const temporary = getTemporaryPath(path);
    this.#touch(path);
    try {
      if (await fileContentEquals(path, bytes)) return { kind: "taken", path };
      await Deno.mkdir(this.#directory, { recursive: true, mode: 0o700 });
      await Deno.remove(temporary).catch(() => {});
      {
        // Mode 0600, because a bootstrap may contain secrets. Envoy runs as the same user.
        using file = await Deno.open(temporary, { write: true, createNew: true, mode: 0o600 });
        for (let sent = 0; sent < bytes.length;) sent += await file.write(bytes.subarray(sent));
      }
      await Deno.rename(temporary, path);
      return { kind: "taken", path };
    } catch (error) {
      await Deno.remove(temporary).catch(() => {});
      return { kind: "failed", problem: `write the bootstrap snapshot ${path}: ${describeError(error)}` };
    }
  }

  async #removeUnused(keep: ReadonlySet<string>): Promise<void> {
    try {
      for await (const { name } of Deno.readDir(this.#directory)) {
        const path = join(this.#directory, name);
        const isTemporary = /\.tmp(?:\.\w+)?$/.test(name);
        if (!isTemporary && keep.has(name.slice(0, 64))) continue;
        if ((isTemporary || this.#isShared) && await isRecentlyModified(path)) continue;
        await Deno.remove(path).catch(() => {});
      }
    } catch {
      // The directory cannot be listed. The next prune tries again.
    }
  }
}

async function fileContentEquals(path: string, bytes: Uint8Array): Promise<boolean> {
  try {
    const info = await Deno.lstat(path);
    if (!info.isFile || info.size !== bytes.length) return false;
    return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).equals(await Deno.readFile(path));
  } catch {
    return false;
  }
}

function fileContentEqualsSync(path: string, bytes: Uint8Array): boolean {
  try {
    const info = Deno.lstatSync(path);
    return info.isFile && info.size === bytes.length &&
      Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).equals(Deno.readFileSync(path));
  } catch {
    return false;
  }
}

/** Whether the file is so new that another process may still be writing it or be about to read it. */
async function isRecentlyModified(path: string): Promise<boolean> {
  try {
    return Date.now() - ((await Deno.lstat(path)).mtime?.getTime() ?? 0) < PRUNE_MIN_AGE_MS;
  } catch {
    return true;
  }
}
