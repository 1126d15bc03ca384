/**
 * Keeps Envoy binaries open, so that they can be started again after the file has been replaced or deleted.
 *
 * Running a binary through /proc/PID/fd avoids a 107 MB copy, leaves nothing to clean up after `kill -9`, and needs no
 * writable file system that allows execution. It does not protect against overwriting the file in place, but the kernel
 * refuses that while an Envoy runs it. @module
 */

import { describeError } from "../../base/errors.ts";
import { createOsError, errno, libc, toCString } from "../system/libc.ts";

const O_CLOEXEC = 0o2000000;

interface OpenBinary {
  readonly fd: number;
  /** The /proc/PID/fd path. It uses epochd's pid, because /proc/self would refer to the child at exec time. */
  readonly path: string;
  readonly stat: string;
}

/** A set of open Envoy binaries, keyed by digest. */
export class OpenBinaries {
  readonly #kept = new Map<string, OpenBinary>();

  /** @param hasDigest Returns whether the file at a path is still the binary with this digest. */
  constructor(
    private readonly hasDigest: (path: string, digest: string) => boolean,
    private readonly procDir = "/proc",
  ) {}

  /**
   * Opens the binary and keeps it open. If the file at `path` has changed, opens /proc/PID/exe of the Envoy that runs
   * it instead. Returns an error message, or undefined on success.
   */
  keepOpen(digest: string, path: string, pid: number): string | undefined {
    if (this.findExecutablePath(digest) !== undefined) return undefined;
    let fd: number | undefined;
    try {
      fd = this.#openIfUnchanged(path, digest) ?? openForReading(`${this.procDir}/${pid}/exe`);
      const fdPath = `${this.procDir}/${Deno.pid}/fd/${fd}`;
      this.#kept.set(digest, { fd, path: fdPath, stat: buildFileIdentityKey(Deno.statSync(fdPath)) });
      return undefined;
    } catch (error) {
      if (fd !== undefined) libc().close(fd);
      return `cannot keep the executable ${path} open for a rollback: ${describeError(error)}`;
    }
  }

  /** Returns a path that executes the kept binary, or undefined if it was not kept or has been overwritten. */
  findExecutablePath(digest: string): string | undefined {
    const kept = this.#kept.get(digest);
    if (kept === undefined) return undefined;
    try {
      return buildFileIdentityKey(Deno.statSync(kept.path)) === kept.stat ? kept.path : undefined;
    } catch {
      return undefined;
    }
  }

  closeAllExcept(keepDigests: readonly string[]): void {
    for (const [digest, { fd }] of this.#kept) {
      if (keepDigests.includes(digest)) continue;
      this.#kept.delete(digest);
      libc().close(fd);
    }
  }

  /** Opens the file if it is still the binary with this digest, and returns its descriptor. */
  #openIfUnchanged(path: string, digest: string): number | undefined {
    if (!this.hasDigest(path, digest)) return undefined;
    const fd = openForReading(path);
    // Check again, or a file that was replaced in between would be kept under the old digest.
    if (this.hasDigest(path, digest)) return fd;
    libc().close(fd);
    return undefined;
  }
}

/** Returns the kernel's descriptor. `openSync` of node:fs returns a number of its own on Deno 2.6.10. */
function openForReading(path: string): number {
  const fd = libc().open(toCString(path), O_CLOEXEC);
  if (fd < 0) throw createOsError(errno());
  return fd;
}

/** Returns a key that changes when the file's content does. It omits ctime, which a rename or unlink also changes. */
function buildFileIdentityKey(info: Deno.FileInfo): string {
  return [info.dev, info.ino, info.size, info.mtime?.getTime()].join("-");
}
