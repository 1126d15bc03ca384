/**
 * Types for the phases of a service that shares its base id with another pod, or with its own pod's other slot.
 *
 * @module
 */

import type { AdminAddress, Epoch, Exit, Plan } from "./epoch.ts";
import type { PeerObservation, PodSlot } from "./peer_observation.ts";
import type { Refusal } from "./refusal.ts";
import type { Emptying, Predecessor, StartGoal, Takeover } from "./envoys.ts";

/** The phase before a cross-pod start, in which the supervisor looks for a peer's epoch to succeed. */
export interface Joining {
  readonly kind: "joining";
  readonly attempt: number;
  readonly sinceMs: number;
  readonly tries: number;
  readonly hasReportedWait: boolean;
  /** The socket index of the newest Envoy, while waiting for a peer's handoff to finish. */
  readonly newestSocketIndex: number | undefined;
  /** The epoch to start if no Envoy is running, or only the peer's epoch that this supervisor joined before. */
  readonly restartGoal: StartGoal | undefined;
  /** The worker count (--concurrency) that was copied from the peer's Envoy before the preflight. */
  readonly adopted: number | undefined;
  /** The takeover in progress, if this slot was asked to serve. */
  readonly takeover: Takeover | undefined;
  /** When the service stopped accepting connections, if it had been accepting them. */
  readonly gapSinceMs: number | undefined;
  /** The pid of a dead supervisor's Envoy that is still starting. The wait for it has been reported. */
  readonly awaited?: number;
  readonly step:
    | { readonly kind: "locking" }
    | { readonly kind: "looking" }
    | { readonly kind: "preflight"; readonly beganAtMs: number; readonly seen: PeerObservation }
    | { readonly kind: "deciding"; readonly plan: Plan; readonly controlPlane: "unasked" | "there" }
    | {
      readonly kind: "awaiting_control_plane";
      readonly plan: Plan;
      readonly admin: AdminAddress;
      readonly epoch: number;
      readonly sinceMs: number;
      readonly hasReportedWait: boolean;
    }
    | { readonly kind: "repairing"; readonly goal: StartGoal }
    /**
     * The peer's newest Envoy died during the wait. Release the lock briefly, so that its own supervisor can restart
     * it.
     */
    | { readonly kind: "giving_way" }
    /** This container was restarted after another pod took over from it. Wait as long as that pod serves. */
    | { readonly kind: "standing_back" };
}

/** The phase in which a peer's Envoy has attached as the successor of our epoch and will terminate it. */
export interface HandingOver {
  readonly kind: "handing_over";
  readonly epoch: Epoch;
  /**
   * Set if the epoch was already draining for a successor of ours that died. That handoff is done when the epoch exits.
   */
  readonly drained: Predecessor | undefined;
  /** A requested shutdown, which is completed once the successor has terminated the epoch. */
  readonly stop: { readonly reason: string; readonly times: number } | undefined;
  readonly sinceMs: number;
  /** When the successor's hot restart socket appeared. */
  readonly presentSinceMs: number | undefined;
  /** True if the current successor is LIVE. */
  readonly successorLive: boolean;
  /** True if our epoch's listeners are closed or closing, because a successor was LIVE or a drain had begun. */
  readonly hasClosedListeners: boolean;
  /** When our epoch was first seen without a listening socket for traffic. */
  readonly closedSinceMs: number | undefined;
  readonly vanishedSinceMs: number | undefined;
  /** True if our epoch still responded at the admin address in the last poll. */
  readonly stillHasAdmin: boolean;
  /** The last check of our epoch's connections, if it is to be terminated as soon as it has none. */
  readonly emptying: Emptying | undefined;
  /** When to send SIGKILL, if the epoch has been told to terminate and is still running. */
  readonly killAtMs: number | undefined;
  readonly repairStep: "locking" | "repairing" | undefined;
}

/** The phase after our epoch has exited and a peer's epoch serves. */
export interface Superseded {
  readonly kind: "superseded";
  readonly epoch: Epoch;
  readonly exit: Exit;
  readonly sinceMs: number;
  /** True if a successor was seen while our epoch was still running. */
  readonly attached: boolean;
  /** True if a successor has been seen since our epoch exited. */
  readonly verified: boolean;
  /** True while the ready marker is kept until the new pod is Ready, so that one of the two pods is always Ready. */
  readonly markerHeld: boolean;
  readonly vanishedSinceMs: number | undefined;
}

/** The requests for which slot of the pod should serve. */
export interface DesiredSlot {
  /** The container that should serve, according to the watched slot file. */
  readonly named: PodSlot | undefined;
  /**
   * True if the slot file's value has not been acted on. Undefined if the value is older than this standby period;
   * owner.json then shows whether it has been.
   */
  readonly isPending: boolean | undefined;
  /** The slot file's value that has been acted on. It is published in owner.json while this slot serves. */
  readonly settled: PodSlot | undefined;
  /** A takeover requested through the API. It is queued until this slot is on standby. */
  readonly requested: TakeoverRequest | undefined;
}

/** A takeover requested through the API. With `drained`, the other slot stops its Envoy first. */
export interface TakeoverRequest {
  readonly requests: readonly string[];
  readonly force: boolean;
  readonly drained?: boolean;
}

/** The initial value, in which no slot has been requested. */
export const NO_DESIRED_SLOT: DesiredSlot = {
  named: undefined,
  isPending: undefined,
  settled: undefined,
  requested: undefined,
};

/** The phase of a slot without an Envoy, while the pod's other slot is serving or about to. */
export interface StandingBy {
  readonly kind: "standing_by";
  readonly sinceMs: number;
  /** The earliest time at which this slot may start Envoy if none is serving. Undefined until the first poll. */
  readonly mayStartAtMs: number | undefined;
  /** The number of the epoch that the other slot last served. */
  readonly epoch: number | undefined;
  /** The hot restart version that the other slot's Envoy last reported. */
  readonly hotRestartVersion: string | undefined;
  /** True if an Envoy was running at the last poll. */
  readonly isServed: boolean;
  /** When the service stopped accepting connections, if it had been accepting them. */
  readonly gapSinceMs: number | undefined;
  /** The preflight that shows whether this slot could take over. */
  readonly check: StandbyCheck;
  /** The number of consecutive failed takeovers from a slot that is stopping. */
  readonly misses: number;
  readonly drained?: DrainedTakeover;
}

/** A takeover by cold restart: the other slot's Envoy exits before this slot's Envoy starts. */
export interface DrainedTakeover {
  readonly takeover: Takeover;
  /**
   * The binary and bootstrap to start, once they have passed preflight. From then on the other slot is asked to stop
   * its Envoy.
   */
  readonly plan: Plan | undefined;
  readonly sinceMs: number;
}

/** The circumstances in which a slot returns to standby. */
export interface StandbyEntry {
  readonly mayStartAtMs: number;
  readonly gapSinceMs?: number;
  /** Why this slot's takeover failed, if it returns to standby for that reason. */
  readonly refusal?: Refusal;
  readonly misses?: number;
}

/** The state of a standby slot's preflight. `seenAtMs` identifies the version of the watched files that it checked. */
export type StandbyCheck =
  | { readonly kind: "due" }
  | { readonly kind: "running"; readonly attempt: number; readonly seenAtMs: number }
  | { readonly kind: "able"; readonly seenAtMs: number }
  | { readonly kind: "unable"; readonly seenAtMs: number; readonly refusal: Refusal; readonly recheck?: Recheck };

/** The next preflight of content that has failed. The slot stays `unable` while it runs, so that alerts do not flap. */
export interface Recheck {
  readonly pauseMs: number;
  readonly atMs: number;
  /** The id of the repeated preflight, while it is running. */
  readonly attempt?: number;
}

/** Returns the attempt id of the standby's running preflight, if any. */
export function standbyPreflightAttempt(check: StandbyCheck): number | undefined {
  return check.kind === "running" ? check.attempt : check.kind === "unable" ? check.recheck?.attempt : undefined;
}
