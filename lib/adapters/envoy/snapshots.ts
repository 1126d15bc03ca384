// Owns: the copies of bootstraps that epochs run from, named by their digest. Must not: know what they hold.

import { Buffer } from "node:buffer";
import { basename, dirname, extname, join } from "node:path";
import { temporaryFor } from "../../base/temporary_name.ts";
import { type Read, readContent } from "../../base/content.ts";
import { reason } from "../../base/errors.ts";
import { TaskQueue } from "../../base/task_queue.ts";

export type Taken =
  | { readonly kind: "taken"; readonly path: string }
  | { readonly kind: "failed"; readonly problem: string };

/** Longer than Envoy takes from its start until it has read its bootstrap. */
const YOUNG_MS = 60_000;

export class Snapshots {
  readonly #directory: string;
  readonly #isShared: boolean;
  /** Serializes file operations, so that pruning cannot remove a snapshot that was just found to exist. */
  readonly #queue = new TaskQueue();
  /** Taken last: an epoch may be about to start from them although no effect has asked to keep them yet. */
  #recent: readonly string[] = [];
  /** What was taken and is not pruned, by digest: another supervisor of the same state directory prunes what it doesn't know. */
  readonly #kept = new Map<string, Uint8Array<ArrayBuffer>>();

  /** `isShared`: another supervisor has the same state directory, and its Envoy may be about to read a copy that it has just taken. */
  constructor(stateDir: string, { isShared = false } = {}) {
    this.#isShared = isShared;
    this.#directory = join(stateDir, "bootstrap");
  }

  /**
   * Envoy goes by the extension, so the copy keeps the original's. Whole or not there, by rename; not synced, which takes longer than
   * everything else of a start: what a power failure leaves of it is compared byte by byte before it is used again.
   */
  take(digest: string, originalPath: string, bytes: Uint8Array<ArrayBuffer>): Promise<Taken> {
    this.#recent = [digest, ...this.#recent.filter((other) => other !== digest)].slice(0, 2);
    this.#kept.set(digest, bytes);
    return this.#queue.run(() => this.#takeNow(digest, originalPath, bytes));
  }

  /** Of another file than the one that is configured. */
  async takeFile(path: string): Promise<Taken> {
    const read = await readContent(path);
    return read.kind === "read"
      ? await this.take(read.digest, path, read.bytes)
      : { kind: "failed", problem: read.problem };
  }

  /** A copy of any supervisor by its file name; undefined where it is gone, or is not what its name says. */
  async read(name: string): Promise<Extract<Read, { kind: "read" }> | undefined> {
    if (!/^[0-9a-f]{64}(\.[a-z]{1,8})?$/.test(name)) return undefined;
    const read = await readContent(join(this.#directory, name));
    return read.kind === "read" && name.startsWith(read.digest) ? read : undefined;
  }

  /** Removes the copies of other digests; what can't be removed is left for the next time. */
  prune(keepDigests: readonly string[]): Promise<void> {
    const keep = new Set([...keepDigests, ...this.#recent]);
    for (const digest of this.#kept.keys()) if (!keep.has(digest)) this.#kept.delete(digest);
    return this.#queue.run(() => this.#pruneNow(keep));
  }

  /** Right before an epoch starts from it, and so without a turn: a copy that was removed or changed is put back. */
  restore(path: string): void {
    const bytes = this.#kept.get(basename(path, extname(path)));
    if (bytes === undefined) return;
    this.#touch(path);
    if (holdsNow(path, bytes)) return;
    const temporary = temporaryFor(path);
    try {
      Deno.mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
      Deno.writeFileSync(temporary, bytes, { mode: 0o600, createNew: true });
      Deno.renameSync(temporary, path);
    } catch {
      // Envoy tells that it is missing.
    }
  }

  /** Its time tells the other supervisor that this copy is in use. */
  #touch(path: string): void {
    try {
      if (this.#isShared) Deno.utimeSync(path, new Date(), new Date());
    } catch {
      // A missing copy is written next.
    }
  }

  async #takeNow(digest: string, originalPath: string, bytes: Uint8Array<ArrayBuffer>): Promise<Taken> {
    const path = join(this.#directory, digest + extname(originalPath));
    const temporary = temporaryFor(path);
    this.#touch(path);
    try {
      if (await holds(path, bytes)) return { kind: "taken", path };
      await Deno.mkdir(this.#directory, { recursive: true, mode: 0o700 });
      await Deno.remove(temporary).catch(() => {});
      {
        // 0600: bootstraps may hold secrets, and Envoy runs as the same user.
        using file = await Deno.open(temporary, { write: true, createNew: true, mode: 0o600 });
        for (let sent = 0; sent < bytes.length;) sent += await file.write(bytes.subarray(sent));
      }
      await Deno.rename(temporary, path);
      return { kind: "taken", path };
    } catch (error) {
      await Deno.remove(temporary).catch(() => {});
      return { kind: "failed", problem: `write the bootstrap's snapshot ${path}: ${reason(error)}` };
    }
  }

  async #pruneNow(keep: ReadonlySet<string>): Promise<void> {
    try {
      for await (const { name } of Deno.readDir(this.#directory)) {
        const path = join(this.#directory, name);
        const isTemporary = name.endsWith(".tmp");
        if (!isTemporary && keep.has(name.slice(0, 64))) continue;
        if ((isTemporary || this.#isShared) && await isYoung(path)) continue;
        await Deno.remove(path).catch(() => {});
      }
    } catch {
      // What can't be listed can't be pruned; the next prune tries again.
    }
  }
}

async function holds(path: string, bytes: Uint8Array): Promise<boolean> {
  try {
    const info = await Deno.lstat(path);
    if (!info.isFile || info.size !== bytes.length) return false;
    const there = await Deno.readFile(path);
    return there.length === bytes.length && there.every((byte, i) => byte === bytes[i]);
  } catch {
    return false;
  }
}

function holdsNow(path: string, bytes: Uint8Array): boolean {
  try {
    const info = Deno.lstatSync(path);
    return info.isFile && info.size === bytes.length &&
      Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).equals(Deno.readFileSync(path));
  } catch {
    return false;
  }
}

/** Another process may still be writing it, or be about to read it. */
async function isYoung(path: string): Promise<boolean> {
  try {
    return Date.now() - ((await Deno.lstat(path)).mtime?.getTime() ?? 0) < YOUNG_MS;
  } catch {
    return true;
  }
}
