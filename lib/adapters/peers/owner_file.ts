// Owns: `owner.json`: what the serving supervisor tells its successor about itself. Must not: be trusted for life; sockets and
// admin prove that, this only says where to look and what to take over.

import { join } from "node:path";
import * as z from "zod/mini";
import { readText } from "../../base/content.ts";
import type { AdminAddress } from "../../core/model/epoch.ts";
import type { Owner } from "../../core/model/peer_observation.ts";
import { temporaryFor } from "../../base/temporary_name.ts";
import { reason } from "../../base/errors.ts";

// The schemas are lazy: most supervisors never read this file, and each schema costs their start time and memory.
export const addressSchema: z.ZodMiniType<AdminAddress> = z.lazy(() =>
  z.union([
    z.object({ kind: z.literal("tcp"), host: z.string(), port: z.int().check(z.minimum(1), z.maximum(65535)) }),
    z.object({ kind: z.literal("unix"), path: z.string().check(z.minLength(1)) }),
  ])
);

const slotName = z.enum(["a", "b"]);
const traffic = z.lazy(() => {
  const share = z.object({ all: z.number().check(z.nonnegative()), bad: z.number().check(z.nonnegative()) });
  return z.object({
    requests: share,
    upstreamRequests: share,
    handshakes: share,
    upstreamConnections: share,
    slowRequests: z.optional(z.extend(share, { boundMs: z.number() })),
    failedListeners: z.number(),
  });
});

/** Unknown fields pass: a newer supervisor may say more. */
const ownerSchema = z.lazy(() =>
  z.looseObject({
    epoch: z.int().check(z.nonnegative()),
    ready: z.boolean(),
    admin: addressSchema,
    baseId: z.int().check(z.nonnegative()),
    concurrency: z.int().check(z.positive()),
    drainTimeMs: z.number().check(z.nonnegative()),
    parentShutdownTimeMs: z.number().check(z.nonnegative()),
    gracePeriodMs: z.number().check(z.nonnegative()),
    uid: z.int(),
    bootId: z.string(),
    instance: z.string(),
    pod: z.string(),
    succeeds: z.optional(z.array(z.string())),
    standsInFor: z.optional(z.int().check(z.nonnegative())),
    endsNow: z.optional(z.boolean()),
    isPredecessorOverdue: z.optional(z.boolean()),
    version: z.string(),
    envoyVersion: z.string(),
    proof: z.optional(z.string()),
    slot: z.optional(z.object({
      name: slotName,
      settled: z.optional(slotName),
      bootstrap: z.string(),
      leaves: z.optional(z.boolean()),
      // Of another version of epochd it may be another one.
      traffic: z.catch(z.optional(traffic), undefined),
    })),
  })
);

/** Undefined for what is no owner's record. Throws where it is no JSON. */
export function parseOwner(text: string): Owner | undefined {
  const parsed = ownerSchema.safeParse(JSON.parse(text));
  return parsed.success ? parsed.data : undefined;
}

export class OwnerFile {
  readonly #path: string;

  constructor(stateDir: string) {
    this.#path = join(stateDir, "owner.json");
  }

  async read(): Promise<Owner | undefined> {
    try {
      return parseOwner(await readText(this.#path));
    } catch {
      return undefined;
    }
  }

  async write(owner: Owner): Promise<string | undefined> {
    const temporary = temporaryFor(this.#path);
    try {
      await Deno.writeTextFile(temporary, `${JSON.stringify(owner, null, 2)}\n`, { mode: 0o644 });
      await Deno.rename(temporary, this.#path);
      return undefined;
    } catch (error) {
      await Deno.remove(temporary).catch(() => {});
      return `write ${this.#path}: ${reason(error)}`;
    }
  }
}
