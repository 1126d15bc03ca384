/**
 * The interface to the binary store, the directory that holds Envoy binaries by digest.
 *
 * @module
 */

import type { Refusal } from "../../core/model/refusal.ts";
import type { StoredBinary, Upload } from "./binaries.ts";

export type Executable = { readonly kind: "found"; readonly path: string } | {
  readonly kind: "refused";
  readonly refusal: Refusal;
};

export type ReceivedBinary =
  | {
    readonly kind: "received";
    readonly digest: string;
    /** Temporary path of the uploaded Envoy binary, which is not in the binary store yet. */
    readonly path: string;
    readonly discard: () => Promise<undefined>;
  }
  | { readonly kind: "refused"; readonly refusal: Refusal };

/**
 * The digests that the `current` and `previous` symlinks in the binary store point to. An absent digest means the Envoy
 * binary at `envoy_path`.
 */
export interface SymlinkTargets {
  readonly current?: string;
  readonly previous?: string;
}

/** A switch of the `current` symlink to `digest` that has not passed probation. */
export interface PendingSwitch {
  readonly digest?: string;
  readonly before: SymlinkTargets;
  /** The symlink targets of the last good binary. Set if the binary in `before` was still on probation. */
  readonly lastGood?: SymlinkTargets;
}

/** Returns the switch that is still pending after this one has been reverted, if any. */
export function getEarlierSwitch({ before, lastGood }: PendingSwitch): PendingSwitch | undefined {
  return lastGood && { digest: before.current, before: lastGood };
}

/** The binary store of one service. Methods resolve to an error message or a refusal on failure, and never reject. */
export interface BinaryStore {
  readonly directory: string;
  getBinaryPath(digest: string | undefined): string;
  getStoredDigest(path: string): string | undefined;
  verify(digest: string): Promise<Refusal | undefined>;
  receive(upload: Upload): Promise<ReceivedBinary>;
  /** Moves an upload into the store. Resolves to a refusal on failure. */
  add(received: Extract<ReceivedBinary, { kind: "received" }>, version: string): Promise<Refusal | undefined>;
  /**
   * Takes the lock that stops other supervisors from changing the store's `current` and `previous` symlinks. Resolves
   * to an error message on failure.
   */
  lock(): Promise<string | undefined>;
  unlock(): void;
  readSymlinkTargets(): Promise<SymlinkTargets>;
  switchTo(digest: string | undefined): Promise<PendingSwitch | Refusal>;
  /**
   * Restores the `current` and `previous` symlinks to their targets before the switch of binaries. Resolves to false,
   * changing nothing, if another tool has moved `current` since, and to an error message on failure.
   */
  revertSwitch(pendingSwitch: PendingSwitch): Promise<boolean | string>;
  /** Makes the pending switch to a new Envoy binary permanent, so that it is no longer rolled back automatically. */
  commitSwitch(): Promise<string | undefined>;
  /** Points the store's `current` symlink at the Envoy binary that is running from `path`. */
  pointCurrentAt(path: string): Promise<string | undefined>;
  list(runningPath: string | undefined): Promise<readonly StoredBinary[]>;
  prune(binariesInUse: readonly string[]): Promise<void>;
}
