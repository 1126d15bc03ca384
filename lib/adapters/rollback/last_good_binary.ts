/**
 * Lets the next supervisor run the last good binary while the file at `envoy_path` has content that was rolled back.
 *
 * @module
 */

import { statfs } from "node:fs/promises";
import { dirname } from "node:path";
import { describeError } from "../../base/errors.ts";
import { TaskQueue } from "../../base/task_queue.ts";
import { getTemporaryPath } from "../../base/temporary_name.ts";
import type { BinaryReference } from "../../core/model/probation.ts";
import type { SupervisorFact } from "../../observe/log/supervisor_fact.ts";
import { canExecute, hasSetuidOrFileCapabilities } from "../system/file_privileges.ts";
import { hasFreeMemory, isInMemory } from "../system/memory.ts";
import type { BinaryDigests } from "../files/binary_digests.ts";
import type { BinaryFinder } from "./binary_finder.ts";

/** The dependencies of `LastGoodBinary`. */
export interface LastGoodBinaryOptions {
  /** The path of the copy, in the state directory. */
  readonly copyPath: string;
  readonly binaries: BinaryDigests;
  readonly finder: BinaryFinder;
  readonly emit: (fact: SupervisorFact) => void;
}

/** Saves a copy of the last good binary, and converts between this process's digests and SHA-256. */
export class LastGoodBinary {
  readonly #queue = new TaskQueue();
  /** Why the last `saveCopy` has failed. */
  #problem: string | undefined;

  constructor(private readonly options: LastGoodBinaryOptions) {}

  /** Returns the SHA-256 of a binary, which unlike its digest is the same for the next supervisor. */
  async getSha256(digest: string): Promise<string> {
    const { binaries } = this.options;
    await binaries.hashPendingBinaries();
    return binaries.getSha256IfHashed(digest);
  }

  /** Returns the digest of the file at `path` if it has this SHA-256. */
  async getDigestIfUnchanged(sha256: string, path: string): Promise<string | undefined> {
    const inFile = await this.options.binaries.checkExecutableAndGetDigest(path);
    return inFile.kind === "usable" && await this.getSha256(inFile.digest) === sha256 ? inFile.digest : undefined;
  }

  /** Returns the binary that an earlier supervisor ran from `path`, if it is still there or the copy is intact. */
  async find(sha256: string, path: string): Promise<BinaryReference | undefined> {
    const { binaries, copyPath, finder } = this.options;
    await binaries.checkExecutableAndGetDigest(copyPath);
    return await finder.findBySha256(sha256, path);
  }

  /** Copies a binary that is no longer at its path, and logs a failure. Removes any other copy. */
  saveCopy(binary: BinaryReference | undefined): Promise<void> {
    return this.#queue.run(async () => {
      const problem = await this.#updateCopy(binary).catch(describeError);
      const { copyPath: path, emit } = this.options;
      if (problem !== undefined && this.#problem === undefined) {
        emit({ kind: "last_good_binary_not_saved", path, problem });
      }
      this.#problem = problem;
    });
  }

  /** Waits for `saveCopy`. Resolves to the reason why the next supervisor could not run the last good binary, if any. */
  async flush(): Promise<string | undefined> {
    await this.#queue.flush();
    return this.#problem;
  }

  async #updateCopy(binary: BinaryReference | undefined): Promise<string | undefined> {
    const { binaries, copyPath, finder } = this.options;
    const source = binary && await finder.findExecutable(binary);
    const isNeeded = source !== undefined && !(source.kind === "found" && source.path === binary?.path);
    if (isNeeded && binaries.hasDigest(copyPath, binary!.digest)) return undefined;
    await Deno.remove(copyPath).catch(() => {});
    if (!isNeeded) return undefined;
    if (source.kind === "refused") return source.refusal.detail;
    const problem = await findObstacle(source.path, dirname(copyPath)) ?? await copyExecutable(source.path, copyPath);
    if (problem === undefined) await binaries.checkExecutableAndGetDigest(copyPath);
    return problem;
  }
}

/** Returns why no copy should be made. It must leave as much room as it takes, so that it cannot break a handoff. */
async function findObstacle(source: string, directory: string): Promise<string | undefined> {
  if (hasSetuidOrFileCapabilities(source) === true) return "a copy would lose its setuid bit or file capabilities";
  const neededBytes = 2 * (await Deno.stat(source)).size;
  const needed = `${Math.ceil(neededBytes / 1_000_000)} MB`;
  const { bavail, bsize } = await statfs(directory);
  if (Number(bavail) * Number(bsize) < neededBytes) return `the file system has less than ${needed} free`;
  return isInMemory(directory) && !hasFreeMemory(neededBytes)
    ? `the file system is in memory, and the cgroup's limit leaves less than ${needed}`
    : undefined;
}

/** Copies a file atomically. It is not synced, because its SHA-256 is checked before it runs. */
async function copyExecutable(source: string, target: string): Promise<string | undefined> {
  const temporary = getTemporaryPath(target);
  try {
    await Deno.writeTextFile(temporary, "", { mode: 0o700 });
    if (!canExecute(temporary)) return "the file system is mounted noexec";
    await Deno.copyFile(source, temporary);
    await Deno.chmod(temporary, 0o700);
    // `BinaryDigests` does not trust the stat of a file with a recent mtime.
    await Deno.utime(temporary, new Date(), (await Deno.stat(source)).mtime ?? 0);
    await Deno.rename(temporary, target);
    return undefined;
  } finally {
    await Deno.remove(temporary).catch(() => {});
  }
}
