/**
 * Keeps readers from using a watched file that another process has begun to write in place, and has not closed yet.
 *
 * @module
 */

/** How long after the first write a reader waits for the close. */
const WRITE_TIMEOUT_MS = 5_000;
const WAIT_INTERVAL_MS = 20;

/** Describes a file for which {@link readWhenWritten} has timed out. */
export const STILL_OPEN = `was written but not closed within ${WRITE_TIMEOUT_MS / 1000} s, so it may be incomplete; ` +
  "if it is complete, `touch` it";

const trackers = new Set<WriteTracker>();

/** What a file's watch has seen of its writers. {@link readWhenWritten} uses it until it is disposed of. */
export class WriteTracker implements Disposable {
  #openSinceMs: number | undefined;
  #writes = 0;
  #completeDigest: string | undefined;

  /** @param flushEvents Delivers the events that the kernel has queued. */
  constructor(readonly path: string, private readonly flushEvents: () => void) {
    trackers.add(this);
  }

  onWrite(): void {
    this.#writes++;
    if (this.#openSinceMs === undefined && !hasExplicitMtime(this.path)) this.#openSinceMs = performance.now();
  }

  /** Call this when the writer has closed the file, or the path leads to another one. */
  onWriteEnded(): void {
    this.#openSinceMs = undefined;
  }

  /** See {@link readWhenWritten}. */
  async read<T extends object>(read: () => Promise<T>): Promise<T | undefined> {
    const beganAtMs = performance.now();
    const isOverdue = () => performance.now() - Math.min(beganAtMs, this.#openSinceMs ?? Infinity) >= WRITE_TIMEOUT_MS;
    for (;;) {
      const writes = this.#writes;
      const result = await read();
      this.flushEvents();
      const digest = "digest" in result ? String(result.digest) : undefined;
      // Setting only the mtime to the current time looks like a write, and no close follows it.
      const isKnown = digest !== undefined && digest === this.#completeDigest;
      if (isKnown || (this.#openSinceMs === undefined && (this.#writes === writes || isOverdue()))) {
        this.#completeDigest = digest;
        return result;
      }
      if (isOverdue()) return digest === undefined ? result : undefined;
      while (this.#openSinceMs !== undefined && !isOverdue()) {
        await new Promise((resolve) => setTimeout(resolve, WAIT_INTERVAL_MS));
      }
    }
  }

  [Symbol.dispose](): void {
    trackers.delete(this);
    this.onWriteEnded();
  }
}

/**
 * A write sets both times, but a tool that restores only the mtime causes the same event. Deno's ctime is in seconds.
 */
function hasExplicitMtime(path: string): boolean {
  try {
    const { mtime, ctime } = Deno.statSync(path);
    return Math.abs(Number(mtime) - Number(ctime)) > 2_000;
  } catch {
    return false;
  }
}

/**
 * Returns the result of a `read` that no write has overlapped, or undefined if a writer still has the file open after
 * 5 s. A file without a watch is simply read.
 *
 * @param read Its result has a `digest`, unless the file is unusable.
 */
export function readWhenWritten<T extends object>(path: string, read: () => Promise<T>): Promise<T | undefined> {
  return trackers.values().find((one) => one.path === path)?.read(read) ?? read();
}
