/**
 * Simulates the current bootstrap file and Envoy binary, which change through edits, binary pushes and rollbacks. Also
 * computes whether they pass preflight validation.
 *
 * @module
 */

import type { Effect } from "../../../lib/core/model/effect.ts";
import type { Plan } from "../../../lib/core/model/epoch.ts";
import type { WatchedFile } from "../../../lib/core/model/event.ts";
import type { Substitutes } from "../../../lib/core/model/probation.ts";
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

const storedBinaryPath = (digest: string): string => `/store/${digest}`;

export class SimulatedFiles {
  current: FileContents = {
    bootstrap: { digest: "b0", behaviour: "good", usable: true },
    binary: { digest: "x0", behaviour: "good", usable: true },
  };
  /** Digests of pushed binaries that were rolled back. */
  readonly rolledBack = new Set<string>();
  readonly #known = new Map<string, Content>([["b0", this.current.bootstrap], ["x0", this.current.binary]]);
  readonly #writes: (() => void)[] = [];
  #push: { readonly digest: string; readonly before: Content } | undefined;

  setFileContent(subject: WatchedFile, content: Content): void {
    this.#known.set(content.digest, content);
    this.current = { ...this.current, [subject]: content };
  }

  /** The digest of a pushed binary must start with `s`. */
  pushBinary(binary: Content): void {
    this.#push = { digest: binary.digest, before: this.current.binary };
    this.setFileContent("binary", binary);
  }

  /**
   * Queues an update of the symlinks that select the stored Envoy binary, to either keep or roll back a pushed binary.
   * Returns a function that performs the oldest queued update, so that updates happen in order, as in the real epochd.
   */
  queueBinarySymlinkUpdate(effect: Extract<Effect, { kind: "keep_links" | "undo_links" }>): () => void {
    const push = this.#push;
    this.#writes.push(() => {
      const isOpen = push !== undefined && push === this.#push;
      if (isOpen) this.#push = undefined;
      if (effect.kind === "keep_links") return;
      const { path, died } = effect;
      if (isOpen) {
        if (this.current.binary.digest !== push.digest || path === storedBinaryPath(push.digest)) return;
        this.setFileContent("binary", push.before);
        this.rolledBack.add(push.digest);
      }
      if (!isOpen && died !== undefined && storedBinaryPath(this.current.binary.digest) !== died) return;
      const serving = [...this.#known.values()].find(({ digest }) => storedBinaryPath(digest) === path);
      if (serving !== undefined) this.setFileContent("binary", serving);
    });
    return () => this.#writes.shift()?.();
  }

  /** Returns what a preflight reads: the current files, or their substitutes. */
  read({ snapshot, binary, insteadOf }: Substitutes): FileContents {
    const choose = (subject: WatchedFile, substitute: string | undefined): Content => {
      const [content, replaced] = [this.current[subject], insteadOf?.[subject]];
      const isReplaced = replaced === undefined || (content.usable && content.digest === replaced);
      if (substitute === undefined || !isReplaced) return content;
      return { digest: substitute, behaviour: this.#known.get(substitute)?.behaviour ?? "good", usable: true };
    };
    return { bootstrap: choose("bootstrap", snapshot), binary: choose("binary", binary?.digest) };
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
      ...(binary.digest.startsWith("s") && { isBinaryStored: true }),
      admin: { kind: "tcp", host: "127.0.0.1", port: 9901 },
    },
  };
}
