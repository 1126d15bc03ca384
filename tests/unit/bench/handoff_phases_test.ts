/**
 * Tests how the benchmark derives handoff phases from the logs of epochd and Envoy, and how it renders tables.
 *
 * @module
 */
import assert from "node:assert/strict";
import { toMarkdown } from "../../../bench/support/report.ts";
import { envoyStartupTimes, readHandoffPhaseDurations } from "../../../bench/scale/measurements.ts";
import type { Epochd } from "../../support/epochd.ts";
import { LogLines } from "../../support/log_lines.ts";

const DAY = "2026-01-02";
/** Parses a time of day in the local time zone, which Envoy uses in its log. */
const parseLocalTime = (time: string) => new Date(`${DAY}T${time}`);
const makeEnvoyLogLine = (epoch: number, time: string, text: string) =>
  `[${DAY} ${time}][${100 + epoch}][info][main] [server.cc:1] ${text}`;
const makeEpochdLogLine = (time: string, event: string, more: Record<string, unknown> = {}) =>
  JSON.stringify({ time: parseLocalTime(time).toISOString(), event, ...more });

async function fakeEpochdWithLog(lines: readonly string[]): Promise<Epochd> {
  const log = new LogLines();
  await log.collect(new Response(`${lines.join("\n")}\n`).body!);
  return { log } as unknown as Epochd;
}

const LINES = [
  makeEpochdLogLine("09:59:00.000", "epoch_spawned", { epoch: 1, pid: 101 }),
  makeEpochdLogLine("10:00:00.005", "handoff_began", { handoff: 2, from: 1, to: 2 }),
  makeEpochdLogLine("10:00:00.007", "preflight_passed"),
  makeEpochdLogLine("10:00:00.010", "epoch_spawned", { epoch: 2, pid: 102 }),
  makeEnvoyLogLine(2, "10:00:00.030", "initializing epoch 2"),
  makeEnvoyLogLine(2, "10:00:00.055", "starting main dispatch loop"),
  makeEpochdLogLine("10:00:00.060", "epoch_live", { epoch: 2 }),
  makeEnvoyLogLine(1, "10:00:02.055", "caught ENVOY_SIGTERM"),
  makeEpochdLogLine("10:00:02.070", "epoch_exited", { epoch: 1 }),
];

Deno.test("handoff phases are consecutive from the trigger to the predecessor's exit", async () => {
  const phases = readHandoffPhaseDurations(await fakeEpochdWithLog(LINES), 2, parseLocalTime("10:00:00.000").getTime());
  assert.deepEqual(phases, {
    turn: 5,
    preflight: 2,
    fork: 3,
    exec: 20,
    initialising: 25,
    live: 5,
    drain: 1_995,
    end: 15,
  });
});

Deno.test("handoff phases are undefined if any log line is missing", async () => {
  for (const at of LINES.keys()) {
    assert.equal(
      readHandoffPhaseDurations(await fakeEpochdWithLog(LINES.toSpliced(at, 1)), 2, 0),
      undefined,
      LINES[at],
    );
  }
});

Deno.test("the start of initialisation and of the main loop are read from Envoy's log", () => {
  const times = envoyStartupTimes(["not a line of its log", ...LINES.filter((line) => line.includes("[102]"))]);
  assert.deepEqual(times, {
    firstAtMs: parseLocalTime("10:00:00.030").getTime(),
    loopAtMs: parseLocalTime("10:00:00.055").getTime(),
  });
  assert.ok(Number.isNaN(envoyStartupTimes([]).firstAtMs));
});

Deno.test("the benchmark report prints tables after all figures, with a header row", () => {
  const figure = { name: "x", how: "so", unit: "ms", value: 1, bound: "<= 2", limit: 2, passed: true };
  const environment = {
    date: "",
    cores: 1,
    cpu: "",
    kernel: "",
    memoryMb: 1,
    scheduling: "normal",
    load: [0, 0] as const,
    epochd: "",
    compiled: "",
    envoy: "",
  };
  const text = toMarkdown({
    environment,
    figures: [{ ...figure, table: [["a", "b"], ["one", 2]] }, figure],
    sections: [],
  });
  assert.ok(text.endsWith("\n- **x**: so\n- **x**: so\n\n### x\n\n| a | b |\n| --- | --: |\n| one | 2 |\n"), text);
});
