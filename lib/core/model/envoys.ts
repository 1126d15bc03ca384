/**
 * Types for running Envoys, and for the handoffs and starts that create them.
 *
 * @module
 */

import type { Epoch, Plan } from "./epoch.ts";
import type { TriggerSource } from "./event.ts";
import type { StartCause } from "./fact.ts";
import type { Traffic } from "./traffic.ts";

/** A handoff that has started. Ids count up from 1. */
export interface Handoff {
  readonly id: number;
  readonly source: TriggerSource;
  readonly requests: readonly string[];
  readonly when: "always" | "changed";
  readonly force: boolean;
  readonly drained?: boolean;
  /** True if the handoff needed the approval of the fleet's gate. */
  readonly isGated?: boolean;
  /** The number of earlier attempts, if this is a retry. */
  readonly tries: number;
  /**
   * True if a new binary started by this handoff is put on probation, that is, rolled back if it crashes soon after
   * LIVE.
   */
  readonly onTrial: boolean;
  readonly beganAtMs: number;
}

/** Whether epochd started this handoff itself, to restore a plan that has already served. */
export function isRecoveryHandoff({ source }: Pick<Handoff, "source">): boolean {
  return source === "recovery" || source === "verdict";
}

/** A draining epoch whose successor is LIVE. The successor terminates it; epochd only reaps it. */
export interface Predecessor {
  readonly epoch: Epoch;
  readonly handoff: Handoff;
  readonly drainsSinceMs: number;
  /** How many times this draining epoch's successor has been restarted. */
  readonly revivals: number;
  /**
   * How long this epoch may drain after its successor is LIVE before epochd kills it: the parent shutdown time plus a
   * margin.
   */
  readonly overdueAfterMs: number;
  /** The last check of the draining epoch's connections, if it is to be terminated as soon as it has none. */
  readonly emptying?: Emptying;
}

/** What keeps a predecessor from being terminated early under `drain: until_empty`. */
export interface Emptying {
  /**
   * Why the predecessor is not terminated yet. `unseen`: its sockets cannot be read. `listener`: it is still listening,
   * as it does for QUIC and UDP.
   */
  readonly heldBy: "connections" | "listener" | "unseen" | "nothing";
  /** Absent if unknown. */
  readonly connections?: number;
  /** The successor's stats flush count when the predecessor's listeners were first seen closed. */
  readonly closedAtFlush?: number;
  /** When the predecessor was first seen without connections. */
  readonly quietSinceMs?: number;
  /**
   * The error from starting the stand-in process, which must respond in the predecessor's place before the predecessor
   * can be terminated early.
   */
  readonly problem?: string;
  /** Set by `epochd drain --finish`: terminate the predecessor even if it has connections. */
  readonly isFinishRequested?: true;
  /** Set once epochd has sent SIGTERM to the predecessor. */
  readonly isEnding?: true;
}

/** The health of the serving epoch. */
export type Health =
  | { readonly kind: "answering" }
  | { readonly kind: "silent"; readonly sinceMs: number; readonly lost: AdminLost | undefined }
  /**
   * `by` is the check that failed and must pass again. `lost` is set if the admin endpoint had been lost before the
   * hang.
   */
  | {
    readonly kind: "hung";
    readonly sinceMs: number;
    readonly by: "admin" | "vitals";
    readonly lost: AdminLost | undefined;
  }
  | AdminLost;

/**
 * A failed successor took the admin endpoint. The epoch still serves traffic and is monitored by its process and
 * sockets.
 */
export interface AdminLost {
  readonly kind: "admin_lost";
  readonly sinceMs: number;
  /** The number of recovery handoffs that have failed since the admin endpoint was lost. */
  readonly recoveries: number;
  /** When the process or socket check started to fail. */
  readonly unwellSinceMs: number | undefined;
}

/** A peer's draining epoch whose successor belongs to this supervisor. It is visible only by its hot restart socket. */
export interface PeerEpoch {
  readonly epoch: number;
  readonly sinceMs: number;
  readonly overdueAfterMs: number;
  /**
   * The pid of the peer's epoch, if its supervisor has died. This supervisor then reports Ready immediately and kills
   * the epoch if it hangs.
   */
  readonly orphanPid?: number;
  /**
   * Set by `epochd drain --finish`: the peer should terminate its draining epoch as soon as our stand-in process is
   * ready to respond in that epoch's place.
   */
  readonly isFinishRequested?: true;
  /** The takeover between the pod's two Envoy containers that replaced this epoch. It is done when the epoch exits. */
  readonly takeover?: Takeover;
}

/**
 * The draining Envoys, and the helper process (`standIn`) that answers hot restart RPCs for a dead one. They are
 * tracked across the phases of the service.
 */
export interface Envoys {
  /** The draining epoch, which the serving epoch will terminate. */
  readonly predecessor: Predecessor | undefined;
  /** Older draining epochs that a later handoff has terminated and that have not been reaped yet. */
  readonly thirdGenerations: readonly Predecessor[];
  /** A peer's draining epoch. This supervisor becomes Ready when it has exited. */
  readonly peerEpoch: PeerEpoch | undefined;
  readonly standIn: StandIn | undefined;
}

/** A restart without a handoff. It lasts from the drain of `from` until epoch 0 of `plan` is LIVE. */
export interface ColdRestart {
  readonly handoff: Handoff;
  readonly from: Epoch;
  readonly plan: Plan;
  /** When the drain began, and (`endedAtMs`) when the last Envoy exited. */
  readonly sinceMs: number;
  readonly endedAtMs?: number;
}

/** Describes the epoch to start while none is serving. */
export interface StartGoal {
  readonly cause: StartCause;
  readonly number: number;
  /** Undefined at the first start, until the preflight has fixed the binary, bootstrap and arguments to run. */
  readonly plan: Plan | undefined;
  readonly peerEpoch: PeerEpoch | undefined;
  /** When the service stopped accepting connections, if it had been accepting them. */
  readonly gapSinceMs: number | undefined;
  readonly tries: number;
  readonly drained?: ColdRestart;
  /** Set if this start is a takeover from the pod's other Envoy container. */
  readonly takeover?: Takeover;
  /** Set if the pod's standby container gets the first chance to start Envoy after this crash. */
  readonly defersToOtherSlot?: true;
}

/** A handoff from the pod's other Envoy container (slot) to this one. */
export interface Takeover {
  readonly handoff: Handoff;
  /** The number of the epoch that was serving in the pod's other container. */
  readonly from: number;
  /** True if the pod's other container is shutting down, so that there is nothing to fall back to. */
  readonly isPeerStopping: boolean;
  /**
   * The recent traffic of the Envoy in the pod's other container, as the baseline for checking the new epoch's error
   * rates.
   */
  readonly traffic?: Traffic;
}

/** The process that responds to an Envoy in place of a predecessor that died or was terminated early. */
export interface StandIn {
  readonly attempt: number;
  /** The number of the exited parent epoch that this stand-in process responds for. */
  readonly epoch: number;
  readonly sinceMs: number;
  /** The time after which the successor no longer needs this stand-in process for its exited parent. */
  readonly untilMs: number;
  readonly tries: number;
  /**
   * Set if this stand-in process for a dead parent was started just in case, for an Envoy whose supervisor died. It is
   * reported only if that Envoy contacts it.
   */
  readonly isPrecaution?: true;
  /**
   * Set if this stand-in process responds in place of a predecessor that is terminated early. `preparing`: the
   * predecessor has not been signalled yet.
   */
  readonly early?: "preparing" | "needed";
  readonly step:
    | { readonly kind: "starting" }
    | { readonly kind: "standing"; readonly pid: number; readonly sinceMs: number }
    /** Waiting for the backoff before the next attempt to start the stand-in process. */
    | { readonly kind: "pausing" }
    | { readonly kind: "ending" }
    /** All attempts to start a stand-in process for the dead parent have failed, so the successor Envoy will abort. */
    | { readonly kind: "given_up" };
}
