/**
 * Status, outcomes and refusals of an upgrade of epochd itself.
 *
 * @module
 */

/** Reasons for refusing an upgrade. These names are part of the public API. */
export type UpgradeRefusalName =
  | "busy"
  | "configuration_refused"
  | "executable_fails"
  | "executable_missing"
  | "executable_not_executable"
  | "executable_wrong"
  | "not_cross_pod"
  | "not_serving"
  | "notify_socket_missing"
  | "preflight_refused"
  | "signature_invalid"
  | "signature_missing"
  | "spawn_failed"
  | "stays_when_superseded"
  | "stopping"
  | "would_restart_container";

export interface UpgradeRefusal {
  readonly name: UpgradeRefusalName;
  readonly detail: string;
}

export interface UpgradeStatus {
  /**
   * `starting`: the new supervisor is starting. `taken_over`: its epochs are serving. `failed`: this supervisor keeps
   * serving.
   */
  readonly phase: "starting" | "taken_over" | "failed";
  readonly executable: string;
  readonly version: string;
  readonly pid: number;
  /** The phase of each service, as the new supervisor reports it. */
  readonly services?: Readonly<Record<string, string>>;
  /** Why the upgrade failed. */
  readonly detail?: string;
}

/** Builds the outcome of a refused upgrade. */
export function refuseUpgrade(name: UpgradeRefusalName, detail: string): {
  readonly kind: "refused";
  readonly refusal: UpgradeRefusal;
} {
  return { kind: "refused", refusal: { name, detail } };
}

export type UpgradeOutcome =
  | { readonly kind: "started"; readonly executable: string; readonly version: string; readonly pid: number }
  /** Result of a dry run in which all checks passed. */
  | { readonly kind: "possible"; readonly executable: string; readonly version: string }
  | { readonly kind: "refused"; readonly refusal: UpgradeRefusal };

/** The interface through which the API starts and monitors an upgrade. */
export interface UpgradeControl {
  readonly status: UpgradeStatus | undefined;
  /** Path of this supervisor's executable, or "" if it is not a compiled epochd. */
  readonly runningExecutable: string;
  begin(executable: string, caller: string, dryRun: boolean): Promise<UpgradeOutcome>;
}
