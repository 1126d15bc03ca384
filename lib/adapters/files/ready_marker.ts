/**
 * Writes the ready marker, the file that the readiness probe checks to see whether Envoy is serving.
 *
 * @module
 */

import { readText, readTextSync } from "../../base/content.ts";
import type { ReadyMarker } from "../../runtime/service/ports.ts";
import { type ProcState, readProcessAgeMs, readProcStat } from "../system/proc_stat.ts";
import { describeError } from "../../base/errors.ts";
import { getTemporaryPath } from "../../base/temporary_name.ts";
import { TaskQueue } from "../../base/task_queue.ts";

/**
 * A ready marker younger than this may belong to a running supervisor, which refreshes it several times in this period.
 */
const FRESH_MS = 10_000;
/** Tolerance for process start times, which /proc reports in hundredths of a second. */
const START_SLACK_MS = 100;

export interface FileReadyMarkerOptions {
  readonly wallMs?: () => number;
  readonly pid?: number;
  /**
   * Whether only this pod can access the marker's path. If so, an existing marker is always stale, even if its pid has
   * been reused. Default: false.
   */
  readonly isPodLocal?: boolean;
}

/** The ready marker file. It contains `"<unix ms> <epoch> <pid>\n"` and is replaced atomically by a rename. */
export class FileReadyMarker implements ReadyMarker {
  readonly #temporary: string;
  readonly #pid: number;
  readonly #wallMs: () => number;
  readonly #isPodLocal: boolean;
  #written = "";
  /** The epoch of the last write, until the marker is removed. */
  #epoch: number | undefined;
  readonly #queue = new TaskQueue();

  constructor(readonly path: string, options: FileReadyMarkerOptions = {}) {
    this.#pid = options.pid ?? Deno.pid;
    this.#wallMs = options.wallMs ?? Date.now;
    this.#isPodLocal = options.isPodLocal ?? false;
    this.#temporary = getTemporaryPath(path);
  }

  write(epoch: number): Promise<string | undefined> {
    return this.#runQueuedAndReturnError(async () => {
      this.#assertFileOrMissing();
      if (epoch === this.#epoch && this.#isHeldBySuccessorOf(epoch)) return;
      // Create the temporary file exclusively, so that a planted symlink is not followed. The marker need not survive a
      // reboot, so it is not synced.
      const text = `${this.#wallMs()} ${epoch} ${this.#pid}\n`;
      const create = () => Deno.writeTextFileSync(this.#temporary, text, { mode: 0o644, createNew: true });
      try {
        create();
      } catch {
        await this.#removeTemporaryFile().then(create);
      }
      // Only the rename is asynchronous, because ext4 flushes the file during it. Deno's asynchronous write would also
      // create the file on the main thread, and then wake two more threads (2.6.10).
      await Deno.rename(this.#temporary, this.path);
      this.#written = text;
      this.#epoch = epoch;
    }, "write");
  }

  /**
   * Removes the readiness file if this instance wrote it. The whole text is compared, because both epochd containers of
   * a pod share the file and pids repeat across PID namespaces.
   */
  remove(): Promise<string | undefined> {
    return this.#runQueuedAndReturnError(async () => {
      this.#epoch = undefined;
      this.#assertFileOrMissing();
      if (await readText(this.path) === this.#written) await Deno.remove(this.path);
    }, "remove");
  }

  /**
   * Removes a marker left by an earlier supervisor and calls `onRemoved` if there was one. Call it at startup. Returns
   * an error message if the marker cannot be removed or another running supervisor is refreshing it.
   */
  removeStale(): Promise<string | undefined> {
    return this.#runQueuedAndReturnError(async () => {
      this.#assertFileOrMissing();
      const holder = this.#isPodLocal ? undefined : await this.#findRunningWriter();
      if (holder !== undefined) {
        throw new Error(
          `it is held by pid ${holder}, a supervisor that is still refreshing it: use a different --ready-marker`,
        );
      }
      await Deno.remove(this.path);
    }, "remove the old");
  }

  /**
   * Runs marker operations one at a time, in the order of the calls. Returns an error message if the operation fails.
   */
  #runQueuedAndReturnError(operation: () => Promise<void>, verbForError: string): Promise<string | undefined> {
    return this.#queue.run(async () => {
      try {
        await operation();
        return undefined;
      } catch (error) {
        if (error instanceof Deno.errors.NotFound && verbForError !== "write") return undefined;
        await this.#removeTemporaryFile();
        return `cannot ${verbForError} ready marker ${this.path}: ${describeError(error)}`;
      }
    });
  }

  /**
   * Whether a supervisor that shares the file (the other slot, or the new one in an upgrade) has written a later epoch.
   * If a refresh replaced that, the removal that follows would leave no marker until that supervisor's next refresh.
   */
  #isHeldBySuccessorOf(epoch: number): boolean {
    try {
      const marker = parseMarker(readTextSync(this.path));
      return marker !== undefined && marker.epoch > epoch && Math.abs(this.#wallMs() - marker.unixMs) < FRESH_MS / 2;
    } catch {
      return false;
    }
  }

  async #removeTemporaryFile(): Promise<void> {
    await Deno.remove(this.#temporary).catch(() => {});
  }

  #assertFileOrMissing(): void {
    let info: Deno.FileInfo;
    try {
      info = Deno.lstatSync(this.path);
    } catch (error) {
      if (error instanceof Deno.errors.NotFound) return;
      throw error;
    }
    if (info.isSymlink) throw new Error("it is a symbolic link, expected a file or nothing");
    if (info.isDirectory) throw new Error("it is a directory, expected a file or nothing");
    if (!info.isFile) throw new Error("it is not a regular file, expected a file or nothing");
  }

  /** Returns the pid of another epochd that recently wrote the marker and is still running, if there is one. */
  async #findRunningWriter(): Promise<number | undefined> {
    const marker = parseMarker(await readText(this.path).catch(() => ""));
    if (marker === undefined || marker.pid === this.#pid) return undefined;
    const sinceMs = this.#wallMs() - marker.unixMs;
    if (Math.abs(sinceMs) >= FRESH_MS) return undefined;
    const writer = await readProcStat(marker.pid);
    if (writer === undefined || /[ZXx]/.test(writer.state) || !await isSupervisor(writer)) return undefined;
    // If the process started after the readiness file was written, it is not the writer: the pid has been reused.
    const writerAgeMs = await readProcessAgeMs(writer);
    return writerAgeMs !== undefined && writerAgeMs + START_SLACK_MS < sinceMs ? undefined : marker.pid;
  }
}

/**
 * Returns whether a process is an `epochd run`. An unrelated process may have the marker's pid, for example if the
 * marker was written in another PID namespace.
 */
async function isSupervisor({ pid, name }: ProcState): Promise<boolean> {
  if ((await readProcStat(Deno.pid))?.name !== name) return false;
  const args = await readText(`/proc/${pid}/cmdline`).catch(() => "");
  return args.split("\0").includes("run");
}

export interface Marker {
  readonly unixMs: number;
  readonly epoch: number;
  readonly pid: number;
}

/** Parses the content of a ready marker. Returns undefined if it is malformed. */
export function parseMarker(text: string): Marker | undefined {
  const match = /^(\d{1,16}) (\d{1,10}) (\d{1,10})\n$/.exec(text);
  return match === null ? undefined : { unixMs: Number(match[1]), epoch: Number(match[2]), pid: Number(match[3]) };
}
