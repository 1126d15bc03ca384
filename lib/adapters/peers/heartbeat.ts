/**
 * The heartbeat file, `epoch` in the state directory. It contains `"<epoch> <unix ms>\n"`, the same format as in the Go
 * supervisor that uses this design.
 *
 * @module
 */

import { join } from "node:path";
import { readText } from "../../base/content.ts";
import { FileLock } from "../files/flock.ts";
import { getTemporaryPath } from "../../base/temporary_name.ts";
import { describeError } from "../../base/errors.ts";

/**
 * Timeout for `epoch.lock`, which is normally held for milliseconds. If another process holds it longer, one heartbeat
 * is skipped.
 */
const LOCK_TIMEOUT_MS = 500;
/** A successor's heartbeat younger than this (2.5 heartbeat intervals) is not overwritten. */
const SUCCESSOR_FRESH_MS = 2_500;

export interface HeartbeatRecord {
  readonly epoch: number;
  readonly unixMs: number;
}

/** Reads and writes the heartbeat file, which tells peers which epoch is serving. */
export class HeartbeatFile {
  readonly #path: string;
  readonly #lock: FileLock;
  #lastWritten: HeartbeatRecord | undefined;

  constructor(stateDir: string) {
    this.#path = join(stateDir, "epoch");
    this.#lock = new FileLock(join(stateDir, "epoch.lock"));
  }

  /** Returns the last heartbeat, or undefined if the file is missing or malformed. */
  async read(): Promise<HeartbeatRecord | undefined> {
    try {
      return parseHeartbeat(await readText(this.#path));
    } catch {
      return undefined;
    }
  }

  /**
   * Calls `beforeWrite` and writes the heartbeat, both under `epoch.lock`. Does neither if a successor's supervisor has
   * just written its own heartbeat. Returns an error message, or undefined on success.
   */
  async write(
    heartbeat: HeartbeatRecord,
    beforeWrite: () => Promise<unknown> = () => Promise.resolve(),
  ): Promise<string | undefined> {
    const temporary = getTemporaryPath(this.#path);
    try {
      if (!await this.#lock.acquire(LOCK_TIMEOUT_MS)) {
        return `cannot write heartbeat ${this.#path}: epoch.lock is held by another process`;
      }
      if (this.#isRecentSuccessorHeartbeat(await this.read(), heartbeat)) return undefined;
      await beforeWrite();
      await Deno.writeTextFile(temporary, `${heartbeat.epoch} ${heartbeat.unixMs}\n`, { mode: 0o644 });
      await Deno.rename(temporary, this.#path);
      this.#lastWritten = heartbeat;
      return undefined;
    } catch (error) {
      await Deno.remove(temporary).catch(() => {});
      return `cannot write heartbeat ${this.#path}: ${describeError(error)}`;
    } finally {
      this.#lock.release();
    }
  }

  /**
   * Returns whether the heartbeat on disk is a recent one from a successor. This happens just after the successor
   * becomes LIVE, before this supervisor has noticed.
   */
  #isRecentSuccessorHeartbeat(onDisk: HeartbeatRecord | undefined, { epoch, unixMs }: HeartbeatRecord): boolean {
    if (onDisk === undefined || onDisk.epoch <= epoch || onDisk.unixMs === this.#lastWritten?.unixMs) return false;
    return Math.abs(unixMs - onDisk.unixMs) < SUCCESSOR_FRESH_MS;
  }
}

/** Parses the content of the heartbeat file. Returns undefined if it is malformed. */
export function parseHeartbeat(text: string): HeartbeatRecord | undefined {
  const match = /^(\d{1,10}) (\d{1,16})\n?$/.exec(text);
  return match === null ? undefined : { epoch: Number(match[1]), unixMs: Number(match[2]) };
}
