import { join } from "node:path";
import * as z from "zod/mini";
import { readBytes } from "../../base/content.ts";
import { describeError } from "../../base/errors.ts";
import { getTemporaryPath } from "../../base/temporary_name.ts";
import { CounterOffsets } from "../../observe/metrics/counter_offsets.ts";

/** The counter offsets of one epoch: the totals that earlier epochs have counted. */
export interface SavedCounterOffsets {
  /** The epoch to whose counters the offsets are added. */
  readonly epoch: number;
  readonly offsets: CounterOffsets;
}

/** The schema of the file's first line. The encoded counter offsets follow it. */
const headSchema = z.lazy(() => z.looseObject({ epoch: z.int().check(z.nonnegative()) }));

/**
 * The file `envoy_counters` in the state directory, which passes the counter offsets on to the next supervisor. It
 * exists only while Envoy's metrics are being scraped.
 */
export class CounterOffsetsFile {
  readonly #path: string;

  constructor(stateDir: string) {
    this.#path = join(stateDir, "envoy_counters");
  }

  /** Reads the counter offsets. Returns undefined if the file is missing or corrupt. */
  async read(): Promise<SavedCounterOffsets | undefined> {
    try {
      const bytes = await readBytes(this.#path);
      const end = bytes.indexOf(10);
      const { epoch } = headSchema.parse(JSON.parse(new TextDecoder().decode(bytes.subarray(0, end))));
      const offsets = CounterOffsets.decode(bytes.subarray(end + 1));
      return offsets === undefined ? undefined : { epoch, offsets };
    } catch {
      return undefined;
    }
  }

  /** Replaces the file atomically. Returns an error message, or undefined on success. */
  async write({ epoch, offsets }: SavedCounterOffsets): Promise<string | undefined> {
    const temporary = getTemporaryPath(this.#path);
    try {
      await Deno.writeTextFile(temporary, `${JSON.stringify({ epoch })}\n`, { mode: 0o600 });
      // Append instead of concatenating, to avoid copying the offsets (1.2 MB for 50,000 series).
      await Deno.writeFile(temporary, offsets.encode(), { append: true });
      await Deno.rename(temporary, this.#path);
      return undefined;
    } catch (error) {
      await Deno.remove(temporary).catch(() => {});
      return `write ${this.#path}: ${describeError(error)}`;
    }
  }

  async remove(): Promise<void> {
    await Deno.remove(this.#path).catch(() => {});
  }
}
