// Owns: everything that can happen to a service, as data. Must not: carry handles, promises or functions.

import type { Exit, Identity, Plan } from "./epoch.ts";
import type { GateAnswer, GateRecord } from "./gate.ts";
import type { Refusal, RefusedBootstrap } from "./refusal.ts";
import type { PeerObservation, PodSlot } from "./peer_observation.ts";
import type { TrafficAnswer } from "./traffic.ts";

/**
 * Who asked for a new epoch. `files` are those that the bootstrap names; `recovery` and `retry` are epochd itself; `push` and `rollback`
 * switched the executable before; `slot`: the file that names the slot that is to serve, or the other slot, which is told to stop;
 * `verdict`: what was there before, in place of an epoch that serves badly.
 */
export type TriggerSource =
  | "signal"
  | "bootstrap"
  | "binary"
  | "files"
  | "config"
  | "api"
  | "push"
  | "recovery"
  | "rollback"
  | "retry"
  | "slot"
  | "verdict";

/** A request for a new epoch. */
export interface Trigger {
  readonly source: TriggerSource;
  /** Names of callers that wait for the outcome (API requests). */
  readonly requests: readonly string[];
  /** `always`: a new epoch even when nothing changed (SIGHUP, API). `changed`: only for other content. */
  readonly when: "always" | "changed";
  /** Go on although the serving epoch's control plane is away. */
  readonly force: boolean;
  /** Drain what serves, end it and start afresh: for what can't hand over. */
  readonly drained?: boolean;
  /** Serve in this slot of the pod instead of the other one. */
  readonly takeover?: boolean;
  /** It waits at the gate of the fleet, where there is one. */
  readonly isGated?: boolean;
  /** 0 to 1, drawn by the shell (the core has no randomness): the part of `jitterMs` to wait. */
  readonly jitter: number;
}

/** What can be watched. */
export type Subject = "bootstrap" | "binary";

/** What a watched path holds now. */
export type Content =
  | { readonly kind: "usable"; readonly digest: string }
  | { readonly kind: "unusable"; readonly problem: string };

/** What came of asking /server_info on a fresh connection. */
export type IdentityAnswer =
  | { readonly kind: "answered"; readonly identity: Identity }
  | {
    readonly kind: "silent";
    readonly why: SilenceWhy;
    readonly detail: string;
    /** An Envoy waits for its output to be read, and says nothing until then. */
    readonly stalled?: string;
  };

/**
 * `refused`: no process listens (the admin was given up). `timeout`: a process listens and does not answer. `unasked`: epochd itself
 * could not ask (too many open files), which says nothing about Envoy.
 */
export type SilenceWhy = "refused" | "timeout" | "garbage" | "unasked";

/** What /stats says of the control plane and of what is loaded; absent where Envoy has no such stat. */
export interface Inventory {
  /** `control_plane.connected_state`: absent without xDS over gRPC. */
  readonly controlPlaneConnected?: boolean;
  readonly listeners: number;
  readonly clusters: number;
  /** Absent where everything is static. */
  readonly subscriptions?: readonly Subscription[];
}

/** Listeners, clusters, routes or a secret that an Envoy gets by xDS. */
export interface Subscription {
  /** As Envoy's statistics have it: `listener_manager.lds`, `http.ingress.rds.routes`, `sds.certificate`. */
  readonly name: string;
  /** This epoch has taken an update, which may have been an empty one. */
  readonly isAnswered: boolean;
  /** Updates that were taken, and rejected; a successor begins with some of its predecessor's. */
  readonly accepted: number;
  readonly rejected: number;
  /** Why it rejected the last one, where its admin says so. */
  readonly why?: string;
  /** Of an Envoy that starts: when it stops waiting for an answer and serves without one, and how long it waits in all. */
  readonly givesUp?: { readonly inMs: number; readonly ofMs: number };
}

/** Downstream connections of every listener but admin's. */
export interface Connections {
  readonly active: number;
  /** Accepted since the start: grows while new ones arrive. */
  readonly total: number;
}

/** What a draining Envoy still has. */
export interface Held {
  /** It may accept more: a socket of its own listens, or is a listener's of UDP. */
  readonly listens: boolean;
  /** Accepted, and still open in any state. */
  readonly sockets: number;
  /** As it told its successor, when the successor last flushed its statistics. */
  readonly connections: number;
  /** Grows with each flush. */
  readonly flush: number;
  /** It has had no client since before its successor started. */
  readonly isIdle?: true;
}

/** One timer a name; setting it again replaces the one that runs. */
export const TIMER_NAMES = [
  "admin_poll",
  "backoff",
  "connections",
  "control_plane_deadline",
  "control_plane_poll",
  "deadline",
  "debounce",
  "debounce_max",
  "drain",
  "gate",
  "heartbeat",
  "held",
  "inventory",
  "jitter",
  "kill",
  "marker",
  "min_gap",
  "observe_peers",
  "poll",
  "pre_drain",
  "predecessor",
  "proving",
  "recovery",
  "retry",
  "stand_in",
  "third_generation",
  "traffic",
  "trial",
  "watchdog",
] as const;

/** One of them. */
export type TimerName = typeof TIMER_NAMES[number];

/** `mount`: by polling a file that is a mount of its own: what replaces it outside is never seen here. */
export type WatchMode = "events" | "polling" | "mount";

/** What happened, without its time. */
export type Happening =
  | { readonly kind: "start" }
  | { readonly kind: "trigger"; readonly trigger: Trigger }
  /** `jitter`: see Trigger; drawn by the shell for the trigger that this may become. */
  | { readonly kind: "content"; readonly subject: Subject; readonly content: Content; readonly jitter: number }
  /** A file that the bootstrap names, which Envoy does not read again by itself. */
  | { readonly kind: "named_file_changed"; readonly path: string; readonly jitter: number }
  | { readonly kind: "watch"; readonly subject: Subject; readonly mode: WatchMode; readonly why: string }
  /** It is not watched any more, or at another path. */
  | { readonly kind: "unwatched"; readonly subject: Subject }
  /** Which slot of the pod is to serve; undefined: nothing says so. */
  | { readonly kind: "slot_named"; readonly slot: PodSlot | undefined }
  /** Bootstraps that served and were taken back, before this supervisor or by another slot. `first`: the snapshot to start with instead. */
  | {
    readonly kind: "refused_found";
    readonly refused: readonly RefusedBootstrap[];
    readonly first?: string | undefined;
  }
  /** Before the start, where the fleet has a gate: what the supervisor before left. */
  | { readonly kind: "gate_found"; readonly record: GateRecord }
  | { readonly kind: "gate_answered"; readonly answer: GateAnswer }
  | { readonly kind: "gate_left"; readonly problem: string | undefined }
  /** A person gives back the node's place in the fleet. */
  | { readonly kind: "release_place" }
  /** The settings of this step are new ones. */
  | { readonly kind: "settings" }
  | { readonly kind: "stop"; readonly source: string }
  | { readonly kind: "reopen_logs" }
  /** End what drains. */
  | { readonly kind: "finish_drain" }
  | {
    readonly kind: "preflight_passed";
    readonly attempt: number;
    readonly plan: Plan;
    readonly cached: boolean;
    readonly known?: KnownBy | undefined;
  }
  | {
    readonly kind: "preflight_refused";
    readonly attempt: number;
    readonly refusal: Refusal;
    /** What was looked at, where both could be read: remembered, so that it is not tried in a loop. */
    readonly looked?: { readonly bootstrapDigest: string; readonly binaryDigest: string };
  }
  /** A watched content was checked before its turn, and refused. Nothing was asked for: only what waits learns of it. */
  | {
    readonly kind: "checked_early";
    readonly refusal: Refusal;
    readonly looked: { readonly bootstrapDigest: string; readonly binaryDigest: string };
  }
  | { readonly kind: "spawned"; readonly attempt: number; readonly pid: number }
  | { readonly kind: "spawn_failed"; readonly attempt: number; readonly refusal: Refusal }
  | { readonly kind: "child_exited"; readonly attempt: number; readonly exit: Exit }
  | { readonly kind: "identity"; readonly attempt: number; readonly askedAtMs: number; readonly answer: IdentityAnswer }
  /** `undefined`: admin did not answer the question. */
  | {
    readonly kind: "inventory";
    readonly attempt: number;
    readonly askedAtMs: number;
    readonly inventory: Inventory | undefined;
  }
  | { readonly kind: "connections"; readonly attempt: number; readonly connections: Connections | undefined }
  /** Undefined: admin did not answer the question. */
  | {
    readonly kind: "traffic";
    readonly attempt: number;
    readonly askedAtMs: number;
    readonly traffic: TrafficAnswer | undefined;
  }
  /** Of a predecessor; undefined: it can't be known. */
  | { readonly kind: "held"; readonly attempt: number; readonly held: Held | undefined }
  | ({ readonly kind: "vitals"; readonly attempt: number } & Vitals)
  | { readonly kind: "drain_answered"; readonly attempt: number; readonly ok: boolean; readonly detail: string }
  | { readonly kind: "segment_repaired"; readonly attempt: number; readonly outcome: RepairOutcome }
  /** It awaits the end of the epoch whose place it takes. */
  | { readonly kind: "stand_in_ready"; readonly attempt: number }
  | { readonly kind: "stand_in_began"; readonly attempt: number; readonly pid: number }
  | { readonly kind: "stand_in_ended"; readonly attempt: number; readonly end: StandInEnd }
  | { readonly kind: "marker"; readonly problem: string | undefined }
  | { readonly kind: "binary_not_kept"; readonly attempt: number; readonly problem: string }
  | { readonly kind: "links_written" }
  | { readonly kind: "handoff_lock"; readonly attempt: number; readonly taken: boolean; readonly problem?: string }
  | { readonly kind: "peers_observed"; readonly askedAtMs: number; readonly observation: PeerObservation }
  | { readonly kind: "published"; readonly problem: string | undefined }
  | { readonly kind: "timer"; readonly name: TimerName };

/** What process and sockets say of an Envoy. */
export interface Vitals {
  /** It runs, and holds its hot restart socket. */
  readonly alive: boolean;
  readonly detail: string;
  /** Which listening sockets it holds; absent where that can't be seen. */
  readonly listens?: { readonly admin: boolean; readonly traffic: boolean };
}

/** `terminated`: by the successor's protocol. `failed`: it was never there, or is there no longer. */
export type StandInEnd =
  | { readonly kind: "terminated" }
  | { readonly kind: "bound_over" }
  | { readonly kind: "name_taken"; readonly problem: string }
  | { readonly kind: "failed"; readonly problem: string };

/** `clean`: the flag was not set. */
export type RepairOutcome =
  | { readonly kind: "clean" }
  | { readonly kind: "cleared" }
  | { readonly kind: "failed"; readonly detail: string };

/** A happening and its time: milliseconds of a clock that never jumps (not the wall clock). */
export type Event = Happening & { readonly atMs: number };

/** How a preflight knew without asking Envoy: the plan was LIVE before, another supervisor runs it, or this content was checked before. */
export type KnownBy = "live_before" | "runs_elsewhere" | "checked_before";
