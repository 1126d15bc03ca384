import { join } from "node:path";
import { readText } from "../../base/content.ts";
import type { Sections } from "../load.ts";
import { replaceFile } from "../../base/sync_directory.ts";
import { describeError } from "../../base/errors.ts";
import { TaskQueue } from "../../base/task_queue.ts";

/** What caused a configuration to be applied. */
export type ConfigSource = "start" | "signal" | "file" | "reload" | "put" | "patch" | "rollback";

export interface HistoryEntry {
  /** An increasing number, continued by later supervisors that use the same state directory. */
  readonly id: number;
  readonly digest: string;
  /** When the configuration was applied, in Unix milliseconds. */
  readonly wallMs: number;
  /** The caller, such as `uid 1000, gid 1000, pid 4711 (epochd)`, `key ci` or `SIGHUP`. */
  readonly who: string;
  readonly source: ConfigSource;
  /** A summary of the changes from the previous configuration, such as `services.edge.drain_time 30s to 20s`. */
  readonly why: string;
  /** The reason that the caller gave with --reason. */
  readonly reason?: string;
  /** The configuration as it was submitted, without values from flags or defaults. */
  readonly document: Sections;
}

export const KEPT_ENTRIES = 20;
const FILE_NAME = "config-history.json";

/** The most recently applied configurations, stored in the state directory for `epochd history` and `rollback`. */
export class ConfigHistory {
  readonly #path: string;
  #entries: readonly HistoryEntry[] | undefined;
  readonly #queue = new TaskQueue();

  constructor(stateDir: string) {
    this.#path = join(stateDir, FILE_NAME);
  }

  /** Returns the stored configurations, newest first. */
  entries(): Promise<readonly HistoryEntry[]> {
    return this.#queue.run(() => this.#read());
  }

  /**
   * Appends a configuration. If the file cannot be written, resolves to an error message and keeps the entry in memory.
   */
  add(entry: Omit<HistoryEntry, "id">): Promise<string | undefined> {
    return this.#queue.run(async () => {
      const before = await this.#read();
      // Do not add an entry when epochd restarts with an unchanged configuration.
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
      // The file is missing or corrupt, for example after a power failure. That must not prevent startup.
      this.#entries = [];
    }
    return this.#entries;
  }

  async #write(entries: readonly HistoryEntry[]): Promise<string | undefined> {
    try {
      await replaceFile(this.#path, `${JSON.stringify(entries, undefined, 1)}\n`);
      return undefined;
    } catch (error) {
      return `write ${this.#path}: ${describeError(error)}`;
    }
  }
}

function isEntry(value: unknown): value is HistoryEntry {
  if (typeof value !== "object" || value === null) return false;
  const { id, digest, wallMs, document } = value as Partial<HistoryEntry>;
  return typeof id === "number" && typeof digest === "string" && typeof wallMs === "number" &&
    typeof document === "object" && document !== null;
}
