// Owns: when the serving epoch is asked for its traffic, and what is kept of the answers. Must not: judge.

import type { Epoch } from "../model/epoch.ts";
import type { Event } from "../model/event.ts";
import type { State } from "../model/state.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { hardestOf, tells } from "./comparison.ts";
import { countedBetween } from "./counting.ts";
import type { JudgedTraffic, Sample, Traffic, VerdictTerms } from "../model/traffic.ts";

/** Envoy's main thread is busy with the answer: of a hundred milliseconds this takes one, but there are a few samples in each window. */
const SHARE_OF_TIME = 100;
const LEAST_SAMPLES = 4;

/** What is left out around a flush of statistics (every 5 s by default) is a tenth. */
const BETWEEN_FLUSHES_MS = 500;
const LONGEST_PACE_MS = 10_000;

/** As an epoch begins to serve, and as its successor is about to be made. */
export function beginSampling(b: StepBuilder): void {
  if (b.settings.verdict !== undefined) b.timer("traffic", 0);
}

/** Called by the timer. */
export function askTraffic(b: StepBuilder): void {
  const epoch = sampled(b);
  if (epoch === undefined) return;
  const { attempt, plan: { admin } } = epoch;
  const { slowRequestMs = 0 } = b.settings.verdict ?? {};
  b.do({
    kind: "ask_traffic",
    attempt,
    admin,
    ...(hasParent(b.state) ? { withFlush: true } : {}),
    ...(slowRequestMs > 0 ? { slowRequestMs } : {}),
  });
}

/** An answer, or none: the next question follows it. */
export function trafficSeen(
  b: StepBuilder,
  { attempt, askedAtMs, traffic }: Extract<Event, { kind: "traffic" }>,
): void {
  const { verdict: terms } = b.settings;
  const epoch = sampled(b);
  if (terms === undefined || epoch?.attempt !== attempt) return;
  const isKept = traffic !== undefined && askedAtMs >= epoch.liveAtMs;
  if (isKept) keep(b, attempt, { ...traffic, atMs: b.nowMs, isAlone: !hasParent(b.state) }, terms.windowMs);
  const costMs = isKept ? Math.min(SHARE_OF_TIME * (b.nowMs - askedAtMs), terms.windowMs / LEAST_SAMPLES) : 0;
  b.timer("traffic", Math.round(Math.min(Math.max(paceMs(b.state, terms.windowMs), costMs), dueInMs(b))));
}

/** What this epoch did in the last window. */
export function trafficBefore(
  { state: { traffic }, settings: { verdict }, nowMs }: StepBuilder,
  { attempt, liveAtMs }: Epoch,
): Traffic | undefined {
  if (verdict === undefined || traffic?.attempt !== attempt) return undefined;
  const end = traffic.all.filter(({ atMs }) => atMs >= nowMs - verdict.windowMs / 3);
  const before = hardestOf(countedBetween(traffic.all), countedBetween(end));
  return nowMs - liveAtMs < verdict.windowMs ? withoutSlow(before) : before;
}

/**
 * A request counts when it ends, so the slowest ones are missing in an epoch's first time. One that served for less than a window, or is judged
 * later than after one, can't be compared by them: long polls alone would condemn the next.
 */
export function withoutSlow({ slowRequests: _, ...traffic }: Traffic): Traffic {
  return traffic;
}

/** What the serving epoch has done since then. */
export function trafficSince(state: State, sinceMs: number): JudgedTraffic {
  const samples = samplesSince(state, sinceMs);
  const [first, last] = [samples[0]?.atMs ?? 0, samples.at(-1)?.atMs ?? 0];
  const middle = samples.findIndex(({ atMs }) => atMs >= (first + last) / 2);
  const halves = [samples.slice(0, middle + 1), samples.slice(middle)].map(countedBetween);
  return { ...countedBetween(samples), halves };
}

/**
 * Too little of that could be counted, perhaps only because a parent drains, or did until less than a window ago. The epoch has done no more
 * than its counters say, which have its parent's in them.
 */
export function isHidden({ state, nowMs }: StepBuilder, sinceMs: number, terms: VerdictTerms): boolean {
  const samples = samplesSince(state, sinceMs);
  const last = samples.at(-1);
  if (tells(countedBetween(samples), terms) || (last !== undefined && !tells(last, terms))) return false;
  const firstAlone = samples[samples.findLastIndex(({ isAlone }) => !isAlone) + 1] ?? last;
  return hasParent(state) || (firstAlone !== undefined && nowMs < firstAlone.atMs + terms.windowMs);
}

function samplesSince({ traffic }: State, sinceMs: number): readonly Sample[] {
  return traffic?.all.filter(({ atMs }) => atMs >= sinceMs) ?? [];
}

/** The epoch that serves, where it is to be judged by. */
function sampled({ state: { phase }, settings }: StepBuilder): Epoch | undefined {
  if (settings.verdict === undefined) return undefined;
  return phase.kind === "serving" ? phase.epoch : phase.kind === "replacing" ? phase.from : undefined;
}

function keep(b: StepBuilder, attempt: number, sample: Sample, windowMs: number): void {
  const { traffic } = b.state;
  const before = traffic?.attempt === attempt ? traffic.all : [];
  // One more than the window holds, from which the first of them counts.
  const first = before.findLastIndex(({ atMs }) => atMs <= b.nowMs - windowMs);
  b.set({ traffic: { attempt, all: [...before.slice(Math.max(0, first)), sample] } });
}

function hasParent({ envoys: { predecessor, peerEpoch } }: State): boolean {
  return predecessor !== undefined || peerEpoch !== undefined;
}

function paceMs(state: State, windowMs: number): number {
  if (hasParent(state)) return Math.max(BETWEEN_FLUSHES_MS, windowMs / 120);
  return Math.min(LONGEST_PACE_MS, Math.max(BETWEEN_FLUSHES_MS, windowMs / 6));
}

/** The last sample of a window comes with its end; a window that goes on has the pace of all others. */
function dueInMs({ state: { verdict }, nowMs }: StepBuilder): number {
  return verdict?.step.kind === "window" && verdict.step.untilMs >= nowMs ? verdict.step.untilMs - nowMs : Infinity;
}
