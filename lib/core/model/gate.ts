/**
 * Types for the gate: the file in `gate_approved`, which lists the bootstraps that this node may apply.
 *
 * @module
 */

/** One entry of the approval file: `DIGEST` or `DIGEST@MARK`. */
export interface Approval {
  /** The first digits of a bootstrap's digest. Empty for `*`, which approves every bootstrap. */
  readonly digestPrefix: string;
  /** A label. A new one retries a bootstrap that was rolled back, or whose probation had no result. */
  readonly mark?: string;
}

/** The content of the approval file. */
export interface Approvals {
  readonly entries: readonly Approval[];
  /** Why the file is unreadable or invalid. It then has no entries. */
  readonly problem?: string;
}

/** What this supervisor has read from the approval file. */
export interface GateState extends Approvals {
  /** The entries with a mark, oldest first. Removed ones stay, so that they are not new if they return. */
  readonly seenMarks: readonly Approval[];
}

/** Whether an entry applies to the bootstrap with this digest. */
export function isApprovalOf({ digestPrefix }: Approval, digest: string): boolean {
  return digest.startsWith(digestPrefix);
}

/** Returns the newest mark that the bootstrap with this digest has had, if any. */
export function findLatestMark(gate: GateState | undefined, digest: string): string | undefined {
  return gate?.seenMarks.findLast((entry) => isApprovalOf(entry, digest))?.mark;
}
