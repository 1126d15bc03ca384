/**
 * Types shared by all API route handlers.
 *
 * @module
 */

import type { TelemetrySource } from "../../observe/telemetry_source.ts";
import type { SupervisorFact } from "../../observe/log/supervisor_fact.ts";
import type { Binaries } from "../../runtime/binaries/binaries.ts";
import type { Configuration } from "../../runtime/configuration/configuration.ts";
import type { Control } from "../../runtime/control.ts";
import type { RevisionHistory } from "../../runtime/rollback/revision_history.ts";
import type { Rollback } from "../../runtime/rollback/rollback.ts";
import type { UpgradeControl } from "../../runtime/upgrade/upgrade_status.ts";
import type { Identify, Identity } from "../auth/client_identity.ts";
import type { HttpProblem } from "../../http/problem_json.ts";
import type { DenialLog } from "../auth/denial_log.ts";
import type { Quota } from "../auth/quota.ts";
import type { Query } from "../operations/parameters.ts";
import type { RouteLimits } from "../operations/route_limits.ts";

/** Per-request information that the listener passes to the router. */
export interface RequestBindings {
  readonly clientDisconnected: AbortSignal;
  readonly identify: Identify;
  readonly quota: Quota;
  /** Validates the Host header. Absent with TLS, where the server certificate already restricts the host names. */
  readonly checkHost?: (request: Request) => HttpProblem | undefined;
}

export interface Env {
  readonly Bindings: RequestBindings;
}

export interface ApiContext {
  readonly control: Control;
  readonly configuration: Configuration;
  readonly telemetry: TelemetrySource;
  readonly binaries: Binaries;
  readonly revisions: RevisionHistory;
  readonly rollback: Rollback;
  /** Resolves once what has happened so far is in the journals. */
  readonly flushJournal: () => Promise<void>;
  /** Absent if this supervisor cannot be upgraded. */
  readonly upgrade?: UpgradeControl;
  readonly limits: RouteLimits;
  readonly log: (fact: SupervisorFact) => void;
  readonly denials: DenialLog;
}

/** A request that has been validated against its operation. */
export interface ValidatedRequest {
  readonly request: Request;
  /** The `{name}` variable of the path, which is a service name. */
  readonly name: string;
  /** The `{epoch}` variable of the path, not yet validated. */
  readonly epoch: string;
  readonly query: Query;
  readonly body: unknown;
  readonly identity: Identity;
  readonly clientDisconnected: AbortSignal;
  readonly quota: Quota;
}

export type RouteHandler = (call: ValidatedRequest) => Response | Promise<Response>;
