/**
 * Properties of readiness: epochd is ready only while an Envoy serves, stays ready through failed handoffs, and keeps
 * the marker file for the readiness probe in sync.
 *
 * @module
 */

import assert from "node:assert/strict";
import fc from "fast-check";
import { isReady, readyEpoch } from "../../lib/core/status/readiness.ts";
import { maxHangDetectionMs } from "./world/time_limits.ts";
import { property } from "./check.ts";
import { anyScenario, onlySuccessorsFail, runScenario, scenarioWithoutStops } from "./world/scenario.ts";

const SETTLE_MS = 60_000;
/** The longest delay in the simulation between an Envoy's exit and the core learning of it. */
const EXIT_NOTICE_MS = 25;

property(
  "the service is only Ready with a running epoch that has become LIVE",
  anyScenario,
  { runs: 600 },
  (scenario) => {
    const world = runScenario(scenario, SETTLE_MS);
    for (const { after, event } of world.trace) {
      const ready = readyEpoch(after);
      if (ready === undefined) continue;
      const envoy = world.envoys.findByAttemptId(ready.attempt);
      assert.ok(envoy?.liveAtMs !== undefined, `epoch ${ready.number} is Ready before LIVE`);
      const goneMs = event.atMs - (envoy.endedAtMs ?? Infinity);
      assert.ok(goneMs <= EXIT_NOTICE_MS, `epoch ${ready.number} is still Ready ${goneMs} ms after it exited`);
    }
  },
);

property(
  "the ready marker is written or removed in the step that changes readiness",
  anyScenario,
  { runs: 600 },
  (scenario) => {
    let marked: number | undefined;
    for (const { after, effects } of runScenario(scenario, SETTLE_MS).trace) {
      for (const effect of effects) {
        if (effect.kind === "write_marker") marked = effect.epoch;
        if (effect.kind === "remove_marker") marked = undefined;
      }
      assert.equal(marked, readyEpoch(after)?.number);
    }
  },
);

property(
  "the ready marker is refreshed for as long as the service is Ready",
  anyScenario,
  { runs: 300 },
  (scenario) => {
    let writtenAtMs = 0;
    for (const { event, after, effects, timers } of runScenario(scenario, SETTLE_MS).trace) {
      if (effects.some(({ kind }) => kind === "write_marker")) writtenAtMs = event.atMs;
      if (readyEpoch(after) === undefined) continue;
      assert.ok(timers.has("marker"));
      assert.ok(event.atMs - writtenAtMs <= scenario.settings.markerRefreshMs);
    }
  },
);

property("ready_changed is emitted exactly when readiness changes", anyScenario, { runs: 300 }, (scenario) => {
  for (const { before, after, facts } of runScenario(scenario, SETTLE_MS).trace) {
    const changes = facts.filter((fact) => fact.kind === "ready_changed");
    const [was, is] = [isReady(before), isReady(after)];
    assert.deepEqual(changes.map(({ ready }) => ready), was === is ? [] : [is]);
  }
});

property(
  "readiness is only lost through a crash, hang, stop, cold restart or marker write failure",
  anyScenario,
  { runs: 400 },
  (scenario) => {
    for (const { event, facts } of runScenario(scenario, SETTLE_MS).trace) {
      if (!facts.some((fact) => fact.kind === "ready_changed" && !fact.ready)) continue;
      const hasReason = facts.some(({ kind }) =>
        kind === "serving_epoch_died" || kind === "epoch_hung" || kind === "stop_requested" ||
        kind === "marker_failed" ||
        kind === "cold_restart"
      );
      assert.ok(hasReason, `readiness was lost on ${event.kind} at ${event.atMs} ms`);
    }
  },
);

property(
  "the service stays Ready through failed handoffs",
  onlySuccessorsFail,
  { runs: 500 },
  (scenario) => {
    for (const { after } of runScenario(scenario, SETTLE_MS).trace) {
      const { phase } = after;
      const serving = phase.kind === "serving" ? phase.epoch : phase.kind === "replacing" ? phase.from : undefined;
      if (serving !== undefined) assert.notEqual(readyEpoch(after), undefined);
    }
  },
);

property("an epoch is only reported as hung if it was frozen", anyScenario, { runs: 600 }, (scenario) => {
  const world = runScenario(scenario, SETTLE_MS);
  for (const { before, event, facts } of world.trace) {
    for (const fact of facts) {
      if (fact.kind !== "epoch_hung") continue;
      const { phase } = before;
      const epoch = phase.kind === "serving" ? phase.epoch : phase.kind === "replacing" ? phase.from : undefined;
      const envoy = epoch && world.envoys.findByAttemptId(epoch.attempt);
      const frozeAtMs = envoy?.frozeAtMs ?? Infinity;
      assert.ok(frozeAtMs < event.atMs, `epoch ${fact.epoch} was healthy at ${event.atMs} ms`);
    }
  }
});

property(
  "a frozen serving epoch stops being Ready within the watchdog timeout",
  scenarioWithoutStops,
  { runs: 350 },
  (scenario) => {
    const world = runScenario(scenario, SETTLE_MS);
    world.responder.controlPlane = "none";
    world.runFor(SETTLE_MS);
    fc.pre(world.state.phase.kind === "serving");
    const { attempt } = world.state.phase.epoch;
    const envoy = world.envoys.findByAttemptId(attempt);
    fc.pre(envoy !== undefined);
    world.envoys.freeze(envoy, "dead_locked");
    world.runFor(maxHangDetectionMs(scenario.settings));
    assert.notEqual(readyEpoch(world.state)?.attempt, attempt);
  },
);

property("a frozen epoch becomes Ready again after it resumes", scenarioWithoutStops, { runs: 250 }, (scenario) => {
  const world = runScenario({ ...scenario, settings: { ...scenario.settings, onHang: "report" } }, SETTLE_MS);
  fc.pre(world.state.phase.kind === "serving");
  const { attempt } = world.state.phase.epoch;
  const envoy = world.envoys.findByAttemptId(attempt);
  fc.pre(envoy !== undefined);
  world.envoys.freeze(envoy, "stopped");
  world.runFor(SETTLE_MS);
  world.envoys.thaw(envoy);
  world.runFor(SETTLE_MS);
  fc.pre(world.state.phase.kind === "serving");
  assert.notEqual(readyEpoch(world.state), undefined);
});
