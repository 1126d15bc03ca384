/**
 * Reads a bootstrap that can be read only once, such as a FIFO or /dev/fd/N, and keeps it for later epochs.
 *
 * A launcher such as Consul uses a pipe to keep secrets off the disk. So the copy, and every file that is derived from
 * it, is in a private directory on a tmpfs, which is removed at exit.
 *
 * @module
 */

import { Buffer } from "node:buffer";
import { basename, dirname, join } from "node:path";
import { readBytes } from "../../base/content.ts";
import { describeError } from "../../base/errors.ts";
import { isPrivateDir, listNames } from "../files/default_paths.ts";
import { FileLock } from "../files/flock.ts";
import { currentTrustContext, findUntrustedParent } from "../files/trusted_path.ts";
import { isInMemory } from "../system/memory.ts";

const DIRECTORY_PREFIX = "epochd-piped-";
const LOCK_NAME = "lock";
/** Environment variable that tells the new supervisor of an `epochd upgrade` where the old one keeps its copy. */
const COPY_VARIABLE = "EPOCHD_PIPE_COPY";

export interface PipeOptions {
  /** Whether this process was started by `epochd upgrade`. The old supervisor has then emptied the pipe. */
  readonly isUpgradeSuccessor?: boolean;
  /** Size limit. The default of 16 MiB leaves room for several copies in Docker's /dev/shm of 64 MiB. */
  readonly maxBytes?: number;
  /** Maximum time until the writer closes the pipe. Default: 60 s. */
  readonly timeoutMs?: number;
  /** The directories to try for the copy. Those that are not on a tmpfs are skipped. */
  readonly parents?: readonly string[];
}

export type PipeCopy =
  | { readonly kind: "not_a_pipe" }
  | { readonly kind: "copied"; readonly path: string }
  | { readonly kind: "failed"; readonly problem: string };

/**
 * Copies the bootstrap at the absolute `path` into memory if it cannot be read twice. The copy has the same extension,
 * from which Envoy infers the format.
 */
export async function copyBootstrapIfPiped(path: string, options: PipeOptions = {}): Promise<PipeCopy> {
  const { maxBytes = 16 * 1024 * 1024, timeoutMs = 60_000 } = options;
  const inherited = options.isUpgradeSuccessor === true ? Deno.env.get(COPY_VARIABLE) : undefined;
  if (inherited === undefined && !await isReadableOnlyOnce(path)) return { kind: "not_a_pipe" };
  try {
    const directory = await createDirectoryInMemory(options.parents ?? listDefaultParents());
    const bytes = inherited === undefined ? await readPipe(path, maxBytes, timeoutMs) : await readBytes(inherited);
    if (bytes.length === 0) return { kind: "failed", problem: "is empty, expected Envoy's bootstrap" };
    const copy = join(directory, `copy-of-${basename(path)}`);
    await Deno.writeFile(copy, bytes, { createNew: true, mode: 0o600 });
    Deno.env.set(COPY_VARIABLE, copy);
    return { kind: "copied", path: copy };
  } catch (error) {
    return { kind: "failed", problem: describeError(error) };
  }
}

/**
 * Returns the directory in memory if `bootstrapPath` is the copy of a piped bootstrap. Every file that may contain a
 * part of that bootstrap must be written there instead of in the state directory.
 */
export function getPipedBootstrapDir(bootstrapPath: string): string | undefined {
  const directory = dirname(bootstrapPath);
  return basename(directory).startsWith(DIRECTORY_PREFIX) ? directory : undefined;
}

/** A descriptor counts even if it refers to a regular file: that may be a deleted file, and no child has it open. */
async function isReadableOnlyOnce(path: string): Promise<boolean> {
  const info = await Deno.stat(path).catch(() => undefined);
  if (info === undefined || info.isDirectory) return false;
  return info.isFifo === true || /^\/(dev\/stdin|(dev|proc\/self)\/fd\/\d+)$/.test(path);
}

async function readPipe(path: string, maxBytes: number, timeoutMs: number): Promise<Uint8Array> {
  const read = async () => {
    const chunks: Uint8Array[] = [];
    let sizeBytes = 0;
    // Standard input may be a socket or another user's pipe, neither of which can be opened by its path.
    for await (const chunk of (path === "/dev/stdin" ? Deno.stdin : await Deno.open(path)).readable) {
      sizeBytes += chunk.length;
      if (sizeBytes > maxBytes) throw new Error(`has more than ${maxBytes} bytes, the limit for a pipe: use a file`);
      chunks.push(chunk);
    }
    return Buffer.concat(chunks);
  };
  const timeout = Promise.withResolvers<never>();
  const problem = `is a pipe that was not written and closed within ${timeoutMs / 1000} s`;
  const timer = setTimeout(() => timeout.reject(new Error(problem)), timeoutMs);
  // A blocked open or read cannot be cancelled. It ends with the process, which exits after this failure.
  return await Promise.race([read(), timeout.promise]).finally(() => clearTimeout(timer));
}

function listDefaultParents(): readonly string[] {
  const fromEnvironment = ["XDG_RUNTIME_DIR", "TMPDIR"].map((name) => Deno.env.get(name) ?? "");
  return ["/dev/shm", "/run/epochd", "/tmp", ...fromEnvironment.filter((path) => path.startsWith("/"))];
}

/** Creates a private directory in the first usable parent, and locks it to mark it as in use until the exit. */
async function createDirectoryInMemory(parents: readonly string[]): Promise<string> {
  for (const parent of parents.filter(isInMemory)) {
    if (findUntrustedParent(join(parent, DIRECTORY_PREFIX), currentTrustContext()) !== undefined) continue;
    const directory = await Deno.makeTempDir({ dir: parent, prefix: DIRECTORY_PREFIX }).catch(() => undefined);
    if (directory === undefined) continue;
    const lock = new FileLock(join(directory, LOCK_NAME));
    // The listener also keeps the lock from being garbage-collected.
    addEventListener("unload", () => {
      removeQuietly(directory);
      lock.release();
    });
    await lock.acquire(0);
    await removeAbandonedDirectories(parent);
    return directory;
  }
  throw new Error(
    `is a pipe, and none of ${parents.join(", ")} is a writable tmpfs to keep its content in: mount one at /dev/shm`,
  );
}

/** Removes the copies that killed supervisors of this user left behind. */
async function removeAbandonedDirectories(parent: string): Promise<void> {
  for (const name of listNames(parent)) {
    const directory = join(parent, name);
    if (!name.startsWith(DIRECTORY_PREFIX) || !isPrivateDir(directory)) continue;
    // Without a copy, the directory's owner may not have locked it yet.
    if (listNames(directory).every((file) => file === LOCK_NAME)) continue;
    const lock = new FileLock(join(directory, LOCK_NAME));
    if (await lock.acquire(0).catch(() => false)) removeQuietly(directory);
    lock.release();
  }
}

function removeQuietly(directory: string): void {
  try {
    Deno.removeSync(directory, { recursive: true });
  } catch {
    // Another supervisor removed it first.
  }
}
