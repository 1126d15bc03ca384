/**
 * What the revision history and `epochd rollback` need from the services.
 *
 * @module
 */

import type { Inputs } from "../../core/model/inputs.ts";
import type { Refusal } from "../../core/model/refusal.ts";
import type { RequestOptions } from "../../core/model/desired.ts";
import type { RevisionBinary, ServiceRevision } from "./revision.ts";
import type { RunningServices } from "../configuration/running_services.ts";
import { Service } from "../service/service.ts";

export interface RollbackServices extends Pick<RunningServices, "request" | "countActiveConnections"> {
  /** Returns undefined if there is no such service. */
  getService(name: string): Pick<Service, "state" | "settings" | "newest"> | undefined;
  /** Returns the SHA-256 of the binary with this digest. */
  hashBinary(service: string, digest: string): Promise<string>;
  /** Returns undefined if the snapshot is missing or damaged. */
  readBootstrap(service: string, digest: string): Promise<Uint8Array | undefined>;
  /** Finds a stored binary by a prefix of its digest. `installed` names the one at `envoy_path`. */
  findBinaryByName(service: string, name: string): Promise<RevisionBinary | Refusal>;
  /** Runs the preflight of a handoff to `target`, and returns its plan. Changes nothing. */
  checkRollback(service: string, target: ServiceRevision, options: RequestOptions): Promise<Inputs | Refusal>;
}
