// Owns: what API and command line may ask of a running supervisor. Must not: know HTTP.

import type { ServiceStatus } from "../core/status/status.ts";
import type { Refusal } from "../core/model/refusal.ts";
import type { TriggerSource } from "../core/model/event.ts";
import type { ConfigSummary } from "./configuration/config_summary.ts";
import type { ConnectionCount } from "../observe/observed.ts";
import type { Observer, RecordedFact } from "../observe/record.ts";
import type { UpgradeStatus } from "./upgrade/upgrade_status.ts";

export interface SupervisorStatus {
  readonly version: string;
  readonly pid: number;
  /** Unix milliseconds. */
  readonly startedAtMs: number;
  readonly stopping: boolean;
  /** Absent where none is kept. */
  readonly config?: ConfigSummary;
  readonly services: Readonly<Record<string, ServiceStatus>>;
  /** By service, where they were asked for and Envoy answered. */
  readonly connections?: Readonly<Record<string, ConnectionCount>>;
  /** The file that this supervisor runs; absent where it runs from source. */
  readonly executable?: string;
  /** The last change of epochd itself that was begun here. */
  readonly upgrade?: UpgradeStatus;
}

/** `force`: although the control plane is away. `drained`: without a handoff, see DrainedRestart. `gated`: when the gate of the fleet is open. */
export interface RestartOptions {
  readonly force: boolean;
  readonly drained?: boolean;
  readonly gated?: boolean;
  /** Serve in this slot of the pod instead of the other one. */
  readonly takeover?: boolean;
}

export interface Control {
  status(): SupervisorStatus;
  /** Asks for a new epoch; the answer names the request, which facts carry in `requests`. */
  trigger(
    service: string,
    source: TriggerSource,
    options: RestartOptions,
  ): { readonly request: string } | undefined;
  /** Ends what drains, with the connections that it holds: this epoch, or why not. Undefined: there is no such service. */
  finishDrain(service: string): { readonly epoch: number } | { readonly refusal: Refusal } | undefined;
  /** Gives back the place that this node holds in its fleet. False: there is no such service. */
  releasePlace(service: string): boolean;
  /** Past records still held (a bounded ring) with `seq` greater than `afterSeq`, then every new one; the result ends it. */
  subscribe(observer: Observer, afterSeq?: number): () => void;
  recent(): readonly RecordedFact[];
}
