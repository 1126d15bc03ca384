/**
 * Measures epochd's startup time, its idle CPU use, and how quickly it exits after Envoy is killed.
 *
 * @module
 */
import { writeBootstrap } from "../tests/support/envoy/bootstrap.ts";
import { envoyPath } from "../tests/support/envoy/envoys.ts";
import { type Epochd, type Program, startEpochd } from "../tests/support/epochd.ts";
import { freePorts } from "../tests/support/ports.ts";
import { tempDir } from "../tests/support/tempdir.ts";
import { cpuMs, pause, waitForChildExecTimeMs } from "./support/observe.ts";
import { type Figure, figureWithLimit } from "./support/report.ts";
import { median, medianAndRange, round } from "./support/sample.ts";

const SAMPLES = 10;
const IDLE_WINDOW_MS = 4_000;

export async function benchmarkStartupExitAndIdleCpu(progress: (text: string) => void): Promise<Figure[]> {
  const figures: Figure[] = [];
  figures.push(await measureStartup(progress));
  for (const program of ["source", "dist"] as const) {
    figures.push(await measureEpochdExitTimeAfterEnvoyKilled(program, progress));
  }
  figures.push(await measureIdleCpu(progress));
  return figures;
}

async function measureStartup(progress: (text: string) => void): Promise<Figure> {
  const took: number[] = [];
  for (let sample = 0; sample <= SAMPLES; sample++) {
    await withEpochd("dist", async (epochd, beganMs) => {
      const ms = await waitForChildExecTimeMs(epochd.pid, envoyPath()) - beganMs;
      // Discard the first sample, which has to read the executables from disk.
      if (sample > 0) took.push(ms);
      await epochd.waitForEvent("epoch_live");
    });
    progress(`start, ${sample} of ${SAMPLES}`);
  }
  return figureWithLimit({
    name: "start of epochd run to Envoy's exec, compiled",
    how: "from forking epochd until one of its children has exec'd Envoy, polling /proc every millisecond",
    unit: "ms",
    value: median(took),
    samples: medianAndRange(took),
    bound: "< 200 ms",
  }, 200);
}

async function measureEpochdExitTimeAfterEnvoyKilled(
  program: Program,
  progress: (text: string) => void,
): Promise<Figure> {
  const took: number[] = [];
  for (let sample = 0; sample < SAMPLES; sample++) {
    await withEpochd(program, async (epochd) => {
      await epochd.waitForEvent("ready_changed");
      const [pid] = epochd.envoyPids();
      if (pid === undefined) throw new Error("no Envoy to kill");
      const beganMs = performance.now();
      Deno.kill(pid, "SIGKILL");
      const { code } = await epochd.exit;
      took.push(performance.now() - beganMs);
      if (code !== 1) throw new Error(`exit code ${code}, expected 1`);
    });
    progress(`kill -9 of Envoy, ${sample + 1} of ${SAMPLES}`);
  }
  return figureWithLimit({
    name: `kill -9 of Envoy to exit 1${program === "dist" ? ", compiled" : ""}`,
    how: "from sending the signal until epochd is reaped",
    unit: "ms",
    value: median(took),
    samples: medianAndRange(took),
    bound: "< 100 ms",
  }, 100);
}

async function measureIdleCpu(progress: (text: string) => void): Promise<Figure> {
  const shares: number[] = [];
  await withEpochd("dist", async (epochd) => {
    await epochd.waitForEvent("ready_changed");
    await epochd.waitForEvent("watch_changed", ({ subject }) => subject === "binary");
    // Let epochd finish its startup work, such as hashing the Envoy binary and starting the API.
    await pause(IDLE_WINDOW_MS);
    for (let sample = 0; sample < SAMPLES; sample++) {
      const [beganMs, beganCpuMs] = [performance.now(), cpuMs(epochd.pid)];
      await pause(IDLE_WINDOW_MS);
      shares.push(100 * (cpuMs(epochd.pid) - beganCpuMs) / (performance.now() - beganMs));
      progress(`idling, ${sample + 1} of ${SAMPLES}`);
    }
  });
  return figureWithLimit({
    name: "CPU of an idle epochd, compiled",
    how: `all threads, from /proc/PID/task/*/schedstat, over windows of ${IDLE_WINDOW_MS / 1000} s; ` +
      "with the bootstrap and binary watches, the ready marker and the API enabled",
    unit: "% of a core",
    value: median(shares),
    samples: medianAndRange(shares),
    bound: "< 0.5 %",
    notes: [`mean ${round(shares.reduce((sum, share) => sum + share, 0) / shares.length, 3)} %`],
  }, 0.5);
}

async function withEpochd(program: Program, act: (epochd: Epochd, beganMs: number) => Promise<void>): Promise<void> {
  await using directory = tempDir();
  const [listenPort, adminPort] = freePorts(2) as [number, number];
  const bootstrapPath = writeBootstrap(directory.at("envoy.yaml"), { listenPort, adminPort });
  const beganMs = performance.now();
  await using epochd = startEpochd({
    envoyPath: envoyPath(),
    bootstrapPath,
    directory,
    program,
    drainTimeMs: 1_000,
    parentShutdownTimeMs: 2_000,
    extraArguments: ["--watch-binary"],
  });
  await act(epochd, beganMs);
}
