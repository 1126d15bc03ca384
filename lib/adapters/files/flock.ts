import { TaskQueue } from "../../base/task_queue.ts";

/**
 * `FsFile.tryLock` was added in Deno 2.7. On 2.6.10 a pending `lock()` cannot be cancelled, so a lock granted after the
 * timeout is released immediately.
 */
interface TryLock {
  tryLock(exclusive: boolean): Promise<boolean>;
}

const RETRY_MS = 20;

export interface FileLockOptions {
  /**
   * Take a shared lock instead of an exclusive one. Lets several processes probe the lock without blocking each other.
   */
  readonly shared?: boolean;
  /** Overrides the detection of `FsFile.tryLock`. For tests. */
  readonly canTryLock?: boolean;
}

/** A flock(2) lock on a file that is shared with other processes, acquired with a timeout. */
export class FileLock {
  readonly #exclusive: boolean;
  /** Whether the runtime has the non-blocking `FsFile.tryLock`. */
  readonly canTryLock: boolean;
  #held: Deno.FsFile | undefined;
  /** Number of `release()` calls. An acquisition that started before the latest release is cancelled. */
  #releases = 0;
  readonly #queue = new TaskQueue();
  /** A `lock()` call that timed out but is still pending (Deno 2.6.10). The next acquisition reuses it. */
  #pendingLock: { readonly file: Deno.FsFile; readonly granted: Promise<boolean> } | undefined;

  constructor(readonly path: string, options: FileLockOptions = {}) {
    this.#exclusive = options.shared !== true;
    this.canTryLock = options.canTryLock ?? "tryLock" in Deno.FsFile.prototype;
  }

  get isHeld(): boolean {
    return this.#held !== undefined;
  }

  /**
   * Acquires the lock. Returns false if it is still held elsewhere after `timeoutMs`. Calls are serialized, because two
   * descriptors in this process would block each other.
   *
   * @throws {Error} If the lock file cannot be opened.
   */
  acquire(timeoutMs: number): Promise<boolean> {
    const deadline = performance.now() + timeoutMs;
    const releases = this.#releases;
    return this.#queue.run(() => this.#acquireNow(deadline, releases));
  }

  /** Releases the lock and cancels all pending acquisitions. */
  release(): void {
    this.#releases++;
    // Unlock explicitly. Closing is not enough, because a forked child shares the descriptor until it calls exec.
    this.#held?.unlockSync();
    this.#held?.close();
    this.#held = undefined;
  }

  async #acquireNow(deadline: number, releaseCountAtStart: number): Promise<boolean> {
    if (releaseCountAtStart !== this.#releases) return false;
    if (this.#held !== undefined) return true;
    const file = this.canTryLock
      ? await this.#acquireByPolling(deadline, releaseCountAtStart)
      : await this.#acquireByBlocking(deadline);
    if (file === undefined) return false;
    if (releaseCountAtStart !== this.#releases) {
      file.close();
      return false;
    }
    this.#held = file;
    return true;
  }

  async #open(): Promise<Deno.FsFile> {
    // Open for both reading and writing: if the path is a FIFO, opening it for only one of them would block.
    return await Deno.open(this.path, { read: true, write: true, create: true, mode: 0o600 });
  }

  async #acquireByPolling(deadline: number, releaseCountAtStart: number): Promise<Deno.FsFile | undefined> {
    const file = await this.#open();
    try {
      for (;;) {
        if (await (file as unknown as TryLock).tryLock(this.#exclusive)) return file;
        const leftMs = deadline - performance.now();
        if (leftMs <= 0 || releaseCountAtStart !== this.#releases) break;
        await new Promise((resolve) => setTimeout(resolve, Math.min(RETRY_MS, leftMs)));
      }
    } catch (error) {
      file.close();
      throw error;
    }
    file.close();
    return undefined;
  }

  async #acquireByBlocking(deadline: number): Promise<Deno.FsFile | undefined> {
    const pending = this.#pendingLock ?? await this.#startBlockingLock();
    this.#pendingLock = undefined;
    let timer: ReturnType<typeof setTimeout> | undefined;
    const timeout = new Promise<undefined>((resolve) => {
      timer = setTimeout(() => resolve(undefined), Math.max(0, deadline - performance.now()));
    });
    // Even a free lock is granted on another thread, so allow a short grace period after the timeout.
    const granted = await Promise.race([pending.granted, timeout.then(() => awaitWithShortTimeout(pending.granted))]);
    clearTimeout(timer);
    if (granted === true) return pending.file;
    if (granted === false) {
      pending.file.close();
      throw new Error("flock failed");
    }
    this.#pendingLock = pending;
    pending.granted.then(() => {
      if (this.#pendingLock !== pending) return;
      this.#pendingLock = undefined;
      pending.file.close();
    });
    return undefined;
  }

  async #startBlockingLock() {
    const file = await this.#open();
    return { file, granted: file.lock(this.#exclusive).then(() => true, () => false) };
  }
}

/** Returns the promise's value, or undefined if it does not resolve within `RETRY_MS`. */
function awaitWithShortTimeout<T>(promise: Promise<T>): Promise<T | undefined> {
  let timer: ReturnType<typeof setTimeout>;
  const moment = new Promise<undefined>((resolve) => timer = setTimeout(() => resolve(undefined), RETRY_MS));
  return Promise.race([promise, moment]).finally(() => clearTimeout(timer));
}
