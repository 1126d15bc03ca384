// Owns: `envoy_counters` in the state directory: what earlier epochs have counted, for the supervisor that comes next. It is there as long as
// Envoy's metrics are asked for. Must not: be older than the epoch that it names.

import { join } from "node:path";
import * as z from "zod/mini";
import { readBytes } from "../../base/content.ts";
import type { AdminAddress } from "../../core/model/epoch.ts";
import { reason } from "../../base/errors.ts";
import { temporaryFor } from "../../base/temporary_name.ts";
import { Sums } from "../../observe/metrics/sums.ts";
import { addressSchema } from "../peers/owner_file.ts";

export interface KeptSums {
  /** To whose counters they are added. */
  readonly epoch: number;
  readonly admin: AdminAddress;
  readonly sums: Sums;
}

/** The first line; the sums follow as `Sums` encodes them. */
const headSchema = z.lazy(() => z.looseObject({ epoch: z.int().check(z.nonnegative()), admin: addressSchema }));

export class SumsFile {
  readonly #path: string;

  constructor(stateDir: string) {
    this.#path = join(stateDir, "envoy_counters");
  }

  /** Undefined where there is none, or one that can't be used. */
  async read(): Promise<KeptSums | undefined> {
    try {
      const bytes = await readBytes(this.#path);
      const end = bytes.indexOf(10);
      const { epoch, admin } = headSchema.parse(JSON.parse(new TextDecoder().decode(bytes.subarray(0, end))));
      const sums = Sums.decode(bytes.subarray(end + 1));
      return sums === undefined ? undefined : { epoch, admin, sums };
    } catch {
      return undefined;
    }
  }

  /** Resolves to the problem, or undefined. */
  async write({ epoch, admin, sums }: KeptSums): Promise<string | undefined> {
    const temporary = temporaryFor(this.#path);
    try {
      await Deno.writeTextFile(temporary, `${JSON.stringify({ epoch, admin })}\n`, { mode: 0o600 });
      // Of 50,000 series 1.2 MB: held once.
      await Deno.writeFile(temporary, sums.encode(), { append: true });
      await Deno.rename(temporary, this.#path);
      return undefined;
    } catch (error) {
      await Deno.remove(temporary).catch(() => {});
      return `write ${this.#path}: ${reason(error)}`;
    }
  }

  async remove(): Promise<void> {
    await Deno.remove(this.#path).catch(() => {});
  }
}
