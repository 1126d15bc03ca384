/**
 * Measures handoff duration for an unsupervised ("bare") Envoy, for epochd on SIGHUP and for epochd on a bootstrap
 * edit. The measurements are interleaved on one machine.
 *
 * @module
 */
import { type BootstrapOptions, writeBootstrap } from "../tests/support/envoy/bootstrap.ts";
import { freeBaseId, removeSharedMemory } from "../tests/support/envoy/base_ids.ts";
import { type BareEnvoy, envoyPath, spawnEnvoy } from "../tests/support/envoy/envoys.ts";
import { type Epochd, type Program, startEpochd } from "../tests/support/epochd.ts";
import { freePorts } from "../tests/support/ports.ts";
import { tempDir } from "../tests/support/tempdir.ts";
import { waitForEpochLiveTimeMs } from "./support/observe.ts";
import { type Figure, figureWithLimit } from "./support/report.ts";
import { median, medianAndRange, round } from "./support/sample.ts";

const ROUNDS = 12;
const RATIO = 1.3;
const DEBOUNCE_MS = 500;
const TIMES = { drainTimeMs: 1_000, parentShutdownTimeMs: 2_000 };

/** An Envoy, with or without epochd, that can be hot restarted repeatedly. */
interface RestartableEnvoy extends AsyncDisposable {
  /** Triggers a hot restart and returns the milliseconds until the admin interface reports the new epoch as LIVE. */
  measureHotRestartMs(): Promise<number>;
}

export interface UnsupervisedEnvoy extends RestartableEnvoy {
  readonly coldStartMs: number;
  /** Returns the stderr of the latest epoch. */
  log(): string;
}

export async function benchmarkHandoffDuration(progress: (text: string) => void): Promise<Figure[]> {
  await using bare = await startUnsupervisedEnvoy();
  await using hup = await startEnvoyUnderEpochd("source", "SIGHUP");
  await using hupCompiled = await startEnvoyUnderEpochd("dist", "SIGHUP");
  await using edit = await startEnvoyUnderEpochd("source", "edit");
  await using editCompiled = await startEnvoyUnderEpochd("dist", "edit");
  const runners = { bare, hup, hupCompiled, edit, editCompiled };
  const took: Record<keyof typeof runners, number[]> = {
    bare: [],
    hup: [],
    hupCompiled: [],
    edit: [],
    editCompiled: [],
  };
  // The first round warms caches and is not counted.
  for (let round = 0; round <= ROUNDS; round++) {
    for (const [name, runner] of Object.entries(runners) as [keyof typeof runners, RestartableEnvoy][]) {
      const ms = await runner.measureHotRestartMs();
      if (round > 0) took[name].push(ms);
    }
    progress(`handoffs, round ${round} of ${ROUNDS}`);
  }
  const bareMs = median(took.bare);
  const baseline = `a hot restart of a bare Envoy in interleaved runs: ${round(bareMs)} ms`;
  const sighupFigure = (name: "hup" | "hupCompiled") =>
    figureWithLimit({
      name: `SIGHUP to LIVE${name === "hup" ? "" : ", compiled"}`,
      how: `from the signal until the admin reports epoch N+1 as LIVE, compared with ${baseline}`,
      unit: "x",
      value: median(took[name]) / bareMs,
      bound: `<= ${RATIO} x a bare epoch`,
      notes: [
        `median ${round(median(took[name]))} ms, from ${round(Math.min(...took[name]))} to ${
          round(Math.max(...took[name]))
        } ms`,
        ...runners[name].parts(),
      ],
    }, RATIO);
  const editFigure = (name: "edit" | "editCompiled") =>
    figureWithLimit({
      name: `bootstrap edit to LIVE${name === "edit" ? "" : ", compiled"}`,
      how: `from renaming a changed bootstrap into place until the admin reports epoch N+1 as LIVE, ` +
        `with --debounce ${DEBOUNCE_MS}ms; compared with ${baseline}`,
      unit: "ms",
      value: median(took[name]),
      samples: medianAndRange(took[name]),
      bound: `<= debounce + ${RATIO} x a bare epoch = ${round(DEBOUNCE_MS + RATIO * bareMs)} ms`,
      notes: runners[name].parts(),
    }, DEBOUNCE_MS + RATIO * bareMs);
  return [sighupFigure("hup"), sighupFigure("hupCompiled"), editFigure("edit"), editFigure("editCompiled")];
}

/** Starts an Envoy without a supervisor. `measureHotRestartMs` hot restarts it by spawning the next epoch directly. */
export async function startUnsupervisedEnvoy(
  options: Partial<BootstrapOptions> = {},
  times: typeof TIMES = TIMES,
): Promise<UnsupervisedEnvoy> {
  const directory = tempDir();
  const baseId = freeBaseId();
  const [listenPort, freeAdminPort] = freePorts(2) as [number, number];
  const adminPort = options.adminPort ?? freeAdminPort;
  const bootstrapPath = writeBootstrap(directory.at("envoy.yaml"), { listenPort, ...options, adminPort });
  const start = (epoch: number) =>
    spawnEnvoy({
      bootstrapPath,
      baseId,
      epoch,
      drainTimeS: times.drainTimeMs / 1000,
      parentShutdownTimeS: times.parentShutdownTimeMs / 1000,
    });
  const chain: BareEnvoy[] = [start(0)];
  const beganMs = performance.now();
  const coldStartMs = await waitForEpochLiveTimeMs(adminPort, 0) - beganMs;
  return {
    coldStartMs,
    log: () => chain.at(-1)?.log() ?? "",
    async measureHotRestartMs() {
      if (chain.length > 1) await chain.at(-2)?.exit;
      const beganMs = performance.now();
      chain.push(start(chain.length));
      return await waitForEpochLiveTimeMs(adminPort, chain.length - 1) - beganMs;
    },
    async [Symbol.asyncDispose]() {
      for (const envoy of chain.toReversed()) await envoy[Symbol.asyncDispose]();
      removeSharedMemory(baseId);
      await directory[Symbol.asyncDispose]();
    },
  };
}

async function startEnvoyUnderEpochd(
  program: Program,
  trigger: "SIGHUP" | "edit",
): Promise<RestartableEnvoy & { parts(): string[] }> {
  const directory = tempDir();
  const [listenPort, adminPort] = freePorts(2) as [number, number];
  const options: BootstrapOptions = { listenPort, adminPort };
  const bootstrapPath = writeBootstrap(directory.at("envoy.yaml"), options);
  const extraArguments = ["--debounce", `${DEBOUNCE_MS}ms`, "--watch-binary"];
  const epochd = startEpochd({ envoyPath: envoyPath(), bootstrapPath, directory, program, extraArguments, ...TIMES });
  let epoch = 0;
  await epochd.waitForEvent("epoch_live");
  await epochd.waitForEvent("watch_changed", ({ subject }) => subject === "binary");
  const triggerHandoff = (to: number) => {
    if (trigger === "SIGHUP") epochd.signal("SIGHUP");
    else writeBootstrap(bootstrapPath, { ...options, generation: String(to) });
  };
  return {
    async measureHotRestartMs() {
      if (epoch > 0) await epochd.waitForEvent("handoff_done", ({ to }) => to === epoch);
      const beganMs = performance.now();
      triggerHandoff(++epoch);
      return await waitForEpochLiveTimeMs(adminPort, epoch) - beganMs;
    },
    parts: () => describePhaseTimes(epochd),
    async [Symbol.asyncDispose]() {
      await epochd[Symbol.asyncDispose]();
      await directory[Symbol.asyncDispose]();
    },
  };
}

/** Breaks the handoff time down into its phases, using the durations in epochd's log. */
function describePhaseTimes(epochd: Epochd): string[] {
  const medianOf = (event: string) =>
    round(
      median(epochd.log.events.filter((line) => line.event === event).slice(1).map(({ tookMs }) => Number(tookMs))),
    );
  return [
    `from epochd's log: preflight ${medianOf("preflight_passed")} ms, ` +
    `fork to LIVE ${medianOf("epoch_live")} ms, whole handoff ${medianOf("handoff_live")} ms`,
  ];
}
