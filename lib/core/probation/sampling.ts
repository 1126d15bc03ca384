/**
 * Samples the serving epoch's traffic counters, for its own error check and as the baseline for its successor's.
 *
 * @module
 */

import type { Epoch } from "../model/epoch.ts";
import type { Event } from "../model/event.ts";
import { pacedDelayMs } from "../model/pacing.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import type { Baseline } from "../model/traffic.ts";
import { isAdminSilent } from "../envoys/health.ts";
import { watchedEpoch } from "../envoys/running.ts";
import { buildBaseline, recordTraffic } from "./baseline.ts";
import { isFailureLikely } from "./error_check.ts";

/** The time between samples. During a handoff it is short, so that the baseline has the predecessor's last moments. */
export const SAMPLE_INTERVAL_MS = { idle: 5_000, idleWithoutRollback: 30_000, handoff: 100, probation: 250 } as const;
const MIN_PAUSE_MS = 50;

/** Schedules an immediate sample, if an epoch is being watched. */
export function scheduleTrafficSampleNow(b: StepBuilder): void {
  if (watchedEpoch(b.state) !== undefined) b.setTimer("traffic", 0);
}

/** Queries the serving epoch's traffic counters. */
export function queryTraffic(b: StepBuilder): void {
  const epoch = watchedEpoch(b.state);
  if (epoch !== undefined) b.addEffects({ kind: "query_traffic", attempt: epoch.attempt, admin: epoch.admin });
}

/** Records a sample, if the query succeeded, and schedules the next one. */
export function onTrafficSample(
  b: StepBuilder,
  { attempt, sentAtMs, traffic }: Extract<Event, { kind: "traffic" }>,
): void {
  const epoch = watchedEpoch(b.state);
  if (epoch?.attempt !== attempt) return;
  if (traffic !== undefined) b.set({ traffic: recordTraffic(b.state.traffic, epoch, traffic, b.nowMs) });
  b.setTimer("traffic", Math.round(choosePauseMs(b, epoch, b.nowMs - sentAtMs)));
}

/** Returns an epoch's recent traffic, or undefined if it has not been sampled. */
export function baselineTraffic({ state: { traffic } }: StepBuilder, { attempt, plan }: Epoch): Baseline | undefined {
  return traffic?.attempt === attempt ? { ...buildBaseline(traffic), drainTimeMs: plan.drainTimeMs } : undefined;
}

function choosePauseMs({ state, settings }: StepBuilder, epoch: Epoch, queryMs: number): number {
  const { phase, probation, queryCosts } = state;
  const check = probation?.step.kind === "running" ? probation.step.errors : undefined;
  const idle = settings.rollbackOn === "errors" ? "idle" : "idleWithoutRollback";
  const activity = check !== undefined ? "probation" : phase.kind === "replacing" ? "handoff" : idle;
  const pauseMs = Math.max(SAMPLE_INTERVAL_MS[activity] - queryMs, MIN_PAUSE_MS);
  // A request that times out is slow, but costs nothing.
  const isUrgent = check !== undefined && (isFailureLikely(check) || isAdminSilent(state, epoch));
  return isUrgent ? pauseMs : pacedDelayMs(queryCosts.traffic, pauseMs);
}
