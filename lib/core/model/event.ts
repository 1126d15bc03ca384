/**
 * Events: the inputs of the core. They are plain data, without handles, promises or functions.
 *
 * @module
 */

import type { AdminAddress, Exit, Identity, Plan } from "./epoch.ts";
import type { Approvals } from "./gate.ts";
import type { Vitals } from "./health.ts";
import type { Refusal } from "./refusal.ts";
import type { PeerObservation } from "./peer_observation.ts";
import type { PodSlot } from "./pod_slot.ts";
import type { Traffic } from "./traffic.ts";
import type { Subscription } from "./xds.ts";
import type { ObservedEpoch } from "./draining.ts";
import type { Content, Inputs, WatchedFile } from "./inputs.ts";
import type { ChangeRequest, FilesRead, SavedPlans, TakeoverRequest, WatchMode } from "./desired.ts";

/** The result of requesting /server_info on a new connection. */
export type IdentityResult =
  | { readonly kind: "answered"; readonly identity: Identity }
  | {
    readonly kind: "silent";
    readonly why: AdminFailure;
    readonly detail: string;
    /** Set if Envoy is blocked on writing to its output pipe, which keeps its admin endpoint from responding. */
    readonly stalled?: string;
  };

/**
 * Why an admin request failed.
 *
 * - `refused`: nothing is listening.
 * - `timeout`: something is listening but did not respond.
 * - `garbage`: the response could not be parsed.
 * - `unasked`: epochd could not send the request (too many open files), which implies nothing about Envoy.
 */
export type AdminFailure = "refused" | "timeout" | "garbage" | "unasked";

/** An Envoy's loaded resources and control plane connection. */
export interface Inventory {
  /** Absent without xDS over gRPC, or if the state of the connection cannot be seen. */
  readonly controlPlaneConnected?: boolean;
  readonly listeners: number;
  /** Absent if a `stats_matcher` hides the number. */
  readonly clusters?: number;
  /** Absent if the configuration is fully static. */
  readonly subscriptions?: readonly Subscription[];
}

/** The result of comparing a LIVE successor with its predecessor. */
export type SuccessorCheckResult =
  /** The successor has everything that the predecessor has, or the change explains the difference. */
  | { readonly kind: "complete" }
  /** `missing` describes each resource, for example `listener ingress`. */
  | { readonly kind: "incomplete"; readonly missing: readonly string[] }
  /** Nothing is known to be missing, but not everything could be compared. */
  | { readonly kind: "unknown"; readonly why: string }
  /** The successor's admin did not respond. */
  | { readonly kind: "unresponsive"; readonly detail: string };

/** What an operator had set through the predecessor's admin. The lists hold runtime keys and `/healthcheck/fail`. */
export interface AdminState {
  readonly kind: "carried";
  readonly hasFailedHealth: boolean;
  readonly carried: readonly string[];
  /** What the successor has refused, for example because it has no admin layer. */
  readonly lost: readonly string[];
  /** The admin paths whose effect could not be read from the predecessor, and so may have been lost. */
  readonly unknown: readonly string[];
}

/** Downstream connection counts over all listeners except the admin listener. */
export interface Connections {
  readonly active: number;
  /** Connections accepted since the start, by the listeners that have statistics. */
  readonly total: number;
  /** Set if `total` is incomplete and the kernel shows that a connection has just been closed. */
  readonly hasJustClosedOne?: true;
}

/** The names of all timers. There is one timer for each name, so setting it again restarts it. */
export const TIMER_NAMES = [
  "backoff",
  "connections",
  "control_plane_deadline",
  "control_plane_poll",
  "deadline",
  "debounce",
  "debounce_max",
  "drain",
  "drain_poll",
  "heartbeat",
  "inventory",
  "jitter",
  "kill",
  "marker",
  "observe_peers",
  "poll",
  "pre_drain",
  "probation",
  "retry",
  "traffic",
  "watchdog",
] as const;

/** The name of a timer. */
export type TimerName = typeof TIMER_NAMES[number];

/** An event without its timestamp. */
export type EventData =
  | { readonly kind: "start" }
  | { readonly kind: "request"; readonly request: ChangeRequest; readonly files: FilesRead }
  /** Make this container (slot) of the pod serve instead of the other one. */
  | { readonly kind: "takeover"; readonly request: TakeoverRequest; readonly files: FilesRead }
  /**
   * A file was read, whether or not it is watched. `jitter` is the fraction (0 to 1) of `jitterMs` that its handoff
   * waits. The runtime draws it, since the core has no randomness.
   */
  | { readonly kind: "content"; readonly subject: WatchedFile; readonly content: Content; readonly jitter: number }
  /** A file changed that the bootstrap references and that Envoy does not reload by itself. */
  | {
    readonly kind: "referenced_file_changed";
    readonly path: string;
    readonly before: Content;
    readonly content: Content;
    readonly jitter: number;
  }
  /** Envoy has reloaded such a file, or no bootstrap references it any longer. */
  | { readonly kind: "referenced_file_cleared"; readonly path: string }
  | { readonly kind: "watch"; readonly subject: WatchedFile; readonly mode: WatchMode; readonly why: string }
  /** The file is no longer watched. */
  | { readonly kind: "unwatched"; readonly subject: WatchedFile }
  /** The slot file names which of the pod's two Envoy containers should serve, or none. */
  | { readonly kind: "slot_named"; readonly slot: PodSlot | undefined }
  /** Sent once, before `start`. */
  | ({ readonly kind: "saved_plans" } & SavedPlans)
  /** The content of the approval file. Sent before `start` if there is a gate, and after each change. */
  | { readonly kind: "approvals"; readonly approvals: Approvals }
  /** The settings have changed. The new ones are passed with this event. */
  | { readonly kind: "settings" }
  | { readonly kind: "stop"; readonly source: string }
  | { readonly kind: "reopen_logs" }
  /** An operator asked to terminate a draining epoch now. */
  | { readonly kind: "terminate_requested"; readonly epoch: number }
  | {
    readonly kind: "preflight_passed";
    readonly attempt: number;
    readonly plan: Plan;
    readonly cached: boolean;
    readonly known?: ValidationShortcut;
    /** Why file-based xDS resources were not checked completely. */
    readonly filesUnchecked?: string;
    /** Why `plan` has a file's current content instead of the requested one. */
    readonly unavailable?: string;
  }
  | { readonly kind: "preflight_refused"; readonly attempt: number; readonly refusal: Refusal }
  /** The result of `check_plan`. `refusal` is absent if the plan has passed. */
  | { readonly kind: "plan_checked"; readonly plan: Inputs; readonly refusal?: Refusal }
  /** `admin` is the Envoy's private admin socket, and `publicAdmin` the address that leads to it after the commit. */
  | {
    readonly kind: "spawned";
    readonly attempt: number;
    readonly pid: number;
    readonly admin: AdminAddress;
    readonly publicAdmin: AdminAddress;
  }
  | {
    readonly kind: "successor_checked";
    readonly attempt: number;
    readonly result: SuccessorCheckResult;
    readonly adminState?: AdminState;
  }
  /** This supervisor now holds copies of the static listeners' sockets of `epoch`, or none. */
  | { readonly kind: "sockets_kept"; readonly epoch: number | undefined }
  | { readonly kind: "spawn_failed"; readonly attempt: number; readonly refusal: Refusal }
  | { readonly kind: "child_exited"; readonly attempt: number; readonly exit: Exit }
  | {
    readonly kind: "identity";
    readonly attempt: number;
    readonly sentAtMs: number;
    readonly response: IdentityResult;
  }
  /**
   * The result of querying an Envoy's listeners, clusters and xDS subscriptions. `inventory` is undefined if the admin
   * request failed.
   */
  | {
    readonly kind: "inventory";
    readonly attempt: number;
    readonly sentAtMs: number;
    readonly inventory: Inventory | undefined;
  }
  | { readonly kind: "connections"; readonly attempt: number; readonly connections: Connections | undefined }
  /**
   * The result of querying an Envoy's request and error counters. `traffic` is undefined if the admin request failed.
   */
  | {
    readonly kind: "traffic";
    readonly attempt: number;
    readonly sentAtMs: number;
    readonly traffic: Traffic | undefined;
  }
  | {
    readonly kind: "draining_observed";
    readonly sentAtMs: number;
    readonly epochs: readonly ObservedEpoch[];
    /** True if the memory limit of this supervisor's cgroup leaves no room for another Envoy. */
    readonly isMemoryShort: boolean;
  }
  /** `isPresent` is undefined if the query has failed. */
  | { readonly kind: "udp_listeners"; readonly isPresent: boolean | undefined }
  | ({ readonly kind: "vitals"; readonly attempt: number; readonly sentAtMs: number } & Vitals)
  | { readonly kind: "drain_result"; readonly attempt: number; readonly ok: boolean; readonly detail: string }
  | { readonly kind: "segment_repaired"; readonly attempt: number; readonly outcome: RepairOutcome }
  | { readonly kind: "marker"; readonly problem: string | undefined }
  | { readonly kind: "handoff_lock"; readonly attempt: number; readonly taken: boolean; readonly problem?: string }
  | { readonly kind: "peers_observed"; readonly sentAtMs: number; readonly observation: PeerObservation }
  | { readonly kind: "published"; readonly problem: string | undefined }
  | { readonly kind: "timer"; readonly name: TimerName };

/** The result of clearing the INITIALIZING flag in shared memory. `clean` means that the flag was not set. */
export type RepairOutcome =
  | { readonly kind: "clean" }
  | { readonly kind: "cleared" }
  | { readonly kind: "failed"; readonly detail: string };

/** An input of the core. `atMs` is in milliseconds on a monotonic clock. */
export type Event = EventData & { readonly atMs: number };

/**
 * Why a preflight could skip validation: the same binary and bootstrap were LIVE before, a peer runs them, or the same
 * content has been checked.
 */
export type ValidationShortcut = "live_before" | "runs_elsewhere" | "checked_before";
