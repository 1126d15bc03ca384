/**
 * Result types of a request to change the configuration.
 *
 * @module
 */

import type { WaitingStatus } from "../../core/status/status.ts";
import type { SerializedValue } from "../fields/serialize.ts";
import type { ChangeImpact, FieldChange, ServiceAction } from "./lifecycle.ts";
import type { Problem } from "./problem.ts";

/** What caused a configuration change. */
export type ConfigSource =
  | "signal"
  | "file"
  | "reload"
  | "put"
  | "patch"
  | "rollback";

/** Why a configuration change was refused. These names are part of the API, like the core's refusal names. */
export type ConfigRefusalName =
  | "config_file_changed"
  | "config_invalid"
  | "config_no_file"
  | "config_read_only"
  | "etag_differs"
  | "history_unknown"
  | "not_synced"
  | "preflight_failed"
  | "rollback_not_now"
  | "service_leaving"
  | "static_parameter"
  | "stopping"
  | "unknown_service";

/** A requested change to a setting that cannot change while epochd runs. */
export interface StaticField {
  readonly field: string;
  readonly running?: SerializedValue;
  readonly asked?: SerializedValue;
  readonly why: string;
  readonly remedy: string;
}

export interface ConfigRefusal {
  readonly name: ConfigRefusalName;
  /** A one-line message with the setting, its value and the remedy. */
  readonly detail: string;
  readonly problems?: readonly Problem[];
  readonly fields?: readonly StaticField[];
  readonly service?: string;
  /** The error code of the failed preflight check, such as `binary_missing`. Only set if preflight failed. */
  readonly refusal?: string;
}

export interface ServiceOutcome {
  readonly action: ServiceAction;
  /** The request ID of the hot restart that the change triggered, if any. Events about that restart carry it. */
  readonly request?: string;
  /** Why the hot restart is queued. Undefined if it has started. */
  readonly waiting?: WaitingStatus;
  /** The number of open connections on the epoch that would be replaced or stopped. Set only in a dry run. */
  readonly connections?: number;
}

export interface ChangeDone {
  readonly kind: "done";
  readonly dryRun: boolean;
  readonly verdict: Exclude<ChangeImpact, "refused">;
  readonly changes: readonly FieldChange[];
  readonly services: Readonly<Record<string, ServiceOutcome>>;
  /** Digest of the resulting configuration, used as its ETag. */
  readonly digest: string;
  /** Whether epochd.yaml now matches the running configuration. */
  readonly persisted: boolean;
}

export interface ChangeRefused {
  readonly kind: "refused";
  readonly refusal: ConfigRefusal;
}

export type ChangeOutcome = ChangeDone | ChangeRefused;

/** Builds the outcome of a refused configuration change. */
export function buildRefusedChangeOutcome(
  name: ConfigRefusalName,
  detail: string,
  more: Omit<ConfigRefusal, "name" | "detail"> = {},
): ChangeRefused {
  return { kind: "refused", refusal: { name, detail, ...more } };
}
