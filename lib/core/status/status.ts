// Owns: the shape in which a service is shown to people and programs. Must not: be stored; view.ts derives it.

import type { Refusal } from "../model/refusal.ts";
import type { Role } from "../model/fact.ts";
import type { TriggerSource, WatchMode } from "../model/event.ts";

/** One living Envoy. */
export interface EpochStatus {
  readonly epoch: number;
  readonly attempt: number;
  readonly role: Role;
  readonly pid?: number;
  /** For example `1.40.0`; absent until LIVE. */
  readonly version?: string;
  readonly bootstrapDigest: string;
  readonly binaryDigest: string;
  readonly admin: string;
  readonly ageMs: number;
  readonly liveForMs?: number;
  /** Of a predecessor: when its successor ends it, whatever it still holds. */
  readonly endsInMs?: number;
}

/** Triggers that wait for their turn, as one. */
export interface Waiting {
  readonly sources: readonly TriggerSource[];
  readonly forMs: number;
  /** Absent where no epoch serves yet. */
  readonly reason?: "handoff" | "predecessor_drains" | "hung" | "min_gap" | "jitter" | "gate";
  /** What the gate of the fleet says, or why it does not answer. */
  readonly why?: string;
  /** At the latest, where the reason has a time. */
  readonly startsInMs?: number;
  /** What it comes after: a handoff, or the end of an epoch that drains. */
  readonly handoff?: number;
  readonly epoch?: number;
  /** Why its turn will refuse it, unless the content changes until then. */
  readonly refusal?: Refusal;
}

/** What the traffic says of the epoch of a handoff. */
export interface VerdictStatus {
  readonly epoch: number;
  readonly handoff: number;
  readonly outcome: "awaited" | "good" | "bad" | "none";
  /** While it is awaited; absent once its window is over, and goes on until enough is counted. */
  readonly inMs?: number;
  /** From here on once it is in: one line with the numbers. */
  readonly why?: string;
  readonly agoMs?: number;
  /** Of a bad one, what becomes of what served before: absent where there is nothing else, or nothing has come of it. */
  readonly back?: { readonly kind: "follows" } | { readonly kind: "serves"; readonly epoch: number };
}

/** One service at one moment. */
export interface ServiceStatus {
  readonly phase:
    | "idle"
    | "starting"
    | "serving"
    | "replacing"
    | "pausing"
    | "stopping"
    | "joining"
    | "handing_over"
    | "superseded"
    | "standing_by"
    | "ended";
  /** Where in the phase, for example `preflight`, `initialising`, `draining`. */
  readonly step?: string;
  readonly ready: boolean;
  /** Why not ready, or what is odd although it is. */
  readonly note?: string;
  readonly epochs: readonly EpochStatus[];
  /** Its Envoys outlive this supervisor. */
  readonly outlivesSupervisor?: true;
  /** The hot restart sockets that its epochs keep as long as they hand over, although others are asked for. */
  readonly keptSockets?: "files" | "abstract";
  /** Answers the newest epoch in place of its predecessor, which died while it drained. */
  readonly standIn?: { readonly epoch: number; readonly pid: number; readonly forMs: number };
  /** `drain: until_empty`: what keeps the predecessor from its end; absent until it was looked at. */
  readonly drain?: {
    readonly epoch: number;
    readonly heldBy: "connections" | "listener" | "unseen" | "nothing";
    readonly connections: number;
    /** Why it has no stand-in, without which it is not ended. */
    readonly problem?: string;
  };
  /** On the epoch of the last handoff; absent where `verdict_window` is 0s, and before the first. */
  readonly verdict?: VerdictStatus;
  /** The node's place in the fleet; absent without a gate. */
  readonly gate?: {
    /** `kept`: this node has failed, and no other is to follow. */
    readonly place: "none" | "held" | "kept";
    readonly forMs?: number;
    /** What failed. */
    readonly why?: string;
  };
  /** What the newest epoch has; absent until it was asked. */
  readonly loaded?: {
    readonly listeners: number;
    readonly clusters: number;
    /** Over gRPC, and for how long it has been so. */
    readonly controlPlane?: { readonly connected: boolean; readonly forMs: number };
    /** Subscriptions whose last update it rejected. */
    readonly rejected: readonly string[];
  };
  /** Handoffs since the start of this supervisor whose successor was forked, or that did without one. */
  readonly handoffs: number;
  /** Handoffs that were refused before that, and cost nothing. */
  readonly refusals: number;
  readonly waiting?: Waiting;
  /** Newest first: what was refused and will not be tried again by itself. */
  readonly refused: readonly {
    readonly refusal: Refusal;
    readonly bootstrapDigest?: string;
    readonly binaryDigest?: string;
    /** Of the permission by which it came, where the fleet's gate gave one with a mark. */
    readonly mark?: string;
    readonly agoMs: number;
    /** `false`: an epoch that was asked for later is LIVE. */
    readonly stands?: false;
  }[];
  readonly watch: readonly {
    readonly subject: "bootstrap" | "binary";
    readonly mode: WatchMode;
    readonly content: string;
  }[];
  readonly exitCode?: number;
}

/** A slot that stands by does what it is for if it could take over. */
export function standsByWell({ phase, step }: ServiceStatus): boolean {
  return phase === "standing_by" && step !== "unable";
}

/** What a person has to know of what was refused; a recovery or a rollback that became LIVE since then changes nothing about it. */
export function standingRefusals({ refused }: ServiceStatus): ServiceStatus["refused"] {
  return refused.filter(({ stands }) => stands !== false);
}
