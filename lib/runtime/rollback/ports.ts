/**
 * What the revision history and `epochd rollback` need from the services.
 *
 * @module
 */

import type { Epoch, Plan } from "../../core/model/epoch.ts";
import type { Refusal } from "../../core/model/refusal.ts";
import type { ServiceConfig } from "../../settings/service_config.ts";
import type { RevisionBinary, ServiceRevision } from "./revision.ts";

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
    options: { readonly force: boolean; readonly cold: boolean },
  ): Promise<PreparedRollback | Refusal>;
}
