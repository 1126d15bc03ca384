// Owns: the last configurations that were accepted, on disk: who, when, why, and what they said. Must not: decide what is accepted.

import { join } from "node:path";
import { readText } from "../../base/content.ts";
import type { Sections } from "../load.ts";
import { replaceFile } from "../../base/sync_directory.ts";
import { reason } from "../../base/errors.ts";
import { TaskQueue } from "../../base/task_queue.ts";

/** Where a configuration came from. */
export type ConfigSource = "start" | "signal" | "file" | "reload" | "put" | "patch" | "rollback";

export interface HistoryEntry {
  /** Counts up, also over supervisors that share the state directory. */
  readonly id: number;
  readonly digest: string;
  /** Unix milliseconds. */
  readonly wallMs: number;
  /** For example `uid 1000, gid 1000, pid 4711 (epochd)`, `key ci`, `SIGHUP`. */
  readonly who: string;
  readonly source: ConfigSource;
  /** What differed from the one before: `services.edge.drain_time 30s to 20s`. */
  readonly why: string;
  /** The reason, as the caller gave it. */
  readonly reason?: string;
  /** As it was asked for, without flags and defaults. */
  readonly document: Sections;
}

export const KEPT_ENTRIES = 20;
const FILE_NAME = "config-history.json";

export class ConfigHistory {
  readonly #path: string;
  #entries: readonly HistoryEntry[] | undefined;
  readonly #queue = new TaskQueue();

  constructor(stateDir: string) {
    this.#path = join(stateDir, FILE_NAME);
  }

  /** Newest first. */
  entries(): Promise<readonly HistoryEntry[]> {
    return this.#queue.run(() => this.#read());
  }

  /** Resolves to the problem, or undefined; the entry counts in memory all the same. */
  add(entry: Omit<HistoryEntry, "id">): Promise<string | undefined> {
    return this.#queue.run(async () => {
      const before = await this.#read();
      // What runs now is at the top already: a supervisor that starts again adds nothing.
      if (entry.source === "start" && before[0]?.digest === entry.digest) return undefined;
      this.#entries = [{ id: (before[0]?.id ?? 0) + 1, ...entry }, ...before].slice(0, KEPT_ENTRIES);
      return await this.#write(this.#entries);
    });
  }

  async #read(): Promise<readonly HistoryEntry[]> {
    if (this.#entries !== undefined) return this.#entries;
    try {
      const value: unknown = JSON.parse(await readText(this.#path));
      this.#entries = Array.isArray(value) ? value.filter(isEntry).slice(0, KEPT_ENTRIES) : [];
    } catch {
      // None yet, or one that a power failure left: history is worth no refusal to run.
      this.#entries = [];
    }
    return this.#entries;
  }

  async #write(entries: readonly HistoryEntry[]): Promise<string | undefined> {
    try {
      await replaceFile(this.#path, `${JSON.stringify(entries, undefined, 1)}\n`);
      return undefined;
    } catch (error) {
      return `write ${this.#path}: ${reason(error)}`;
    }
  }
}

function isEntry(value: unknown): value is HistoryEntry {
  if (typeof value !== "object" || value === null) return false;
  const { id, digest, wallMs, document } = value as Partial<HistoryEntry>;
  return typeof id === "number" && typeof digest === "string" && typeof wallMs === "number" &&
    typeof document === "object" && document !== null;
}
