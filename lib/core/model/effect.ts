/**
 * Effects: the actions that the core requests from the runtime.
 *
 * @module
 */

import type { AdminAddress, Plan } from "./epoch.ts";
import type { TimerName } from "./event.ts";
import type { WatchedPlan } from "./health.ts";
import type { PeerQuery, Published } from "./peer_observation.ts";
import type { Inputs, Overrides } from "./inputs.ts";

/** Signals sent to Envoy. SIGUSR1 reopens its access logs. SIGTERM makes it exit within a second, without draining. */
export type ChildSignal = "SIGTERM" | "SIGKILL" | "SIGUSR1" | "SIGCONT";

/** What a preflight checks. */
export interface PreflightRequest {
  readonly plan: Inputs;
  /**
   * `full` also checks the binary's hot restart version, runs `envoy --mode validate` and checks the addresses. While
   * nothing serves there is no time for that: `restart` runs only the cheap checks, and `first` adds the base id's.
   */
  readonly depth: "first" | "restart" | "full";
  /** Refuse content that is no longer available. Otherwise the file's current content takes its place. */
  readonly isExact?: boolean;
  /** The serving epoch's `hot_restart_version`. The new binary must report the same. */
  readonly hotRestartVersion?: string;
  /** The `Plan.referencedFiles` with which this plan has been LIVE. While they are unchanged it needs no validation. */
  readonly provenWith?: string;
  /** Set when joining a peer's Envoy. The shared memory is then expected to exist, and only its owner is checked. */
  readonly joining?: boolean;
  /** The plan that serves, or served last. If that has listeners, the new one must have some too. */
  readonly replaces?: Inputs;
  /**
   * Pass the preflight even if the new epoch would have no listeners, or could not load all file-based xDS resources.
   */
  readonly force?: boolean;
  /** The `Plan.proof` of the peer's serving epoch. The preflight skips validation if ours matches it. */
  readonly proven?: string;
}

/** An action for the runtime to perform. Its result, if it has one, comes back as an event. */
export type Effect =
  | ({ readonly kind: "preflight"; readonly attempt: number } & PreflightRequest)
  /** Run a preflight outside any handoff or start. It cancels the previous one of its kind. */
  | ({ readonly kind: "check_plan" } & PreflightRequest)
  /** Cancel a preflight and kill its processes. */
  | { readonly kind: "cancel_preflight"; readonly attempt: number }
  | {
    readonly kind: "spawn";
    readonly attempt: number;
    readonly epoch: number;
    readonly plan: Plan;
    /** The epoch whose sockets the new one inherits, if there is one. */
    readonly parent?: number;
    readonly terminatesParentAfterMs?: number;
  }
  /**
   * Signal an Envoy. It is identified by the unique id of its spawn (`attempt`) rather than by pid, so that a reused
   * pid is never signalled.
   */
  | { readonly kind: "signal"; readonly attempt: number; readonly signal: ChildSignal }
  /** Compare a LIVE successor with its predecessor, which still accepts connections. */
  | {
    readonly kind: "check_successor";
    readonly attempt: number;
    readonly admin: AdminAddress;
    readonly predecessor: AdminAddress;
    /** Set if the predecessor is this supervisor's, whose admin state the successor then gets. See `Plan.adminLayer`. */
    readonly carriesOver?: { readonly adminLayer?: number };
  }
  /** Make a LIVE Envoy the serving one: it gets the admin address, and its predecessor, if any, starts to drain. */
  | { readonly kind: "commit"; readonly attempt: number }
  /** Make a LIVE successor close its listeners and its keep-alive connections. Its predecessor is not affected. */
  | { readonly kind: "abort"; readonly attempt: number; readonly admin: AdminAddress }
  /** Start or stop holding copies of the serving epoch's static listen sockets, whichever supervisor runs it. */
  | { readonly kind: "keep_sockets"; readonly isWanted: boolean }
  | { readonly kind: "query_identity"; readonly attempt: number; readonly admin: AdminAddress }
  | {
    readonly kind: "query_inventory";
    readonly attempt: number;
    /** The age of a starting child. If set, the result includes how long it will still wait for its control plane. */
    readonly ageMs?: number;
    readonly admin: AdminAddress;
    /** Set before a handoff: also list the subscriptions that a `stats_matcher` hides, which is slow. */
    readonly isThorough?: true;
  }
  /** Signal a draining epoch that this supervisor did not start, through its relay. */
  | { readonly kind: "signal_peer_epoch"; readonly epoch: number; readonly signal: ChildSignal }
  /** List the running epochs, and collect the statistics of those that are draining. */
  | { readonly kind: "query_draining" }
  /** Ask the newest Envoy whether it has UDP listeners. Every preflight does this too. */
  | { readonly kind: "query_udp_listeners" }
  /** Query an epoch's request and error counters. */
  | { readonly kind: "query_traffic"; readonly attempt: number; readonly admin: AdminAddress }
  | { readonly kind: "query_connections"; readonly attempt: number; readonly admin: AdminAddress }
  /** Check an epoch's process and sockets. This works without its admin endpoint. */
  | ({ readonly kind: "query_vitals"; readonly attempt: number; readonly admin: AdminAddress } & WatchedPlan)
  /** `fail_health`: POST /healthcheck/fail. `listeners`: POST /drain_listeners?graceful. */
  | {
    readonly kind: "drain";
    readonly attempt: number;
    readonly admin: AdminAddress;
    readonly form: "fail_health" | "listeners";
  }
  /**
   * Clear INITIALIZING in Envoy's shared memory. Only valid after the dead child has been reaped and while no other is
   * starting.
   */
  | { readonly kind: "repair_segment"; readonly attempt: number }
  /**
   * Acquire handoff.lock, which allows one starting Envoy at a time on a base id across supervisors. Times out after
   * `waitMs`.
   */
  | { readonly kind: "take_handoff_lock"; readonly attempt: number; readonly waitMs: number }
  | { readonly kind: "release_handoff_lock" }
  /** Set or withdraw the request that the pod's other container (slot) stop its Envoy. */
  | { readonly kind: "request_slot_stop"; readonly isRequested: boolean }
  /** Read the peers' heartbeat, owner.json, hot restart sockets and admin endpoint. */
  | ({ readonly kind: "observe_peers" } & PeerQuery)
  /** Write the heartbeat file and owner.json for peers. */
  | ({ readonly kind: "publish" } & Published)
  /** Use the concurrency of the peer being joined. Without a value, use the configured one again. */
  | { readonly kind: "adopt"; readonly concurrency?: number }
  | { readonly kind: "write_marker"; readonly epoch: number }
  | { readonly kind: "remove_marker" }
  /** Copy this serving Envoy's binary into the binary store, and delete stored content that is no longer in use. */
  | { readonly kind: "keep_content"; readonly attempt: number; readonly plan: Plan; readonly version: string }
  /** Write to the journal, for the next supervisor. */
  | { readonly kind: "save_overrides"; readonly overrides: Overrides }
  | { readonly kind: "save_last_good"; readonly plan: Plan }
  | { readonly kind: "set_timer"; readonly name: TimerName; readonly afterMs: number }
  | { readonly kind: "clear_timer"; readonly name: TimerName };
