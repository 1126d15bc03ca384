/**
 * Simulates one change with the real baseline and error check: a predecessor, a handoff and a probation of 60 s.
 *
 * @module
 */
import type { Count, Traffic, TrafficHistory } from "../../lib/core/model/traffic.ts";
import { buildBaseline, recordTraffic } from "../../lib/core/probation/baseline.ts";
import { addSample, beginErrorCheck, concludeErrorCheck, findFailure } from "../../lib/core/probation/error_check.ts";
import { SAMPLE_INTERVAL_MS } from "../../lib/core/probation/sampling.ts";
import { createListener, createRandom, type Fault, type Load, type Random } from "./traffic.ts";

const PROBATION_MS = 60_000;
const HANDOFF_MS = 400;
const MAX_ERROR_INCREASE = 0.02;
/** By how much a busy machine delays a sample, at most. */
const JITTER_MS = 30;

export interface Scenario {
  readonly listeners: readonly Load[];
  /** For how long the predecessor has served. Default: a random time from 2 to 120 s. */
  readonly predecessorMs?: number;
  /** A fault of the last listener. Its times count from the commit. */
  readonly fault?: Fault;
  /** Whether the failures are 4xx responses instead of 5xx. */
  readonly hasClientErrors?: boolean;
}

export interface Result {
  readonly outcome: "passed" | "failed" | "unknown";
  /** The time from the commit to the end of the probation. */
  readonly afterMs: number;
}

/** Simulates `runs` changes. The same scenario always gives the same results. */
export function simulate(scenario: Scenario, runs: number): readonly Result[] {
  return Array.from(
    { length: runs },
    (_, run) => simulateChange(scenario, createRandom(JSON.stringify([scenario, run]))),
  );
}

function simulateChange({ listeners, predecessorMs, fault, hasClientErrors }: Scenario, random: Random): Result {
  const commitAtMs = (predecessorMs ?? 2_000 + random() * 118_000) + HANDOFF_MS;
  const shifted = fault && { ...fault, startMs: fault.startMs + commitAtMs, endMs: fault.endMs + commitAtMs };
  const sources = listeners.map((load, at) =>
    createListener(random, load, at === listeners.length - 1 ? shifted : undefined)
  );
  const signal = hasClientErrors ? "client_errors" : "responses";
  let nowMs = 0;
  let counts: readonly Count[] = [];
  const sampleAt = (atMs: number): Traffic => {
    counts = sources.map((draw, at) => {
      const [{ total, failed }, sum] = [draw(nowMs, atMs), counts[at] ?? { total: 0, failed: 0 }];
      const listener = `127.0.0.1:${at + 1}`;
      return { scope: listener, listener, signal, total: sum.total + total, failed: sum.failed + failed };
    });
    nowMs = atMs;
    return { counts, listeners: counts.map(({ scope }) => ({ addresses: [scope] })) };
  };

  let history: TrafficHistory | undefined;
  const handoffAtMs = commitAtMs - HANDOFF_MS;
  while (nowMs + SAMPLE_INTERVAL_MS.handoff < commitAtMs) {
    const isIdle = nowMs < handoffAtMs;
    const atMs = isIdle ? Math.min(nowMs + SAMPLE_INTERVAL_MS.idle, handoffAtMs) : nowMs + SAMPLE_INTERVAL_MS.handoff;
    history = recordTraffic(history, { attempt: 1, liveAtMs: 0 }, sampleAt(atMs), atMs);
  }

  sampleAt(commitAtMs);
  counts = [];
  let check = beginErrorCheck(history && buildBaseline(history), commitAtMs);
  while (nowMs < commitAtMs + PROBATION_MS) {
    const atMs = nowMs + SAMPLE_INTERVAL_MS.probation + random() * JITTER_MS;
    check = addSample(check, sampleAt(atMs), atMs, MAX_ERROR_INCREASE);
    if (findFailure(check) !== undefined) return { outcome: "failed", afterMs: atMs - commitAtMs };
  }
  return { outcome: concludeErrorCheck(check, nowMs).outcome, afterMs: PROBATION_MS };
}

/** The kinds of traffic, as the listeners for a request rate and a share of errors. */
export const TRAFFIC_KINDS: Readonly<Record<string, (requestsPerSecond: number, errors: number) => readonly Load[]>> = {
  "steady": (requestsPerSecond, errors) => [{ requestsPerSecond, errors }],
  "bursty": (requestsPerSecond, errors) => [{ requestsPerSecond, errors, isBursty: true }],
  "bursty, correlated errors": (requestsPerSecond, errors) => [
    { requestsPerSecond, errors, isBursty: true, hasCorrelatedErrors: true },
  ],
  "three bursty listeners": (requestsPerSecond, errors) =>
    [0.9, 0.09, 0.01].map((share, at) => ({
      requestsPerSecond: requestsPerSecond * share,
      errors: at === 0 ? errors / 10 : errors,
      isBursty: true,
    })),
};
