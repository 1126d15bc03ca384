/**
 * Measures what an edit and the watching after it cost with 5,000 clusters and 500 listeners in YAML.
 *
 * @module
 */
import { type BootstrapOptions, writeBootstrap } from "../../tests/support/envoy/bootstrap.ts";
import { freeBaseId, removeSharedMemory } from "../../tests/support/envoy/base_ids.ts";
import { envoyPath, spawnEnvoy } from "../../tests/support/envoy/envoys.ts";
import type { Json } from "../../tests/support/envoy/listeners.ts";
import { type Epochd, type Program, startEpochd } from "../../tests/support/epochd.ts";
import { freePort, freePorts } from "../../tests/support/ports.ts";
import { tempDir } from "../../tests/support/tempdir.ts";
import { holdStream } from "../../tests/support/traffic/held_stream.ts";
import { startUpstream } from "../../tests/support/traffic/upstream.ts";
import { until } from "../../tests/support/until.ts";
import { cpuMs, pause } from "../support/observe.ts";
import { type Figure, figureWithLimit } from "../support/report.ts";
import { median, round } from "../support/sample.ts";

const [CLUSTERS, LISTENERS] = [5_000, 500];
const SIZE = "5,000 clusters and 500 listeners";
const ROUNDS = 3;
const WATCH_MS = 30_000;
const MAX_CPU_PERCENT = 10;
const MAX_EDIT_RATIO = 1.3;
const WAIT = { timeoutMs: 120_000 };

export async function benchmarkLargeBootstrap(
  progress: (text: string) => void,
  program: Program = "dist",
): Promise<Figure[]> {
  await using directory = tempDir();
  await using upstream = startUpstream(freePort());
  const options = buildLargeOptions(upstream.port);
  const barePath = writeBootstrap(directory.at("bare.yaml"), buildLargeOptions(upstream.port));
  const bootstrapPath = writeBootstrap(directory.at("envoy.yaml"), options);
  await using epochd = startEpochd({
    envoyPath: envoyPath(),
    bootstrapPath,
    directory,
    program,
    usesDefaultTimes: true,
  });
  await epochd.waitForEvent("epoch_live", undefined, WAIT);
  const rounds = [];
  for (let epoch = 1; epoch <= ROUNDS; epoch++) {
    progress(`${SIZE}, edit ${epoch} of ${ROUNDS}`);
    const [validateMs, startMs] = [await measureValidationMs(bootstrapPath), await measureBareStartMs(barePath)];
    const stream = holdStream({ target: { port: options.listenPort }, stallMs: WAIT.timeoutMs });
    await stream.opened;
    writeBootstrap(bootstrapPath, { ...options, generation: String(epoch) });
    const editedAtMs = Date.now();
    const live = await epochd.waitForEvent("handoff_live", ({ to }) => to === epoch, WAIT);
    const percents = await measureCpuPercents([epochd.pid, findPid(epochd, epoch - 1), findPid(epochd, epoch)]);
    const [preflightMs, successorMs] = ["preflight_passed", "epoch_live"].map((name) =>
      Number(epochd.log.events.findLast(({ event }) => event === name)?.tookMs)
    ) as [number, number];
    rounds.push({ validateMs, startMs, preflightMs, successorMs, editMs: live.receivedAtMs - editedAtMs, percents });
    await stream.finish();
    await epochd.waitForEvent("handoff_done", ({ to }) => to === epoch, WAIT);
  }
  return [
    figureWithLimit({
      name: `bootstrap edit to LIVE with ${SIZE}, compiled`,
      how: "from the write to the commit, compared with `envoy --mode validate` plus a bare start just before it",
      unit: "x",
      value: median(rounds.map(({ editMs, validateMs, startMs }) => editMs / (validateMs + startMs))),
      bound: `<= ${MAX_EDIT_RATIO} x validation and a bare start`,
      table: [
        ["bare validation", "bare start", "preflight", "spawn to commit", "edit to commit"],
        ...rounds.map((one) =>
          [one.validateMs, one.startMs, one.preflightMs, one.successorMs, one.editMs].map((ms) => `${round(ms)} ms`)
        ),
      ],
    }, MAX_EDIT_RATIO),
    figureWithLimit({
      name: `CPU of epochd after a handoff with ${SIZE}, compiled`,
      how: `during the first ${WATCH_MS / 1000} s of the probation, while the predecessor drains a stream`,
      unit: "% of a core",
      value: median(rounds.map(({ percents }) => percents[0]!)),
      bound: `< ${MAX_CPU_PERCENT} %`,
      table: [
        ["epochd", "draining Envoy", "serving Envoy"],
        ...rounds.map(({ percents }) => percents.map((percent) => `${round(percent)} %`)),
      ],
    }, MAX_CPU_PERCENT),
  ];
}

function findPid({ log }: Epochd, epoch: number): number {
  return Number(log.events.find((one) => one.event === "epoch_live" && one.epoch === epoch)?.pid);
}

async function measureCpuPercents(pids: readonly number[]): Promise<number[]> {
  const before = pids.map(cpuMs);
  await pause(WATCH_MS);
  return pids.map((pid, at) => 100 * (cpuMs(pid) - before[at]!) / WATCH_MS);
}

async function measureValidationMs(bootstrapPath: string): Promise<number> {
  const beganMs = performance.now();
  const args = ["--mode", "validate", "--log-level", "error", "--concurrency", "1", "-c", bootstrapPath];
  const { success, stderr } = await new Deno.Command(envoyPath(), { args }).output();
  if (!success) throw new Error(new TextDecoder().decode(stderr));
  return performance.now() - beganMs;
}

/** Waits for a log line, because requests to the admin would slow the start down. */
async function measureBareStartMs(bootstrapPath: string): Promise<number> {
  using cleanup = new DisposableStack();
  const baseId = cleanup.adopt(freeBaseId(), removeSharedMemory);
  const beganMs = performance.now();
  await using envoy = spawnEnvoy({ bootstrapPath, baseId, epoch: 0 });
  await until("Envoy has started", () => envoy.log().includes("starting main dispatch loop"), WAIT);
  return performance.now() - beganMs;
}

/** The resources are deep copies, so that the YAML contains no aliases. The flush interval is Envoy's default. */
function buildLargeOptions(upstreamPort: number): BootstrapOptions {
  const [listenPort, adminPort, ...extraListenPorts] = freePorts(LISTENERS + 1) as [number, number, ...number[]];
  const change = (bootstrap: Json) => {
    const { clusters } = bootstrap.static_resources;
    for (let at = 1; at < CLUSTERS; at++) clusters.push({ ...clusters[0], name: `cluster-${at}` });
    bootstrap.static_resources = JSON.parse(JSON.stringify(bootstrap.static_resources));
    for (const { name, filter_chains: [{ filters }] } of bootstrap.static_resources.listeners) {
      filters[0].typed_config.stat_prefix = name;
    }
  };
  return { listenPort, adminPort, upstreamPort, extraListenPorts, statsFlushIntervalMs: 5_000, change };
}
