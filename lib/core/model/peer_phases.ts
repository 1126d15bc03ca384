/**
 * Types for the phases of a service that shares its base id with another pod, or with the other Envoy container (slot)
 * of its own pod.
 *
 * @module
 */

import type { AdminAddress, Epoch, Exit, Plan } from "./epoch.ts";
import type { PeerObservation } from "./peer_observation.ts";
import type { PodSlot } from "./pod_slot.ts";
import type { Refusal } from "./refusal.ts";
import type { StartGoal, Takeover } from "./envoys.ts";
import type { RejectionRecord } from "./xds.ts";
import type { Inputs } from "./inputs.ts";
import type { TakeoverRequest } from "./desired.ts";

/** The phase before a cross-pod start, in which the supervisor looks for a peer's epoch to succeed. */
export interface Joining {
  readonly kind: "joining";
  readonly attempt: number;
  readonly sinceMs: number;
  readonly tries: number;
  readonly hasReportedWait: boolean;
  /** The number of the newest Envoy, while waiting for a peer's handoff to finish. */
  readonly newestEpoch: number | undefined;
  /** The epoch to start if no Envoy is running, or only the peer's epoch that this supervisor joined before. */
  readonly restartGoal: StartGoal | undefined;
  /** The worker count (--concurrency) that was copied from the peer's Envoy before the preflight. */
  readonly adopted: number | undefined;
  /** The takeover in progress, if this container was asked to serve instead of the pod's other one. */
  readonly takeover: Takeover | undefined;
  /** When the service stopped accepting connections, if it had been accepting them. */
  readonly gapSinceMs: number | undefined;
  /** Since when the join has been waiting for the peer's epoch to accept an xDS update that it had rejected. */
  readonly rejectedSinceMs?: number;
  readonly step:
    | { readonly kind: "locking" }
    | { readonly kind: "looking" }
    | { readonly kind: "preflight"; readonly plan: Inputs; readonly beganAtMs: number; readonly seen: PeerObservation }
    | { readonly kind: "deciding"; readonly plan: Plan; readonly controlPlane: "unasked" | "there" }
    | {
      readonly kind: "awaiting_control_plane";
      readonly plan: Plan;
      readonly admin: AdminAddress;
      readonly epoch: number;
      /** What the peer has published about its epoch's rejected xDS updates. See `findPeerRejections`. */
      readonly published: RejectionRecord | undefined;
      /** True if the peer is shutting down, so that the resources that only its epoch has are lost anyway. */
      readonly isPeerStopping: boolean;
      readonly sinceMs: number;
      readonly hasReportedWait: boolean;
    }
    | { readonly kind: "repairing"; readonly goal: StartGoal }
    /**
     * Release the lock briefly, so that the peer can start an Envoy itself: its newest one died during the wait, or has
     * rejected an xDS update and may need a forced restart.
     */
    | { readonly kind: "giving_way" }
    /** This container was restarted after another pod took over from it. Wait as long as that pod serves. */
    | { readonly kind: "standing_back" };
}

/** A requested shutdown, which is completed once the peer has taken over and our epochs have drained. */
export interface PendingStop {
  readonly reason: string;
  readonly times: number;
}

/** The phase in which a peer's Envoy is starting as the successor of our epoch. */
export interface HandingOver {
  readonly kind: "handing_over";
  readonly epoch: Epoch;
  readonly stop: PendingStop | undefined;
  /** True if the drain of a shutdown or a cold restart had already begun. */
  readonly hasClosedListeners: boolean;
  readonly vanishedSinceMs: number | undefined;
  readonly repairStep: "locking" | "repairing" | undefined;
}

/** The phase in which a peer's epoch serves. Our epochs are draining or have exited. */
export interface Superseded {
  readonly kind: "superseded";
  /** Our last serving epoch. */
  readonly epoch: Epoch;
  readonly stop?: PendingStop;
  /** Set if the epoch exited cleanly before a successor was seen. Without a successor, that was a crash or a quit. */
  readonly unexplainedExit?: Exit;
  readonly sinceMs: number;
  /** When the last of our epochs was seen to have exited. */
  readonly drainedAtMs?: number;
  /** True once a poll has confirmed the successor. */
  readonly verified: boolean;
  /** True while the ready marker is kept until the new pod is Ready, so that one of the two pods is always Ready. */
  readonly markerHeld: boolean;
  readonly vanishedSinceMs?: number;
}

/** The requests for which of the pod's two Envoy containers (slots) should serve. */
export interface DesiredSlot {
  /** The container that should serve, according to the watched slot file. */
  readonly named: PodSlot | undefined;
  /**
   * True if the file that names the container that should serve has a value that has not been acted on. Undefined if
   * the value was set before this container went on standby; owner.json then shows whether it has been acted on.
   */
  readonly isPending: boolean | undefined;
  /**
   * The last container name in the watched slot file that has been acted on. It is published in owner.json while this
   * container serves.
   */
  readonly settled: PodSlot | undefined;
  /**
   * An API request that this container take over from the pod's other one. It is queued until this container is on
   * standby.
   */
  readonly requested: TakeoverRequest | undefined;
  /** The takeover requests that wait for a poll to show whether this container still serves, oldest first. */
  readonly unanswered?: readonly { readonly request: TakeoverRequest; readonly atMs: number }[];
  /** Why this container's last takeover failed. It is kept for the status until this container serves. */
  readonly failure?: { readonly refusal: Refusal; readonly atMs: number };
}

/** The initial value, in which neither of the pod's two containers has been asked to serve. */
export const NO_DESIRED_SLOT: DesiredSlot = {
  named: undefined,
  isPending: undefined,
  settled: undefined,
  requested: undefined,
};

/** The phase of a container without a serving Envoy, while the pod's other container is serving or about to. */
export interface StandingBy {
  readonly kind: "standing_by";
  readonly sinceMs: number;
  /**
   * The earliest time at which this standby container may start Envoy if none is serving. Undefined until the first
   * poll.
   */
  readonly mayStartAtMs: number | undefined;
  /** The number of the epoch that the pod's other container last served. */
  readonly epoch: number | undefined;
  /** The hot restart version that the Envoy in the pod's other container last reported. */
  readonly hotRestartVersion: string | undefined;
  /** True if an Envoy was running at the last poll. */
  readonly isServed: boolean;
  /** When the service stopped accepting connections, if it had been accepting them. */
  readonly gapSinceMs: number | undefined;
  /** The preflight check that shows whether this standby container could take over. */
  readonly check: StandbyCheck;
  /** The number of consecutive failed attempts at a takeover that the pod's other container has asked for. */
  readonly misses: number;
  readonly cold?: ColdTakeover;
}

/** A takeover by cold restart: the Envoy in the pod's other container exits before this container's Envoy starts. */
export interface ColdTakeover {
  readonly takeover: Takeover;
  /**
   * The binary and bootstrap to start, once they have passed preflight. From then on the pod's other container is asked
   * to stop its Envoy.
   */
  readonly plan: Plan | undefined;
  readonly sinceMs: number;
}

/** The circumstances in which one of a pod's two Envoy containers returns to standby. */
export interface StandbyEntry {
  readonly mayStartAtMs: number;
  readonly gapSinceMs?: number;
  /** Why this container's takeover failed, if it returns to standby for that reason. */
  readonly refusal?: Refusal;
  readonly misses?: number;
}

/**
 * The state of a standby container's preflight check. `seenAtMs` identifies the version of the watched files that it
 * checked.
 */
export type StandbyCheck =
  | { readonly kind: "due" }
  | { readonly kind: "running"; readonly attempt: number; readonly seenAtMs: number }
  | { readonly kind: "able"; readonly seenAtMs: number }
  /** The preflight passed, but could not compare hot restart versions: the serving epoch's admin has not responded. */
  | { readonly kind: "unknown"; readonly seenAtMs: number }
  | { readonly kind: "unable"; readonly seenAtMs: number; readonly refusal: Refusal; readonly recheck?: Recheck };

/**
 * The next preflight of content that has failed one. Meanwhile the standby container is still reported as unable to
 * take over, so that alerts do not flap.
 */
export interface Recheck {
  readonly pauseMs: number;
  readonly atMs: number;
  /** The id of the repeated preflight, while it is running. */
  readonly attempt?: number;
}

/** Returns the attempt id of the preflight that the standby container is running, if any. */
export function standbyPreflightAttempt(check: StandbyCheck): number | undefined {
  return check.kind === "running" ? check.attempt : check.kind === "unable" ? check.recheck?.attempt : undefined;
}
