/**
 * Watches directories with inotify(7), through libc.
 *
 * Deno.watchFs is not usable (2.6.10 and 2.9.8), because it opens every file that it reports. A FIFO, which any user
 * can create in /tmp, then stops all of its watches, and the next call that starts or closes a watch blocks the main
 * thread forever. @module
 */

import { join } from "node:path";
import { errno, libc, waitUntilReadable } from "./libc.ts";

/**
 * What has happened to a path. `moved` is a rename onto it, `written` a write in place, and `closed` the end of one.
 */
export type FileChange = "moved" | "created" | "written" | "closed" | "removed";

/**
 * Receives an inotify event. `path` is undefined if the event queue overflowed, in which case anything may have
 * changed. `change` is undefined then, and for a change of attributes. `serial` orders the events of all watches.
 */
export type ChangeListener = (path: string | undefined, change?: FileChange, serial?: number) => void;

/**
 * Timeout of the poll(2) call that waits for inotify events. After it, the loop checks whether the instance has been
 * closed.
 */
const POLL_TIMEOUT_MS = 10_000;
const MAX_READS_PER_WAKEUP = 4;

// Constants from inotify.h.
const IN_NONBLOCK = 0o4000;
const IN_CLOEXEC = 0o2000000;
const IN_Q_OVERFLOW = 0x4000;
const IN_IGNORED = 0x8000;
/** Omits the writes to a file that has been replaced, which would still be reported under its old name. */
const IN_EXCL_UNLINK = 0x4000000;
const IN_ATTRIB = 0x4;
const CHANGES: readonly (readonly [mask: number, FileChange])[] = [
  [0x80, "moved"], // MOVED_TO
  [0x100, "created"], // CREATE
  [0x2, "written"], // MODIFY
  [0x8, "closed"], // CLOSE_WRITE
  [0x40 | 0x200 | 0x400 | 0x800, "removed"], // MOVED_FROM, DELETE, DELETE_SELF, MOVE_SELF
];
const WATCHED_EVENTS = CHANGES.reduce((all, [mask]) => all | mask, IN_ATTRIB);
/** Size of `struct inotify_event` without the file name. */
const HEADER_BYTES = 16;

const ERROR_MESSAGES: Readonly<Record<number, string>> = {
  2: "no such directory",
  13: "permission denied",
  23: "too many open files in system",
  24: "out of inotify instances or file descriptors (fs.inotify.max_user_instances)",
  28: "out of inotify watches (fs.inotify.max_user_watches)",
};

interface Listener {
  readonly directory: string;
  readonly onChange: ChangeListener;
}

/** The whole process shares one inotify instance, because each user is limited to 128 of them. */
let shared: Inotify | undefined;
let lastSerial = 0;

/**
 * Calls `onChange` for every change in these directories, until the returned handle is closed.
 *
 * @throws {Error} If any directory cannot be watched. None is watched in that case.
 */
export function watchDirectories(directories: readonly string[], onChange: ChangeListener): { close(): void } {
  shared ??= new Inotify();
  const inotify = shared;
  const watches: (readonly [number, Listener])[] = [];
  const close = () => {
    for (const [watch, listener] of watches.splice(0)) inotify.removeListener(watch, listener);
    if (!inotify.isIdle || shared !== inotify) return;
    shared = undefined;
    inotify.close();
  };
  try {
    for (const directory of directories) {
      const listener = { directory, onChange };
      watches.push([inotify.addListener(listener), listener]);
    }
  } catch (error) {
    close();
    throw error;
  }
  return { close };
}

/** Synchronously delivers the inotify events that the kernel has already queued. */
export function flushInotifyEvents(): void {
  shared?.dispatchPendingEvents();
}

class Inotify {
  readonly #libc = libc();
  readonly #fd: number;
  /** Listeners by inotify watch descriptor. Different paths to the same directory share one descriptor. */
  readonly #listeners = new Map<number, Set<Listener>>();
  #isListening = false;
  #isClosed = false;
  readonly #buffer = new Uint8Array(65_536);

  constructor() {
    this.#fd = this.#libc.inotify_init1(IN_NONBLOCK | IN_CLOEXEC);
    if (this.#fd < 0) throw createInotifyError();
  }

  get isIdle(): boolean {
    return this.#listeners.size === 0;
  }

  addListener(listener: Listener): number {
    const path = new TextEncoder().encode(`${listener.directory}\0`);
    const watch = this.#libc.inotify_add_watch(this.#fd, path, WATCHED_EVENTS | IN_EXCL_UNLINK);
    if (watch < 0) throw createInotifyError();
    const listeners = this.#listeners.get(watch) ?? new Set();
    this.#listeners.set(watch, listeners.add(listener));
    if (!this.#isListening) void this.#runPollLoop();
    return watch;
  }

  removeListener(watch: number, listener: Listener): void {
    const listeners = this.#listeners.get(watch);
    // The kernel has already removed the watch, because its directory was deleted.
    if (listeners === undefined) return;
    listeners.delete(listener);
    if (listeners.size > 0) return;
    this.#listeners.delete(watch);
    this.#libc.inotify_rm_watch(this.#fd, watch);
  }

  /**
   * Closes the inotify instance. If the poll loop is running, the IN_IGNORED event for the last removed watch wakes it,
   * and it closes the descriptor.
   */
  close(): void {
    this.#isClosed = true;
    if (!this.#isListening) this.#libc.close(this.#fd);
  }

  async #runPollLoop(): Promise<void> {
    this.#isListening = true;
    while (!this.#isClosed) {
      await waitUntilReadable(this.#fd, POLL_TIMEOUT_MS);
      if (!this.#isClosed) this.dispatchPendingEvents();
    }
    this.#libc.close(this.#fd);
  }

  dispatchPendingEvents(): void {
    const { read } = this.#libc;
    const callbacks: (() => void)[] = [];
    // Limit the number of reads, so that a user who writes to /tmp continuously cannot monopolize the event loop.
    for (let reads = 0; reads < MAX_READS_PER_WAKEUP; reads++) {
      const bytes = read(this.#fd, this.#buffer, this.#buffer.length);
      if (bytes <= 0) break;
      callbacks.push(...this.#parseEvents(bytes));
    }
    // Run the callbacks after all reads, because a callback may close the inotify descriptor.
    for (const callback of callbacks) callback();
  }

  *#parseEvents(bytes: number): Generator<() => void> {
    const view = new DataView(this.#buffer.buffer);
    for (let at = 0; at + HEADER_BYTES <= bytes;) {
      const [watch, mask, length] = [
        view.getInt32(at, true),
        view.getUint32(at + 4, true),
        view.getUint32(at + 12, true),
      ];
      const name = new TextDecoder().decode(this.#buffer.subarray(at + HEADER_BYTES, at + HEADER_BYTES + length));
      at += HEADER_BYTES + length;
      if ((mask & IN_Q_OVERFLOW) !== 0) {
        for (const { onChange } of [...this.#listeners.values()].flatMap((all) => [...all])) {
          yield () => onChange(undefined);
        }
        continue;
      }
      const listeners = this.#listeners.get(watch) ?? [];
      if ((mask & IN_IGNORED) !== 0) this.#listeners.delete(watch);
      const change = CHANGES.find(([bits]) => (mask & bits) !== 0)?.[1];
      const serial = ++lastSerial;
      // Hundreds of watched files can share a directory, so the path is built only once for all of them.
      for (const [directory, group] of Map.groupBy(listeners, ({ directory }) => directory)) {
        const path = join(directory, name.replace(/\0+$/, ""));
        yield () => group.forEach(({ onChange }) => onChange(path, change, serial));
      }
    }
  }
}

function createInotifyError(): Error {
  const code = errno();
  return new Error(ERROR_MESSAGES[code] ?? `inotify: error ${code}`);
}
