/**
 * Generates and runs scenarios for a pod with two slots (containers) on the simulated node, where kubelet restarts any
 * container that exits.
 *
 * @module
 */

import assert from "node:assert/strict";
import fc from "fast-check";
import type { PodSlot } from "../../../lib/core/model/pod_slot.ts";
import type { Settings } from "../../../lib/core/model/settings.ts";
import { SETTINGS } from "./pod_simulation.ts";
import { Pod } from "./pod.ts";
import { anyDraining, type Draining, NodeSimulation, type Timed, timedActions } from "./node_simulation.ts";

export type SlotAction =
  /** Sets or removes the pod annotation that selects which of the two Envoy containers (slots) serves. */
  | { readonly kind: "name"; readonly slot: PodSlot | undefined }
  | {
    readonly kind: "takeover" | "kill" | "stop" | "kill_envoy" | "hangup" | "cold" | "takeover_cold";
    readonly slot: PodSlot;
  }
  | { readonly kind: "kill_both" }
  | { readonly kind: "set_clock"; readonly byMs: number };

export interface SlotScenario {
  readonly seed: number;
  readonly rollbackOn: Settings["rollbackOn"];
  readonly draining: Draining;
  /** The pod's containers (slots) whose Envoys never become LIVE. */
  readonly stuck: readonly PodSlot[];
  readonly actions: readonly Timed<SlotAction>[];
}

const SLOTS: readonly PodSlot[] = ["a", "b"];
export const slot = fc.constantFrom(...SLOTS);
export const annotationChanges = fc.record({
  kind: fc.constant("name" as const),
  slot: fc.option(slot, { nil: undefined }),
});
export const restartRequests = fc.record({ kind: fc.constantFrom("takeover" as const, "hangup" as const), slot });
export const gracefulActions: fc.Arbitrary<SlotAction> = fc.oneof(
  { weight: 3, arbitrary: annotationChanges },
  { weight: 2, arbitrary: restartRequests },
  {
    weight: 1,
    arbitrary: fc.record({ kind: fc.constant("set_clock" as const), byMs: fc.integer({ min: -60_000, max: 60_000 }) }),
  },
);
export const disruptiveActions: fc.Arbitrary<SlotAction> = fc.oneof(
  { weight: 3, arbitrary: gracefulActions },
  {
    weight: 3,
    arbitrary: fc.record({
      kind: fc.constantFrom("kill" as const, "stop", "kill_envoy", "cold", "takeover_cold"),
      slot,
    }),
  },
  { weight: 1, arbitrary: fc.constant<SlotAction>({ kind: "kill_both" }) },
);

export function slotScenario(
  action: fc.Arbitrary<SlotAction>,
  slotsThatNeverBecomeLive: fc.Arbitrary<readonly PodSlot[]> = fc.constant([]),
): fc.Arbitrary<SlotScenario> {
  return fc.record({
    seed: fc.nat(),
    rollbackOn: fc.constantFrom("never", "crash"),
    draining: anyDraining,
    stuck: slotsThatNeverBecomeLive,
    actions: timedActions(action),
  });
}

export class SlotSimulation extends NodeSimulation {
  readonly running = new Map<PodSlot, Pod>();
  named: PodSlot | undefined;

  constructor(readonly scenario: SlotScenario) {
    super(scenario.seed, SETTINGS, scenario.draining);
    this.#startContainer("a");
    this.runFor(this.random.between(0, 800));
    this.#startContainer("b");
    for (const { afterMs, action } of scenario.actions) {
      this.runFor(afterMs);
      this.#applyScenarioAction(action);
    }
  }

  protected override afterStep(): void {
    for (const one of SLOTS) this.#restartContainerIfExited(one);
  }

  protected override nameOf({ settings, index }: Pod): string {
    return `${settings.slot}${index}`;
  }

  /** Restarts the slot's container if it has exited, as kubelet would but without backoff. */
  #restartContainerIfExited(name: PodSlot): void {
    const container = this.running.get(name);
    if (container === undefined || !container.hasExited) return;
    this.running.delete(name);
    this.scheduler.schedule(this.random.between(100, 1_500), () => this.#startContainer(name));
  }

  #startContainer(name: PodSlot): void {
    const { rollbackOn } = this.scenario;
    const settings: Settings = { ...this.settings, rollbackOn, slot: name };
    const container = new Pod(this.node, this.pods.length, settings, this.named);
    if (this.scenario.stuck.includes(name)) container.flaw = "stuck";
    this.pods.push(container);
    this.running.set(name, container);
  }

  #applyScenarioAction(action: SlotAction): void {
    switch (action.kind) {
      case "name":
        this.named = action.slot;
        // kubelet updates one shared volume, but each container notices the change at a different time.
        for (const pod of this.running.values()) {
          this.scheduler.schedule(
            this.random.between(0, 300),
            () => pod.submitEvent({ kind: "slot_named", slot: this.named }),
          );
        }
        return;
      case "set_clock":
        this.node.skewMs += action.byMs;
        return;
      case "kill_both":
        for (const pod of this.running.values()) pod.killSupervisor();
        return;
    }
    const pod = this.running.get(action.slot);
    if (pod === undefined || pod.hasExited) return;
    switch (action.kind) {
      case "takeover":
        return pod.triggerRestart("api", { takeover: true });
      case "takeover_cold":
        return pod.triggerRestart("api", { takeover: true, cold: true });
      case "hangup":
        return pod.triggerRestart("signal");
      case "cold":
        return pod.triggerRestart("api", { cold: true });
      case "kill":
        return pod.killSupervisor();
      case "stop":
        return pod.submitEvent({ kind: "stop", source: "SIGTERM" });
      case "kill_envoy":
        return pod.killNewestEnvoy();
    }
  }

  /** The pod's container (slot) whose Envoy accepts connections. */
  get serving(): PodSlot | undefined {
    const envoy = this.node.living.find(({ accepts }) => accepts);
    return envoy && this.pods[envoy.pod]?.settings.slot;
  }
}

export function assertNoViolations(simulation: SlotSimulation): void {
  assert.deepEqual(simulation.node.violations, [], simulation.formatTimeline());
}

/**
 * Asserts the steady state: exactly one Envoy runs and serves, its container is Ready, and the pod's other container is
 * on standby.
 */
export function assertSteadyState(simulation: SlotSimulation): void {
  assert.equal(simulation.node.living.length, 1, simulation.formatTimeline());
  const { serving } = simulation;
  assert.ok(serving !== undefined, simulation.formatTimeline());
  const seen = Object.fromEntries(
    [...simulation.running].map(([name, pod]) => [name, [pod.isReady, pod.state.phase.kind]]),
  );
  const other = serving === "a" ? "b" : "a";
  assert.deepEqual(
    seen,
    { [serving]: [true, "serving"], [other]: [false, "standing_by"] },
    simulation.formatTimeline(),
  );
  assert.equal(simulation.node.lockedBy, undefined, simulation.formatTimeline());
  const open = [...simulation.running.values()].flatMap((pod) => [...pod.openHandoffs]);
  assert.deepEqual(open, [], simulation.formatTimeline());
}
