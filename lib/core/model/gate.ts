// Owns: the gate of a fleet as one node sees it, as data: what waits there, the place that it holds, what has been let through.
// Must not: decide anything; gate.ts does.

/** What a gate answers to a node that wants to hand off. */
export type GateAnswer =
  /** `digest`: only to the bootstrap of this digest. `mark`: of this permission. `isAgain`: although this node has taken this bootstrap back. */
  | { readonly kind: "open"; readonly digest?: string | undefined; readonly mark?: string; readonly isAgain?: true }
  /** Another node comes first, or the fleet has not let this bootstrap through: why, in words. */
  | { readonly kind: "closed"; readonly why: string }
  | { readonly kind: "away"; readonly problem: string };

/** What a supervisor finds in its state directory, of the one before it. */
export interface GateRecord {
  /** The node may hold a place. `keptFor`: it failed, and keeps it. */
  readonly place?: { readonly keptFor?: string } | undefined;
  /** The file name of the snapshot that was let through last and has proved itself. */
  readonly admitted?: string | undefined;
  /** The gate names bootstraps, and has no places. */
  readonly isByDigest?: true;
}

/** A trigger at the gate. */
export interface AtGate {
  readonly sinceMs: number;
  /** Questions that were not answered by `open`. */
  readonly tries: number;
  /** Why it does not go on, as the gate said or as it failed. */
  readonly why: string | undefined;
  /** Since when the gate has not answered. */
  readonly awaySinceMs: number | undefined;
  readonly isOpen: boolean;
  /** When the handoff goes on without an answer. */
  readonly goesAtMs?: number;
  /** `gate_wait` is over, and that was told. */
  readonly isOverdue?: true;
}

/** A place in the fleet. It counts from the first question on: an answer may be lost. */
export interface Place {
  readonly sinceMs: number;
  readonly isCertain: boolean;
  /** A request for the lock got no response, so the server may have granted it. */
  readonly mayBeHeld?: true;
  /** Read from gate.json: another supervisor took the lock, and this one has not used it. */
  readonly isInherited?: boolean;
  /** A handoff failed: the place is kept, so that no other node follows. */
  readonly keptFor?: string | undefined;
  /** A person gives it back, whatever is under way. */
  readonly isReleased?: true;
  /** How often it could not be given back. */
  readonly leaves: number;
}

/** All that a service knows of its fleet's gate. */
export interface Gate {
  readonly trigger: AtGate | undefined;
  readonly place: Place | undefined;
  /** One question at a time; `resting`: until the timer `gate`. */
  readonly talk: "none" | "asking" | "leaving" | "resting";
  /** The digest that the last permission was for, and its mark. */
  readonly digest: string | undefined;
  readonly mark?: string | undefined;
  readonly isByDigest?: true | undefined;
  /** The serving epoch has been LIVE for too short a time to let others follow. */
  readonly isProving: boolean;
  /** The file name of the snapshot that has proved itself last. */
  readonly admitted: string | undefined;
}
