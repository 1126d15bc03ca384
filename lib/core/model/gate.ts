/**
 * Types for the fleet's gate, which decides when each node may apply a change, as one node sees it: approval requests
 * and the fleet lock.
 *
 * @module
 */

import type { Refusal } from "./refusal.ts";

/** The gate's response to a node that wants to start a handoff. */
export type GateResponse =
  /**
   * The gate approved the change. `digest` limits the approval to one bootstrap, and `mark` identifies the approval.
   * `isAgain` approves a bootstrap that this node has rolled back before.
   */
  | { readonly kind: "open"; readonly digest?: string; readonly mark?: string; readonly isAgain?: true }
  /** Not approved: another node holds the lock, or the rollout has not reached this node. */
  | { readonly kind: "closed"; readonly why: string }
  | { readonly kind: "away"; readonly problem: string };

/** The gate state that the previous supervisor saved in the state directory. */
export interface GateRecord {
  /** Present if the node may hold the fleet lock. `keptFor` is the failure for which it keeps the lock. */
  readonly lock?: { readonly keptFor?: string } | undefined;
  /** Set if the gate approves bootstraps by digest instead of granting locks. */
  readonly isByDigest?: true;
}

/** The queued triggers' request for the gate's approval. */
export interface ApprovalRequest {
  readonly sinceMs: number;
  /** The number of requests that were not approved. */
  readonly tries: number;
  /** The gate's reason for not approving, or the error from contacting it. */
  readonly why: string | undefined;
  /** When the gate became unreachable. */
  readonly unreachableSinceMs: number | undefined;
  readonly isApproved: boolean;
  /** When the handoff will proceed without approval. */
  readonly proceedsAtMs?: number;
  /** Set once the gate has been reported as unreachable for longer than `gate_wait`. */
  readonly isOverdue?: true;
}

/** This node's fleet lock. It is recorded from the first request on, because a response that grants it may be lost. */
export interface FleetLockState {
  readonly sinceMs: number;
  readonly isCertain: boolean;
  /** A request for the lock got no response, so the server may have granted it. */
  readonly mayBeHeld?: true;
  /** Read from gate.json: another supervisor took the lock, and this one has not used it. */
  readonly isInherited?: boolean;
  /** The failure for which the lock is kept, so that no other node applies the change. */
  readonly keptFor?: string;
  /** Set when an operator has asked to release the lock. */
  readonly isReleased?: true;
  /** The number of failed attempts to release the lock. */
  readonly failedReleases: number;
}

/** A service's state regarding the gate that approves its changes during a fleet-wide rollout. */
export interface GateState {
  readonly request: ApprovalRequest | undefined;
  readonly lock: FleetLockState | undefined;
  /**
   * The request to the gate that is in progress; there is at most one. `backoff` lasts until the `gate` timer fires.
   */
  readonly activity: "none" | "asking" | "leaving" | "backoff";
  /** The bootstrap digest of the last approval, and (`mark`) that approval's id. */
  readonly digest: string | undefined;
  readonly mark?: string;
  readonly isByDigest?: true;
}

/** What became of a change, which decides whether this node keeps the fleet lock. */
export type ChangeResult =
  | { readonly kind: "failed"; readonly refusal: Refusal }
  /** `applied`: a requested change serves. `reverted`: the user has restored a file. `passed`: a probation is over. */
  | { readonly kind: "applied" | "reverted" | "passed" }
  | { readonly kind: "unknown"; readonly why: string; readonly isFirstStart?: boolean };
