/**
 * Formats and parses approvals, the `DIGEST` or `DIGEST@MARK` strings that allow a pod to load a bootstrap.
 *
 * @module
 */

/**
 * Returns the string that allows a pod to load the bootstrap with this digest. `mark` is a retry token: epochd retries
 * a bootstrap that it rolled back only under a token that it has not seen before.
 */
export function formatBootstrapApproval(digest: string, mark?: string): string {
  return mark === undefined ? digest : `${digest}@${mark}`;
}

/**
 * Returns the `MARK` of a `DIGEST@MARK` approval, or undefined if it has none. A new mark lets a pod retry a bootstrap
 * that it rolled back.
 */
export function getRetryToken(approval: string): string | undefined {
  return approval.split("@")[1];
}

/** Returns the `DIGEST` of an approval. */
export function getApprovedDigest(approval: string): string {
  return approval.split("@", 1)[0]!;
}

export function isApprovalFor(approval: string, digest: string): boolean {
  return getApprovedDigest(approval) === digest;
}

/**
 * Returns the given approvals without duplicates or undefined values. Callers include the previous bootstrap, so that a
 * restarting container can still load it and a reverted edit applies immediately.
 */
export function uniqueApprovals(...approvals: readonly (string | undefined)[]): readonly string[] {
  return [...new Set(approvals.filter((approval) => approval !== undefined))];
}
