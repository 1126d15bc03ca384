// Owns: the state of one service between two events. Must not: hold what can be derived (view.ts does that).

import {
  type HandingOver,
  type Joining,
  NO_WISH,
  type SlotWish,
  type StandingBy,
  type Superseded,
} from "./peer_phases.ts";
import type { ColdRestart, Envoys, Handoff, Health, StartGoal } from "./envoys.ts";
import type { Child, Epoch, Exit, Identity, Plan } from "./epoch.ts";
import type { Gate } from "./gate.ts";
import type { Connections, Content, Inventory, Subject, TriggerSource, WatchMode } from "./event.ts";
import type { ExitCode } from "./fact.ts";
import type { Orphan } from "./orphan.ts";
import type { Refusal } from "./refusal.ts";
import type { Judgement, Samples } from "./traffic.ts";

/** Why a trigger waits for its turn. */
export type WaitReason = "handoff" | "predecessor_drains" | "hung" | "min_gap" | "jitter" | "gate";

/** Triggers that wait for their turn, merged: the newest desired state is read when the turn comes. */
export interface Pending {
  readonly sources: readonly TriggerSource[];
  readonly requests: readonly string[];
  readonly when: "always" | "changed";
  readonly force: boolean;
  readonly drained?: boolean;
  /** No person has asked for it at once: the fleet's gate decides. */
  readonly isGated?: boolean;
  readonly sinceMs: number;
  readonly notBeforeMs: number;
  /** Why it waits, told once a reason. */
  readonly told: WaitReason | undefined;
  /** When that is over, where it has a time. */
  readonly untilMs?: number | undefined;
}

/** A child between spawn and LIVE, as far as it was seen. */
export interface Initialising {
  readonly kind: "initialising";
  readonly child: Child;
  /** What its own admin said last: from its first answer on its parent's is gone, and the two are attached. */
  readonly heard: { readonly identity: Identity; readonly askedAtMs: number } | undefined;
  /** When the deadline passed: only an answer to a question from then on condemns a child that may be LIVE by now. */
  readonly deadlineAtMs: number | undefined;
}

/** Where a start is. */
export type StartStep =
  /** Shared base id: its parent may get another pod's successor at any time; one of the two must come first. */
  | {
    readonly kind: "locking";
    readonly attempt: number;
    readonly sinceMs: number;
    readonly lockedAtMs: number | undefined;
  }
  | { readonly kind: "preflight"; readonly attempt: number; readonly beganAtMs: number }
  | Initialising
  | { readonly kind: "ending"; readonly child: Child; readonly refusal: Refusal }
  | { readonly kind: "repairing"; readonly attempt: number; readonly refusal: Refusal; readonly exit: Exit }
  /** The newest died while its failed successor was being ended: first the successor's process goes, then the flag it left. */
  | { readonly kind: "clearing"; readonly attempt: number; readonly child: Child | undefined }
  /** The first epoch died: a full preflight finds the reason worth telling. */
  | { readonly kind: "diagnosing"; readonly attempt: number; readonly beganAtMs: number; readonly exit: Exit };

/** The plan has passed; it is forked when the serving epoch's control plane is there. */
export interface AwaitingControlPlane {
  readonly kind: "awaiting_control_plane";
  readonly attempt: number;
  readonly plan: Plan;
  readonly told: boolean;
  /** An earlier repair had failed and is tried again first: no child may start before its answer. */
  readonly isRepairing: boolean;
}

/** Where a handoff is. */
export type ReplaceStep =
  | { readonly kind: "preflight"; readonly attempt: number; readonly beganAtMs: number }
  /** A drained restart: the connections that it would cut are counted first. */
  | { readonly kind: "counting"; readonly attempt: number; readonly plan: Plan }
  | AwaitingControlPlane
  /** Shared base id: first the lock, then an observation that no other supervisor's successor came before. */
  | {
    readonly kind: "locking";
    readonly attempt: number;
    readonly plan: Plan;
    readonly before: Inventory | undefined;
    readonly lockedAtMs: number | undefined;
    /** No other came before: the flag that another supervisor's dead child may have left is cleared first. */
    readonly isRepairing: boolean;
  }
  | Initialising & { readonly before: Inventory | undefined }
  | { readonly kind: "ending"; readonly child: Child; readonly refusal: Refusal; readonly tookAdmin: boolean }
  | {
    readonly kind: "repairing";
    readonly attempt: number;
    readonly plan: Plan;
    readonly refusal: Refusal;
    /** The child answered at its own epoch, so the serving epoch's admin is gone for certain. */
    readonly tookAdmin: boolean;
    /** When the child was reaped, and how it had ended. */
    readonly sinceMs: number;
    readonly exit: Exit;
  }
  | {
    readonly kind: "checking_admin";
    readonly plan: Plan;
    readonly refusal: Refusal;
    readonly sinceMs: number;
    readonly exit: Exit;
    /** INITIALIZING was not set: the child died before it came to that, or after it. */
    readonly isClean: boolean;
    /** The admin is known to be lost, so only the serving epoch's listeners are checked. */
    readonly tookAdmin: boolean;
  };

/** Where a stop is. */
export type StopStep =
  | { readonly kind: "ending_child" }
  /** Shared base id: another supervisor may be starting a successor right now. */
  | { readonly kind: "awaiting_successor"; readonly sinceMs: number; readonly told: boolean }
  | { readonly kind: "pre_drain" }
  | { readonly kind: "draining"; readonly last: Connections | undefined; readonly quietPolls: number }
  | { readonly kind: "awaiting_predecessor" }
  /** Shared base id: one last look before the newest is signalled, under handoff.lock where it can be had. */
  | { readonly kind: "verifying"; readonly lockedAtMs: number | undefined }
  | { readonly kind: "terminating" }
  /** All that was this supervisor's own is gone; what others have left on this base id goes as well. */
  | {
    readonly kind: "ending_orphans";
    readonly sinceMs: number;
    readonly attempt: number | undefined;
    readonly newest: Orphan | undefined;
    readonly stage: "looking" | "draining" | "ending";
  };

/** What the service is at; the Envoys that it works with are in here, those that drain in `Envoys`. */
export type Phase =
  | { readonly kind: "idle" }
  | { readonly kind: "starting"; readonly goal: StartGoal; readonly step: StartStep }
  | { readonly kind: "pausing"; readonly goal: StartGoal }
  | Serving
  | Replacing
  | Stopping
  | Joining
  | HandingOver
  | Superseded
  | StandingBy
  | { readonly kind: "ended"; readonly exitCode: ExitCode; readonly reason: string };

/** One epoch serves; its predecessor may drain. */
export interface Serving {
  readonly kind: "serving";
  readonly epoch: Epoch;
  readonly health: Health;
  /** How often it was started again beside another pod's predecessor. */
  readonly rejoins?: number | undefined;
  /** What the predecessor had, to be compared once with what this epoch has. */
  readonly compare: Inventory | undefined;
}

/** `from` serves while its successor is made. */
export interface Replacing {
  readonly kind: "replacing";
  readonly from: Epoch;
  readonly health: Health;
  readonly handoff: Handoff;
  readonly step: ReplaceStep;
}

/** The way out; `times` counts how often it was asked for, 0: the service ends by itself. */
export interface Stopping {
  readonly kind: "stopping";
  readonly exitCode: ExitCode;
  readonly reason: string;
  readonly times: number;
  /** Not LIVE: ended first, so that no Envoy has an attached successor. */
  readonly child: Child | undefined;
  readonly newest: Epoch | undefined;
  /** This is no end: what starts when the last Envoy is gone, or that the other slot of the pod serves then. */
  readonly after?: ColdRestart | "stand_by";
  /** The flag of a dead child is being cleared, for which the lock is held. */
  readonly isRepairing?: boolean;
  readonly step: StopStep;
}

/** What was refused, so that the same content is not tried in a loop. */
export interface Refused {
  readonly refusal: Refusal;
  readonly bootstrapDigest: string | undefined;
  /** Undefined: with any executable. */
  readonly binaryDigest: string | undefined;
  readonly atMs: number;
  readonly tries: number;
  /** Its bootstrap served, and was taken back: the next supervisor must not take it either. */
  readonly hasServed?: true;
  /** Of the permission by which it came. */
  readonly mark?: string;
}

/** Another executable became LIVE and has not proved itself yet. */
export interface BinaryTrial {
  readonly binaryDigest: string;
  /** What served before it. */
  readonly before: Plan;
  /** It came by a drained restart: neither of the two can hand over to the other. */
  readonly drained: boolean;
}

/**
 * A push or a rollback has moved the links of the slots. `asked`: its epoch is not LIVE yet. `settling`: so many writes are under way, and
 * no preflight may read the links until they are done.
 */
export type BinarySwitch =
  | { readonly kind: "asked"; readonly request: string }
  | { readonly kind: "on_trial" }
  | { readonly kind: "settling"; readonly writes: number };

/** All that one service knows between two events. */
export interface State {
  readonly phase: Phase;
  /** The last attempt and the last handoff that were numbered. */
  readonly attempts: number;
  readonly handoffs: number;
  /** Of those: refused before anything was forked. */
  readonly refusals: number;
  readonly pending: Pending | undefined;
  readonly seen: Readonly<Partial<Record<Subject, Content>>>;
  readonly seenChangedAtMs: number;
  /** When a file that the bootstrap names changed last: an epoch that was forked before has not read it. */
  readonly filesChangedAtMs: number;
  readonly watch: Readonly<Partial<Record<Subject, WatchMode>>>;
  readonly debouncing: { readonly jitter: number; readonly subject: Subject | "files" } | undefined;
  /** What the watched content was refused for before its turn; forgotten when that changes. */
  readonly earlyRefusal:
    | { readonly refusal: Refusal; readonly bootstrapDigest: string; readonly binaryDigest: string }
    | undefined;
  /** Newest first, at most `REFUSED_KEPT`. */
  readonly refused: readonly Refused[];
  /** When an epoch that was asked for became LIVE last: what was refused before is history. */
  readonly wishedLiveAtMs: number;
  /** Handoff to be tried again by the `retry` timer. */
  readonly retry:
    | { readonly when: "always" | "changed"; readonly tries: number; readonly isGated?: boolean }
    | undefined;
  /** Plans that were LIVE, newest first, at most two: the running one and the last good one before it. */
  readonly proven: readonly Plan[];
  readonly trial: BinaryTrial | undefined;
  readonly switched: BinarySwitch | undefined;
  /** Of the epoch that serves, over the last window. */
  readonly traffic: Samples | undefined;
  /** On the epoch of the last handoff. */
  readonly verdict: Judgement | undefined;
  /** When epochs were started in place after a death. */
  readonly crashesAtMs: readonly number[];
  readonly envoys: Envoys;
  /** The last repair failed: INITIALIZING may still be set, and the next child would die of it. */
  readonly flagLeft: boolean;
  /** handoff.lock is ours. */
  readonly handoffLock: boolean;
  readonly publishProblem: string | undefined;
  readonly reopenWanted: boolean;
  readonly markerProblem: string | undefined;
  /** What the newest epoch has loaded, as far as it was asked. */
  readonly inventory: KnownInventory | undefined;
  /** Whether the newest epoch still takes connections, as far as its sockets and its admin say. */
  readonly intake: Intake | undefined;
  readonly lateAnswers: number;
  readonly slotWish: SlotWish;
  /** The file name of the snapshot that the first start takes instead of the bootstrap. */
  readonly first: string | undefined;
  /** Absent where the fleet has no gate. */
  readonly gate: Gate | undefined;
}

/** Of one epoch, by its attempt. */
export interface KnownInventory {
  readonly attempt: number;
  readonly last: Inventory;
  /** Since when its control plane has been connected, or away. */
  readonly controlPlaneSinceMs: number;
  /** Subscriptions whose last update it rejected: it serves with the one before, which its successor can't get. */
  readonly rejected: readonly string[];
}

/** Of one epoch, by its attempt. */
export interface Intake {
  readonly attempt: number;
  /** Where they come by xDS: `unasked` for a moment after LIVE, `awaited` where there is none yet. */
  readonly listeners: "there" | "unasked" | "awaited";
  /** It has been seen to listen: one that never did, and is not meant to, closes nothing. */
  readonly hasListened: boolean;
  /** Looks in a row at which it listened nowhere. */
  readonly misses: number;
  readonly hasFailedHealth: boolean;
}

/** Refused contents remembered. */
export const REFUSED_KEPT = 16;

/** Before the `start` event. */
export const initialState: State = {
  phase: { kind: "idle" },
  attempts: 0,
  handoffs: 0,
  refusals: 0,
  pending: undefined,
  debouncing: undefined,
  retry: undefined,
  markerProblem: undefined,
  inventory: undefined,
  intake: undefined,
  seen: {},
  seenChangedAtMs: 0,
  filesChangedAtMs: 0,
  watch: {},
  earlyRefusal: undefined,
  refused: [],
  wishedLiveAtMs: 0,
  proven: [],
  trial: undefined,
  switched: undefined,
  traffic: undefined,
  verdict: undefined,
  crashesAtMs: [],
  envoys: { predecessor: undefined, thirdGenerations: [], peerEpoch: undefined, standIn: undefined },
  flagLeft: false,
  handoffLock: false,
  publishProblem: undefined,
  reopenWanted: false,
  lateAnswers: 0,
  slotWish: NO_WISH,
  first: undefined,
  gate: undefined,
};
