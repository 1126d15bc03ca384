/**
 * Simulates what outlasts a supervisor: the bootstrap file and the Envoy binary, the store of their content, and the
 * journal. Also computes whether a plan passes its preflight.
 *
 * @module
 */

import type { PreflightRequest } from "../../../lib/core/model/effect.ts";
import type { Plan } from "../../../lib/core/model/epoch.ts";
import type { SavedPlans } from "../../../lib/core/model/desired.ts";
import {
  type Content,
  FILE_INPUTS,
  type Inputs,
  NO_CONTENT,
  type WatchedFile,
} from "../../../lib/core/model/inputs.ts";
import { type Refusal, refusal } from "../../../lib/core/model/refusal.ts";
import type { Behaviour } from "./envoys.ts";

export type PreflightResult =
  | { readonly kind: "passed"; readonly plan: Plan; readonly unavailable?: string }
  | { readonly kind: "refused"; readonly refusal: Refusal };

/** Returns `BOOTSTRAP+BINARY`. */
export function nameOf(plan: Inputs | undefined): string | undefined {
  return plan && `${plan.bootstrap}+${plan.binary}`;
}

export class SimulatedDisk {
  /** Every content that each file has had, oldest first. */
  readonly edits: Record<WatchedFile, string[]> = { bootstrap: ["b0"], binary: ["x0"] };
  journal: SavedPlans = { overrides: {} };
  /** The number of actions so far, which makes digests and request ids unique. */
  actions = 0;
  readonly #behaviours = new Map<string, Behaviour>();
  readonly #unusable = new Set<WatchedFile>();
  readonly #stored = { bootstrap: new Set<string>(), binary: new Set<string>() };
  readonly #collected = new Set<string>();

  define(digest: string, behaviour: Behaviour): void {
    this.#behaviours.set(digest, behaviour);
  }

  write(subject: WatchedFile, digest: string): void {
    this.edits[subject].push(digest);
    this.#unusable.delete(subject);
  }

  spoil(subject: WatchedFile): void {
    this.#unusable.add(subject);
  }

  /** Reads a file. A bootstrap is stored as it is read, and a binary only once it has served. */
  read(subject: WatchedFile): Content {
    if (this.#unusable.has(subject)) return { kind: "unusable", problem: "ENOENT" };
    const digest = this.edits[subject].at(-1)!;
    if (subject === "bootstrap") this.store(subject, digest);
    return { kind: "usable", digest };
  }

  store(subject: WatchedFile, digest: string): void {
    this.#stored[subject].add(digest);
    this.#collected.delete(digest);
  }

  /** Removes the stored content that neither the core nor the journal uses. */
  collect(subject: WatchedFile, inUse: readonly string[]): void {
    for (const digest of this.#stored[subject]) {
      if (inUse.includes(digest) || digest === this.journal.lastGood?.[subject]) continue;
      this.#stored[subject].delete(digest);
      this.#collected.add(digest);
    }
  }

  /** Returns the content of a plan that was stored, and has been collected since. */
  listCollected(plan: Inputs): readonly string[] {
    return FILE_INPUTS.filter((name) => this.#collected.has(plan[name]) && this.edits[name].at(-1) !== plan[name])
      .map((name) => plan[name]);
  }

  behaviourOf({ bootstrap, binary }: Inputs): Behaviour {
    return [bootstrap, binary].map((one) => this.#behaviours.get(one) ?? "good").find((one) => one !== "good") ??
      "good";
  }

  preflight({ plan: requested, depth, isExact }: PreflightRequest): PreflightResult {
    const unreadable = { kind: "refused", refusal: refusal("bootstrap_unreadable", "it is a directory") } as const;
    if (FILE_INPUTS.some((name) => requested[name] === NO_CONTENT)) return unreadable;
    const file = this.read("binary");
    const isGone = !this.#stored.binary.has(requested.binary) &&
      (file.kind !== "usable" || file.digest !== requested.binary);
    if (isGone && (isExact || file.kind !== "usable")) {
      return { kind: "refused", refusal: refusal("binary_missing", "it was replaced") };
    }
    const plan = isGone && file.kind === "usable" ? { ...requested, binary: file.digest } : requested;
    const behaviours = FILE_INPUTS.map((name) => this.#behaviours.get(plan[name]));
    if (behaviours.includes("unreadable")) return unreadable;
    if (depth === "full" && behaviours.includes("refused")) {
      return { kind: "refused", refusal: refusal("bootstrap_invalid", "no such field: 'foo'") };
    }
    const { bootstrap, binary, flags } = plan;
    const paths = { bootstrapPath: `/state/${bootstrap}`, binaryPath: `/store/${binary}` };
    const admin = { kind: "tcp", host: "127.0.0.1", port: 9901 } as const;
    return {
      kind: "passed",
      plan: { bootstrap, binary, flags, ...paths, admin, referencedFiles: "same" },
      unavailable: isGone ? "it was replaced" : undefined,
    };
  }
}
