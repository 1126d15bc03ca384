/**
 * Properties of draining epochs: when a change waits for them, how many there are, and why and when they are
 * terminated.
 *
 * @module
 */

import assert from "node:assert/strict";
import type { CutReason } from "../../lib/core/model/draining.ts";
import { KILL_AFTER_MS } from "../../lib/core/model/timing.ts";
import { property } from "./check.ts";
import { measureUsage } from "./world/connections.ts";
import type { Envoy } from "./world/envoys.ts";
import { changesInARow, runScenario, type Scenario } from "./world/scenario.ts";
import { MAX_TERMINATION_MS, maxDrainMs, maxStopMs, RELAY_TIMEOUT_MS } from "./world/time_limits.ts";
import type { SupervisorSimulation, TraceStep } from "./world/world.ts";
import { listPredecessors } from "../../lib/core/envoys/running.ts";

const SETTLE_MS = 45_000;
/** The longest delay between an Envoy's exit and the core learning of it. */
const EXIT_NOTICE_MS = 25;

function withoutActions(scenario: Scenario, ...kinds: string[]): Scenario {
  return { ...scenario, actions: scenario.actions.filter(({ action }) => !kinds.includes(action.kind)) };
}

/** Returns the Envoys that were draining at `atMs`, or had only just exited, newest first. */
function drainingAt(world: SupervisorSimulation, atMs: number): readonly Envoy[] {
  return world.envoys.all.filter(({ succeededAtMs = Infinity, endedAtMs = Infinity }) =>
    succeededAtMs <= atMs && atMs <= endedAtMs + EXIT_NOTICE_MS
  ).toReversed();
}

property(
  "a change waits only at the limit, and only until the oldest epoch has had its drain time",
  changesInARow,
  { runs: 300 },
  (scenario) => {
    const world = runScenario(withoutActions(scenario, "freeze", "memory"), SETTLE_MS);
    const { maxDrainingEpochs, drainTimeMs } = scenario.settings;
    for (const { after: { phase, queued }, event: { atMs } } of world.trace) {
      if (phase.kind !== "serving" || queued?.waitReason !== "predecessor_drains") continue;
      const displaced = drainingAt(world, atMs)
        .filter((envoy, index) => envoy.hasUdpListeners || index >= maxDrainingEpochs - 1);
      assert.ok(displaced.length > 0, `a change waits below the limit at ${atMs} ms`);
      // The drain time counts from the commit.
      const seen = world.trace.find(({ after }) =>
        after.draining.some(({ process }) => process?.attempt === displaced[0]?.attempt)
      );
      // A poll that is in flight delays the change by up to 31 ms.
      assert.ok(atMs <= (seen?.event.atMs ?? atMs) + drainTimeMs + 31, `a change still waits at ${atMs} ms`);
    }
  },
);

property("a requested rollback does not wait for draining epochs", changesInARow, { runs: 150 }, (scenario) => {
  for (const { after: { phase, queued }, event } of runScenario(scenario, 5_000).trace) {
    if (phase.kind !== "serving" || !queued?.sources.includes("rollback")) continue;
    assert.notEqual(queued.waitReason, "predecessor_drains", `at ${event.atMs} ms`);
  }
});

property("draining epochs never pile up, nor outlive their deadline", changesInARow, { runs: 400 }, (scenario) => {
  const { settings } = scenario;
  const world = runScenario(scenario, SETTLE_MS);
  for (const { event: { atMs }, after, timers, pendingQueries } of world.trace) {
    if (after.draining.length === 0) continue;
    assert.ok(timers.has("drain_poll") || pendingQueries > 0, `nothing polls the draining epochs at ${atMs} ms`);
    const isServing = after.phase.kind === "serving" && atMs - after.phase.epoch.liveAtMs > MAX_TERMINATION_MS;
    const hasFrozen = world.envoys.all.some(({ frozeAtMs }) => frozeAtMs !== undefined);
    // Aborted successors have a limit of their own.
    for (const rivals of Map.groupBy(after.draining, ({ isAborted }) => isAborted).values()) {
      // An epoch over the limit may be frozen, and then it runs until it gets SIGKILL.
      const settled = rivals.filter(({ sinceMs }) => atMs - sinceMs > MAX_TERMINATION_MS + RELAY_TIMEOUT_MS);
      if (isServing) assert.ok(settled.length <= settings.maxDrainingEpochs, `${settled.length} at ${atMs} ms`);
      const remaining = rivals.filter(({ signalledAtMs }) => signalledAtMs === undefined);
      if (!hasFrozen) {
        assert.ok(remaining.length <= settings.maxDrainingEpochs + 1, `${remaining.length} at ${atMs} ms`);
      }
    }
    // The deadline of an epoch that shares UDP sockets starts again when its successor is restarted.
    for (const { number, sinceMs } of after.draining.filter(({ sharesUdp }) => !sharesUdp)) {
      assert.ok(atMs - sinceMs <= maxDrainMs(settings), `epoch ${number} still drains at ${atMs} ms`);
    }
  }
});

/** Whether the reason for which `step` terminates a draining Envoy is true. */
function isTrueReason(world: SupervisorSimulation, step: TraceStep, envoy: Envoy, why: CutReason): boolean {
  const { settings } = world;
  const { atMs } = step.event;
  const { epoch, isAborted } = envoy;
  const abort = world.trace.find(({ effects }) =>
    effects.some((one) => one.kind === "abort" && one.attempt === envoy.attempt)
  );
  const succeededAtMs = envoy.succeededAtMs ?? abort?.event.atMs ?? Infinity;
  const earlier = world.trace.filter(({ event }) => event.atMs >= succeededAtMs && event.atMs <= atMs);
  const sharesUdp = envoy.sharesUdp || step.before.draining.some((one) => one.number === epoch && one.sharesUdp);
  switch (why) {
    case "deadline":
      return atMs - succeededAtMs >= (sharesUdp ? settings.udpParentShutdownTimeMs : settings.parentShutdownTimeMs);
    case "limit":
      if (isAborted) return step.before.draining.filter((one) => one.isAborted).length > settings.maxDrainingEpochs;
      return drainingAt(world, atMs).indexOf(envoy) >= (sharesUdp ? 1 : settings.maxDrainingEpochs);
    case "memory":
      return earlier.some(({ after }) => after.phase.kind === "replacing") &&
        earlier.some(({ event }) => event.kind === "draining_observed" && event.isMemoryShort);
    case "request":
      return earlier.some(({ event }) => event.kind === "terminate_requested" && event.epoch === epoch);
    case "stop":
      return step.before.phase.kind === "stopping" || step.before.phase.kind === "pausing";
    case "abort":
      return isAborted === true && atMs - succeededAtMs >= settings.drainTimeMs;
    case "udp":
      // The successor terminates it, and epochd sends no signal.
      return false;
  }
}

property(
  "a draining epoch is terminated only if no client would notice, or with a drain_cut that has a true reason",
  changesInARow,
  { runs: 600 },
  (scenario) => {
    const world = runScenario(scenario, SETTLE_MS);
    const terminatedAtMs = new Map<number, number>();
    for (const step of world.trace) {
      const { event: { atMs }, before, effects, facts } = step;
      for (const effect of effects) {
        if (effect.kind !== "signal" || (effect.signal !== "SIGTERM" && effect.signal !== "SIGKILL")) continue;
        if (!before.draining.some(({ process }) => process?.attempt === effect.attempt)) continue;
        const envoy = world.envoys.findByAttemptId(effect.attempt)!;
        const what = `${effect.signal} to epoch ${envoy.epoch} at ${atMs} ms`;
        if (effect.signal === "SIGKILL") {
          assert.ok(atMs - (terminatedAtMs.get(effect.attempt) ?? Infinity) >= KILL_AFTER_MS, what);
          continue;
        }
        terminatedAtMs.set(effect.attempt, atMs);
        const fact = facts.filter((one) => one.kind === "drain_cut" || one.kind === "predecessor_empty")
          .find(({ epoch, isAborted }) => epoch === envoy.epoch && isAborted === envoy.isAborted);
        assert.ok(fact !== undefined, `${what} is not reported`);
        const { connections, busyConnections } = measureUsage(envoy.connections, atMs);
        if (fact.kind === "drain_cut") {
          assert.ok(isTrueReason(world, step, envoy, fact.why), `${what} for ${fact.why}`);
          assert.ok((fact.connections ?? Infinity) >= connections, `${what} cuts ${connections} connections`);
          continue;
        }
        assert.ok(envoy.draining && !envoy.sharesUdp, `${what}, which is needed`);
        const hasHadDrainTime = envoy.isAborted || atMs - envoy.succeededAtMs! >= scenario.settings.drainTimeMs;
        assert.equal(hasHadDrainTime ? busyConnections : connections, 0, what);
      }
    }
  },
);

property("an epoch without connections is terminated at once", changesInARow, { runs: 150 }, (scenario) => {
  const traffic = { connections: 0, hasUdpListeners: false };
  const world = runScenario(
    { ...withoutActions(scenario, "freeze", "kill_relay", "connections", "udp"), traffic },
    9_000,
  );
  for (const { after, event: { atMs } } of world.trace) {
    // Envoy needs up to 0.9 s to exit, which makes 2 s.
    for (const { number, sinceMs, signalledAtMs = atMs } of listPredecessors(after)) {
      assert.ok(signalledAtMs - sinceMs <= 1_100, `epoch ${number} still runs at ${atMs} ms`);
    }
  }
});

property("a hung draining epoch does not delay the restart after a crash", changesInARow, { runs: 50 }, (scenario) => {
  const actions = [
    { afterMs: 2_000, action: { kind: "hangup" } },
    { afterMs: 3_000, action: { kind: "freeze", which: 1, how: "dead_locked" } },
    { afterMs: 5_000, action: { kind: "kill", which: 0, signal: "SIGKILL" } },
  ] as const;
  const settings = { ...scenario.settings, parentShutdownTimeMs: 60_000 };
  const traffic = { connections: 50, hasUdpListeners: false };
  const world = runScenario({ ...scenario, settings, traffic, actions }, 400);
  assert.deepEqual(world.envoys.living.map(({ epoch, state }) => [epoch, state]), [[0, "live"], [1, "live"]]);
});

property("a stop gives busy draining epochs the drain time, and no more", changesInARow, { runs: 300 }, (scenario) => {
  const settings = { ...scenario.settings, onStop: "drain" as const };
  const world = runScenario({ ...withoutActions(scenario, "stop"), settings }, 0);
  const [stoppedAtMs, steps, { kind }] = [world.nowMs, world.trace.length, world.state.phase];
  world.requestStop();
  world.runFor(maxStopMs(settings));
  assert.ok(world.hasEnded);
  assert.deepEqual(world.envoys.living, []);
  if (kind !== "serving" && kind !== "replacing") return;
  for (const { before, facts, event: { atMs } } of world.trace.slice(steps)) {
    // An aborted successor is not a draining epoch. commit_test.ts covers it.
    const isCut = facts.some((fact) =>
      fact.kind === "drain_cut" && fact.why === "stop" && before.draining.some(({ number }) => number === fact.epoch)
    );
    if (isCut) assert.ok(atMs - stoppedAtMs >= settings.drainTimeMs, `cut at ${atMs} ms`);
  }
});
