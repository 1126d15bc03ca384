/**
 * Simulates the comparison of a LIVE successor with its predecessor.
 *
 * @module
 */

import type { SuccessorCheckResult } from "../../../lib/core/model/event.ts";
import type { Random } from "./random.ts";
import { MAX_CHECK_MS } from "./time_limits.ts";

/** What the check finds in one Envoy. */
export type CheckedEnvoy = "complete" | "incomplete" | "silent";

/** Returns the duration of one half of a check: until it has read both epochs, or from then until its result. */
export function chooseCheckDelayMs(random: Random): number {
  return random.between(1, random.chance(0.2) ? MAX_CHECK_MS / 2 : 50);
}

export function compareEnvoys(
  random: Random,
  predecessor: CheckedEnvoy,
  successor: CheckedEnvoy,
): SuccessorCheckResult {
  if (successor === "silent") return { kind: "unresponsive", detail: "timeout" };
  if (predecessor === "silent") return { kind: "unknown", why: "the predecessor did not respond" };
  if (predecessor === "complete" && successor === "incomplete") return { kind: "incomplete", missing: ["listener a"] };
  return random.chance(0.05) ? { kind: "unknown", why: "allow_paths" } : { kind: "complete" };
}
