/**
 * Generates and runs scenarios for a pod with two slots (containers) on the simulated node, where kubelet restarts any
 * container that exits.
 *
 * @module
 */

import assert from "node:assert/strict";
import fc from "fast-check";
import type { PodSlot } from "../../../lib/core/model/peer_observation.ts";
import type { Settings } from "../../../lib/core/model/settings.ts";
import { SETTINGS } from "./play.ts";
import { Pod } from "./pod.ts";
import { Stage, type Timed, timed } from "./stage.ts";

export type SlotAction =
  /** Sets or removes the pod annotation that selects the serving slot. */
  | { readonly kind: "name"; readonly slot: PodSlot | undefined }
  | {
    readonly kind: "takeover" | "kill" | "stop" | "kill_envoy" | "hangup" | "drained" | "takeover_drained";
    readonly slot: PodSlot;
  }
  | { readonly kind: "kill_both" }
  | { readonly kind: "set_clock"; readonly byMs: number };

export interface SlotScenario {
  readonly seed: number;
  readonly failover: boolean;
  readonly drain: Settings["drain"];
  /** Slots whose Envoys never become LIVE. */
  readonly stuck: readonly PodSlot[];
  readonly actions: readonly Timed<SlotAction>[];
}

const SLOTS: readonly PodSlot[] = ["a", "b"];
export const slot = fc.constantFrom(...SLOTS);
export const named = fc.record({ kind: fc.constant("name" as const), slot: fc.option(slot, { nil: undefined }) });
export const asked = fc.record({ kind: fc.constantFrom("takeover" as const, "hangup" as const), slot });
export const peaceful: fc.Arbitrary<SlotAction> = fc.oneof(
  { weight: 3, arbitrary: named },
  { weight: 2, arbitrary: asked },
  {
    weight: 1,
    arbitrary: fc.record({ kind: fc.constant("set_clock" as const), byMs: fc.integer({ min: -60_000, max: 60_000 }) }),
  },
);
export const violent: fc.Arbitrary<SlotAction> = fc.oneof(
  { weight: 3, arbitrary: peaceful },
  {
    weight: 3,
    arbitrary: fc.record({
      kind: fc.constantFrom("kill" as const, "stop", "kill_envoy", "drained", "takeover_drained"),
      slot,
    }),
  },
  { weight: 1, arbitrary: fc.constant<SlotAction>({ kind: "kill_both" }) },
);

export function slotScenario(
  action: fc.Arbitrary<SlotAction>,
  stuck: fc.Arbitrary<readonly PodSlot[]> = fc.constant([]),
): fc.Arbitrary<SlotScenario> {
  return fc.record({
    seed: fc.nat(),
    failover: fc.boolean(),
    drain: fc.constantFrom("full_time" as const, "until_empty" as const),
    stuck,
    actions: timed(action),
  });
}

export class SlotPlay extends Stage {
  readonly running = new Map<PodSlot, Pod>();
  named: PodSlot | undefined;

  constructor(readonly scenario: SlotScenario) {
    super(scenario.seed, SETTINGS);
    this.#start("a");
    this.runFor(this.random.between(0, 800));
    this.#start("b");
    for (const { afterMs, action } of scenario.actions) {
      this.runFor(afterMs);
      this.#act(action);
    }
  }

  protected override afterStep(): void {
    for (const one of SLOTS) this.#keep(one);
  }

  protected override nameOf({ settings, index }: Pod): string {
    return `${settings.slot?.name}${index}`;
  }

  /** Restarts the slot's container if it has exited, as kubelet would but without backoff. */
  #keep(name: PodSlot): void {
    const container = this.running.get(name);
    if (container === undefined || !container.isOver) return;
    this.running.delete(name);
    this.agenda.at(this.random.between(100, 1_500), () => this.#start(name));
  }

  #start(name: PodSlot): void {
    const { drain, failover } = this.scenario;
    const settings: Settings = { ...SETTINGS, drain, slot: { name, failover } };
    const container = new Pod(this.node, this.pods.length, settings, this.named);
    container.isStuck = this.scenario.stuck.includes(name);
    this.pods.push(container);
    this.running.set(name, container);
  }

  #act(action: SlotAction): void {
    switch (action.kind) {
      case "name":
        this.named = action.slot;
        // kubelet updates one shared volume, but each container notices the change at a different time.
        for (const pod of this.running.values()) {
          this.agenda.at(this.random.between(0, 300), () => pod.submit({ kind: "slot_named", slot: this.named }));
        }
        return;
      case "set_clock":
        this.node.skewMs += action.byMs;
        return;
      case "kill_both":
        for (const pod of this.running.values()) pod.kill();
        return;
    }
    const pod = this.running.get(action.slot);
    if (pod === undefined || pod.isOver) return;
    switch (action.kind) {
      case "takeover":
        return pod.trigger("api", { takeover: true });
      case "takeover_drained":
        return pod.trigger("api", { takeover: true, drained: true });
      case "hangup":
        return pod.trigger("signal");
      case "drained":
        return pod.trigger("api", { drained: true });
      case "kill":
        return pod.kill();
      case "stop":
        return pod.submit({ kind: "stop", source: "SIGTERM" });
      case "kill_envoy":
        return pod.killNewest();
    }
  }

  /** The slot whose Envoy accepts connections. */
  get serving(): PodSlot | undefined {
    const envoy = this.node.living.find(({ accepts }) => accepts);
    return envoy && this.pods[envoy.pod]?.settings.slot?.name;
  }
}

export function unharmed(play: SlotPlay): void {
  assert.deepEqual(play.node.broken, [], play.story());
}

/** Asserts the steady state: exactly one Envoy runs and serves, its slot is Ready, and the other slot is on standby. */
export function atRest(play: SlotPlay): void {
  assert.equal(play.node.living.length, 1, play.story());
  const { serving } = play;
  assert.ok(serving !== undefined, play.story());
  const seen = Object.fromEntries([...play.running].map(([name, pod]) => [name, [pod.isReady, pod.state.phase.kind]]));
  const other = serving === "a" ? "b" : "a";
  assert.deepEqual(seen, { [serving]: [true, "serving"], [other]: [false, "standing_by"] }, play.story());
  assert.equal(play.node.lockedBy, undefined, play.story());
}
