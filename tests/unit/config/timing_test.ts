import assert from "node:assert/strict";
import { findTimingProblems, minGracePeriodMs, type TimingSettings } from "../../../lib/config/rules/timing.ts";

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
