/**
 * `owner.json`, in which the serving supervisor publishes its admin address and settings for its successor. The file
 * does not prove that the supervisor is still running; only Envoy's sockets and admin interface do.
 *
 * @module
 */

import { join } from "node:path";
import { readText } from "../../base/content.ts";
import type { AdminAddress } from "../../core/model/epoch.ts";
import type { Owner } from "../../core/model/peer_observation.ts";
import { MAX_BASELINE_ENTRIES, SIGNALS } from "../../core/model/traffic.ts";
import { getTemporaryPath } from "../../base/temporary_name.ts";
import { describeError } from "../../base/errors.ts";
import * as z from "zod/mini";

// The schemas are built lazily, because most supervisors never read owner.json and each schema costs startup time and
// memory.
const addressSchema: z.ZodMiniType<AdminAddress> = z.lazy(() =>
  z.union([
    z.object({ kind: z.literal("tcp"), host: z.string(), port: z.int().check(z.minimum(1), z.maximum(65535)) }),
    z.object({ kind: z.literal("unix"), path: z.string().check(z.minLength(1)) }),
  ])
);

const slotName = z.enum(["a", "b"]);
const baseline = z.lazy(() => {
  const amount = z.int().check(z.nonnegative());
  const count = z.object({
    scope: z.string(),
    signal: z.enum(SIGNALS),
    listener: z.optional(z.string()),
    total: amount,
    failed: amount,
    durationMs: z.number().check(z.positive()),
    leastSuccessesPerSecond: z.number().check(z.nonnegative()),
  }).check(z.refine(({ total, failed }) => total > 0 && failed <= total));
  return z.object({
    counts: z.array(count).check(z.maxLength(MAX_BASELINE_ENTRIES)),
    listeners: z.array(z.object({ addresses: z.array(z.string()) })).check(z.maxLength(MAX_BASELINE_ENTRIES)),
  });
});

const rolledBackFile = z.lazy(() =>
  z.object({
    path: z.string(),
    digest: z.string(),
    refusal: z.object({ name: z.enum(["probation_failed", "rolled_back"]), detail: z.string() }),
    mark: z.optional(z.string()),
  })
);

const handBackRequest = z.lazy(() =>
  z.object({
    source: z.enum(["probation", "rollback"]),
    snapshot: z.string(),
    rolledBack: z.optional(rolledBackFile),
    drained: z.optional(z.boolean()),
    force: z.optional(z.boolean()),
    why: z.optional(z.string()),
  })
);

const rejectionRecord = z.lazy(() =>
  z.object({
    rejections: z.array(z.object({
      subscription: z.string(),
      acceptedAtMs: z.optional(z.number()),
      why: z.optional(z.string()),
      applied: z.optional(z.number()),
      suspects: z.optional(
        z.object({ names: z.array(z.string()), count: z.int(), versions: z.record(z.string(), z.string()) }),
      ),
    })),
    rejectedUpdates: z.number(),
  })
);

/** Schema of owner.json. Unknown fields are allowed, because a newer epochd may add some. */
const ownerSchema = z.lazy(() =>
  z.looseObject({
    epoch: z.int().check(z.nonnegative()),
    ready: z.boolean(),
    isStopping: z.optional(z.boolean()),
    admin: addressSchema,
    baseId: z.int().check(z.nonnegative()),
    concurrency: z.int().check(z.positive()),
    drainTimeMs: z.number().check(z.nonnegative()),
    uid: z.int(),
    bootId: z.string(),
    instance: z.string(),
    pod: z.string(),
    succeeds: z.optional(z.array(z.string())),
    version: z.string(),
    envoyVersion: z.string(),
    proof: z.optional(z.string()),
    xds: z.optional(rejectionRecord),
    slot: z.optional(z.object({
      name: slotName,
      settled: z.optional(slotName),
      bootstrap: z.string(),
      lastGood: z.optional(z.string()),
      rolledBack: z.optional(rolledBackFile),
      fallback: z.optional(z.string()),
      handBack: z.optional(handBackRequest),
      // Ignore traffic statistics that do not parse: another epochd version may use a different format.
      traffic: z.catch(z.optional(baseline), undefined),
    })),
  })
);

/**
 * Parses owner.json. Returns undefined if it does not match the schema.
 *
 * @throws {SyntaxError} If the text is not JSON.
 */
export function parseOwnerFile(text: string): Owner | undefined {
  const parsed = ownerSchema.safeParse(JSON.parse(text));
  return parsed.success ? parsed.data : undefined;
}

/**
 * Reads and atomically writes owner.json. `read` returns undefined for a missing or corrupt file, and `write` returns
 * an error message if it fails.
 */
export class OwnerFile {
  readonly #path: string;

  constructor(stateDir: string) {
    this.#path = join(stateDir, "owner.json");
  }

  async read(): Promise<Owner | undefined> {
    try {
      return parseOwnerFile(await readText(this.#path));
    } catch {
      return undefined;
    }
  }

  async write(owner: Owner): Promise<string | undefined> {
    const temporary = getTemporaryPath(this.#path);
    try {
      await Deno.writeTextFile(temporary, `${JSON.stringify(owner, null, 2)}\n`, { mode: 0o644 });
      await Deno.rename(temporary, this.#path);
      return undefined;
    } catch (error) {
      await Deno.remove(temporary).catch(() => {});
      return `cannot write ${this.#path}: ${describeError(error)}`;
    }
  }
}
