/**
 * What the revision history and `epochd rollback` need from the services and the state directory.
 *
 * @module
 */

import type { Epoch, Plan } from "../../core/model/epoch.ts";
import type { Refusal } from "../../core/model/refusal.ts";
import type { ServiceConfig } from "../../settings/service_config.ts";
import type { Revision, RevisionBinary, ServiceRevision } from "./revision.ts";

/** Holds the revisions, newest first. Several supervisors may share it. Its methods never reject. */
export interface RevisionStore {
  read(): Promise<readonly Revision[]>;
  /**
   * Replaces the revisions with the result of `change`, unless that is its argument. If they cannot be written, keeps
   * them in memory and resolves to an error message.
   */
  update(change: (revisions: readonly Revision[]) => readonly Revision[]): Promise<string | undefined>;
}

/** One service's rollback that has passed all checks. */
export interface PreparedRollback {
  /** Requests the handoff, and resolves to its request id. */
  start(): Promise<string | Refusal>;
}

export interface RollbackServices {
  getServingEpoch(service: string): Epoch | undefined;
  getLastGoodPlan(service: string): Plan | undefined;
  /** Returns the SHA-256 of the binary with this `Plan.binaryDigest`. */
  hashBinary(service: string, digest: string): Promise<string>;
  /** Returns undefined if the snapshot is missing or damaged. */
  readSnapshot(service: string, snapshot: string): Promise<Uint8Array | undefined>;
  /** Finds a stored binary by a prefix of its digest. `installed` names the one at `envoy_path`. */
  findBinaryByName(service: string, name: string): Promise<RevisionBinary | Refusal>;
  /** Checks that a handoff to `target` with the settings `config` can succeed. Changes nothing. */
  prepareRollback(
    service: string,
    config: ServiceConfig,
    target: ServiceRevision,
    options: { readonly force: boolean; readonly drained: boolean },
  ): Promise<PreparedRollback | Refusal>;
}
