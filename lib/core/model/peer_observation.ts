/**
 * Types for what a supervisor can observe of its peers, which are the other supervisors on the same base id.
 *
 * @module
 */

import type { AdminAddress, Identity } from "./epoch.ts";
import type { Baseline } from "./traffic.ts";
import type { RejectionRecord } from "./xds.ts";
import type { ObservedEpoch } from "./draining.ts";
import type { PodSlot } from "./pod_slot.ts";
import type { HandBackRequest, RolledBackFile } from "./probation.ts";

/** The part of owner.json that describes which of the pod's two containers (slots) is serving. */
export interface OwnerSlot {
  readonly name: PodSlot;
  /**
   * The last value of the slot file (which names the container that should serve) that has been acted on. It causes no
   * further takeover.
   */
  readonly settled?: PodSlot;
  /** The file name of the bootstrap snapshot that the serving container runs, or is rolling back to. */
  readonly bootstrap: string;
  /**
   * The bootstrap snapshot that this container serves again if a takeover from it is rolled back. Absent while its own
   * takeover is on probation.
   */
  readonly lastGood?: string;
  /** The bootstrap that was rolled back, which a takeover must not apply. */
  readonly rolledBack?: RolledBackFile;
  /**
   * The bootstrap snapshot that the standby container starts if the serving Envoy dies. Present
   * as long as a crash would roll the takeover back.
   */
  readonly fallback?: string;
  /** Set while the serving container asks the standby container to take over again. */
  readonly handBack?: HandBackRequest;
  /**
   * The serving container's recent traffic. After a takeover, the pod's other container compares
   * its error rates with it.
   */
  readonly traffic?: Baseline;
}

/** The content of owner.json, in which the serving supervisor describes itself to its peers. */
export interface Owner {
  readonly epoch: number;
  /** True if the supervisor is Ready: its epoch is serving and no older pod is still draining. */
  readonly ready: boolean;
  /** Set if the supervisor is shutting down, and serves only until a peer takes over or its wait for one ends. */
  readonly isStopping?: boolean;
  readonly admin: AdminAddress;
  readonly baseId: number;
  readonly concurrency: number;
  readonly drainTimeMs: number;
  readonly uid: number;
  /**
   * The value of /proc/sys/kernel/random/boot_id. A file from an earlier boot describes processes that no longer exist.
   */
  readonly bootId: string;
  /** A random id of the supervisor process. Pids are not unique across PID namespaces. */
  readonly instance: string;
  readonly pod: string;
  /** The pods that this one has taken over from, newest first. If one of them restarts, it does not take over again. */
  readonly succeeds?: readonly string[];
  readonly version: string;
  readonly envoyVersion: string;
  /** A fingerprint of the serving bootstrap and binary. A peer with the same fingerprint can skip validation. */
  readonly proof?: string;
  /** The epoch's rejected xDS updates. Absent if its configuration is known to be fully static. */
  readonly xds?: RejectionRecord;
  /** The serving container's details. Absent unless the pod has two Envoy containers (slots). */
  readonly slot?: OwnerSlot;
}

/** The fields of owner.json that the core provides. The adapter adds the supervisor's identity and settings. */
export type Published = Pick<
  Owner,
  | "epoch"
  | "ready"
  | "isStopping"
  | "admin"
  | "envoyVersion"
  | "proof"
  | "xds"
  | "slot"
>;

/** The heartbeat file `epoch`. Its age is by the wall clock, and is negative if its timestamp is in the future. */
export type HeartbeatStatus =
  | { readonly kind: "none" }
  | { readonly kind: "beat"; readonly epoch: number; readonly ageMs: number };

/** What a peer observation should check in addition to files and sockets. */
export interface PeerQuery {
  /** An admin address to query in addition to the one in owner.json. If absent, no admin endpoint is queried. */
  readonly admin?: AdminAddress;
  /** Query the admin address in owner.json even if `admin` is absent. */
  readonly queryOwnerAdmin?: boolean;
  /** Check whether another supervisor holds handoff.lock. */
  readonly probeLock: boolean;
  /** Check whether the pod's other container is asking this one to stop its Envoy. */
  readonly probeTakeover?: boolean;
}

/** The result of one poll of the peers' files, sockets and admin endpoint. */
export interface PeerObservation {
  readonly heartbeat: HeartbeatStatus;
  readonly owner?: Owner;
  /** True if this supervisor wrote owner.json. */
  readonly isOwnRecord: boolean;
  /** Set if the supervisor that wrote owner.json has taken over from an earlier container of this pod. */
  readonly hasSucceededUs?: true;
  /** True if owner.json was written since the machine booted. Absent without owner.json. */
  readonly sameBoot?: boolean;
  /** The running Envoys of all supervisors, newest first. */
  readonly epochs: readonly ObservedEpoch[];
  /** The /server_info response, if an admin endpoint responded. */
  readonly identity?: Pick<Identity, "epoch" | "state" | "hotRestartVersion" | "concurrency">;
  /** True if another supervisor holds handoff.lock, which means that it is starting an Envoy. */
  readonly handoffUnderWay?: boolean;
  /** How long ago a new pod announced itself, if its supervisor has not started yet. Checked together with the lock. */
  readonly announcementAgeMs?: number;
  /** True if the pod's other container asks this one to stop its Envoy, for a takeover by cold restart. */
  readonly isStopRequested?: boolean;
  /** Set if the state directory is in use by a running Envoy with a different base id. */
  readonly otherBase?: { readonly baseId: number; readonly pod: string };
}
