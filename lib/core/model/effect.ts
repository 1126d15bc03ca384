/**
 * Effects: the actions that the core requests from the runtime.
 *
 * @module
 */

import type { AdminAddress, Plan } from "./epoch.ts";
import type { TimerName } from "./event.ts";
import type { PeerQuery, Published } from "./peer_observation.ts";
import type { RolledBackFiles, Substitutes } from "./probation.ts";

/** Signals sent to Envoy. SIGUSR1 reopens its access logs. SIGTERM makes it exit within a second, without draining. */
export type ChildSignal = "SIGTERM" | "SIGKILL" | "SIGUSR1" | "SIGCONT";

/** An action for the runtime to perform. Its result, if it has one, comes back as an event. */
export type Effect =
  /**
   * Read, hash, snapshot and check the bootstrap and binary. Depth `first` runs only the cheap checks, since nothing is
   * serving yet. Depth `full` also checks the binary and its hot restart version, and runs `envoy --mode validate`.
   */
  | Substitutes & {
    readonly kind: "preflight";
    readonly attempt: number;
    readonly depth: "first" | "full";
    /** The serving epoch's `hot_restart_version`. The new binary must report the same. */
    readonly hotRestartVersion?: string;
    /** Hashes of the plans (bootstrap, binary and arguments) that have been LIVE before and need no validation. */
    readonly provenKeys: readonly string[];
    /** Set when joining a peer's Envoy. The shared memory is then expected to exist, and only its owner is checked. */
    readonly joining?: boolean;
    /** Pass the preflight even if the new epoch could not fetch all resources that the serving epoch has. */
    readonly force?: true;
    /**
     * The fingerprint of the bootstrap and binary that the peer is serving. The preflight skips validation if ours
     * match it.
     */
    readonly proven?: string;
  }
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
    /** A running Envoy with the same binary. Its /proc/PID/exe still works if the file has been replaced. */
    readonly sameBinaryAsPid?: number;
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
  | {
    readonly kind: "query_vitals";
    readonly attempt: number;
    readonly admin: AdminAddress;
    /** See `Plan.canStopAccepting`. */
    readonly canStopAccepting?: true;
  }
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
  /** Delete all bootstrap snapshots except those with these digests. */
  | { readonly kind: "prune_snapshots"; readonly keepDigests: readonly string[] }
  /**
   * Keep this Envoy's binary available for a rollback even if its file is replaced. Release those not in `keepDigests`.
   */
  | {
    readonly kind: "keep_binary";
    readonly attempt: number;
    readonly digest: string;
    readonly path: string;
    readonly keepDigests: readonly string[];
  }
  /**
   * Make the last push or rollback permanent in the binary store. `running` lists the binaries that are running or may
   * be started again.
   */
  | { readonly kind: "keep_links"; readonly running: readonly string[] }
  /**
   * Revert the binary store's `current` and `previous` symlinks after a failed push or rollback, unless another tool
   * has changed them since. `current` then points to `path`. Without a push, revert only if it points to `died`.
   */
  | { readonly kind: "undo_links"; readonly why: string; readonly path?: string; readonly died?: string }
  /** Save the last good bootstrap and binary, which the next supervisor starts instead of rolled-back files. */
  | Required<Pick<Substitutes, "snapshot" | "binary">> & {
    readonly kind: "save_last_good";
    readonly rolledBack: RolledBackFiles;
  }
  | { readonly kind: "set_timer"; readonly name: TimerName; readonly afterMs: number }
  | { readonly kind: "clear_timer"; readonly name: TimerName };
