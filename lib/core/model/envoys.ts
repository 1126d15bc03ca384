// Owns: what is known of living Envoys, and of the handoffs and starts that make them, as data. Must not: decide about them.

import type { Epoch, Plan } from "./epoch.ts";
import type { TriggerSource } from "./event.ts";
import type { StartCause } from "./fact.ts";
import type { Traffic } from "./traffic.ts";

/** One handoff, from its turn on; `id` counts up by one. */
export interface Handoff {
  readonly id: number;
  readonly source: TriggerSource;
  readonly requests: readonly string[];
  readonly when: "always" | "changed";
  readonly force: boolean;
  readonly drained?: boolean;
  /** It has passed the fleet's gate. */
  readonly isGated?: boolean;
  /** Tries before this one, where it is one of epochd's own. */
  readonly tries: number;
  /** Another executable that comes by it has to prove itself. */
  readonly onTrial: boolean;
  readonly beganAtMs: number;
}

/** epochd's own: it brings back what served. */
export function isOwn({ source }: Pick<Handoff, "source">): boolean {
  return source === "recovery" || source === "verdict";
}

/** An epoch whose successor is LIVE: Envoy's protocol ends it, epochd only reaps it. */
export interface Predecessor {
  readonly epoch: Epoch;
  readonly handoff: Handoff;
  readonly drainsSinceMs: number;
  /** How often its successor was started again. */
  readonly revivals: number;
  /** How long after LIVE of its successor it is overdue: the successor's parent-shutdown-time and a margin. */
  readonly boundMs: number;
  /** What was last seen of it, where it is ended as soon as it is empty. */
  readonly emptying?: Emptying;
}

/** `drain: until_empty`: whether a predecessor still holds a connection. */
export interface Emptying {
  /** `unseen`: its sockets can't be seen. `listener`: it still listens, as it does for QUIC and UDP. */
  readonly heldBy: "connections" | "listener" | "unseen" | "nothing";
  readonly connections: number;
  /** Its successor's last flush of statistics when it was first seen to listen no more. */
  readonly closedAtFlush?: number;
  /** Since when it has no accepted socket. */
  readonly quietSinceMs?: number;
  /** Why it is empty and not ended: it has no stand-in. */
  readonly problem?: string;
  /** It is to end whatever it holds. */
  readonly isAsked?: true;
  /** epochd has told it to end. */
  readonly isEnding?: true;
}

/** How the serving epoch is known to be well. */
export type Health =
  | { readonly kind: "answering" }
  | { readonly kind: "silent"; readonly sinceMs: number; readonly lost: AdminLost | undefined }
  /** `by`: what must speak again before it counts as well. `lost`: its admin was gone before. */
  | {
    readonly kind: "hung";
    readonly sinceMs: number;
    readonly by: "admin" | "vitals";
    readonly lost: AdminLost | undefined;
  }
  | AdminLost;

/** A failed successor took the admin away: requests go on, judged by process and sockets. */
export interface AdminLost {
  readonly kind: "admin_lost";
  readonly sinceMs: number;
  /** Successors of the same plan that failed since then. */
  readonly recoveries: number;
  /** Since when process or sockets are not as they should be. */
  readonly unwellSinceMs: number | undefined;
}

/** An epoch of another pod whose successor is an epoch of this supervisor: seen by its sockets only. */
export interface PeerEpoch {
  readonly epoch: number;
  readonly sinceMs: number;
  readonly boundMs: number;
  /** Its supervisor is gone: no other supervisor is Ready for it, or ends it when it hangs. */
  readonly orphanPid?: number;
  /** Its supervisor is told to end it whatever it holds, once a stand-in waits for its name. */
  readonly isAsked?: true;
  /** The takeover by which this slot replaced it; the takeover is done when this epoch has ended. */
  readonly takeover?: Takeover;
}

/** Envoys that live beside the activity, whatever it does: lib/core/envoys owns them. */
export interface Envoys {
  /** Drains; the newest ends it by protocol. */
  readonly predecessor: Predecessor | undefined;
  /** Ended by protocol when their successor's successor started, and not reaped yet. */
  readonly thirdGenerations: readonly Predecessor[];
  /** Drains as well; this supervisor is ready when the epoch is gone. */
  readonly peerEpoch: PeerEpoch | undefined;
  readonly standIn: StandIn | undefined;
}

/** A restart without a handoff, from the drain of `from` until epoch 0 of `plan` is LIVE. */
export interface ColdRestart {
  readonly handoff: Handoff;
  readonly from: Epoch;
  readonly plan: Plan;
  /** When the drain began, and when the last Envoy was gone. */
  readonly sinceMs: number;
  readonly endedAtMs?: number;
}

/** What is needed to start an epoch that follows a death. */
export interface StartGoal {
  readonly cause: StartCause;
  readonly number: number;
  /** Absent at the very first start: preflight makes it. */
  readonly plan: Plan | undefined;
  readonly peerEpoch: PeerEpoch | undefined;
  /** Since when no Envoy accepts connections. */
  readonly gapSinceMs: number | undefined;
  readonly tries: number;
  readonly drained?: ColdRestart | undefined;
  /** By which this slot comes to serve. */
  readonly takeover?: Takeover | undefined;
  /** The other slot of the pod may start in place of this one. */
  readonly givesWay?: true;
}

/** A handoff from the other slot of the pod to this one. */
export interface Takeover {
  readonly handoff: Handoff;
  /** What served there. */
  readonly from: number;
  /** The other slot is told to stop: nothing can go back to it. */
  readonly leaves: boolean;
  /** What the other slot's epoch did before. */
  readonly traffic?: Traffic | undefined;
}

/** What answers an epoch in place of its predecessor, which died while it drained or was ended empty. */
export interface StandIn {
  readonly attempt: number;
  /** Whose place it takes. */
  readonly epoch: number;
  readonly sinceMs: number;
  /** When its successor does not need it any more, whatever was heard of it. */
  readonly untilMs: number;
  readonly tries: number;
  /** Of an orphan's predecessor, which it may need no more: told of only where it did. */
  readonly isPrecaution?: true;
  /** For a predecessor that is ended empty; `preparing`: the predecessor is not told to end yet. */
  readonly early?: "preparing" | "needed";
  readonly step:
    | { readonly kind: "starting" }
    | { readonly kind: "standing"; readonly pid: number; readonly sinceMs: number }
    /** Until it is tried again. */
    | { readonly kind: "pausing" }
    | { readonly kind: "ending" }
    /** Its successor will abort. */
    | { readonly kind: "given_up" };
}
