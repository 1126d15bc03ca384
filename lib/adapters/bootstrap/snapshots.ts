import { Buffer } from "node:buffer";
import { basename, dirname, extname, join } from "node:path";
import { getTemporaryPath } from "../../base/temporary_name.ts";
import { type FileContent, readAndHashFile, sha256 } from "../../base/content.ts";
import { describeError } from "../../base/errors.ts";
import { TaskQueue } from "../../base/task_queue.ts";
import { snapshotName } from "../../core/model/epoch.ts";

/** The path of a bootstrap snapshot, or the reason why it could not be written. */
export type SnapshotResult =
  | { readonly kind: "taken"; readonly path: string }
  | { readonly kind: "failed"; readonly problem: string };

/**
 * Minimum age at which a bootstrap snapshot that another process may be using can be deleted. Envoy reads its bootstrap
 * well within this time.
 */
const PRUNE_MIN_AGE_MS = 60_000;

/** A bootstrap's content, and the path from whose extension Envoy infers its format. */
export interface BootstrapContent {
  readonly digest: string;
  readonly bytes: Uint8Array<ArrayBuffer>;
  readonly path: string;
}

/** How many of the most recently used bootstraps are kept in any case, because a request may be about to name one. */
const KEPT_RECENT = 3;

/**
 * Stores copies of bootstraps in the state directory, named by their SHA-256. Envoy starts from such a snapshot, so it
 * runs exactly the content that was validated.
 */
export class Snapshots {
  readonly #directory: string;
  readonly #isShared: boolean;
  readonly #listInUse: () => readonly string[];
  /** Serializes file operations, so that pruning cannot remove a snapshot that was just found to exist. */
  readonly #queue = new TaskQueue();
  #recentDigests: readonly string[] = [];
  /** By digest. A file can change before its preflight, and another supervisor can prune a snapshot. */
  readonly #contents = new Map<string, BootstrapContent>();
  /** The results of `saveDerived`, by the stem of their file name. */
  readonly #derived = new Map<string, Uint8Array<ArrayBuffer>>();

  /**
   * @param options.isShared Whether another supervisor uses the same state directory. Its recent snapshots are then not
   *   pruned.
   * @param options.listInUse Returns the digests of the bootstraps that the service may still need.
   */
  constructor(
    stateDir: string,
    { isShared = false, listInUse = (): readonly string[] => [] } = {},
  ) {
    this.#listInUse = listInUse;
    this.#isShared = isShared;
    this.#directory = join(stateDir, "bootstrap");
  }

  /** Keeps a bootstrap in memory for as long as it is in use. */
  remember(content: BootstrapContent): void {
    const { digest } = content;
    this.#recentDigests = [digest, ...this.#recentDigests.filter((other) => other !== digest)].slice(0, KEPT_RECENT);
    this.#contents.set(digest, content);
    this.#forgetUnused();
  }

  /** Reads a bootstrap file, and remembers its content. */
  async readFile(path: string): Promise<FileContent> {
    const file = await readAndHashFile(path);
    if (file.kind === "read") this.remember({ ...file, path });
    return file;
  }

  /** Returns a remembered bootstrap, without reading a file. */
  get(digest: string): BootstrapContent | undefined {
    return this.#contents.get(digest);
  }

  /** Returns a bootstrap from memory or from its snapshot, or undefined if that is missing or damaged. */
  async find(digest: string): Promise<BootstrapContent | undefined> {
    if (this.#contents.has(digest)) return this.#contents.get(digest);
    const entries = await Array.fromAsync(Deno.readDir(this.#directory)).catch(() => []);
    for (const { name } of entries.filter(({ name }) => basename(name, extname(name)) === digest)) {
      const file = await this.readFile(join(this.#directory, name));
      if (file.kind === "read" && file.digest === digest) return this.#contents.get(digest);
    }
    return undefined;
  }

  /**
   * Writes a snapshot atomically. It keeps the extension of `path`, from which Envoy infers the format. The
   * file is not synced, because that would dominate the startup time; instead, an existing snapshot is compared byte by
   * byte before reuse.
   */
  save(content: BootstrapContent): Promise<SnapshotResult> {
    this.remember(content);
    return this.#queue.run(() => this.#writeSnapshot(snapshotName(content.digest, content.path), content.bytes));
  }

  /** Writes a text protobuf that was derived from the snapshot with this digest, and is pruned together with it. */
  saveDerived(digest: string, text: string): Promise<SnapshotResult> {
    const [stem, bytes] = [`${digest}-${sha256(text).slice(0, 16)}`, new TextEncoder().encode(text)];
    this.#derived.set(stem, bytes);
    return this.#queue.run(() => this.#writeSnapshot(stem + ".pb_text", bytes));
  }

  /** Removes all snapshots except the retained ones, those in use and the most recent. Errors are ignored. */
  prune(retained: readonly string[]): Promise<void> {
    return this.#queue.run(() => this.#removeUnused(new Set([...retained, ...this.#forgetUnused()])));
  }

  /** Returns the digests that are kept. */
  #forgetUnused(): ReadonlySet<string> {
    const kept = new Set([...this.#listInUse(), ...this.#recentDigests]);
    for (const map of [this.#contents, this.#derived]) {
      for (const stem of map.keys()) if (!kept.has(stem.slice(0, 64))) map.delete(stem);
    }
    return kept;
  }

  /**
   * Rewrites a snapshot that has been removed or modified. It is synchronous and bypasses the queue, because it runs
   * immediately before Envoy is spawned.
   */
  rewriteIfMissingOrModified(path: string): void {
    const stem = basename(path, extname(path));
    const bytes = this.#contents.get(stem)?.bytes ?? this.#derived.get(stem);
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
