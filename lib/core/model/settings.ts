import type { ServiceConfig } from "../../settings/service_config.ts";

/**
 * The settings that the core's decisions depend on. Durations are in milliseconds.
 *
 * Every setting in lib/settings/service_schema.ts, which documents them, appears here automatically in camel case.
 * Only the few that need converting are declared in this file.
 */
export interface Settings extends Omit<ServiceConfig, keyof ComputedSettings>, ComputedSettings {}

/** Constants, and values that lib/config/core_settings.ts computes from one or more settings. */
interface ComputedSettings {
  /** Upper limit of the debounce delay, for a file that keeps changing. */
  readonly debounceMaxMs: number;
  /** Interval at which the ready marker is rewritten. */
  readonly markerRefreshMs: number;
  /** Delay before the first retry of a failed handoff. It doubles with each further retry. */
  readonly retryBackoffMs: number;
  /** Maximum number of restarts in place within `crashWindowMs`. */
  readonly crashBudget: number;
  readonly crashWindowMs: number;
  /** By how much the share of failures may rise during a probation. 0.02 means two percentage points. */
  readonly maxErrorIncrease: number;
  /** Whether the supervisor exits or waits for SIGTERM after a peer has taken over. */
  readonly whenSuperseded: "wait" | "exit";
}

/** Whether this supervisor runs in a pod that Kubernetes replaces with another pod on the same node. */
export function isReplaceablePod({ crossPod, slot, whenSuperseded }: Settings): boolean {
  return crossPod && slot === undefined && whenSuperseded === "wait";
}
