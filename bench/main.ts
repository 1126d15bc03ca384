// deno-lint-ignore-file no-console
/**
 * `make bench`: runs all the benchmarks and writes bench/report.md and bench/report.json. A figure that
 * exceeds its limit is marked in the report but does not fail the command.
 *
 * On a shared machine, run `chrt --fifo 10 make bench` as root to keep other processes from affecting the results. The
 * report records the scheduling policy.
 *
 * @module
 */
import { parseArgs } from "node:util";
import { compile } from "../tools/compile.ts";
import { describeEnvironment, loadAverage } from "./support/environment.ts";
import { benchmarkMetricsContinuity } from "./continuity.ts";
import { benchmarkOutageAfterKill } from "./epochd_killed.ts";
import { benchmarkHandoffDuration } from "./handoffs.ts";
import { benchmarkRestartsUnderLoad } from "./load.ts";
import { runMeterBenchmark, runMeterWithDefaultTimes } from "./meter/figures.ts";
import { validateOtherSupervisorCommand } from "./meter/peer_command.ts";
import { benchmarkCrossPodHandoff } from "./pods.ts";
import { benchmarkChangesInARow } from "./reloads.ts";
import { type Figure, toMarkdown, writeReport } from "./support/report.ts";
import { benchmarkHandoffWithManyConnections } from "./scale/connections.ts";
import { benchmarkLargeBootstrap } from "./scale/large_bootstrap.ts";
import { benchmarkHandoffsByListenerCount } from "./scale/listeners.ts";
import { benchmarkMemoryOverManyHandoffs } from "./scale/many_handoffs.ts";
import { benchmarkHandoffPhaseDurations } from "./scale/phases.ts";
import { benchmarkMemoryAndCpuUsage } from "./scale/resources.ts";
import { benchmarkParallelServiceRestarts } from "./scale/services.ts";
import { benchmarkFailoverToStandbyContainer } from "./slots.ts";
import { benchmarkStartupExitAndIdleCpu } from "./supervisor.ts";

const PARTS = {
  handoffs: benchmarkHandoffDuration,
  reloads: benchmarkChangesInARow,
  supervisor: benchmarkStartupExitAndIdleCpu,
  pods: benchmarkCrossPodHandoff,
  slots: benchmarkFailoverToStandbyContainer,
  killed: benchmarkOutageAfterKill,
  load: benchmarkRestartsUnderLoad,
  continuity: benchmarkMetricsContinuity,
  scale: runScaleBenchmarks,
  large: benchmarkLargeBootstrap,
  memory: benchmarkMemoryOverManyHandoffs,
  meter: (progress: (text: string) => void) => runMeterBenchmark(progress, peer),
  meter_defaults: runMeterWithDefaultTimes,
};
const isTerminal = Deno.stderr.isTerminal();

/** Prints progress to stderr, since stdout is reserved for the results. */
function printProgress(text: string): void {
  if (isTerminal) Deno.stderr.writeSync(new TextEncoder().encode(`\r\x1b[K${text}`));
  else console.error(text);
}

const { positionals, values: { peer }, problem } = parseCommandLine();
if (problem !== undefined) {
  console.error(problem);
  Deno.exit(2);
}
const selectedParts = Object.keys(PARTS).filter((part) => positionals.length === 0 || positionals.includes(part));

await compile();
const loadBefore = loadAverage();
const figures: Figure[] = [];
const sections: string[] = [];
for (const part of selectedParts) {
  const found = await PARTS[part as keyof typeof PARTS](printProgress);
  figures.push(..."figures" in found ? found.figures : found);
  if ("section" in found) sections.push(found.section);
}
if (isTerminal) printProgress("");
const report = { environment: await describeEnvironment(loadBefore), figures, sections };
console.log(toMarkdown(report));
// Write the report only if all parts ran, so that its figures always come from a single run.
if (selectedParts.length === Object.keys(PARTS).length) await writeReport(import.meta.dirname!, report);

/**
 * Parses the names of the benchmarks to run, and `--peer`: another supervisor for the drop meter to compare with
 * epochd.
 */
function parseCommandLine() {
  try {
    const parsed = parseArgs({ args: Deno.args, options: { peer: { type: "string" } }, allowPositionals: true });
    const unknown = parsed.positionals.filter((part) => !(part in PARTS));
    const peerError = parsed.values.peer === undefined ? undefined : validateOtherSupervisorCommand(parsed.values.peer);
    const problem = unknown.length > 0
      ? `unknown part ${unknown.join(", ")}, expected: ${Object.keys(PARTS).join(", ")}`
      : peerError && `--peer '${parsed.values.peer}': ${peerError}`;
    return { ...parsed, problem };
  } catch (error) {
    return { positionals: [] as string[], values: { peer: undefined }, problem: (error as Error).message };
  }
}

/**
 * Runs the benchmarks in bench/scale/, which measure how the cost of a handoff grows with the size of the deployment.
 */
async function runScaleBenchmarks(progress: (text: string) => void): Promise<Figure[]> {
  const figures: Figure[] = [];
  for (
    const part of [
      benchmarkHandoffPhaseDurations,
      benchmarkMemoryAndCpuUsage,
      benchmarkHandoffsByListenerCount,
      benchmarkHandoffWithManyConnections,
      benchmarkParallelServiceRestarts,
    ]
  ) {
    figures.push(...await part(progress));
  }
  return figures;
}
