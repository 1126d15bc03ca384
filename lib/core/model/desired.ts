/**
 * Types for the requests that wait for the desired plan, and for the state that only lib/core/desired writes.
 *
 * @module
 */

import type { Content, Inputs, Overrides, Selection, WatchedFile } from "./inputs.ts";
import type { Refusal } from "./refusal.ts";

/** The options of a request. They apply only to the plan that is desired when they are given. */
export interface RequestOptions {
  /** Proceed even if the control plane is unreachable or the successor lacks resources, and skip the error check. */
  readonly force?: boolean;
  /** Drain and stop the serving epoch, then start epoch 0. For changes that cannot be hot restarted. */
  readonly cold?: boolean;
}

/** What a request asks for. */
export type RequestedChange =
  /** Accept the files and start a new epoch, even if nothing has changed. With `force`, rollbacks end. */
  | { readonly kind: "restart"; readonly source: "signal" | "api" }
  /**
   * The same after a change of the settings, but it ends no rollback and accepts no unapproved bootstrap. `jitter` is
   * the fraction (0 to 1) of `jitterMs` to wait.
   */
  | {
    readonly kind: "settings";
    readonly source: "config" | "api";
    readonly jitter: number;
    readonly hasNewBootstrapPath?: boolean;
  }
  | { readonly kind: "push"; readonly binary: string }
  | { readonly kind: "rollback"; readonly to: Inputs }
  /** Roll back a takeover: the pod's other container serves `bootstrap`, with its own binary and flags. */
  | { readonly kind: "hand_back"; readonly bootstrap: string };

/** An explicit request. A signal has no `id`, because nothing waits for its result. */
export type ChangeRequest = RequestedChange & RequestOptions & { readonly id?: string };

/** The files as they were read for a request. */
export interface FilesRead extends Readonly<Record<WatchedFile, Content>> {
  /** When the read began. What a watch has reported since then may be newer. */
  readonly atMs: number;
  /** During a handoff: the current value of `Plan.referencedFiles` for its plan. */
  readonly referencedFiles?: string;
}

/** A request that has no result yet. */
export interface WaitingRequest extends RequestOptions {
  readonly id?: string;
  readonly source: TriggerSource;
  /** The inputs that must stay desired, or the request is superseded. Empty for a request that follows newer edits. */
  readonly requires: Partial<Inputs>;
  /** For a push or rollback: the selection before it, which its failure restores. */
  readonly before?: Selection;
  /** See `RequestedChange`. */
  readonly handBackTo?: string;
  /** See `FilesRead`. Set only for a plain restart from the API, which may join the handoff in progress. */
  readonly referencedFiles?: string;
  /** The handoff that applies it. Absent while it is queued. */
  readonly handoff?: number;
}

/** Why the queued change cannot start its handoff yet. */
export type WaitReason = "handoff" | "predecessor_drains" | "admin_silent" | "jitter";

/** The next handoff. It applies the plan that is desired when it begins. */
export interface QueuedChange {
  readonly sources: readonly TriggerSource[];
  readonly sinceMs: number;
  /** The wait reason that was last reported, so that each is reported once. */
  readonly waitReason?: WaitReason;
  /** When that wait ends, if it is known. */
  readonly untilMs?: number;
  /** The plan that was last checked in the background, and (`refusal`) what its handoff will get. */
  readonly checked?: Inputs;
  readonly refusal?: Refusal;
  /** Set once a slow successor has been killed in favour of this change. */
  readonly isReplacement?: true;
}

/**
 * How far a failed attempt came.
 *
 * - `preflight`: a background check can tell when another attempt is worthwhile.
 * - `before_spawn`: it failed between the preflight and the spawn.
 * - `successor`: clients may have reached the successor, so it counts against `retry_limit`.
 * - `outage`: nothing served meanwhile, so it is not retried.
 */
export type FailureStage = "preflight" | "before_spawn" | "successor" | "outage";

/** The last failed attempt to run the desired plan. */
export interface Failure {
  readonly plan: Inputs;
  readonly refusal: Refusal;
  readonly stage: FailureStage;
  readonly atMs: number;
  /** The failed attempts so far, and those among them that had a successor. */
  readonly attempts: number;
  readonly successors: number;
  /** Absent if there is no further attempt, or if one is in progress. */
  readonly retry?: { readonly kind: "timer"; readonly atMs: number } | { readonly kind: "on_xds_update" };
  /** Set if a start has fallen back to another plan. */
  readonly isAtStart?: true;
}

/** What the previous supervisor of the state directory has left. */
export interface SavedPlans {
  readonly overrides: Overrides;
  readonly lastGood?: Inputs;
  /** Under a gate: the approved bootstrap that the first epoch runs, whatever the file has. */
  readonly approvedBootstrap?: string;
}

/** The last change to a file that the bootstrap references, and that Envoy has not reloaded. */
export interface ChangedFile {
  /** An epoch that was spawned earlier has not read it. */
  readonly atMs: number;
  /** The content that an epoch has instead, if that is known. */
  readonly loaded?: { readonly attempt: number; readonly digest: string };
  /** Why the file is unusable, if it is. */
  readonly problem?: string;
}

/** Owned by desired/: what should run, who waits for it, and why it does not run yet. */
export interface DesiredState extends Selection {
  /** The latest content of each file, accepted or not, and when that was reported. */
  readonly observed: Readonly<Partial<Record<WatchedFile, Content & { readonly atMs: number }>>>;
  /** When a file last got other content, including the files that the bootstrap references. */
  readonly seenChangedAtMs: number;
  /** By path. */
  readonly changedFiles: Readonly<Record<string, ChangedFile>>;
  readonly watch: Readonly<Partial<Record<WatchedFile, WatchMode>>>;
  readonly debouncing?: { readonly jitter: number; readonly subject: WatchedFile | "files" };
  /** Why the gate holds back the observed bootstrap, as last reported. */
  readonly whyUnapproved?: string;
  /** Oldest first. */
  readonly requests: readonly WaitingRequest[];
  readonly queued?: QueuedChange;
  /** The end of the queued change's jitter delay. */
  readonly notBeforeMs: number;
  readonly failure?: Failure;
  /** Until the first epoch serves: what its start may use instead of the desired plan, and the plans that failed. */
  readonly start?: Omit<SavedPlans, "overrides"> & { readonly failed: readonly Inputs[] };
}

/**
 * What requested a new epoch.
 *
 * - `files`: a file that the bootstrap references changed.
 * - `recovery`, `retry`: epochd itself.
 * - `push`: an uploaded binary.
 * - `rollback`: `epochd rollback`.
 * - `slot`: the file that names the pod's serving container, or the shutdown of the pod's other container.
 * - `probation`: the rollback after a failed probation.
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
  | "probation";

/**
 * How a file is watched. `mount` polls a file that is itself a bind mount, where replacing the source file is
 * invisible.
 */
export type WatchMode = "events" | "polling" | "mount";

/**
 * An API request that the pod's standby container take over. With `cold`, the serving container stops its Envoy
 * first.
 */
export interface TakeoverRequest extends RequestOptions {
  readonly requests: readonly string[];
}
