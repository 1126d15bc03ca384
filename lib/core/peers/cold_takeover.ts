/**
 * A takeover by cold restart, as the pod's standby container runs it: preflight, ask the serving container to stop its
 * Envoy, then start epoch 0. `stopEnvoyForOtherContainerTakeover` is the serving container's part.
 *
 * @module
 */

import type { Plan } from "../model/epoch.ts";
import type { Takeover } from "../model/envoys.ts";
import type { PeerObservation } from "../model/peer_observation.ts";
import type { ColdTakeover, StandingBy } from "../model/peer_phases.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import type { Event } from "../model/event.ts";
import { KILL_AFTER_MS } from "../model/timing.ts";
import { refusal } from "../model/refusal.ts";
import { beginJoining } from "./joining.ts";
import { failTakeoverAndReturnToStandby } from "../coordination/takeover.ts";
import { buildPreflightPassedFact } from "../envoys/initialising.ts";
import { onPreflightPassed } from "../probation/rollback.ts";

/**
 * Starts a takeover by cold restart with a preflight. The pod's serving container is not asked to stop its Envoy until
 * that has passed.
 */
export function beginTakeoverByColdRestart(
  b: StepBuilder,
  phase: StandingBy,
  takeover: Takeover,
): void {
  const attempt = b.allocateAttemptId();
  const check = { kind: "running", attempt, seenAtMs: b.state.seenChangedAtMs } as const;
  b.setPhase({ ...phase, check, cold: { takeover, plan: undefined, sinceMs: b.nowMs } });
  const { plan, force } = takeover.handoff;
  // A cold restart does not need the peer's settings or hot restart version.
  b.addEffects({ kind: "adopt" }, { kind: "preflight", attempt, plan, depth: "full", joining: true, force });
}

/** Handles the preflight result of a takeover by cold restart. */
export function onColdRestartTakeoverPreflightResult(
  b: StepBuilder,
  phase: StandingBy,
  { takeover, sinceMs }: ColdTakeover,
  event: Extract<Event, { kind: "preflight_passed" | "preflight_refused" }>,
): void {
  const tookMs = b.nowMs - sinceMs;
  if (event.kind === "preflight_refused") {
    b.report({ kind: "preflight_refused", refusal: event.refusal, tookMs });
    b.set({ refusals: b.state.refusals + 1 });
    return failTakeoverAndReturnToStandby(b, takeover, event.refusal);
  }
  const { plan } = event;
  onPreflightPassed(b, takeover.handoff.plan, event);
  const { handoff: { id, requests }, from } = takeover;
  const { preDrainDelayMs, drainTimeMs } = b.settings;
  const timeoutMs = preDrainDelayMs + drainTimeMs;
  b.report(
    buildPreflightPassedFact(event, tookMs),
    { kind: "cold_restart", handoff: id, epoch: from, connections: undefined, timeoutMs, requests },
  );
  b.setPhase({
    ...phase,
    check: { kind: "able", seenAtMs: b.state.seenChangedAtMs },
    cold: { takeover, plan, sinceMs: b.nowMs },
  });
}

/**
 * Starts Envoy once the Envoy in the pod's other container has exited. Fails the takeover if that takes longer than
 * that Envoy's drain.
 */
export function startEnvoyOnceOtherContainerHasStopped(
  b: StepBuilder,
  phase: StandingBy,
  { takeover, plan, sinceMs }: ColdTakeover & { readonly plan: Plan },
  seen: PeerObservation,
): void {
  if (seen.epochs.length === 0) {
    const gapSinceMs = b.nowMs;
    const goal = { cause: "cold", number: 0, plan, peerEpoch: undefined, gapSinceMs, tries: 0, takeover } as const;
    return beginJoining(b, 0, { restartGoal: goal, takeover, gapSinceMs });
  }
  const { preDrainDelayMs, drainTimeMs } = b.settings;
  const timeoutMs = preDrainDelayMs + drainTimeMs + 4 * KILL_AFTER_MS;
  if (b.nowMs - sinceMs < timeoutMs) return b.setPhase({ ...phase, isServed: true });
  const why = `the other slot did not stop epoch ${takeover.from} within ${timeoutMs / 1000} s`;
  failTakeoverAndReturnToStandby(b, takeover, refusal("handoff_elsewhere", why));
}
