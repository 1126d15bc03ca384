/**
 * Generates and runs scenarios with several cross-pod supervisors on one simulated node, and checks their invariants.
 *
 * @module
 */

import assert from "node:assert/strict";
import fc from "fast-check";
import type { Settings } from "../../../lib/core/model/settings.ts";
import { DEFAULTS } from "../../transcripts/settings.ts";
import type { Flaw } from "./node.ts";
import { Pod } from "./pod.ts";
import { anyDraining, type Draining, NodeSimulation, type Timed, timedActions } from "./node_simulation.ts";

export type Action =
  | { readonly kind: "start" }
  | { readonly kind: "stop"; readonly which: number }
  | { readonly kind: "hangup"; readonly which: number }
  | { readonly kind: "terminate"; readonly which: number }
  /** Makes one of the draining Envoys hang. */
  | { readonly kind: "hang"; readonly which: number }
  | { readonly kind: "kill_pod"; readonly which: number }
  | { readonly kind: "kill_envoy"; readonly which: number }
  /** Kills the most recent supervisor and starts a new one. */
  | { readonly kind: "replace" }
  /** Kills the most recently started Envoy, whichever supervisor owns it. */
  | { readonly kind: "kill_newest" };

export interface Scenario {
  readonly seed: number;
  readonly whenSuperseded: "wait" | "exit";
  readonly draining: Draining;
  /** The pods whose Envoys have `flaw`. */
  readonly flawed: readonly number[];
  readonly flaw: Flaw;
  readonly actions: readonly Timed<Action>[];
}

export const SETTINGS: Settings = {
  ...DEFAULTS,
  crossPod: true,
  drainTimeMs: 2_000,
  udpParentShutdownTimeMs: 4_000,
  liveTimeoutMs: 10_000,
  gracePeriodMs: 40_000,
};
/** Simulated time in which four pods can start, acquire the lock and drain in sequence. */
export const SETTLE_MS = 240_000;
/** How long a pod may stay Ready while nothing serves: the watchdog timeout plus a query in flight. */
const NOTICE_MS = 3_500;
/** The same for a pod that is Ready on behalf of its successor, whose heartbeat must become stale first. */
const PEER_NOTICE_MS = 11_000;

export const podIndex = fc.nat({ max: 3 });
export const starts = fc.constant<Action>({ kind: "start" });
export const gracefulActions = fc.oneof(
  { weight: 4, arbitrary: starts },
  { weight: 2, arbitrary: podIndex.map((index): Action => ({ kind: "hangup", which: index })) },
  { weight: 1, arbitrary: podIndex.map((index): Action => ({ kind: "terminate", which: index })) },
);
export const stops = podIndex.map((index): Action => ({ kind: "stop", which: index }));
export const disruptiveActions = fc.oneof(
  { weight: 4, arbitrary: gracefulActions },
  { weight: 2, arbitrary: stops },
  { weight: 1, arbitrary: podIndex.map((index): Action => ({ kind: "hang", which: index })) },
  { weight: 1, arbitrary: podIndex.map((index): Action => ({ kind: "kill_pod", which: index })) },
  { weight: 1, arbitrary: podIndex.map((index): Action => ({ kind: "kill_envoy", which: index })) },
);

export function podScenario(
  action: fc.Arbitrary<Action>,
  flawed: fc.Arbitrary<readonly number[]>,
): fc.Arbitrary<Scenario> {
  return fc.record({
    seed: fc.nat(),
    whenSuperseded: fc.constantFrom("wait" as const, "exit" as const),
    draining: anyDraining,
    flawed,
    flaw: fc.constantFrom<Flaw>("stuck", "incomplete"),
    actions: timedActions(action),
  });
}

export class PodSimulation extends NodeSimulation {
  readonly falseReadyReports: string[] = [];
  #falseReadyMs = 0;

  constructor(readonly scenario: Scenario, settings: Settings = SETTINGS) {
    super(scenario.seed, settings, scenario.draining);
    this.startPod();
    for (const { afterMs, action } of scenario.actions) {
      this.runFor(afterMs);
      this.#applyScenarioAction(action);
    }
  }

  protected override afterStep(tookMs: number): void {
    const ready = this.pods.filter((pod) => pod.isReady);
    this.#falseReadyMs = ready.length > 0 && !this.node.isServing ? this.#falseReadyMs + tookMs : 0;
    const isForPeer = ready.every(({ state }) => state.phase.kind === "superseded");
    if (this.#falseReadyMs > (isForPeer ? PEER_NOTICE_MS : NOTICE_MS)) {
      this.falseReadyReports.push(`at ${this.scheduler.nowMs}: pod ${ready[0]?.index} is Ready, but no epoch serves`);
    }
  }

  protected override nameOf({ index }: Pod): string {
    return `pod ${index}`;
  }

  startPod(): void {
    const { whenSuperseded } = this.scenario;
    const settings = { ...this.settings, whenSuperseded };
    if (this.pods.filter((pod) => !pod.hasExited).length >= 4) return;
    const pod = new Pod(this.node, this.pods.length, settings);
    if (this.scenario.flawed.includes(pod.index)) pod.flaw = this.scenario.flaw;
    this.pods.push(pod);
  }

  #applyScenarioAction(action: Action): void {
    if (action.kind === "start") return this.startPod();
    if (action.kind === "replace") {
      this.pods.at(-1)?.killSupervisor();
      return this.startPod();
    }
    if (action.kind === "kill_newest") {
      const newest = this.node.living.at(-1);
      return newest === undefined ? undefined : this.node.signal(newest, "SIGKILL");
    }
    if (action.kind === "hang") {
      const draining = this.node.living.filter(({ drainsSinceMs }) => drainsSinceMs !== undefined);
      if (draining.length > 0) draining[action.which % draining.length]!.isHung = true;
      return;
    }
    const pod = action.which < 0 ? this.pods.at(-1) : this.pods[action.which % this.pods.length];
    if (pod === undefined || pod.hasExited) return;
    switch (action.kind) {
      case "stop":
        return pod.submitEvent({ kind: "stop", source: "SIGTERM" });
      case "hangup":
        return pod.triggerRestart("signal");
      case "terminate":
        return pod.submitEvent({ kind: "terminate_requested", epoch: this.node.living[0]?.number ?? 0 });
      case "kill_pod":
        return pod.killSupervisor();
      case "kill_envoy":
        return pod.killNewestEnvoy();
    }
  }

  override formatTimeline(): string {
    return [super.formatTimeline(), ...this.falseReadyReports.slice(0, 3)].join("\n");
  }
}

export function assertNoViolations(simulation: PodSimulation): void {
  assert.deepEqual(simulation.node.violations, [], simulation.formatTimeline());
  assert.deepEqual(simulation.falseReadyReports, [], simulation.formatTimeline());
}

/** Returns the pods whose supervisor is still running. */
export function runningPods(simulation: PodSimulation): readonly Pod[] {
  return simulation.pods.filter((pod) => !pod.hasExited);
}

/**
 * Asserts the steady state: if any pod is left, exactly one Envoy runs and serves, only its pod is Ready, the lock is
 * free and every handoff is over.
 */
export function assertOneEnvoyServesAndLockIsFree(simulation: PodSimulation): void {
  const left = runningPods(simulation);
  // Every supervisor was stopped, or exited with code 1 for kubelet to restart it.
  if (left.length === 0) return;
  const serving = simulation.node.living.filter(({ accepts }) => accepts);
  assert.equal(serving.length, 1, simulation.formatTimeline());
  assert.equal(simulation.node.living.length, 1, simulation.formatTimeline());
  assert.deepEqual(
    left.filter((pod) => pod.isReady).map(({ index }) => index),
    [serving[0]?.pod],
    simulation.formatTimeline(),
  );
  assert.equal(simulation.node.lockedBy, undefined, simulation.formatTimeline());
  assert.deepEqual(left.flatMap((pod) => [...pod.openHandoffs]), [], simulation.formatTimeline());
}
