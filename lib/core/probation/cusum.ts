/**
 * Page's CUSUM test for whether the share of failures is above a limit. It forgets good periods, so an outage that
 * begins late in a probation is found as quickly as one at its start. bench/error_check.md has its error rates.
 *
 * @module
 */

import type { FailureCount, SequentialTest } from "../model/traffic.ts";
import { sumCounts } from "./counts.ts";

/** The log-likelihood ratio at which the test fails. Independent failures at the limit reach it once in e^12 tries. */
const THRESHOLD = 12;
/** The alternatives that are tested in parallel: which part of the operations that should succeed fails instead. */
const ALTERNATIVES = [0.03, 0.2, 0.8];

// Failures are not independent: one reset connection fails a hundred requests. So a sample counts for no more than the
// time for which the service was out, however many requests it has.
/** The shortest total outage that fails the test. */
const OUTAGE_MS = 1_000;
/** The range of that cap for one sample, as parts of the threshold. A failure takes three to eight samples or more. */
const SAMPLE_CAP = { min: 1 / 8, max: 0.4 };

/** A test without evidence. */
export const NEW_TEST: SequentialTest = {
  evidence: ALTERNATIVES.map(() => 0),
  recent: { total: 0, failed: 0 },
};

/** What one sample shows about one scope. */
export interface Observation extends FailureCount {
  /** The highest acceptable share of failures, above 0 and below 1. */
  readonly limit: number;
  /** What Envoy has counted. The numbers above are adjusted for harmless causes. */
  readonly counted: FailureCount;
}

/** Adds what a sample shows about the `intervalMs` since the previous one. */
export function updateTest(
  test: SequentialTest,
  observations: readonly Observation[],
  intervalMs: number,
): SequentialTest {
  const sum = (term: (one: Observation) => number) => observations.reduce((sum, one) => sum + term(one), 0);
  const lostShare = sum(({ total, failed, limit }) => failed - total * limit) /
    sum(({ total, limit }) => total * (1 - limit));
  const cap = THRESHOLD * Math.min(SAMPLE_CAP.max, Math.max(SAMPLE_CAP.min, lostShare * intervalMs / OUTAGE_MS));
  const evidence = ALTERNATIVES.map((alternative, at) =>
    Math.max(0, test.evidence[at]! + Math.min(cap, sum((one) => logLikelihoodRatio(one, alternative))))
  );
  if (evidence.every((one) => one === 0)) return NEW_TEST;
  const recent = sumCounts([test.recent, ...observations.map(({ counted }) => counted)]);
  return { evidence, recent };
}

function logLikelihoodRatio({ total, failed, limit }: Observation, alternative: number): number {
  return failed * Math.log(1 + alternative * (1 - limit) / limit) + (total - failed) * Math.log(1 - alternative);
}

/** Returns the evidence as a part of what is needed. At 1 or more, the test has failed. */
export function measureEvidence({ evidence }: SequentialTest): number {
  return Math.max(...evidence) / THRESHOLD;
}
