/**
 * The status of a service as the API returns it. view.ts derives it from the state. All durations are in milliseconds.
 *
 * @module
 */

import type { ProbationResult } from "../model/probation.ts";
import type { Refusal } from "../model/refusal.ts";
import type { Role } from "../model/fact.ts";
import type { SyncStatus } from "../desired/sync.ts";
import type { TriggerSource, WaitReason, WatchMode } from "../model/desired.ts";

/** The status of one running Envoy process. */
export interface EpochStatus {
  readonly epoch: number;
  readonly attempt: number;
  readonly role: Role;
  readonly pid?: number;
  /** The Envoy version, for example `1.40.0`. Absent until LIVE. */
  readonly version?: string;
  readonly bootstrapDigest: string;
  readonly binaryDigest: string;
  readonly admin: string;
  readonly ageMs: number;
  readonly liveForMs?: number;
}

/** The status of one draining epoch, whichever supervisor started it. */
export interface DrainingStatus {
  readonly epoch: number;
  /** Absent if another supervisor started it. */
  readonly pid?: number;
  readonly drainingForMs: number;
  /** The time until it is terminated, even if it still has connections. */
  readonly endsInMs: number;
  /** Absent, like the next two fields, before the first poll and while the epoch does not respond. */
  readonly connections?: number;
  /** The connections that are not idle HTTP connections. After `drain_time`, only these keep the epoch running. */
  readonly busyConnections?: number;
  /** The heap memory that Envoy has allocated. */
  readonly memoryBytes?: number;
  /** Set if the epoch runs until its deadline even when it is empty, because its successor shares its UDP sockets. */
  readonly sharesUdp?: true;
  /** Set for a successor that failed its check. A later epoch may have the same number. */
  readonly isAborted?: true;
  /** Set once this supervisor has decided to terminate it. */
  readonly isTerminating?: true;
}

/** The queued change. */
export interface WaitingStatus {
  readonly sources: readonly TriggerSource[];
  readonly forMs: number;
  /** Why the triggers wait. Absent if no epoch is serving yet. */
  readonly reason?: WaitReason;
  /** The longest remaining wait, if it is known. */
  readonly startsInMs?: number;
  /** The handoff in progress, or (`epoch`) the draining epoch, that the triggers wait for. */
  readonly handoff?: number;
  readonly epoch?: number;
  /** The refusal that the handoff will get unless the content changes first. */
  readonly refusal?: Refusal;
}

/** The probation of the newest change. */
export interface ProbationStatus {
  readonly epoch: number;
  /** Absent if no handoff of this supervisor started the epoch. */
  readonly handoff?: number;
  readonly outcome: "running" | ProbationResult["outcome"];
  /** Present while it is running. */
  readonly endsInMs?: number;
  /** One line that explains the outcome, and (`agoMs`) the time since the end. */
  readonly why?: string;
  readonly agoMs?: number;
  /** The automatic rollback of a failed change. Absent if there is none, or it did not succeed. */
  readonly rollback?: { readonly kind: "pending" } | { readonly kind: "done"; readonly epoch: number };
}

/** The status of one service at one moment. */
export interface ServiceStatus {
  readonly phase:
    | "idle"
    | "starting"
    | "serving"
    | "replacing"
    | "pausing"
    | "stopping"
    | "joining"
    | "handing_over"
    | "superseded"
    | "standing_by"
    | "ended";
  /** The step within the phase, for example `preflight`, `initialising` or `draining`. */
  readonly step?: string;
  readonly ready: boolean;
  /** Why the service is not Ready, or a problem that it has despite being Ready. */
  readonly note?: string;
  /** Set while the serving epoch's admin does not respond. Its workers may still serve. */
  readonly isAdminSilent?: true;
  /** Set if the serving epoch has left some or all connections waiting for `watchdog`. */
  readonly isStalled?: true;
  readonly epochs: readonly EpochStatus[];
  /** The draining epochs, newest first. Those of this supervisor are also in `epochs`. */
  readonly draining: readonly DrainingStatus[];
  /** Set if the serving Envoy accepts POST /runtime_modify. */
  readonly hasAdminLayer?: true;
  /** Says which connections a handoff would cut if it were committed now, and which setting avoids that. */
  readonly nextHandoffCuts?: string;
  /** Set if Envoy has UDP listeners, so that only one epoch can drain at a time. */
  readonly hasUdpListeners?: true;
  /** Absent before the first change, and after `epochd rollback`. */
  readonly probation?: ProbationStatus;
  /** The resources that the serving epoch has loaded. Absent before the first query. */
  readonly loaded?: {
    readonly listeners: number;
    /** Absent if a `stats_matcher` hides the number. */
    readonly clusters?: number;
    /** Whether the gRPC control plane is connected, and for how long it has been in that state. */
    readonly controlPlane?: { readonly connected: boolean; readonly forMs: number };
    /** The xDS subscriptions whose last update Envoy rejected. */
    readonly rejected: readonly string[];
  };
  /** The number of handoffs since this supervisor started, not counting those in `refusals`. */
  readonly handoffs: number;
  /** The number of handoffs that were refused before a successor was spawned. */
  readonly refusals: number;
  /** Set while a watched file has changed and its `debounce` has not elapsed. */
  readonly isDebouncing?: true;
  readonly waiting?: WaitingStatus;
  /** Absent while a peer decides what runs, as on standby. */
  readonly sync?: SyncStatus;
  /** The details of `sync`: the inputs that are rolled back, and the last failure. A standby has its takeover's. */
  readonly refused: readonly {
    readonly refusal: Refusal;
    readonly bootstrapDigest?: string;
    readonly binaryDigest?: string;
    /** The path of the file, or the names of the settings, that were rolled back and so differ from what runs. */
    readonly rolledBackFile?: string;
    /** The id of the gate's approval for this change, if the approval had one. */
    readonly mark?: string;
    /** Absent for a rolled-back file, because the rollback may be older than this supervisor. */
    readonly agoMs?: number;
    /** The time until the next attempt, if one is scheduled. */
    readonly retryInMs?: number;
    /** Set if this was refused at the start, so that another plan was started instead. */
    readonly isAtStart?: true;
  }[];
  readonly watch: readonly {
    readonly subject: "bootstrap" | "binary";
    readonly mode: WatchMode;
    readonly content: string;
  }[];
  readonly exitCode?: number;
}

/** Whether this is a pod's standby container whose check is still running or has found that it can take over. */
export function isHealthyStandby({ phase, step }: ServiceStatus): boolean {
  return phase === "standing_by" && step !== "unable" && step !== "unknown";
}
