/**
 * Properties of the check, commit and abort of a successor, and of the listen sockets that are kept across a crash.
 *
 * @module
 */

import assert from "node:assert/strict";
import fc from "fast-check";
import { readyEpoch } from "../../lib/core/status/readiness.ts";
import { isHung } from "../../lib/core/envoys/health.ts";
import { property } from "./check.ts";
import { HOLD_MS } from "./world/kept_sockets.ts";
import { anyScenario, runScenario, withIncompleteSuccessors } from "./world/scenario.ts";
import { MAX_CHECK_MS, maxAbortMs, maxStopMs } from "./world/time_limits.ts";
import { isBeingChecked, SupervisorSimulation } from "./world/world.ts";

const SETTLE_MS = 20_000;

property("nothing reaches the serving epoch before the commit", withIncompleteSuccessors, { runs: 200 }, (scenario) => {
  const world = runScenario(scenario, SETTLE_MS);
  assert.deepEqual(world.violations, []);
  for (const { after, effects, event: { atMs }, accepting } of world.trace) {
    const { phase } = after;
    if (phase.kind !== "replacing") continue;
    const { attempt } = phase.from;
    for (const effect of effects) {
      const isSignal = effect.kind === "signal" && effect.signal !== "SIGUSR1" && !isHung(after, phase.from);
      if (!isSignal && effect.kind !== "drain" && effect.kind !== "abort") continue;
      assert.notEqual(effect.attempt, attempt, `${effect.kind} at ${atMs} ms`);
    }
    const { frozeAtMs = Infinity, endedAtMs = Infinity } = world.envoys.findByAttemptId(attempt)!;
    if (atMs < Math.min(frozeAtMs, endedAtMs)) assert.ok(accepting.has(attempt), `it has drained at ${atMs} ms`);
  }
});

property(
  "a failed or aborted handoff leaves the same process serving, with its admin, and Ready",
  withIncompleteSuccessors,
  { runs: 200 },
  (scenario) => {
    const world = runScenario(scenario, SETTLE_MS);
    for (const { before: { phase }, after, facts, event: { atMs }, accepting } of world.trace) {
      const failure = facts.find((fact) => fact.kind === "handoff_failed");
      if (phase.kind !== "replacing" || failure === undefined || failure.refusal.name === "stopping") continue;
      const envoy = world.envoys.findByAttemptId(phase.from.attempt)!;
      if (Math.min(envoy.frozeAtMs ?? Infinity, envoy.endedAtMs ?? Infinity) <= atMs) continue;
      assert.equal(readyEpoch(after)?.pid, envoy.pid, `at ${atMs} ms`);
      assert.ok(accepting.has(envoy.attempt), `at ${atMs} ms`);
      if (envoy.succeededAtMs === undefined && envoy.state !== "dead") assert.ok(envoy.hasAdmin);
    }
  },
);

property(
  "a successor is committed only after its check, and an incomplete one only if forced or its predecessor is gone",
  withIncompleteSuccessors,
  { runs: 200 },
  (scenario) => {
    const world = runScenario(scenario, SETTLE_MS);
    const aborted = new Set<number>();
    for (const { before: { phase }, event, effects, accepting } of world.trace) {
      for (const effect of effects) {
        if (effect.kind === "abort") aborted.add(effect.attempt);
        if (effect.kind !== "commit") continue;
        const what = `the commit at ${event.atMs} ms`;
        assert.ok(!aborted.has(effect.attempt), `${what} follows an abort`);
        const { parent } = world.envoys.findByAttemptId(effect.attempt)!;
        if (phase.kind !== "replacing") {
          assert.ok(parent === undefined || !accepting.has(parent.attempt), `${what} is unchecked`);
          continue;
        }
        assert.ok(event.kind === "successor_checked" && event.result.kind !== "unresponsive", `${what} is unchecked`);
        assert.ok(event.result.kind !== "incomplete" || phase.handoff.force, `${what} is of an incomplete successor`);
      }
    }
  },
);

property("every check and every abort ends", withIncompleteSuccessors, { runs: 200 }, (scenario) => {
  const world = runScenario(scenario, SETTLE_MS);
  let checkedAtMs = 0;
  for (const { event: { atMs }, after, effects } of world.trace) {
    for (const effect of effects) {
      if (effect.kind === "check_successor") checkedAtMs = atMs;
      if (effect.kind !== "abort") continue;
      const { endedAtMs = world.nowMs } = world.envoys.findByAttemptId(effect.attempt)!;
      assert.ok(endedAtMs - atMs <= maxAbortMs(scenario.settings), `the abort at ${atMs} ms`);
    }
    if (isBeingChecked(after)) assert.ok(atMs - checkedAtMs <= MAX_CHECK_MS, `the check at ${checkedAtMs} ms`);
  }
});

property(
  "a stop lets a LIVE successor finish its connections, or reports the cut",
  withIncompleteSuccessors,
  { runs: 200 },
  (scenario) => {
    const actions = scenario.actions.filter(({ action }) => action.kind !== "stop");
    const settings = { ...scenario.settings, onStop: "drain" } as const;
    const afterMs = scenario.seed % 2 * 150;
    const stop = [{ afterMs: 0, action: { kind: "await_check" } }, { afterMs, action: { kind: "stop" } }] as const;
    const world = runScenario({ ...scenario, settings, actions: [...actions, ...stop] }, maxStopMs(settings));
    assert.ok(world.hasEnded);
    assert.deepEqual([world.violations, world.envoys.living], [[], []]);
    const live = new Set(
      world.trace.flatMap(({ effects }) => effects).flatMap((one) => one.kind === "abort" ? [one.attempt] : []),
    );
    for (const { before, event, effects, facts } of world.trace) {
      const signals = effects.filter((one) => one.kind === "signal");
      if (event.kind === "stop" && isBeingChecked(before)) assert.deepEqual(signals, [], `at ${event.atMs} ms`);
      if (!signals.some(({ attempt, signal }) => live.has(attempt) && signal === "SIGTERM")) continue;
      assert.ok(
        facts.some((fact) => "drainedMs" in fact && "isAborted" in fact && fact.isAborted),
        `at ${event.atMs} ms`,
      );
    }
  },
);

property(
  "epoch 0 discards kept sockets only as a fallback, and a stop releases them at once",
  anyScenario,
  { runs: 300 },
  (scenario) => {
    const world = runScenario(scenario, SETTLE_MS);
    world.requestStop();
    assert.deepEqual(world.violations.filter(({ rule }) => rule === "sockets_wasted"), []);
    for (const { after: { phase }, event, holdsSockets } of world.trace) {
      if (phase.kind === "stopping" || phase.kind === "ended") assert.ok(!holdsSockets, `at ${event.atMs} ms`);
    }
  },
);

property(
  "after a crash the next epoch inherits the sockets, or epoch 0 starts if the shared memory is gone",
  fc.tuple(anyScenario, fc.boolean()),
  { runs: 50 },
  ([{ seed, settings }, segmentExists]) => {
    const world = new SupervisorSimulation({ ...settings, onCrash: "restart", crashBudget: 1 }, seed);
    world.runFor(4_000);
    world.envoys.segmentExists = segmentExists;
    world.envoys.signal(world.envoys.living[0]!, "SIGKILL", "outside");
    world.runFor(HOLD_MS / 2);
    assert.deepEqual(world.envoys.all.map(({ epoch }) => epoch), segmentExists ? [0, 1] : [0, 1, 0]);
    assert.equal(world.keptSockets.epoch, readyEpoch(world.state)?.number ?? NaN);
  },
);
