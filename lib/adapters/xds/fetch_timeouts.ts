/**
 * Computes when a starting Envoy's `initial_fetch_timeout` expires. After that, Envoy becomes LIVE without the xDS
 * resources that it was waiting for.
 *
 * @module
 */

import type { Subscription } from "../../core/model/xds.ts";
import { type DeclaredSubscription, DEFAULT_FETCH_TIMEOUT_MS, type XdsSettings } from "./config_sources.ts";

/** The order in which a starting Envoy subscribes. Each stage's timers start when the previous stage has completed. */
const STAGES = ["RTDS", "CDS", "cluster", "LDS", "listener"] as const;

/** The xDS state of an Envoy that is still initializing. */
export interface InitialFetchState {
  readonly subscriptions: readonly Subscription[];
  /** Undefined if they could not be read. */
  readonly settings: Pick<XdsSettings, "lds" | "cds"> | undefined;
  /** Empty if the configuration dump is unavailable, for example because it is too large. */
  readonly declared: readonly DeclaredSubscription[];
  /** When Envoy started, in Unix milliseconds like `nowMs`. */
  readonly startedAtMs: number;
  readonly nowMs: number;
}

/** Adds to each pending xDS subscription the time left until its `initial_fetch_timeout` expires. */
export function addInitialFetchTimeRemaining(state: InitialFetchState): readonly Subscription[] {
  const declared = new Map(state.declared.map((one) => [`${one.type} ${one.resource}`, one]));
  const schedule = state.subscriptions.map((subscription) => ({
    subscription,
    ...findStageAndTimeout(subscription, declared.get(`${subscription.type} ${subscription.resource}`), state.settings),
  }));
  const givesUp = new Map<Subscription, Subscription["givesUp"]>();
  let stageEndMs = state.startedAtMs;
  for (const stage of STAGES) {
    const stageStartMs = stageEndMs;
    for (const { subscription, timeoutMs } of schedule.filter((one) => one.stage === stage)) {
      const { acceptedAtMs, updates } = subscription;
      // Envoy also stops waiting for a subscription when it rejects the first response.
      const endMs = acceptedAtMs ?? stageStartMs + ((updates?.rejected ?? 0) > 0 ? 0 : timeoutMs);
      stageEndMs = Math.max(stageEndMs, endMs);
      if (acceptedAtMs === undefined && timeoutMs > 0 && Number.isFinite(endMs)) {
        givesUp.set(subscription, { inMs: endMs - state.nowMs, ofMs: timeoutMs });
      }
    }
  }
  return state.subscriptions.map((one) => givesUp.has(one) ? { ...one, givesUp: givesUp.get(one) } : one);
}

function findStageAndTimeout(
  { type }: Subscription,
  declared: DeclaredSubscription | undefined,
  { lds, cds }: Pick<XdsSettings, "lds" | "cds"> = {},
): { readonly stage: typeof STAGES[number]; readonly timeoutMs: number } {
  if (declared !== undefined) return { stage: declared.declaredIn, timeoutMs: declared.fetchTimeoutMs };
  const isOfCluster = type === "EDS" || type === "LEDS";
  const stage = STAGES.find((one) => one === type) ?? (isOfCluster ? "cluster" : "listener");
  // Where a subscription's own timeout is unknown, assume that of its parent, which is usually the same.
  const source = stage === "LDS" || stage === "listener" ? lds : cds;
  return { stage, timeoutMs: source?.fetchTimeoutMs ?? DEFAULT_FETCH_TIMEOUT_MS };
}
