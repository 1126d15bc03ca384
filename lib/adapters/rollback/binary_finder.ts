/**
 * Finds an Envoy binary by its digest, and copies one that serves into the binary store, so that it can be restored
 * after its file has been replaced.
 *
 * @module
 */

import { statfs } from "node:fs/promises";
import { BinaryDigests, type BinaryInspection } from "../files/binary_digests.ts";
import { FileBinaryStore } from "../binary_store/binary_store.ts";
import type { Plan } from "../../core/model/epoch.ts";
import { type Refusal, refusal } from "../../core/model/refusal.ts";
import { canExecute, hasSetuidOrFileCapabilities } from "../system/file_privileges.ts";
import { describeError } from "../../base/errors.ts";
import { hasFreeMemory, isInMemory } from "../system/memory.ts";
import { isDigest } from "../binary_store/store_layout.ts";
import { shortDigest } from "../../observe/format.ts";

/** The places in which `BinaryFinder` searches. */
export interface BinaryFinderOptions {
  readonly digests: BinaryDigests;
  /** Undefined without `binary_dir`. */
  readonly store?: FileBinaryStore;
  readonly getEnvoyPath: () => string;
}

/** Resolves digests, as `BinaryDigests` assigns them, to paths. */
export class BinaryFinder {
  /** By digest: where binaries outside the store were seen. */
  readonly #paths = new Map<string, Set<string>>();
  /** By SHA-256: the path outside the store from which a binary has served. Its copy needs no signature. */
  readonly #servedFrom = new Map<string, string>();
  /** By digest: the latest attempt to copy a binary into the store. */
  readonly #copies = new Map<string, Promise<string | undefined>>();

  constructor(private readonly options: BinaryFinderOptions) {}

  /** Checks the file at `path`, and remembers where that binary is. */
  async inspect(path: string): Promise<BinaryInspection> {
    const found = await this.options.digests.checkExecutableAndGetDigest(path);
    if (found.kind === "usable") this.#addPath(found.digest, path);
    return found;
  }

  /** Remembers that, according to the journal, a binary has served from `path`. */
  remember(digest: string, sha256: string, path: string): void {
    if (this.options.store?.getStoredDigest(path) !== undefined) return;
    this.#addPath(digest, path);
    this.#servedFrom.set(sha256, path);
  }

  /** Returns the path outside the store from which a binary has served, if it has. */
  findServedPath(sha256: string): string | undefined {
    return this.#servedFrom.get(sha256);
  }

  /** Returns a path that runs exactly this binary: `envoy_path`, another file that still has it, or a verified copy. */
  async find(digest: string): Promise<string | Refusal> {
    const { digests, store, getEnvoyPath } = this.options;
    for (const path of new Set([getEnvoyPath(), ...this.#paths.get(digest) ?? []])) {
      const found = await digests.checkExecutableAndGetDigest(path);
      if (found.kind === "usable" && found.digest === digest) return path;
    }
    await this.#copies.get(digest);
    const sha256 = await digests.toSha256(digest);
    const problem = isDigest(sha256) ? await store?.verify(sha256, !this.#servedFrom.has(sha256)) : undefined;
    if (store !== undefined && isDigest(sha256) && problem === undefined) {
      await digests.addVerifiedFile(store.getBinaryPath(sha256), sha256);
      return store.getBinaryPath(sha256);
    }
    if (problem !== undefined && problem.name !== "stored_binary_unknown") return problem;
    const why = store === undefined ? "binary_dir is not set" : "binary_dir has no copy";
    const path = this.#servedFrom.get(sha256) ?? getEnvoyPath();
    return refusal("binary_missing", `the binary ${shortDigest(sha256)} is no longer at ${path}, and ${why}`);
  }

  /** Resolves once the copies that have begun are finished. */
  async flush(): Promise<void> {
    await Promise.all(this.#copies.values());
  }

  /** Returns a path that is known to have the plan's binary, without reading any file. */
  findUnchanged({ binary, binaryPath }: Plan): string | undefined {
    const { digests, store } = this.options;
    const sha256 = digests.getSha256IfHashed(binary);
    const copy = isDigest(sha256) ? store?.getBinaryPath(sha256) : undefined;
    return [binaryPath, copy].find((path) => path !== undefined && digests.hasDigest(path, binary));
  }

  /** Makes sure that the store has the binary of a serving Envoy. Resolves to the reason if it does not. */
  async keep(plan: Plan, pid: number, version: string): Promise<string | undefined> {
    const { digests, store } = this.options;
    const copying = this.#copyIfMissing(plan, pid, version);
    this.#copies.set(plan.binary, copying);
    const problem = await copying;
    if (problem === undefined) await store?.markAsUsed(await digests.toSha256(plan.binary));
    return problem;
  }

  async #copyIfMissing({ binary, binaryPath }: Plan, pid: number, version: string): Promise<string | undefined> {
    const { digests, store } = this.options;
    if (store?.getStoredDigest(binaryPath) !== undefined) return undefined;
    const earlier = this.#copies.get(binary);
    try {
      // Open it before the first wait. If the file has just been replaced, the process still has the content.
      using file = store && Deno.openSync(digests.hasDigest(binaryPath, binary) ? binaryPath : `/proc/${pid}/exe`);
      await earlier;
      const sha256 = await digests.toSha256(binary);
      this.remember(binary, sha256, binaryPath);
      if (store === undefined || file === undefined) return "binary_dir is not set";
      if (await store.verify(sha256, false) !== undefined) {
        const problem = await findObstacle(file, binaryPath, store.directory) ??
          await store.whileWriting(() => copyIntoStore(store, file, sha256, version));
        if (problem !== undefined) return problem;
      }
      await digests.addVerifiedFile(store.getBinaryPath(sha256), sha256);
      return undefined;
    } catch (error) {
      return describeError(error);
    }
  }

  #addPath(digest: string, path: string): void {
    this.#paths.set(digest, (this.#paths.get(digest) ?? new Set<string>()).add(path));
  }
}

/** Returns why no copy should be made. It must leave as much room as it takes, so that it cannot break a handoff. */
async function findObstacle(file: Deno.FsFile, path: string, directory: string): Promise<string | undefined> {
  const start = new Uint8Array(2);
  await file.read(start);
  if (new TextDecoder().decode(start) === "#!") {
    return "it is a script, whose copy would not include the Envoy that it runs";
  }
  if (hasSetuidOrFileCapabilities(path) === true) return "a copy would lose its setuid bit or file capabilities";
  const neededBytes = 2 * (await file.stat()).size;
  const needed = `${Math.ceil(neededBytes / 1_000_000)} MB`;
  const { bavail, bsize } = await statfs(directory);
  if (Number(bavail) * Number(bsize) < neededBytes) return `${directory} has less than ${needed} free`;
  return isInMemory(directory) && !hasFreeMemory(neededBytes)
    ? `${directory} is in memory, and the cgroup's limit leaves less than ${needed}`
    : undefined;
}

async function copyIntoStore(store: FileBinaryStore, file: Deno.FsFile, sha256: string, version: string) {
  await file.seek(0, Deno.SeekMode.Start);
  const received = await store.receive({ chunks: readChunks(file), sha256 }, false);
  if (received.kind === "refused") return received.refusal.detail;
  if (canExecute(received.path)) return (await store.add(received, version, false))?.detail;
  await received.discard();
  return `${store.directory} is mounted noexec`;
}

async function* readChunks(file: Deno.FsFile): AsyncGenerator<Uint8Array> {
  const buffer = new Uint8Array(1_048_576);
  for (let count = await file.read(buffer); count !== null; count = await file.read(buffer)) {
    yield buffer.subarray(0, count);
  }
}
