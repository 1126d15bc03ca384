/**
 * Simulates the current bootstrap file and Envoy binary, which change through edits, binary pushes and rollbacks. Also
 * computes whether they pass preflight validation.
 *
 * @module
 */

import type { Effect } from "../../../lib/core/model/effect.ts";
import type { Plan } from "../../../lib/core/model/epoch.ts";
import type { WatchedFile } from "../../../lib/core/model/event.ts";
import { type Refusal, refusal } from "../../../lib/core/model/refusal.ts";
import type { Behaviour } from "./envoys.ts";

export interface Content {
  readonly digest: string;
  readonly behaviour: Behaviour;
  readonly usable: boolean;
}

export type FileContents = Readonly<Record<WatchedFile, Content>>;

export type PreflightResult = { readonly kind: "passed"; readonly plan: Plan } | {
  readonly kind: "refused";
  readonly refusal: Refusal;
  readonly checkedDigests?: Pick<Plan, "bootstrapDigest" | "binaryDigest">;
};

const storedBinaryPath = (digest: string): string => `/slots/${digest}`;

export class SimulatedFiles {
  current: FileContents = {
    bootstrap: { digest: "b0", behaviour: "good", usable: true },
    binary: { digest: "x0", behaviour: "good", usable: true },
  };
  /** Digests of pushed binaries that were rolled back. */
  readonly rolledBack = new Set<string>();
  readonly #known = new Map<string, Content>([["b0", this.current.bootstrap], ["x0", this.current.binary]]);
  readonly #writes: (() => void)[] = [];
  #trial: { readonly digest: string; readonly before: Content } | undefined;

  setFileContent(subject: WatchedFile, content: Content): void {
    this.#known.set(content.digest, content);
    this.current = { ...this.current, [subject]: content };
  }

  pushBinary(binary: Content): void {
    this.#trial = { digest: binary.digest, before: this.current.binary };
    this.setFileContent("binary", binary);
  }

  /**
   * Queues an update of the symlinks that select the stored Envoy binary, to either keep or roll back a pushed binary.
   * Returns a function that performs the oldest queued update, so that updates happen in order, as in the real epochd.
   */
  queueBinarySymlinkUpdate(effect: Extract<Effect, { kind: "keep_links" | "undo_links" }>): () => void {
    const trial = this.#trial;
    this.#writes.push(() => {
      const isOpen = trial !== undefined && trial === this.#trial;
      if (isOpen) this.#trial = undefined;
      if (effect.kind === "keep_links") return;
      const { path, died } = effect;
      if (isOpen) {
        if (this.current.binary.digest !== trial.digest || path === storedBinaryPath(trial.digest)) return;
        this.setFileContent("binary", trial.before);
        this.rolledBack.add(trial.digest);
      }
      if (!isOpen && died !== undefined && storedBinaryPath(this.current.binary.digest) !== died) return;
      const serving = [...this.#known.values()].find(({ digest }) => storedBinaryPath(digest) === path);
      if (serving !== undefined) this.setFileContent("binary", serving);
    });
    return () => this.#writes.shift()?.();
  }

  envoyBehaviourFor({ bootstrapDigest, binaryDigest }: Plan): Behaviour {
    const [bootstrap, binary] = [bootstrapDigest, binaryDigest].map((one) => this.#known.get(one)?.behaviour ?? "good");
    return (bootstrap === "good" ? binary : bootstrap) ?? "good";
  }
}

export function simulatePreflight({ bootstrap, binary }: FileContents, depth: "first" | "full"): PreflightResult {
  const checkedDigests = { bootstrapDigest: bootstrap.digest, binaryDigest: binary.digest };
  const behaviours = [bootstrap.behaviour, binary.behaviour];
  if (!bootstrap.usable || !binary.usable || behaviours.includes("unreadable")) {
    return { kind: "refused", refusal: refusal("bootstrap_unreadable", "it is a directory") };
  }
  if (depth === "full" && behaviours.includes("refused")) {
    return { kind: "refused", refusal: refusal("bootstrap_invalid", "no such field: 'foo'"), checkedDigests };
  }
  return {
    kind: "passed",
    plan: {
      ...checkedDigests,
      key: `${bootstrap.digest}+${binary.digest}`,
      bootstrapPath: `/state/${bootstrap.digest}`,
      binaryPath: storedBinaryPath(binary.digest),
      admin: { kind: "tcp", host: "127.0.0.1", port: 9901 },
    },
  };
}
