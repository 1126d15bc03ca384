/**
 * Samples the serving epoch's traffic counters, so that error rates can be compared across a handoff.
 *
 * @module
 */

import type { Epoch } from "../model/epoch.ts";
import type { Event } from "../model/event.ts";
import type { State } from "../model/state.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { chooseBaseline, hasEnoughTraffic } from "./comparison.ts";
import { sumTrafficBetweenSamples } from "./counting.ts";
import type { JudgedTraffic, Sample, Traffic, VerdictSettings } from "../model/traffic.ts";

/**
 * The sampling interval as a multiple of the response time, so that sampling takes about 1 % of Envoy's main thread.
 */
const SHARE_OF_TIME = 100;
const LEAST_SAMPLES = 4;

/**
 * The shortest sampling interval. The interval that spans a stats flush (every 5 s by default) is skipped, which loses
 * a tenth of the traffic.
 */
const BETWEEN_FLUSHES_MS = 500;
const LONGEST_PACE_MS = 10_000;

/** Schedules an immediate traffic sample, if the error rate check is enabled. */
export function scheduleTrafficSampleNow(b: StepBuilder): void {
  if (b.settings.verdict !== undefined) b.setTimer("traffic", 0);
}

/** Queries the serving epoch's traffic counters. */
export function queryTraffic(b: StepBuilder): void {
  const epoch = sampledEpoch(b);
  if (epoch === undefined) return;
  const { attempt, admin } = epoch;
  const { slowRequestMs = 0 } = b.settings.verdict ?? {};
  b.addEffects({
    kind: "query_traffic",
    attempt,
    admin,
    ...(hasDrainingParent(b.state) ? { withFlush: true } : {}),
    slowRequestMs: slowRequestMs > 0 ? slowRequestMs : undefined,
  });
}

/** Stores a traffic sample, if the query succeeded, and schedules the next one. */
export function onTrafficSample(
  b: StepBuilder,
  { attempt, sentAtMs, traffic, isAlone }: Extract<Event, { kind: "traffic" }>,
): void {
  const { verdict: settings } = b.settings;
  const epoch = sampledEpoch(b);
  if (settings === undefined || epoch?.attempt !== attempt) return;
  const isKept = traffic !== undefined && sentAtMs >= epoch.liveAtMs;
  if (isKept) {
    storeSample(b, attempt, { ...traffic, atMs: b.nowMs, isAlone }, settings.windowMs);
  }
  const costMs = isKept ? Math.min(SHARE_OF_TIME * (b.nowMs - sentAtMs), settings.windowMs / LEAST_SAMPLES) : 0;
  b.setTimer(
    "traffic",
    Math.round(Math.min(Math.max(sampleIntervalMs(b.state, settings.windowMs), costMs), timeUntilVerdictMs(b))),
  );
}

/** Returns this epoch's traffic in the last window, as the baseline for its successor. */
export function baselineTraffic(
  { state: { traffic }, settings: { verdict }, nowMs }: StepBuilder,
  { attempt, liveAtMs }: Epoch,
): Traffic | undefined {
  if (verdict === undefined || traffic?.attempt !== attempt) return undefined;
  const end = traffic.all.filter(({ atMs }) => atMs >= nowMs - verdict.windowMs / 3);
  const before = chooseBaseline(sumTrafficBetweenSamples(traffic.all), sumTrafficBetweenSamples(end));
  return nowMs - liveAtMs < verdict.windowMs ? withoutSlowRequestCounts(before) : before;
}

/**
 * Removes the slow request counts from a baseline of a different length. Requests count when they end, so a short
 * period lacks the slowest ones, and long polls alone would fail the comparison.
 */
export function withoutSlowRequestCounts({ slowRequests: _, ...traffic }: Traffic): Traffic {
  return traffic;
}

/** Returns the serving epoch's traffic since `sinceMs`. */
export function trafficSince(state: State, sinceMs: number): JudgedTraffic {
  const samples = samplesSince(state, sinceMs);
  const [first, last] = [samples[0]?.atMs ?? 0, samples.at(-1)?.atMs ?? 0];
  const middle = samples.findIndex(({ atMs }) => atMs >= (first + last) / 2);
  const halves = [samples.slice(0, middle + 1), samples.slice(middle)].map(sumTrafficBetweenSamples);
  return { ...sumTrafficBetweenSamples(samples), halves };
}

/**
 * Whether there is too little traffic to compare error rates only because samples were skipped while a parent was
 * draining.
 */
export function lacksSamplesDueToDrainingParent(
  { state, nowMs }: StepBuilder,
  sinceMs: number,
  settings: VerdictSettings,
): boolean {
  const samples = samplesSince(state, sinceMs);
  const last = samples.at(-1);
  if (
    hasEnoughTraffic(sumTrafficBetweenSamples(samples), settings) ||
    (last !== undefined && !hasEnoughTraffic(last, settings))
  ) {
    return false;
  }
  const firstAlone = samples[samples.findLastIndex(({ isAlone }) => !isAlone) + 1] ?? last;
  return hasDrainingParent(state) || (firstAlone !== undefined && nowMs < firstAlone.atMs + settings.windowMs);
}

function samplesSince({ traffic }: State, sinceMs: number): readonly Sample[] {
  return traffic?.all.filter(({ atMs }) => atMs >= sinceMs) ?? [];
}

/** Returns the epoch to sample: the serving one, if the error rate check is enabled. */
function sampledEpoch({ state: { phase }, settings }: StepBuilder): Epoch | undefined {
  if (settings.verdict === undefined) return undefined;
  return phase.kind === "serving" ? phase.epoch : phase.kind === "replacing" ? phase.from : undefined;
}

function storeSample(b: StepBuilder, attempt: number, sample: Sample, windowMs: number): void {
  const { traffic } = b.state;
  const before = traffic?.attempt === attempt ? traffic.all : [];
  // Keep one sample from before the window, as the starting point for the first interval.
  const first = before.findLastIndex(({ atMs }) => atMs <= b.nowMs - windowMs);
  b.set({ traffic: { attempt, all: [...before.slice(Math.max(0, first)), sample] } });
}

/** Whether an older epoch is draining, or has left counters that the serving epoch has not merged yet. */
function hasDrainingParent({ draining, traffic }: State): boolean {
  return draining.length > 0 || traffic?.all.at(-1)?.isAlone === false;
}

function sampleIntervalMs(state: State, windowMs: number): number {
  if (hasDrainingParent(state)) return Math.max(BETWEEN_FLUSHES_MS, windowMs / 120);
  return Math.min(LONGEST_PACE_MS, Math.max(BETWEEN_FLUSHES_MS, windowMs / 6));
}

/** Returns the time until the window of the error rate check ends, so that a sample is taken exactly then. */
function timeUntilVerdictMs({ state: { verdict }, nowMs }: StepBuilder): number {
  return verdict?.step.kind === "window" && verdict.step.untilMs >= nowMs ? verdict.step.untilMs - nowMs : Infinity;
}
