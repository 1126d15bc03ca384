/**
 * Runs the drop meter as part of `make bench`, and converts its report to figures and a Markdown section.
 *
 * @module
 */
import { type Figure, figureWithLimit, type Part } from "../support/report.ts";
import { meterMarkdown } from "./results/markdown.ts";
import type { MeterReport, Scenario } from "./results/meter_report.ts";
import { writeMeterReport } from "./main.ts";
import { EPOCHD_DEFAULT_TIMES } from "./options.ts";
import { runDropMeterScenarios } from "./run.ts";

const NAMES: Readonly<Record<Scenario, string>> = {
  restart: "in-place restarts",
  upgrade: "binary upgrades, there and back",
  roll: "rolls across pods",
  stop: "a stop with drain",
};

export async function runMeterBenchmark(progress: (text: string) => void, peer?: string): Promise<Part> {
  const interrupted = new AbortController();
  const end = () => interrupted.abort(new Error("interrupted"));
  // Handle signals, or Ctrl-C would exit the benchmark and leave the `--peer` supervisor running.
  for (const signal of ["SIGINT", "SIGTERM"] as const) Deno.addSignalListener(signal, end);
  const report = await runDropMeterScenarios({ peer }, progress, interrupted.signal)
    .finally(() => (["SIGINT", "SIGTERM"] as const).forEach((signal) => Deno.removeSignalListener(signal, end)));
  // Also write the meter's own report, which contains the plots and their data.
  await writeMeterReport(import.meta.dirname!, report);
  return { figures: toDroppedRequestFigures(report), section: meterMarkdown(report, { level: 2, plots: "meter/" }) };
}

/** Measures two restarts with epochd's default times, under which sessions outlast the drain time. */
export async function runMeterWithDefaultTimes(progress: (text: string) => void): Promise<Figure[]> {
  const options = { ...EPOCHD_DEFAULT_TIMES, scenarios: ["restart"], handoffs: 2 } as const;
  return toDroppedRequestFigures(await runDropMeterScenarios(options, progress));
}

export function toDroppedRequestFigures({ scenarios, bounds }: MeterReport): Figure[] {
  const settings = bounds.usesDefaultTimes ? " with the default settings" : "";
  // Only epochd has to meet a limit. Another supervisor's results appear in the tables only.
  return scenarios.filter(({ key }) => key === "epochd").map(({ scenario, rows, drops, marks, load, problem }) => {
    const changes = marks.filter(({ kind }) => kind !== "failed").length;
    const sent = rows.reduce((sum, row) => sum + row.sent, 0);
    return figureWithLimit({
      name: `dropped in ${scenario === "stop" ? "" : `${changes} `}${NAMES[scenario]}${settings}, compiled`,
      how:
        `of ${sent} requests, messages and streams from ${rows.length - 1} kinds of long-lived clients and a load of ` +
        `${load.perSecond} requests/s${bounds.usesDefaultTimes ? "" : "; see the tables below"}`,
      unit: "drops",
      // A scenario that was aborted counts as failed.
      value: problem === undefined ? drops : Infinity,
      bound: "0",
      notes: problem === undefined ? undefined : [`ended early: ${problem.split("\n")[0]}`],
    }, 0);
  });
}
