/**
 * Facts: what the core reports about a step. Logs, metrics, the handoff history and the event stream are all derived
 * from them. Their log messages are in lib/observe/log.
 *
 * @module
 */

import type { Exit } from "./epoch.ts";
import type { ValidationShortcut } from "./event.ts";
import type { PodSlot } from "./pod_slot.ts";
import type { ProbationResult } from "./probation.ts";
import type { Refusal } from "./refusal.ts";
import type { CutReason } from "./draining.ts";
import type { WatchedFile } from "./inputs.ts";
import type { TriggerSource, WaitReason, WatchMode } from "./desired.ts";

/**
 * An Envoy's role. A `child` is not committed yet, and the `newest` epoch is serving. A `predecessor` is draining, and
 * so is an `aborted` successor.
 */
export type Role = "child" | "newest" | "predecessor" | "aborted";

/** Something that the core reports. Its `kind` is the event name in logs, metrics and the event stream. */
export type Fact =
  | { readonly kind: "trigger_accepted"; readonly source: TriggerSource; readonly requests: readonly string[] }
  | {
    readonly kind: "trigger_coalesced";
    readonly source: TriggerSource;
    readonly requests: readonly string[];
    readonly waiting: number;
    /** Set if the requests have joined this handoff, which already applies the same files. */
    readonly handoff?: number;
  }
  /** The desired plan has failed at a start, so the last good one is tried. */
  | { readonly kind: "last_good_started"; readonly refusal: Refusal }
  /** The previous supervisor has died before a pushed binary finished its probation. */
  | { readonly kind: "push_undone"; readonly binaryDigest: string }
  /** The desired content is gone or does not start, so its file is used as it is now. */
  | { readonly kind: "content_unavailable"; readonly problem: string }
  /** A rollback needed no handoff of its own, because `epoch` already runs its plan. */
  | { readonly kind: "request_fulfilled"; readonly requests: readonly string[]; readonly epoch: number }
  | {
    readonly kind: "trigger_deferred";
    /** See `ServiceStatus.nextHandoffCuts`. */
    readonly cuts?: string;
    readonly reason: WaitReason;
    readonly waitMs?: number;
  }
  /** A bootstrap is not accepted, because the approval file does not list it or is unusable. */
  | { readonly kind: "gate_closed"; readonly why: string; readonly isFileUsable: boolean }
  | {
    readonly kind: "trigger_dropped";
    readonly source: TriggerSource;
    readonly requests: readonly string[];
    readonly refusal: Refusal;
  }
  /** A restart keeps the content that serves, because the file's was rolled back. */
  | { readonly kind: "rolled_back_file_ignored"; readonly path: string; readonly requests: readonly string[] }
  | { readonly kind: "content_changed"; readonly subject: WatchedFile; readonly digest: string }
  | { readonly kind: "content_unusable"; readonly subject: WatchedFile; readonly problem: string }
  | { readonly kind: "content_restored"; readonly subject: WatchedFile; readonly digest: string }
  | {
    readonly kind: "referenced_file_changed";
    readonly path: string;
    readonly isWatched: boolean;
    readonly problem?: string;
  }
  | {
    readonly kind: "watch_changed";
    readonly subject: WatchedFile;
    readonly mode: WatchMode;
    readonly why: string;
  }
  | { readonly kind: "start_began"; readonly epoch: number; readonly cause: StartCause }
  | {
    readonly kind: "handoff_began";
    /** See `ServiceStatus.nextHandoffCuts`. */
    readonly cuts?: string;
    readonly handoff: number;
    readonly from: number;
    readonly to: number;
    readonly source: TriggerSource;
    readonly requests: readonly string[];
    /** The container that takes over, if this is a handoff between the pod's two Envoy containers. */
    readonly slot?: PodSlot;
    /** Why the probation failed in the other container, if this handoff rolls its takeover back. */
    readonly why?: string;
  }
  /** The pod's other container is asked to take over from `epoch`. The usual outcome facts of a handoff follow. */
  | {
    readonly kind: "hand_back_requested";
    readonly handoff: number;
    readonly epoch: number;
    readonly source: TriggerSource;
    readonly requests: readonly string[];
  }
  | {
    readonly kind: "preflight_passed";
    readonly cached: boolean;
    /** Why validation was skipped, if `cached` is true. */
    readonly known?: ValidationShortcut;
    /** Why file-based xDS resources were not checked completely. */
    readonly filesUnchecked?: string;
    readonly tookMs: number;
    readonly bootstrapDigest: string;
    readonly binaryDigest: string;
  }
  | { readonly kind: "preflight_refused"; readonly refusal: Refusal; readonly tookMs: number }
  | { readonly kind: "control_plane_awaited"; readonly epoch: number; readonly timeoutMs: number }
  /** A peer's epoch has rejected an xDS update, so this supervisor does not take over from it yet. */
  | { readonly kind: "join_deferred"; readonly refusal: Refusal; readonly timeoutMs: number }
  | { readonly kind: "epoch_spawned"; readonly epoch: number; readonly attempt: number; readonly pid: number }
  | { readonly kind: "epoch_progress"; readonly epoch: number; readonly state: string; readonly tookMs: number }
  | {
    readonly kind: "epoch_live";
    readonly epoch: number;
    readonly pid: number;
    readonly version: string;
    readonly tookMs: number;
  }
  | {
    readonly kind: "epoch_exited";
    readonly epoch: number;
    readonly attempt: number;
    readonly pid?: number;
    readonly exit: Exit;
    readonly role: Role;
    readonly livedMs: number;
  }
  | {
    readonly kind: "epoch_ending";
    readonly epoch: number;
    readonly pid?: number;
    readonly signal: "SIGTERM" | "SIGKILL";
    readonly role: Role;
  }
  /** A cold restart began: the serving epoch drains and exits, then epoch 0 of the new plan starts. */
  | {
    readonly kind: "cold_restart";
    readonly handoff: number;
    readonly epoch: number;
    readonly connections: number | undefined;
    readonly timeoutMs: number;
    readonly requests: readonly string[];
  }
  /**
   * The successor is LIVE, `tookMs` after the handoff began. The predecessor now drains, unless `isCold` is set.
   */
  | {
    readonly kind: "handoff_live";
    /** See `ServiceStatus.nextHandoffCuts`. */
    readonly cuts?: string;
    readonly handoff: number;
    readonly from: number;
    readonly to: number;
    readonly requests: readonly string[];
    readonly tookMs: number;
    readonly isCold?: true;
    /** The length of the probation, if the epoch has one. A `probation_ended` fact then follows. */
    readonly probationMs?: number;
  }
  /** The predecessor has exited. */
  | {
    readonly kind: "handoff_done";
    readonly handoff: number;
    readonly from: number;
    readonly to: number;
    readonly requests: readonly string[];
    readonly drainedMs: number;
  }
  | {
    readonly kind: "handoff_failed";
    readonly handoff: number;
    readonly from: number;
    readonly to: number;
    readonly requests: readonly string[];
    readonly refusal: Refusal;
    readonly tookMs: number;
  }
  /** A LIVE successor lacks resources that its predecessor has. The handoff is aborted unless it is forced. */
  | {
    readonly kind: "successor_incomplete";
    readonly epoch: number;
    readonly missing: readonly string[];
    readonly isAborted: boolean;
  }
  /** The lists hold runtime keys and `/healthcheck/fail`. */
  | {
    readonly kind: "admin_state_carried";
    readonly epoch: number;
    readonly carried: readonly string[];
    readonly lost: readonly string[];
    readonly unknown: readonly string[];
  }
  | { readonly kind: "successor_unchecked"; readonly epoch: number; readonly why: string }
  /** `isRolledBack` is set if an automatic rollback follows. */
  | Omit<ProbationResult, "areClientsWaiting"> & {
    readonly kind: "probation_ended";
    readonly epoch: number;
    readonly handoff?: number;
    readonly requests: readonly string[];
    readonly isRolledBack?: true;
  }
  | { readonly kind: "segment_repaired"; readonly cleared: boolean }
  | { readonly kind: "segment_repair_failed"; readonly detail: string }
  /**
   * The serving epoch stopped accepting traffic: its listeners were closed or removed, or its health check was failed.
   */
  | {
    readonly kind: "epoch_withdrawn";
    readonly epoch: number;
    readonly why: "listeners_closed" | "listeners_removed" | "socket_file_lost" | "health_failed";
    /** The lost socket file. */
    readonly path?: string;
  }
  | { readonly kind: "listeners_awaited"; readonly epoch: number }
  | { readonly kind: "update_rejected"; readonly epoch: number; readonly subscriptions: readonly string[] }
  | { readonly kind: "update_accepted"; readonly epoch: number }
  | { readonly kind: "epoch_restored"; readonly epoch: number }
  | { readonly kind: "probation_repeated"; readonly epoch: number; readonly probationMs: number }
  | { readonly kind: "admin_silent"; readonly epoch: number; readonly unresponsiveMs: number; readonly detail: string }
  | { readonly kind: "epoch_stalled"; readonly epoch: number; readonly unresponsiveMs: number; readonly detail: string }
  | { readonly kind: "admin_restored"; readonly epoch: number; readonly unresponsiveMs: number }
  | {
    readonly kind: "epoch_hung";
    readonly epoch: number;
    readonly unresponsiveMs: number;
    readonly policy: "report" | "kill";
    readonly detail: string;
  }
  /** A draining epoch is terminated because no client would notice. Its idle HTTP connections are closed. */
  | {
    readonly kind: "predecessor_empty";
    readonly epoch: number;
    readonly drainedMs: number;
    readonly idleConnections: number;
    readonly isAborted?: true;
  }
  /** A draining epoch is terminated before it is empty. `connections` is undefined if it did not report them. */
  | {
    readonly kind: "drain_cut";
    readonly epoch: number;
    readonly why: CutReason;
    readonly connections: number | undefined;
    readonly drainedMs: number;
    readonly isAborted?: true;
  }
  /** The successor did not take this many more of the UDP packets that the draining `epoch` forwarded. */
  | { readonly kind: "udp_packets_dropped"; readonly epoch: number; readonly packets: number }
  | {
    readonly kind: "serving_epoch_died";
    readonly epoch: number;
    readonly exit: Exit;
    readonly answer: "exit" | "restart" | "revival" | "budget_used_up" | "rollback" | "failover";
  }
  /** No Envoy accepted connections for this long. They were queued on kept sockets, and refused on any others. */
  | { readonly kind: "service_gap"; readonly epoch: number; readonly durationMs: number }
  | { readonly kind: "restart_paused"; readonly waitMs: number; readonly used: number; readonly budget: number }
  /** `tries` and `limit` are set if the retry counts against `retry_limit`. */
  | { readonly kind: "retry_planned"; readonly waitMs: number; readonly tries?: number; readonly limit?: number }
  | { readonly kind: "stop_requested"; readonly source: string; readonly times: number }
  | {
    readonly kind: "drain_began";
    readonly epoch: number;
    readonly timeoutMs: number;
    readonly form: "fail_health" | "listeners";
  }
  | { readonly kind: "drain_request_failed"; readonly epoch: number; readonly detail: string }
  | {
    readonly kind: "drain_ended";
    readonly epoch: number;
    readonly connections: number | undefined;
    readonly why: "quiet" | "time_over" | "second_signal";
  }
  | { readonly kind: "ready_changed"; readonly ready: boolean; readonly epoch?: number }
  | { readonly kind: "marker_failed"; readonly problem: string }
  | { readonly kind: "marker_restored" }
  | { readonly kind: "handoff_lock_awaited"; readonly waitedMs: number }
  | {
    readonly kind: "predecessor_search_began";
    readonly epochs: readonly number[];
    readonly timeoutMs: number;
  }
  | {
    readonly kind: "predecessor_found";
    readonly epoch: number;
    readonly by: "admin" | "beat" | "sockets";
    readonly pod?: string;
  }
  | { readonly kind: "peer_ended"; readonly epoch: number; readonly drainedMs: number }
  | { readonly kind: "successor_attached"; readonly epoch: number; readonly to: number }
  | { readonly kind: "successor_awaited"; readonly epoch: number; readonly timeoutMs: number }
  /** The pod that replaced this one is shutting down, so this one takes over from its epoch. */
  | { readonly kind: "successor_stopping"; readonly epoch: number; readonly pod: string }
  | { readonly kind: "successor_vanished"; readonly epoch: number; readonly wasLive: boolean }
  | {
    readonly kind: "superseded";
    readonly epoch: number;
    readonly successor: number;
    readonly policy: "wait" | "exit" | "stand_by";
  }
  /** This container is on standby, because the pod's other Envoy container is serving or about to. */
  | { readonly kind: "standby_began"; readonly slot: PodSlot; readonly epoch?: number }
  /** The result of the standby container's preflight check of its own binary and bootstrap. */
  | {
    readonly kind: "standby_checked";
    readonly slot: PodSlot;
    readonly result: "able" | "unknown" | "unable";
    readonly refusal?: Refusal;
  }
  /** This container drains and stops its Envoy, because the pod's other container takes over with a cold restart. */
  | { readonly kind: "stopping_for_takeover"; readonly slot: PodSlot; readonly epoch: number }
  /** The pod's standby container starts Envoy, because no Envoy is serving. */
  | { readonly kind: "failover_began"; readonly slot: PodSlot; readonly epoch?: number }
  /** This container was restarted after another pod took over from it, so it does not replace that pod's epoch. */
  | { readonly kind: "successor_left_alone"; readonly epoch: number; readonly pod: string }
  | { readonly kind: "publish_failed"; readonly problem: string }
  | { readonly kind: "publish_restored" }
  | { readonly kind: "logs_reopened"; readonly epochs: readonly number[] }
  | { readonly kind: "ended"; readonly exitCode: ExitCode; readonly reason: string };

/**
 * The exit codes that the core chooses. 0: stopped on request. 1: the serving epoch died. 3: the first preflight
 * failed. 4: Envoy was not LIVE in time. Codes 2 and 70 come from outside the core.
 */
export type ExitCode = 0 | 1 | 3 | 4;

/**
 * Why an epoch starts outside a handoff. `revival` restarts a dead epoch while older ones drain, `join`
 * succeeds a peer's epoch, and `cold` is a {@link ColdRestart}.
 */
export type StartCause = "first" | "crash" | "revival" | "join" | "cold";
