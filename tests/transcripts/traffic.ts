/** Builds traffic samples for the core's tests. @module */

import type { Baseline, Traffic } from "../../lib/core/model/traffic.ts";
import { buildBaseline, recordTraffic } from "../../lib/core/probation/baseline.ts";

/** The requests that one epoch has answered since its start. */
export interface Requests {
  readonly total: number;
  readonly failed: number;
  /** The requests that have no response yet. */
  readonly waiting?: number;
}

/** Returns the sample of an Envoy with one HTTP listener. */
export function trafficOf({ total, failed, waiting = 0 }: Requests): Traffic {
  const count = { scope: "stat_prefix ingress", signal: "responses", total, failed } as const;
  const unanswered = { ...count, signal: "unanswered", failed: 0, pending: waiting } as const;
  return { counts: [...total === 0 ? [] : [count], ...waiting === 0 ? [] : [unanswered]] };
}

/** Returns the baseline of an epoch that has answered these requests within `durationMs`. */
export function baselineOf(requests: Requests, durationMs: number): Baseline {
  return buildBaseline(recordTraffic(undefined, { attempt: 1, liveAtMs: 0 }, trafficOf(requests), durationMs));
}
