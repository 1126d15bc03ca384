/**
 * Properties of a simulated pod with two Envoy containers (slots): one of them keeps serving, and neither harms the
 * other's Envoy.
 *
 * @module
 */

import assert from "node:assert/strict";
import fc from "fast-check";
import { property } from "../check.ts";
import { HOLD_MS } from "../world/kept_sockets.ts";
import { SETTLE_MS } from "./pod_simulation.ts";
import {
  assertNoViolations,
  assertSteadyState,
  disruptiveActions,
  gracefulActions,
  slot,
  slotScenario,
  SlotSimulation,
} from "./slot_simulation.ts";

property(
  "switching slots at any time causes no outage, and the last selected slot ends up serving",
  fc.tuple(slotScenario(gracefulActions), slot),
  { runs: 100 },
  ([scenario, last]) => {
    const actions = [...scenario.actions, { afterMs: 20_000, action: { kind: "name", slot: undefined } as const }, {
      afterMs: 20_000,
      action: { kind: "name", slot: last } as const,
    }];
    const simulation = new SlotSimulation({ ...scenario, actions });
    simulation.runFor(SETTLE_MS);
    assertNoViolations(simulation);
    assert.equal(simulation.gapMs, 0, simulation.formatTimeline());
    assert.equal(simulation.unreadyMs, 0, simulation.formatTimeline());
    assert.ok(simulation.mostDraining <= scenario.draining.maxDrainingEpochs, simulation.formatTimeline());
    assertSteadyState(simulation);
    assert.equal(simulation.serving, last, simulation.formatTimeline());
  },
);

property(
  "after containers and Envoys die at random, one slot serves and the other is on standby",
  slotScenario(disruptiveActions),
  { runs: 250 },
  (scenario) => {
    const simulation = new SlotSimulation(scenario);
    simulation.runFor(SETTLE_MS);
    assertNoViolations(simulation);
    assertSteadyState(simulation);
  },
);

property(
  "a slot whose Envoy never becomes LIVE does not disturb the serving slot",
  slotScenario(gracefulActions, fc.constant(["b"])),
  { runs: 80 },
  (scenario) => {
    const simulation = new SlotSimulation(scenario);
    simulation.runFor(SETTLE_MS);
    assertNoViolations(simulation);
    assert.equal(simulation.gapMs, 0, simulation.formatTimeline());
    assertSteadyState(simulation);
    assert.equal(simulation.serving, "a", simulation.formatTimeline());
  },
);

property(
  "when the serving slot's container is stopped, the other slot takes over without an outage",
  fc.tuple(slotScenario(gracefulActions), slot),
  { runs: 80 },
  ([scenario, which]) => {
    const actions = [...scenario.actions, { afterMs: 60_000, action: { kind: "stop", slot: which } as const }];
    const simulation = new SlotSimulation({ ...scenario, actions });
    simulation.runFor(SETTLE_MS);
    assertNoViolations(simulation);
    assert.equal(simulation.gapMs, 0, simulation.formatTimeline());
    assertSteadyState(simulation);
    assert.notEqual(simulation.serving, which, simulation.formatTimeline());
  },
);

property(
  "a cold takeover switches slots, and switches back if the new Envoy never becomes LIVE",
  fc.tuple(slotScenario(gracefulActions), fc.boolean()),
  { runs: 120 },
  ([scenario, isStuck]) => {
    const before = new SlotSimulation(scenario);
    before.runFor(60_000);
    const which = before.serving === "a" ? "b" : "a";
    const actions = [...scenario.actions, {
      afterMs: 60_000,
      action: { kind: "takeover_cold", slot: which } as const,
    }];
    const simulation = new SlotSimulation({ ...scenario, actions });
    if (isStuck) simulation.running.get(which)!.flaw = "stuck";
    simulation.runFor(SETTLE_MS);
    assertNoViolations(simulation);
    assertSteadyState(simulation);
    assert.equal(simulation.serving, isStuck ? before.serving : which, simulation.formatTimeline());
  },
);

property(
  "a cold restart of the serving slot does not cause a failover",
  slotScenario(gracefulActions),
  { runs: 80 },
  (scenario) => {
    const before = new SlotSimulation(scenario);
    before.runFor(60_000);
    const which = before.serving!;
    const actions = [...scenario.actions, { afterMs: 60_000, action: { kind: "cold", slot: which } as const }];
    const simulation = new SlotSimulation({ ...scenario, actions });
    simulation.runFor(SETTLE_MS);
    assertNoViolations(simulation);
    assertSteadyState(simulation);
    assert.equal(simulation.serving, which, simulation.formatTimeline());
  },
);

property(
  "a takeover by an incomplete slot is aborted, and the serving slot keeps its Envoy",
  slotScenario(gracefulActions),
  { runs: 30 },
  (scenario) => {
    const simulation = new SlotSimulation({ ...scenario, actions: [] });
    simulation.runFor(5_000);
    const [envoy] = simulation.node.living;
    const standby = simulation.running.get(simulation.serving === "a" ? "b" : "a")!;
    standby.flaw = "incomplete";
    standby.triggerRestart("api", { takeover: true });
    simulation.runFor(30_000);
    assertNoViolations(simulation);
    assertSteadyState(simulation);
    assert.ok(simulation.node.envoys.some(({ outcome }) => outcome === "aborted"), simulation.formatTimeline());
    assert.deepEqual([simulation.gapMs, simulation.unreadyMs], [0, 0], simulation.formatTimeline());
    assert.equal(simulation.node.living[0], envoy, simulation.formatTimeline());
  },
);

property(
  "a takeover whose Envoy fails every request is handed back once, without an outage",
  slotScenario(gracefulActions),
  { runs: 20 },
  (scenario) => {
    const simulation = new SlotSimulation({ ...scenario, rollbackOn: "errors", actions: [] });
    simulation.runFor(10_000);
    const standby = simulation.running.get("b")!;
    standby.flaw = "failing";
    for (const pod of simulation.running.values()) pod.submitEvent({ kind: "slot_named", slot: "b" });
    simulation.runFor(3_000);
    assert.equal(simulation.running.get("a")!.state.handoffs, 1, simulation.formatTimeline());
    simulation.runFor(70_000);
    assertNoViolations(simulation);
    assertSteadyState(simulation);
    const { serving, gapMs, unreadyMs, node } = simulation;
    assert.deepEqual([serving, gapMs, unreadyMs, node.envoys.length], ["a", 0, 0, 3], simulation.formatTimeline());
  },
);

property(
  "a failed takeover, hot or cold, stays in place only if the other slot cannot start again",
  fc.tuple(slotScenario(gracefulActions), fc.boolean(), fc.boolean()),
  { runs: 20 },
  ([scenario, cold, isStuck]) => {
    const simulation = new SlotSimulation({ ...scenario, rollbackOn: "errors", actions: [] });
    simulation.runFor(10_000);
    const [a, b] = [simulation.running.get("a")!, simulation.running.get("b")!];
    b.flaw = "failing";
    if (isStuck) a.flaw = "stuck";
    b.triggerRestart("api", { takeover: true, cold });
    simulation.runFor(120_000);
    assertNoViolations(simulation);
    assertSteadyState(simulation);
    assert.deepEqual(
      [simulation.serving, b.state.handBack],
      [isStuck ? "b" : "a", undefined],
      simulation.formatTimeline(),
    );
  },
);

property("a failover inherits the sockets of the Envoy that died", slotScenario(gracefulActions), { runs: 30 }, (
  scenario,
) => {
  const simulation = new SlotSimulation({ ...scenario, actions: [] });
  simulation.runFor(5_000);
  const serving = simulation.running.get(simulation.serving!)!;
  if (scenario.seed % 2 === 0) serving.killSupervisor();
  else serving.killNewestEnvoy();
  simulation.runFor(HOLD_MS - 500);
  assertNoViolations(simulation);
  assert.equal(simulation.node.committed?.number, 1, simulation.formatTimeline());
});
