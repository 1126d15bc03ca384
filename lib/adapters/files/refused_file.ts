// Owns: `refused.json` in the state directory: the bootstraps that served on this node and were taken back, and what serves instead.
// Must not: decide what is refused.

import { join } from "node:path";
import { readContent, readText } from "../../base/content.ts";
import { replaceFile } from "../../base/sync_directory.ts";
import { chooseFirstBootstrap } from "../../core/gate/first_start.ts";
import type { RefusedBootstrap } from "../../core/model/refusal.ts";
import type { RefusedBootstraps } from "../../runtime/service/ports.ts";
import { TaskQueue } from "../../base/task_queue.ts";

/** `first`: the snapshot to start with, since the configured bootstrap is one of them: `configured`. */
export interface RefusedFound {
  readonly refused: readonly RefusedBootstrap[];
  readonly instead?: { readonly first: string; readonly configured: RefusedBootstrap };
}

interface Recorded {
  readonly refused: readonly RefusedBootstrap[];
  /** The file name of a snapshot. */
  readonly good?: string | undefined;
  /** First starts from `good`, since an epoch was LIVE last. */
  readonly starts: number;
}

const NOTHING: Recorded = { refused: [], starts: 0 };

export class RefusedFile implements RefusedBootstraps {
  readonly #path: string;
  readonly #queue = new TaskQueue();

  constructor(stateDir: string) {
    this.#path = join(stateDir, "refused.json");
  }

  /** Call before the first start. With `isCounted`, that start is recorded as an attempt of its bootstrap. */
  async begin(bootstrapPath: string, { isCounted = true } = {}): Promise<RefusedFound> {
    const recorded = await this.#read();
    const { refused, good, starts } = recorded;
    if (refused.length === 0) return { refused };
    const content = await readContent(bootstrapPath);
    const configured = refused.find(({ digest }) => content.kind === "read" && digest === content.digest);
    if (configured === undefined) return { refused };
    const { snapshot: first } = chooseFirstBootstrap({ own: good, starts });
    if (isCounted) await this.#write({ ...recorded, starts: starts + 1 });
    return first === undefined ? { refused } : { refused, instead: { first, configured } };
  }

  async all(): Promise<readonly RefusedBootstrap[]> {
    await this.#queue.flush();
    return (await this.#read()).refused;
  }

  keep(refused: readonly RefusedBootstrap[], good: string): Promise<void> {
    return this.#queue.run(() => this.#write({ refused, good, starts: 0 }));
  }

  /** What a full disk does not take is known to this supervisor alone. */
  async #write(recorded: Recorded): Promise<void> {
    await replaceFile(this.#path, `${JSON.stringify(recorded)}\n`).catch(() => {});
  }

  /** What is no record says nothing. */
  async #read(): Promise<Recorded> {
    try {
      const { refused, good, starts } = JSON.parse(await readText(this.#path));
      return {
        refused: refused.filter(isRefused),
        ...(typeof good === "string" ? { good } : {}),
        starts: Number.isInteger(starts) ? starts : 0,
      };
    } catch {
      return NOTHING;
    }
  }
}

// deno-lint-ignore no-explicit-any
function isRefused(value: any): value is RefusedBootstrap {
  const texts = [value?.digest, value?.refusal?.name, value?.refusal?.detail];
  return texts.every((text) => typeof text === "string") && ["string", "undefined"].includes(typeof value.mark);
}
