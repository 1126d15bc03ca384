/**
 * The state of one service between two events. Anything derivable from it is computed in status/ rather than stored.
 *
 * @module
 */

import {
  type DesiredSlot,
  type HandingOver,
  type Joining,
  NO_DESIRED_SLOT,
  type StandingBy,
  type Superseded,
} from "./peer_phases.ts";
import type { CheckedPredecessor, ColdRestart, DrainingEpoch, Handoff, PendingHandBack, StartGoal } from "./envoys.ts";
import type { Child, Epoch, Exit, Identity, Plan } from "./epoch.ts";
import type { Health } from "./health.ts";
import type { GateState } from "./gate.ts";
import type { Connections, Inventory } from "./event.ts";
import type { ExitCode } from "./fact.ts";
import type { QueryCosts } from "./pacing.ts";
import type { Refusal } from "./refusal.ts";
import type { Probation } from "./probation.ts";
import type { TrafficHistory } from "./traffic.ts";
import type { Rejection } from "./xds.ts";
import type { DesiredState } from "./desired.ts";
import { type Inputs, mapInputs, NO_CONTENT } from "./inputs.ts";

/** A child between its spawn and the commit. */
export interface InitialisingChild {
  readonly kind: "initialising";
  readonly child: Child;
  /** Absent if no epoch accepts connections, so that the child is committed as soon as it is LIVE. */
  readonly predecessor?: CheckedPredecessor;
  /** The child's last /server_info response. It is LIVE while the child is being checked. */
  readonly lastResponse: Identity | undefined;
  /** Set from its first check on, even if it has stopped responding since. It may have accepted connections. */
  readonly liveAs?: Epoch;
  /**
   * When the LIVE timeout expired. The child fails only if a request sent after that time shows that it is still not
   * LIVE.
   */
  readonly deadlineAtMs: number | undefined;
}

/** A child that has been sent SIGTERM or SIGKILL. */
export interface EndingChild {
  readonly kind: "ending";
  readonly child: Child;
  readonly refusal: Refusal;
}

/** The steps of the `starting` phase. */
export type StartStep =
  /** Cross-pod only: acquire handoff.lock, because a peer may be starting a successor of the same parent. */
  | {
    readonly kind: "locking";
    readonly attempt: number;
    readonly sinceMs: number;
    readonly lockedAtMs: number | undefined;
  }
  | { readonly kind: "preflight"; readonly attempt: number; readonly beganAtMs: number }
  | InitialisingChild
  | EndingChild
  | { readonly kind: "repairing"; readonly attempt: number; readonly refusal: Refusal; readonly exit: Exit }
  /** The serving epoch died while a successor was being killed. Reap the successor, then repair the shared memory. */
  | { readonly kind: "clearing"; readonly attempt: number; readonly child: Child | undefined }
  /** The first epoch died. Run a full preflight to find a reason to report. */
  | { readonly kind: "diagnosing"; readonly attempt: number; readonly beganAtMs: number; readonly exit: Exit };

/** The handoff step after preflight, which waits until the serving epoch is connected to its control plane. */
export interface AwaitingControlPlane {
  readonly kind: "awaiting_control_plane";
  readonly attempt: number;
  readonly plan: Plan;
  readonly hasReportedWait: boolean;
  /** True while a failed shared memory repair is repeated. No child may start until it finishes. */
  readonly isRepairing: boolean;
}

/** The steps of the `replacing` phase. */
export type ReplaceStep =
  | { readonly kind: "preflight"; readonly attempt: number; readonly beganAtMs: number }
  /** Cold restart only: count the connections that will be closed. */
  | { readonly kind: "counting"; readonly attempt: number; readonly plan: Plan }
  | AwaitingControlPlane
  /** Terminate draining epochs until the cgroup has memory for the successor. */
  | {
    readonly kind: "freeing_memory";
    readonly sinceMs: number;
    readonly attempt: number;
    readonly plan: Plan;
    readonly before: Inventory | undefined;
  }
  /** Cross-pod only: acquire handoff.lock, then verify that no peer has started a successor. */
  | {
    readonly kind: "locking";
    readonly attempt: number;
    readonly plan: Plan;
    readonly before: Inventory | undefined;
    readonly lockedAtMs: number | undefined;
    /** True while clearing an INITIALIZING flag that a peer's dead child may have left. */
    readonly isRepairing: boolean;
  }
  | InitialisingChild & { readonly before: Inventory | undefined }
  | EndingChild
  | { readonly kind: "repairing"; readonly attempt: number; readonly refusal: Refusal };

/** The steps of the `stopping` phase. */
export type StopStep =
  | { readonly kind: "ending_child" }
  /** Cross-pod only: keep serving while a peer may take over. `reportedWaitMs` is the longest timeout logged so far. */
  | { readonly kind: "awaiting_successor"; readonly sinceMs: number; readonly reportedWaitMs: number }
  | { readonly kind: "pre_drain" }
  | { readonly kind: "draining"; readonly last: Connections | undefined; readonly quietPolls: number }
  /** Cross-pod only: check for a peer's successor once more before SIGTERM, under handoff.lock if it is available. */
  | { readonly kind: "verifying"; readonly lockedAtMs: number | undefined }
  | { readonly kind: "terminating" }
  /** The serving epoch has exited, and older ones are still draining. */
  | { readonly kind: "awaiting_draining_epochs" };

/**
 * What the service is doing. A phase holds the starting and serving Envoys; the draining ones are in `State.draining`.
 */
export type Phase =
  | { readonly kind: "idle" }
  | { readonly kind: "starting"; readonly goal: StartGoal; readonly step: StartStep }
  | { readonly kind: "pausing"; readonly goal: StartGoal }
  | Serving
  | Replacing
  | Stopping
  | Joining
  | HandingOver
  | Superseded
  | StandingBy
  | { readonly kind: "ended"; readonly exitCode: ExitCode; readonly reason: string };

/** The phase in which one epoch serves. Older ones may still be draining. */
export interface Serving {
  readonly kind: "serving";
  readonly epoch: Epoch;
  /** The predecessor's loaded resources, kept until the first poll of this epoch's. */
  readonly compare: Inventory | undefined;
}

/** The phase of a handoff, in which `from` serves while its successor is checked and started. */
export interface Replacing {
  readonly kind: "replacing";
  readonly from: Epoch;
  readonly handoff: Handoff;
  readonly step: ReplaceStep;
}

/** The phase of a shutdown. `times` counts the stop requests, and is 0 if the service stops by itself. */
export interface Stopping {
  readonly kind: "stopping";
  readonly exitCode: ExitCode;
  readonly reason: string;
  /** Number of stop signals received. 0 if the stop has another cause. */
  readonly times: number;
  /** A child that is not LIVE. It is killed first. */
  readonly child: Child | undefined;
  readonly newest: Epoch | undefined;
  /**
   * What follows instead of exiting once the last Envoy is gone: a cold restart, or standby while the pod's other
   * container serves.
   */
  readonly after?: ColdRestart | "stand_by";
  /** True while a dead child's INITIALIZING flag is being cleared, during which handoff.lock is held. */
  readonly isRepairing?: boolean;
  readonly step: StopStep;
}

/** The complete state of one service between two events. */
export interface State extends DesiredState, ProbationState, DrainState, RecoveryState, ServingState, PeerState {
  readonly phase: Phase;
  /**
   * The last attempt id and (`handoffs`) the last handoff id. An attempt id identifies one spawn or request, and is
   * never reused.
   */
  readonly attempts: number;
  readonly handoffs: number;
  /** The number of handoffs that were refused before a successor was spawned. */
  readonly refusals: number;
  readonly queryCosts: QueryCosts;
  /** Undefined unless `gate_approved` is set. */
  readonly gate?: GateState;
}

/** Owned by probation/: the probation of the newest change, and what a rollback needs. */
export interface ProbationState {
  /** The newest plan whose probation is over and did not fail, or else the first one. Undefined until an epoch serves. */
  readonly lastGood?: Inputs;
  readonly probation?: Probation;
  readonly handBack?: PendingHandBack;
  /** The serving epoch's recent traffic, with which its successor's is compared. */
  readonly traffic?: TrafficHistory;
}

/** Owned by drain/: the Envoys that no longer serve. */
export interface DrainState {
  /** The draining epochs, newest first. */
  readonly draining: readonly DrainingEpoch[];
  /** When a shutdown terminates the draining epochs that it waits for. */
  readonly stopDrainsAtMs?: number;
  /** True if the last poll of the draining epochs found no memory for another Envoy. */
  readonly isMemoryShort: boolean;
  /** The Envoy whose predecessor has died while it read their UDP sockets. A recovery handoff follows if it serves. */
  readonly unreadUdpAttempt?: number;
  /** Whether the newest Envoy had UDP listeners when it was last queried. Undefined if that is unknown. */
  readonly hasUdpListeners?: boolean;
}

/** Owned by lifecycle/: what the next start after a crash needs. */
export interface RecoveryState {
  /** The times of recent restarts after a crash, for the crash budget. */
  readonly crashesAtMs: readonly number[];
  /** How many times the serving epoch has been restarted while older ones were draining. */
  readonly revivals: number;
  /** The epoch whose static listen sockets this supervisor holds copies of. They outlive it by a few seconds. */
  readonly keptSocketsOf?: number;
  /**
   * True if the last shared memory repair failed. INITIALIZING may then still be set, which would make the next child
   * exit.
   */
  readonly needsSegmentRepair: boolean;
}

/** Owned by envoys/, serving/ and status/: what is known about the serving epoch. */
export interface ServingState {
  /** The serving epoch's listeners, clusters and xDS subscriptions at the last poll. */
  readonly inventory?: KnownInventory;
  /** Whether the serving epoch accepts connections, according to its sockets and admin endpoint. */
  readonly listenerHealth?: ListenerHealth;
  readonly health?: Health;
  readonly reopenWanted: boolean;
  readonly markerProblem?: string;
}

/** Owned by coordination/ and peers/: the relation to other supervisors. */
export interface PeerState {
  /** True while this supervisor holds handoff.lock. */
  readonly handoffLock: boolean;
  readonly publishProblem?: string;
  /** This pod's last serving epoch, while it takes over again from the stopping pod that had replaced it. */
  readonly resumedEpoch?: Epoch;
  readonly desiredSlot: DesiredSlot;
}

/** The last polled listeners, clusters and xDS subscriptions of the epoch identified by `attempt`. */
export interface KnownInventory {
  readonly attempt: number;
  readonly last: Inventory;
  /** When the epoch's control plane connection last changed state. */
  readonly controlPlaneSinceMs: number;
  readonly rejections: readonly Rejection[];
}

/** Whether the epoch identified by `attempt` accepts connections. */
export interface ListenerHealth {
  readonly attempt: number;
  /**
   * With xDS listeners: `unasked` until the first query after LIVE, and `awaited` until the control plane sends one.
   */
  readonly listeners: "there" | "unasked" | "awaited";
  /**
   * True once the epoch has had a listening socket. An epoch that never had one is not reported as having closed it.
   */
  readonly hasListened: boolean;
  /** The number of consecutive checks that found no listening socket, or a lost socket file. */
  readonly misses: number;
  /** See `Vitals`. Absent if the epoch has closed all listeners. */
  readonly lostSocketFile?: string;
  readonly hasFailedHealth: boolean;
}

/** The state before the `start` event. */
export const initialState: State = {
  phase: { kind: "idle" },
  attempts: 0,
  handoffs: 0,
  refusals: 0,
  queryCosts: {},
  accepted: mapInputs(() => NO_CONTENT),
  overrides: {},
  observed: {},
  seenChangedAtMs: 0,
  changedFiles: {},
  watch: {},
  requests: [],
  notBeforeMs: 0,
  crashesAtMs: [],
  revivals: 0,
  draining: [],
  isMemoryShort: false,
  needsSegmentRepair: false,
  handoffLock: false,
  reopenWanted: false,
  desiredSlot: NO_DESIRED_SLOT,
};
