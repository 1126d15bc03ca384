/**
 * Keeps responses that will fail in their body from counting as successes. Envoy counts a response at its headers, so
 * clients that move in step show 50 responses in one sample, and 50 resets in a later one.
 *
 * @module
 */

import { type CheckedCount, type Count, EXPECTED_SUCCESSES, type LateFailures } from "../model/traffic.ts";
import { failureShare } from "./counts.ts";

/**
 * How many samples in a row may have more responses than failures before that counts as success in any case. Otherwise
 * many streams that end together would hide the other clients' successes for a long time.
 */
const MAX_RISES = 4;
const NONE: LateFailures = { overcounted: 0, rises: 0, sinceSuccess: 0 };

/**
 * Takes the successes that have turned out to be failures off those of a later sample.
 *
 * @param responses The responses that began during the sample. `added.total` is at least the number of failures.
 */
export function deductLateFailures(
  added: Count,
  responses: number,
  before: LateFailures = NONE,
): { readonly added: Count; readonly late: LateFailures } {
  const surplus = responses - added.failed;
  const rises = surplus < 0 ? 0 : before.rises + Math.sign(surplus);
  const balance = surplus - (rises > MAX_RISES ? 0 : before.overcounted);
  const sinceSuccess = balance > 0 ? 0 : before.sinceSuccess + added.failed;
  return {
    added: { ...added, total: added.failed + Math.max(0, balance) },
    late: { overcounted: Math.max(0, -balance), rises, sinceSuccess },
  };
}

/** Whether all that looks like a success may be a response that has yet to fail, unlike in the predecessor. */
export function hasOnlyLateFailures({ late = NONE, total, failed, before }: CheckedCount): boolean {
  // Some streams, such as server-sent events, always end with a reset.
  if (before !== undefined && failureShare(before) >= 0.25) return false;
  return late.sinceSuccess >= Math.max(EXPECTED_SUCCESSES, total - failed);
}
