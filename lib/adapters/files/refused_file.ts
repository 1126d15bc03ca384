/**
 * Persists `refused.json` in the state directory: the bootstraps that were rolled back on this node, and the last good
 * snapshot that replaces them.
 *
 * @module
 */

import { join } from "node:path";
import { readAndHashFile, readText } from "../../base/content.ts";
import { replaceFile } from "../../base/sync_directory.ts";
import { chooseFirstBootstrap } from "../../core/gate/first_start.ts";
import type { RefusedBootstrap } from "../../core/model/refusal.ts";
import type { RefusedBootstraps } from "../../runtime/service/ports.ts";
import { TaskQueue } from "../../base/task_queue.ts";

/**
 * The bootstraps that were rolled back before epochd started. `instead` is set if the configured bootstrap is one of
 * them; `instead.first` then names the saved copy of the last good bootstrap, which Envoy starts from.
 */
export interface RefusedAtStartup {
  readonly refused: readonly RefusedBootstrap[];
  readonly instead?: { readonly first: string; readonly configured: RefusedBootstrap };
}

interface RefusedRecord {
  readonly refused: readonly RefusedBootstrap[];
  /** File name of the last good bootstrap snapshot. */
  readonly good?: string;
  /** How many times epochd has started with the last good bootstrap since an Envoy last became LIVE. */
  readonly starts: number;
}

const EMPTY_RECORD: RefusedRecord = { refused: [], starts: 0 };

/** Reads and writes `refused.json`, so that a rolled-back bootstrap stays refused after epochd restarts. */
export class RefusedBootstrapsFile implements RefusedBootstraps {
  readonly #path: string;
  readonly #queue = new TaskQueue();

  constructor(stateDir: string) {
    this.#path = join(stateDir, "refused.json");
  }

  /**
   * Loads `refused.json`, and falls back to the last good bootstrap if the configured one was rolled back. With
   * `isCounted`, that fallback increments the persisted number of start attempts.
   */
  async loadAtStartup(bootstrapPath: string, { isCounted = true } = {}): Promise<RefusedAtStartup> {
    const recorded = await this.#read();
    const { refused, good, starts } = recorded;
    if (refused.length === 0) return { refused };
    const content = await readAndHashFile(bootstrapPath);
    const configured = refused.find(({ digest }) => content.kind === "read" && digest === content.digest);
    if (configured === undefined) return { refused };
    const { snapshot: first } = chooseFirstBootstrap({ own: good, starts });
    if (isCounted) await this.#write({ ...recorded, starts: starts + 1 });
    return first === undefined ? { refused } : { refused, instead: { first, configured } };
  }

  async readAll(): Promise<readonly RefusedBootstrap[]> {
    await this.#queue.flush();
    return (await this.#read()).refused;
  }

  save(refused: readonly RefusedBootstrap[], lastGoodSnapshot: string): Promise<void> {
    return this.#queue.run(() => this.#write({ refused, good: lastGoodSnapshot, starts: 0 }));
  }

  /**
   * Writes `refused.json`. Errors such as a full disk are ignored: the running supervisor still has the list in memory.
   */
  async #write(recorded: RefusedRecord): Promise<void> {
    await replaceFile(this.#path, `${JSON.stringify(recorded)}\n`).catch(() => {});
  }

  /** Returns an empty record if `refused.json` is missing or corrupt. */
  async #read(): Promise<RefusedRecord> {
    try {
      const { refused, good, starts } = JSON.parse(await readText(this.#path));
      return {
        refused: refused.filter(isRefusedBootstrap),
        good: typeof good === "string" ? good : undefined,
        starts: Number.isInteger(starts) ? starts : 0,
      };
    } catch {
      return EMPTY_RECORD;
    }
  }
}

// deno-lint-ignore no-explicit-any
function isRefusedBootstrap(value: any): value is RefusedBootstrap {
  const texts = [value?.digest, value?.refusal?.name, value?.refusal?.detail];
  return texts.every((text) => typeof text === "string") && ["string", "undefined"].includes(typeof value.mark);
}
