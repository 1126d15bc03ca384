import { join } from "node:path";
import { readText } from "../../base/content.ts";
import type { HandoffRecord } from "./handoff_tracker.ts";
import { describeError } from "../../base/errors.ts";
import { TaskQueue } from "../../base/task_queue.ts";

export interface HandoffHistoryFileOptions {
  readonly directory: string;
  /** Size at which the file is rotated to `handoffs.1.jsonl`, replacing the previous rotated file. */
  readonly maxBytes?: number;
  /** Called when a write fails. Not called again until a write has succeeded. */
  readonly onError: (problem: string) => void;
}

/** Holds about 350 handoffs. Kept small because every history request reads the whole file. */
const DEFAULT_MAX_BYTES = 262_144;

/**
 * The handoff history in a state directory: `handoffs.jsonl`, one line per handoff, rotated by size. A failed write,
 * for example on a full disk, loses the line but never throws.
 */
export class HandoffHistoryFile {
  readonly #path: string;
  readonly #rotatedPath: string;
  readonly #queue = new TaskQueue();
  #hasReportedError = false;

  constructor(private readonly options: HandoffHistoryFileOptions) {
    this.#path = join(options.directory, "handoffs.jsonl");
    this.#rotatedPath = join(options.directory, "handoffs.1.jsonl");
  }

  append(entry: HandoffRecord): Promise<void> {
    return this.#queue.run(() => this.#rotateIfFullAndAppend(entry));
  }

  /** Returns up to `limit` entries, newest first. Skips lines that a crash truncated. */
  async readNewestEntries(limit: number): Promise<readonly HandoffRecord[]> {
    const texts = await Promise.all([this.#rotatedPath, this.#path].map((path) => readText(path).catch(() => "")));
    return texts.flatMap((text) => text.split("\n")).flatMap(parseLine).slice(-limit).reverse();
  }

  async #rotateIfFullAndAppend(entry: HandoffRecord): Promise<void> {
    try {
      const { size, isFile } = await Deno.stat(this.#path).catch(() => ({ size: 0, isFile: true }));
      if (!isFile) throw new Error("is not a regular file");
      if (size >= (this.options.maxBytes ?? DEFAULT_MAX_BYTES)) await Deno.rename(this.#path, this.#rotatedPath);
      // If a crash truncated the last line, start a new one so that this entry stays parseable.
      const gap = size > 0 && !await endsWithNewline(this.#path) ? "\n" : "";
      await Deno.writeTextFile(this.#path, `${gap}${JSON.stringify(entry)}\n`, { append: true, mode: 0o600 });
      this.#hasReportedError = false;
    } catch (error) {
      if (this.#hasReportedError) return;
      this.#hasReportedError = true;
      this.options.onError(`append to ${this.#path}: ${describeError(error)}`);
    }
  }
}

async function endsWithNewline(path: string): Promise<boolean> {
  try {
    using file = await Deno.open(path);
    await file.seek(-1, Deno.SeekMode.End);
    const last = new Uint8Array(1);
    return await file.read(last) !== 1 || last[0] === 10;
  } catch {
    return true;
  }
}

function parseLine(line: string): HandoffRecord[] {
  try {
    const value: unknown = line === "" ? undefined : JSON.parse(line);
    return typeof value === "object" && value !== null && "service" in value ? [value as HandoffRecord] : [];
  } catch {
    return [];
  }
}
