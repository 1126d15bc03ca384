/**
 * Types for the probation of a change, and for rollbacks.
 *
 * @module
 */

import type { Plan } from "./epoch.ts";
import type { Refusal } from "./refusal.ts";
import type { Baseline, ErrorCheck } from "./traffic.ts";

/** How a probation ended. `unknown` means that there is evidence neither of a failure nor of success. */
export interface ProbationResult {
  readonly outcome: "passed" | "failed" | "unknown";
  /** One line, with the measured numbers if there are any. */
  readonly why: string;
  /** Set if the outcome is unknown only because another change or a stop came first. */
  readonly isCutShort?: true;
  /** Set if the outcome is unknown because requests get no response. Such a plan does not become the last good one. */
  readonly areClientsWaiting?: true;
}

/** The probation of the newest change. A finished one is kept for the status. */
export interface Probation {
  readonly epoch: number;
  readonly plan: Plan;
  /** Absent if no handoff of this supervisor started the epoch. */
  readonly handoff?: number;
  readonly requests: readonly string[];
  /** Set if a cold restart lies between the last good plan and this one, so that a rollback needs one too. */
  readonly needsColdRestart?: true;
  /** Set if the last good plan ran in the pod's other container: the digest of its bootstrap. */
  readonly handBackTo?: string;
  /** The traffic that the epoch is compared with. */
  readonly baseline?: Baseline;
  /** Why this plan failed an error check and kept serving. Its restarts inherit this until one passes or is forced. */
  readonly failedCheck?: string;
  readonly step:
    /** `errors` is absent if the change was forced. `isExtended` is set while the end waits for evidence. */
    | { readonly kind: "running"; readonly endsAtMs: number; readonly errors?: ErrorCheck; readonly isExtended?: true }
    /** The probation has failed, and the last good plan does not serve yet. */
    | { readonly kind: "rolling_back"; readonly why: string; readonly failedAtMs: number }
    /** `rollbackEpoch` is the epoch that has replaced the failed one. */
    | ProbationResult & { readonly kind: "ended"; readonly endedAtMs: number; readonly rollbackEpoch?: number };
}

/** Returns why the probation's plan counts as failed, or undefined if it does not. */
export function explainFailure({ step, failedCheck }: Probation): string | undefined {
  return step.kind === "rolling_back" || (step.kind === "ended" && step.outcome === "failed") ? step.why : failedCheck;
}

/** The rollback override of the bootstrap, in the form that owner.json has had since 0.3.0. */
export interface RolledBackFile {
  readonly path: string;
  readonly digest: string;
  readonly refusal: Refusal;
  /** The newest mark of that content's approval at the time of the rollback. */
  readonly mark?: string;
}

/** A request that the pod's other container take over again, which rolls back a takeover. */
export interface HandBackRequest {
  readonly source: "probation" | "rollback";
  /** The file name of the bootstrap snapshot to run. */
  readonly snapshot: string;
  /** The content of the bootstrap file that counts as rolled back afterwards. */
  readonly rolledBack?: RolledBackFile;
  /** Whether it needs a cold restart. owner.json has had this name for it since 0.3.0. */
  readonly drained?: boolean;
  readonly force?: boolean;
  /** Why the probation failed. */
  readonly why?: string;
}
