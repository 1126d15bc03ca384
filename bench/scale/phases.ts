/**
 * Breaks the duration of a handoff down into phases, and compares it with an unsupervised Envoy.
 *
 * @module
 */
import { writeBootstrap } from "../../tests/support/envoy/bootstrap.ts";
import { freePorts } from "../../tests/support/ports.ts";
import { tempDir } from "../../tests/support/tempdir.ts";
import { startUnsupervisedEnvoy } from "../handoffs.ts";
import { startCompiledEpochd } from "../compiled.ts";
import { type Figure, figureWithLimit } from "../support/report.ts";
import { median, round } from "../support/sample.ts";
import { envoyStartupTimes, PHASES, type Phases, readHandoffPhaseDurations } from "./measurements.ts";
import { ENVOY_INFO_LOG } from "../../tests/support/epochd.ts";

const ROUNDS = 8;
const MAX_OVERHEAD_MS = 30;

export async function benchmarkHandoffPhaseDurations(progress: (text: string) => void): Promise<Figure[]> {
  await using directory = tempDir();
  const [listenPort, adminPort] = freePorts(2) as [number, number];
  const options = { listenPort, adminPort };
  const bootstrapPath = writeBootstrap(directory.at("envoy.yaml"), options);
  await using bare = await startUnsupervisedEnvoy();
  await using epochd = startCompiledEpochd(directory, bootstrapPath, ENVOY_INFO_LOG);
  await epochd.waitForEvent("watch_changed", ({ subject }) => subject === "binary");
  const samples = {
    SIGHUP: [] as Phases[],
    edit: [] as Phases[],
    bare: [] as { exec: number; rest: number; ms: number }[],
  };
  for (let number = 1; number <= 2 * ROUNDS; number++) {
    const trigger = number % 2 === 1 ? "SIGHUP" : "edit";
    progress(`phases, handoff ${number} of ${2 * ROUNDS}`);
    if (trigger === "SIGHUP") {
      const beganMs = Date.now();
      const ms = await bare.measureHotRestartMs();
      const { firstAtMs, loopAtMs } = envoyStartupTimes(bare.log().split("\n"));
      samples.bare.push({ exec: firstAtMs - beganMs, rest: loopAtMs - firstAtMs, ms });
    }
    const text = trigger === "edit" ? { ...options, generation: String(number) } : undefined;
    const triggeredMs = Date.now();
    if (text === undefined) epochd.signal("SIGHUP");
    else writeBootstrap(bootstrapPath, text);
    await epochd.waitForEvent("handoff_done", ({ handoff }) => handoff === number);
    const phases = readHandoffPhaseDurations(epochd, number, triggeredMs);
    if (phases !== undefined) samples[trigger].push(phases);
  }
  const row = (name: "SIGHUP" | "edit") => [
    name,
    ...PHASES.map((phase) => round(median(samples[name].map((phases) => phases[phase])))),
  ];
  const bareOf = (name: "exec" | "rest" | "ms") => round(median(samples.bare.map((one) => one[name])));
  const own = samples.SIGHUP.map(({ turn, preflight, fork }) => turn + preflight + fork);
  return [
    figureWithLimit({
      name: "phases of a handoff, compiled",
      how:
        "time from SIGHUP to the fork, which is epochd's own overhead; from the timestamps in the epochd and Envoy logs, " +
        `medians of ${ROUNDS} runs. The bare Envoy's cold start took ${round(bare.coldStartMs)} ms`,
      unit: "ms",
      value: median(own),
      bound: `<= ${MAX_OVERHEAD_MS} ms`,
      table: [
        ["trigger, ms", "queued", "preflight", "fork", "exec", "initialising", "LIVE", "drain", "end"],
        row("SIGHUP"),
        row("edit"),
        ["a bare Envoy", "", "", "", bareOf("exec"), bareOf("rest"), `${bareOf("ms")} in total`, "", ""],
      ],
    }, MAX_OVERHEAD_MS),
  ];
}
