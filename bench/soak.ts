/**
 * `make soak`: runs a thousand handoffs back to back under load, and checks for failures and resource leaks. Once
 * started, it needs neither a terminal nor the source tree.
 *
 * @module
 */
import { ENVOY_VERSIONS } from "../tests/support/envoy/envoys.ts";
import { type Epochd, runEpochd } from "../tests/support/epochd.ts";
import { until, within } from "../tests/support/until.ts";
import { compile } from "../tools/compile.ts";
import { describeMachine, loadAverage } from "./support/environment.ts";
import { type LoadReport, startLoad } from "./soak/load.ts";
import { parseCommandLine, type SoakOptions, USAGE } from "./soak/options.ts";
import { failureReasons, type Soak, writeSoakReportFiles } from "./soak/report.ts";
import { takeSample } from "./soak/sampler.ts";
import { createSoakFixture } from "./soak/fixture.ts";
import type { HandoffRecord, Sample } from "./soak/tally.ts";
import { triggerHandoffAndAwaitOutcome } from "./soak/triggers.ts";

const SAMPLE_EVERY_MS = 1_000;
/** Interval between intermediate reports, which limits the data lost if the soak test is killed. */
const WRITE_EVERY_MS = 60_000;
const PROGRESS_EVERY = 20;

Deno.exit(await main(Deno.args));

async function main(args: readonly string[]): Promise<number> {
  const options = parseCommandLine(args);
  if (options === "help") {
    print(USAGE.trimEnd());
    return 0;
  }
  if ("problem" in options) {
    print(`soak: ${options.problem}`);
    return 2;
  }
  const interrupted = waitForInterrupt();
  await compile();
  return await runSoakTest(options, interrupted);
}

async function runSoakTest(options: SoakOptions, interrupted: Promise<string>): Promise<number> {
  const loadBefore = loadAverage();
  const { output, ...runOptions } = options;
  const [handoffs, samples]: [HandoffRecord[], Sample[]] = [[], []];
  const warnings: Record<string, number> = {};
  await using fixture = await createSoakFixture();
  const { epochd } = fixture;
  const compiled = (await runEpochd(["--version"], fixture.program)).stdout.trim();
  const startedMs = performance.now();
  const drainedMsBySuccessor = new Map<unknown, number>();
  epochd.log.onEvent(({ event, level, to, drainedMs }) => {
    if (event === "handoff_done") drainedMsBySuccessor.set(to, Number(drainedMs));
    if (level === "warn" || level === "error") warnings[event] = (warnings[event] ?? 0) + 1;
  });
  await using load = startLoad(fixture.listenPort, options.requestsPerSecond);
  const snapshot = (more: Partial<Soak>): Soak => ({
    options: runOptions,
    environment: { ...describeMachine(), load: [loadBefore, loadAverage()], compiled },
    envoyVersions: ENVOY_VERSIONS,
    durationMs: Math.round(performance.now() - startedMs),
    load: load.report(),
    handoffs: handoffs.map((one) => ({ ...one, drainedMs: drainedMsBySuccessor.get(one.epoch) })),
    samples,
    warnings,
    ...more,
  });
  const sampler = setInterval(() => {
    const sample = takeSample(epochd, load, { startedMs, handoffs: handoffs.length });
    if (sample !== undefined) samples.push(sample);
  }, SAMPLE_EVERY_MS);

  let partial: string | undefined;
  let writtenMs = performance.now();
  const isEnough = () => handoffs.length >= options.handoffs && load.report().traffic.requests >= options.requests;
  while (partial === undefined && !isEnough()) {
    const next = await Promise.race([
      triggerHandoffAndAwaitOutcome(fixture, handoffs.length + 1, startedMs),
      interrupted,
    ]);
    if (typeof next === "string") partial = `interrupted by ${next}`;
    else {
      handoffs.push(next);
      if (next.outcome === "lost") partial = `handoff ${next.number} never finished`;
      if (next.outcome !== "done" || handoffs.length % PROGRESS_EVERY === 0) {
        printProgress(next, load.report(), options);
      }
    }
    if (performance.now() - writtenMs > WRITE_EVERY_MS) {
      writtenMs = performance.now();
      await writeSoakReportFiles(output, snapshot({ partial: "still running, or killed" }));
    }
  }
  clearInterval(sampler);
  const report = await load.stop();
  epochd.signal("SIGTERM");
  const { code, signal } = await within("epochd to exit", epochd.exit, 60_000);
  const exit = { code, signal, envoysLeft: await countLeftoverEnvoys(epochd) };
  const soak = snapshot({ load: report, exit, partial });
  await writeSoakReportFiles(output, soak);
  const found = failureReasons(soak);
  print(
    `${handoffs.length} handoffs, ${report.traffic.requests} requests: ${found.join("; ") || "nothing failed"}` +
      (report.excused === 0 ? "" : `, ${report.excused} failures not caused by Envoy or epochd`) +
      (partial === undefined ? "" : ` (partial: ${partial})`) + `; ${output}/soak.md`,
  );
  if (found.length > 0) return 1;
  return partial === undefined ? 0 : 130;
}

/** Counts the Envoys still running after epochd has exited, allowing them 10 s to act on their parent-death SIGTERM. */
async function countLeftoverEnvoys(epochd: Epochd): Promise<number> {
  await until("all Envoys have exited", () => epochd.envoyPids().length === 0, { timeoutMs: 10_000 }).catch(() => {});
  return epochd.envoyPids().length;
}

/** Resolves on the first SIGINT or SIGTERM, so that a partial report is written. A second signal exits immediately. */
function waitForInterrupt(): Promise<string> {
  return new Promise((resolve) => {
    let isInterrupted = false;
    for (const signal of ["SIGINT", "SIGTERM"] as const) {
      Deno.addSignalListener(signal, () => {
        if (isInterrupted) Deno.exit(130);
        isInterrupted = true;
        print(`${signal}: writing a partial report`);
        resolve(signal);
      });
    }
  });
}

function printProgress(
  { number, outcome, detail }: HandoffRecord,
  { traffic, ...load }: LoadReport,
  options: SoakOptions,
): void {
  const bad = outcome === "done" ? "" : `, ${outcome}: ${detail}`;
  const excused = load.excused === 0 ? "" : `, ${load.excused} not caused by Envoy or epochd`;
  print(
    `handoff ${number} of ${options.handoffs}${bad}; ${traffic.requests} requests, ${load.requestsFailed} failed, ` +
      `${load.streamsBroken} streams broken${excused}, p99 ${traffic.latency.p99Ms} ms`,
  );
}

/** Prints a line to stdout, ignoring errors such as a closed pipe. */
function print(text: string): void {
  try {
    Deno.stdout.writeSync(new TextEncoder().encode(`${text}\n`));
  } catch {
    // Nothing is lost, because the report is also written to files.
  }
}
