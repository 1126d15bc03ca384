/**
 * Data types for a snapshot of an Envoy fleet and for the steps that the operator can take.
 *
 * @module
 */

export type Slot = "a" | "b";
export const SLOTS: readonly Slot[] = ["a", "b"];
export const otherSlot = (slot: Slot): Slot => slot === "a" ? "b" : "a";

/** A number of nodes, either absolute or as a percentage of the fleet. */
export type NodeCount = { readonly kind: "nodes" | "percent"; readonly value: number };

/** The rollout settings from an EnvoyFleet's `spec`. */
export interface FleetSpec {
  /** The nodes that get a change first, as a count or by name. */
  readonly canary: NodeCount | { readonly kind: "named"; readonly nodes: readonly string[] };
  /** How many nodes change concurrently after the canary nodes have passed. */
  readonly wave: NodeCount;
  /** Timeout for updating one node, including its probation and drain. */
  readonly deadlineMs: number;
  readonly paused: boolean;
  /** Roll back the nodes in progress and start no others. */
  readonly abort: boolean;
  /** Roll all nodes back to the last images that were rolled out to the whole fleet. */
  readonly undo: boolean;
  /** Allow the operator to delete pods in order to apply template changes that cannot be patched in. */
  readonly recreate: boolean;
  /** When the fleet was last resumed, in milliseconds since the Unix epoch. Earlier failures are ignored. */
  readonly resumedAtMs: number;
  readonly expected?: ExpectedWorkload;
}

/** What the workload and its ConfigMap must contain before the fleet can be Ready. An absent field matches anything. */
export interface ExpectedWorkload {
  readonly revision?: string;
  readonly images?: readonly { readonly container: string; readonly image: string }[];
  readonly bootstrap?: string;
}

/** The state of a fleet's DaemonSet or Deployment. */
export interface ObservedWorkload {
  /** The workload's `epochd.dev/revision` annotation. */
  readonly revision?: string;
  /** The images in the pod template, by container name. */
  readonly images: ReadonlyMap<string, string>;
  /** How many pods the workload should have. */
  readonly podCount: number;
  /** Whether its controller has seen the current generation and, unless the strategy is OnDelete, updated all pods. */
  readonly isUpToDate: boolean;
}

export type Images = Readonly<Record<Slot, string>>;

/** The desired state of every pod in the fleet. The operator does not manage a field that is undefined. */
export interface Goal {
  readonly images?: Images;
  /** SHA-256 digest of the bootstrap in the ConfigMap that the pods mount. */
  readonly bootstrap?: string;
  /** Hash of the pod template. Only set if the operator may delete pods to apply it. */
  readonly template?: string;
}

/**
 * The parts of a fleet's desired state, in rollout order. The bootstrap precedes the images because a container with a
 * new image loads the current bootstrap when it takes over, so that bootstrap must have been rolled out successfully by
 * then.
 */
export const ASPECTS = ["template", "bootstrap", "images"] as const;
export type Aspect = typeof ASPECTS[number];

/** The probation of the newest change in one container. */
export interface NodeProbation {
  /**
   * `rolled_back`: it failed, and the last good plan serves again. `none`: the serving epoch had no probation, as after
   * `epochd rollback`.
   */
  readonly outcome: "none" | "running" | "passed" | "failed" | "unknown" | "rolled_back";
  readonly why: string;
  /** Set if no handoff started the epoch, so that it has not replaced anything. */
  readonly isFirstStart?: true;
}

/** The status that epochd reports for one of a pod's Envoy containers (slots). */
export type SlotStatus =
  | {
    readonly kind: "serves";
    readonly epoch: number;
    /** Envoy's version. */
    readonly version?: string;
    /** True while a previous epoch is still draining. */
    readonly drains: boolean;
    /** Set while an epoch of the pod's other container is draining. */
    readonly isOtherSlotDraining?: true;
    readonly bootstrap: string;
    readonly liveForMs: number;
    readonly probation: NodeProbation;
    /** Set if the sync status is `failing`. */
    readonly whyFailing?: string;
    readonly refusals: readonly RefusedChange[];
  }
  | {
    readonly kind: "standby_began";
    readonly able: "yes" | "no" | "unknown";
    /** Why `able` is `unknown`, if the container has finished its preflight. */
    readonly whyUnknown?: string;
    /** Set while epochs that this container started are still draining. */
    readonly isDraining?: true;
    /** Why the last probation in this container failed, if it did. */
    readonly probationFailure?: string;
    readonly refusals: readonly RefusedChange[];
  }
  /** epochd is starting, shutting down or handing over to the pod's other Envoy container. */
  | { readonly kind: "busy"; readonly phase: string; readonly refusals: readonly RefusedChange[] }
  | { readonly kind: "silent"; readonly problem: string };

/** A change that epochd has refused or rolled back. */
export interface RefusedChange {
  /** The refusal's name, such as `bootstrap_invalid`. */
  readonly name?: string;
  readonly detail: string;
  readonly bootstrap?: string;
  /** True if the bootstrap served and was then rolled back. */
  readonly isRolledBack?: boolean;
  /** The retry token (`MARK` in `DIGEST@MARK`) of the approval under which epochd tried the bootstrap. */
  readonly mark?: string;
}

export type ImagePull = { readonly kind: "in_progress" | "done" } | {
  readonly kind: "failed";
  readonly problem: string;
};

export interface Pod {
  readonly name: string;
  readonly node: string;
  readonly createdAtMs: number;
  readonly ready: boolean;
  readonly terminating: boolean;
  /** The pod's `deletionTimestamp`, by which it should have terminated. */
  readonly deletionDeadlineMs?: number;
  /**
   * epochd's status in each of the pod's Envoy containers (slots `a` and `b`). A pod with a single one has only `a`.
   */
  readonly slotStatuses: Readonly<Partial<Record<Slot, SlotStatus>>>;
  /** The images of the pod's two Envoy containers. Undefined if the pod has only one. */
  readonly images?: Images;
  /** Which of the pod's two Envoy containers the operator most recently selected to serve traffic. */
  readonly activeSlot?: Slot;
  /**
   * Image pulls for the current change, by image. Older pulls are omitted, since the node may have evicted their
   * images.
   */
  readonly pulls: Readonly<Record<string, ImagePull>>;
  /** Approvals for the bootstraps that the pod may load. Undefined if the operator has not set the annotation yet. */
  readonly approvals?: readonly string[];
  /** The changes that the operator has started on this pod, by what they change (template, bootstrap or images). */
  readonly changeMarkers: Readonly<Partial<Record<Aspect, ChangeMarker>>>;
  /** Paths of the fields in which the pod differs from its template and which cannot be patched. */
  readonly differences: readonly string[];
}

/**
 * Records a change that the operator started on a pod. It is stored in an annotation so that a new leader can resume
 * it.
 */
export interface ChangeMarker {
  readonly target: string;
  readonly sinceMs: number;
  readonly arrived: boolean;
}

export type FailureReason =
  | "BootstrapRefused"
  | "DeadlineExceeded"
  | "ImageNotPulled"
  | "ProbationFailed"
  | "ProbationUnknown"
  | "SlotUnable";

export interface Failure {
  readonly pod: string;
  readonly node: string;
  readonly target: string;
  readonly reason: FailureReason;
  readonly message: string;
  readonly atMs: number;
}

/** A pod whose change the operator cannot start or confirm, for example because its standby cannot take over. */
export interface BlockedPod {
  readonly pod: string;
  readonly target: string;
  /** When the wait began. `spec.deadline` counts from here, because the pod has no {@link ChangeMarker} in progress. */
  readonly sinceMs: number;
}

/** Operator state that is persisted in the EnvoyFleet's status. */
export interface PersistedFleetState {
  /** The last desired state (images, bootstrap and template) that all nodes reached. */
  readonly proven: Goal;
  readonly failures: readonly Failure[];
  readonly blocked?: readonly BlockedPod[];
}

/** A snapshot of everything that the operator needs to choose its next step for one fleet. */
export interface Fleet {
  readonly spec: FleetSpec;
  readonly goal: Goal;
  readonly workload: ObservedWorkload;
  /**
   * Digest of the bootstrap that new pods start with. Absent if the workload has no separate ConfigMap for new pods.
   */
  readonly forNewPods?: { readonly bootstrap?: string };
  /** Name of the ConfigMap that holds the desired bootstrap. */
  readonly bootstrapConfigMap?: string;
  readonly persisted: PersistedFleetState;
  readonly pods: readonly Pod[];
  /** Number of nodes whose pod was deleted and has not been replaced yet. */
  readonly nodesWithoutPod: number;
  readonly nowMs: number;
}

/** An operation on one pod. */
export type PodAction =
  | { readonly kind: "approve"; readonly digests: readonly string[] }
  | { readonly kind: "pull"; readonly image: string }
  | { readonly kind: "set_image"; readonly slot: Slot; readonly image: string }
  | { readonly kind: "activate"; readonly slot: Slot }
  | { readonly kind: "delete" }
  /**
   * The pod already has the desired version. Only write the annotation that records the change, which starts the canary
   * checks.
   */
  | { readonly kind: "check" }
  /** Annotate the pod as having completed its update, and change nothing else. */
  | { readonly kind: "arrive" }
  /** Abandon the pod's change by removing the annotation that records it. */
  | { readonly kind: "forget"; readonly aspect: Aspect };

export type AspectChangeMarker = ChangeMarker & { readonly aspect: Aspect };

/** The next thing that the operator does for a fleet. */
export type Step =
  /** Applies `action` to a pod. `mark` is the annotation that records the change, written in the same patch. */
  | { readonly kind: "change"; readonly pod: string; readonly action: PodAction; readonly mark?: AspectChangeMarker }
  /** Persists a node failure in the status. This precedes any rollback. */
  | { readonly kind: "fail"; readonly failure: Failure }
  | { readonly kind: "prove"; readonly goal: Goal }
  /** Publishes this bootstrap as the one that new pods start with. */
  | { readonly kind: "hand_on"; readonly bootstrap: string }
  /** Changes no pod. `persisted` is set if the operator's persisted state has changed. */
  | { readonly kind: "wait"; readonly for: string; readonly persisted?: PersistedFleetState };
