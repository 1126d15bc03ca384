import assert from "node:assert/strict";
import { findTimingProblems, minGracePeriodMs, type TimingSettings } from "../../../lib/config/rules/timing.ts";
import { resolveParentShutdownTimes } from "../../../lib/settings/service_config.ts";

function makeTimesFromSeconds(drain: number, parentShutdown: number, grace: number, preDrainDelay = 0): TimingSettings {
  const [drain_time, parent_shutdown_time, grace_period, pre_drain_delay] = [
    drain,
    parentShutdown,
    grace,
    preDrainDelay,
  ].map((s) => s * 1000);
  return { drain_time, parent_shutdown_time, grace_period, pre_drain_delay } as TimingSettings;
}

const findTimingErrors = (it: TimingSettings) =>
  findTimingProblems(it, (key) => `--${key}`).map(({ key, value, expected }) => `${key} ${value}: ${expected}`);

Deno.test("the rules between drain time, parent shutdown time and grace period hold at their boundaries", () => {
  assert.deepEqual(findTimingErrors(makeTimesFromSeconds(10, 15, 0)), []);
  assert.deepEqual(
    findTimingErrors(makeTimesFromSeconds(10, 15, 0, 3600)),
    [],
    "without a grace period the shutdown has no time limit",
  );
  assert.deepEqual(findTimingErrors(makeTimesFromSeconds(15, 15, 0)).length, 1);
  assert.deepEqual(findTimingErrors(makeTimesFromSeconds(10, 15, 20)).length, 1);
  assert.deepEqual(findTimingErrors(makeTimesFromSeconds(10, 15, 21)), []);
  assert.deepEqual(findTimingErrors(makeTimesFromSeconds(10, 15, 21, 5)), []);
  assert.deepEqual(findTimingErrors(makeTimesFromSeconds(10, 15, 21, 6)).length, 1);
});

Deno.test("a grace period that is too short for a shutdown is reported with the times that add up", () => {
  assert.deepEqual(findTimingErrors(makeTimesFromSeconds(10, 15, 21, 15)), [
    "grace_period 21s: must be greater than --pre_drain_delay plus --drain_time plus 5s (30s), or kubelet kills Envoy while it is still draining at shutdown",
  ]);
  assert.deepEqual(minGracePeriodMs(makeTimesFromSeconds(10, 15, 21, 15)), 30_000);
});

/** Returns the parent shutdown times in seconds, without and with UDP listeners. */
function resolveSeconds(drain: number, grace: number, given?: number): readonly number[] {
  const times = { drain_time: drain * 1000, grace_period: grace * 1000, parent_shutdown_time: given && given * 1000 };
  const { parentShutdownTimeMs, udpParentShutdownTimeMs } = resolveParentShutdownTimes(times);
  return [parentShutdownTimeMs / 1000, udpParentShutdownTimeMs / 1000];
}

Deno.test("the default parent shutdown time is 15 minutes, or 45 s with UDP listeners", () => {
  assert.deepEqual(resolveSeconds(15, 0), [900, 45]);
  assert.deepEqual(resolveSeconds(15, 3_600), [900, 45]);
});

Deno.test("the default parent shutdown time is the most whole seconds that fit into the grace period", () => {
  assert.deepEqual(resolveSeconds(15, 120), [114, 45]);
  assert.deepEqual(resolveSeconds(15, 30), [24, 24]);
  assert.deepEqual(resolveSeconds(15, 30.5), [25, 25]);
});

Deno.test("the default parent shutdown time is longer than the drain time", () => {
  assert.deepEqual(resolveSeconds(60, 0), [900, 61]);
  assert.deepEqual(resolveSeconds(1_200, 0), [1_201, 1_201]);
});

Deno.test("a given parent shutdown time applies unchanged, also with UDP listeners", () => {
  assert.deepEqual(resolveSeconds(15, 0, 3_600), [3_600, 3_600]);
  assert.deepEqual(resolveSeconds(15, 30, 100), [100, 100]);
});

Deno.test("without a parent shutdown time, the grace period only has to fit a shutdown", () => {
  const countErrors = (grace: number) =>
    findTimingErrors({ ...makeTimesFromSeconds(15, 0, grace), parent_shutdown_time: undefined }).length;
  assert.deepEqual([countErrors(20), countErrors(21), countErrors(30)], [1, 0, 0]);
});
