/**
 * Describes what a rollback changes in a service besides its settings.
 *
 * @module
 */

import type { PodSlot } from "../../core/model/pod_slot.ts";
import { getBootstrapDigest, type RevisionBinary, type ServiceRevision } from "./revision.ts";

/** Each field is absent if the rollback leaves that unchanged. */
export interface ServiceDifference {
  /** The SHA-256 of the two bootstraps. A dry run has either their unified `diff` or the reason why not. */
  readonly bootstrap?: { readonly from: string; readonly to: string } & BootstrapDiff;
  readonly binary?: { readonly from: RevisionBinary; readonly to: RevisionBinary };
  readonly slot?: { readonly from?: PodSlot; readonly to?: PodSlot };
}

export interface BootstrapDiff {
  readonly diff?: string;
  readonly whyNoDiff?: string;
}

/** Compares what a service runs with what it would run after a rollback. */
export function compareServiceRevisions(from: ServiceRevision, to: ServiceRevision): ServiceDifference {
  const bootstrap = { from: getBootstrapDigest(from), to: getBootstrapDigest(to) };
  return {
    bootstrap: bootstrap.from === bootstrap.to ? undefined : bootstrap,
    binary: from.binary.sha256 === to.binary.sha256 ? undefined : { from: from.binary, to: to.binary },
    slot: from.slot === to.slot ? undefined : { from: from.slot, to: to.slot },
  };
}
