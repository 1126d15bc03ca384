// Owns: what is known of a fleet at one moment, and the steps that can be taken, as data. Must not: decide.

export type Slot = "a" | "b";
export const SLOTS: readonly Slot[] = ["a", "b"];
export const otherSlot = (slot: Slot): Slot => slot === "a" ? "b" : "a";

/** A number of nodes, or a share of them in percent. */
export type NodeCount = { readonly kind: "nodes" | "percent"; readonly value: number };

/** What the owner of the fleet asks for. */
export interface FleetSpec {
  /** How many nodes take a change first, or which. */
  readonly canary: NodeCount | { readonly kind: "named"; readonly nodes: readonly string[] };
  /** How many nodes move at once after them. */
  readonly wave: NodeCount;
  /** How long a node serves before it counts. */
  readonly holdMs: number;
  /** How long a node may take, `holdMs` and the verdict's window included. */
  readonly deadlineMs: number;
  readonly paused: boolean;
  /** Nodes under way go back, and no other one begins. */
  readonly abort: boolean;
  /** All nodes go back to what the fleet had before. */
  readonly undo: boolean;
  /** Pods that no patch can change may be deleted. */
  readonly recreate: boolean;
  /** Failures from before don't count any more. */
  readonly resumedAtMs: number;
}

export type Images = Readonly<Record<Slot, string>>;

/** What every pod of the fleet is to have. Absent: the operator leaves it alone. */
export interface Goal {
  readonly images?: Images;
  /** The digest of the bootstrap that the pods see. */
  readonly bootstrap?: string;
  /** Names the pod template; it counts only where pods may be deleted for it. */
  readonly template?: string;
}

/** In the order in which they change: a slot that takes over does so with the bootstrap that there is, so that has to be proven before. */
export const ASPECTS = ["template", "bootstrap", "images"] as const;
export type Aspect = typeof ASPECTS[number];

export type Verdict =
  | { readonly kind: "off" | "pending" | "good" }
  | { readonly kind: "bad" | "none"; readonly detail: string };

/** What epochd says of one container. */
export type Reading =
  | {
    readonly kind: "serves";
    readonly epoch: number;
    /** Envoy's. */
    readonly version?: string;
    /** An epoch before it still does. */
    readonly drains: boolean;
    readonly bootstrap: string;
    readonly liveForMs: number;
    readonly verdict: Verdict;
    readonly refusals: readonly Refused[];
  }
  | {
    readonly kind: "stands_by";
    readonly able: "yes" | "no" | "unknown";
    readonly refusals: readonly Refused[];
  }
  /** It starts, ends or hands over. */
  | { readonly kind: "busy"; readonly phase: string; readonly refusals: readonly Refused[] }
  | { readonly kind: "silent"; readonly problem: string };

/** What epochd refused and will not try again by itself. */
export interface Refused {
  readonly detail: string;
  readonly bootstrap?: string;
  /** It served, and its traffic spoke against it. */
  readonly isVerdict?: boolean;
  /** Of the permission by which it came. */
  readonly mark?: string;
}

export type Pull = { readonly kind: "under_way" | "done" } | { readonly kind: "failed"; readonly problem: string };

export interface Pod {
  readonly name: string;
  readonly node: string;
  readonly createdAtMs: number;
  readonly ready: boolean;
  readonly terminating: boolean;
  /** By then it was to have ended. */
  readonly endsAtMs?: number;
  /** By container. Of a pod without slots, `a` is its only one. */
  readonly readings: Readonly<Partial<Record<Slot, Reading>>>;
  /** Of a pod with two slots. */
  readonly images?: Images;
  /** The slot that was asked to serve last. */
  readonly activeSlot?: Slot;
  /** Images that the operator had pulled to the pod's node for the change that is under way: one from before may be gone there. */
  readonly pulls: Readonly<Record<string, Pull>>;
  /** Permissions for the bootstraps that the pod may take; absent: the operator has not said. */
  readonly admitted?: readonly string[];
  /** What the operator began to change at it. */
  readonly moves: Readonly<Partial<Record<Aspect, Move>>>;
  /** Where it differs from the template in what no patch can change. */
  readonly differences: readonly string[];
}

/** It stands at the pod, so that another leader goes on with it. */
export interface Move {
  readonly target: string;
  readonly sinceMs: number;
  readonly arrived: boolean;
}

export type FailureReason =
  | "BootstrapRefused"
  | "DeadlineExceeded"
  | "ImageNotPulled"
  | "NoVerdict"
  | "SlotUnable"
  | "VerdictBad";

export interface Failure {
  readonly pod: string;
  readonly node: string;
  readonly target: string;
  readonly reason: FailureReason;
  readonly message: string;
  readonly atMs: number;
}

/** What the operator remembers of the fleet; it stands in the status of the EnvoyFleet. */
export interface Memory {
  /** What all nodes had last. */
  readonly proven: Goal;
  readonly failures: readonly Failure[];
}

export interface Fleet {
  readonly spec: FleetSpec;
  readonly goal: Goal;
  /** Where new pods find the bootstrap that they start with; absent: they have no such place. */
  readonly forNewPods?: { readonly bootstrap: string | undefined };
  readonly memory: Memory;
  readonly pods: readonly Pod[];
  /** Nodes whose pod is gone, and the next one is not there yet. */
  readonly podless: number;
  readonly nowMs: number;
}

/** A change of one pod. */
export type Action =
  | { readonly kind: "admit"; readonly digests: readonly string[] }
  | { readonly kind: "pull"; readonly image: string }
  | { readonly kind: "set_image"; readonly slot: Slot; readonly image: string }
  | { readonly kind: "activate"; readonly slot: Slot }
  | { readonly kind: "delete" }
  /** The pod has the target already. Only its mark changes, which starts its checks. */
  | { readonly kind: "check" }
  /** Nothing but the mark at the pod changes. */
  | { readonly kind: "arrive" }
  /** The mark is removed: what began at the pod is given up. */
  | { readonly kind: "forget"; readonly aspect: Aspect };

export type Mark = Move & { readonly aspect: Aspect };

export type Step =
  /** `mark`: what the same patch leaves at the pod. */
  | { readonly kind: "change"; readonly pod: string; readonly action: Action; readonly mark?: Mark }
  /** Remembered before anything is done about it. */
  | { readonly kind: "fail"; readonly failure: Failure }
  | { readonly kind: "prove"; readonly goal: Goal }
  /** New pods start with this one from now on. */
  | { readonly kind: "hand_on"; readonly bootstrap: string }
  | { readonly kind: "wait"; readonly for: string };
