import assert from "node:assert/strict";
import { runDropMeterScenarios } from "../../bench/meter/run.ts";
import { epochdCommand } from "../support/epochd.ts";
import { tempDir } from "../support/tempdir.ts";
import { ignoreProgress, SHORT_RUN } from "./helpers.ts";

Deno.test("epochd-bench finds no drops in upgrades and stops, whether epochd is run directly or as a peer command", async () => {
  await using directory = tempDir();
  const flags = {
    "--envoy-path": "{envoy}",
    "--envoy-config": "{bootstrap}",
    "--base-id": "{base_id}",
    "--drain-time": "{drain_s}s",
    "--parent-shutdown-time": "{parent_shutdown_s}s",
    "--state-dir": directory.at("state"),
    "--api-socket": directory.at("api.sock"),
  };
  const peer = [...epochdCommand("source"), "run", ...Object.entries(flags).flat()].join(" ");
  const { scenarios } = await runDropMeterScenarios(
    { ...SHORT_RUN, scenarios: ["upgrade", "stop"], peer },
    ignoreProgress,
  );
  assert.deepEqual(scenarios.map(({ scenario, key }) => `${scenario} ${key}`), [
    "upgrade epochd",
    "upgrade peer",
    "stop epochd",
    "stop peer",
  ]);
  for (const one of scenarios) {
    assert.deepEqual(
      [one.drops, one.losses.filter(({ limit }) => limit === undefined)],
      [0, []],
      `${one.scenario} ${one.key}: ${JSON.stringify({ losses: one.losses, marks: one.marks })}`,
    );
  }
  for (const one of scenarios.slice(0, 2)) {
    assert.deepEqual(one.marks.map(({ from, to }) => `${from} ${to}`), [
      "1.38.3 1.39.3",
      "1.39.3 1.40.2",
      "1.40.2 1.39.3",
      "1.39.3 1.38.3",
    ]);
    const dark = one.ownLimits.map(({ from, counts }) => [from, (counts.udp_dark ?? 0) > 0]);
    assert.deepEqual(dark, [["1.38.3", true], ["1.39.3", true], ["1.40.2", false], ["1.39.3", true]]);
  }
});
