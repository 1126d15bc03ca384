/**
 * Writes the soak test's results as soak.json, soak.md and soak.svg.
 *
 * @module
 */
import { join } from "node:path";
import type { Machine } from "../support/environment.ts";
import { round } from "../support/sample.ts";
import type { LoadReport } from "./load.ts";
import type { SoakOptions } from "./options.ts";
import { plot } from "./plot.ts";
import {
  computeResourceTrend,
  downsampleKeepingPeaks,
  type HandoffRecord,
  type Sample,
  tallyByTrigger,
  type Trend,
} from "./tally.ts";

export interface Soak {
  readonly options: Omit<SoakOptions, "output">;
  readonly environment: Machine & { readonly load: readonly [number, number]; readonly compiled: string };
  readonly envoyVersions: readonly string[];
  /** Why the run is incomplete. Undefined if it ran to completion. */
  readonly partial?: string;
  readonly durationMs: number;
  readonly load: LoadReport;
  readonly handoffs: readonly HandoffRecord[];
  readonly samples: readonly Sample[];
  /** Number of epochd log lines at level warn or error, by event name. */
  readonly warnings: Readonly<Record<string, number>>;
  /** How epochd exited after SIGTERM. Undefined while it is still running. */
  readonly exit?: { readonly code: number; readonly signal: string | null; readonly envoysLeft: number };
}

/** Maximum number of samples in the report. The plot cannot resolve more. */
const KEPT_SAMPLES = 400;

/** Returns the reasons why the soak test failed, or an empty list if it passed. */
export function failureReasons({ load, handoffs, exit, partial, warnings }: Soak): string[] {
  const cuts = warnings.drain_cut ?? 0;
  const bad = handoffs.filter(({ outcome }) => outcome !== "done").length;
  return [
    ...(load.requestsFailed > 0 ? [`${load.requestsFailed} requests failed`] : []),
    ...(load.streamsBroken > 0 ? [`${load.streamsBroken} streams broke`] : []),
    ...(cuts > 0 ? [`${cuts} draining epochs were cut`] : []),
    ...(bad > 0 ? [`${bad} handoffs failed or were lost`] : []),
    ...(partial === undefined && exit?.code !== 0 ? [`epochd exited with ${exit?.signal ?? exit?.code}`] : []),
    ...((exit?.envoysLeft ?? 0) > 0 ? [`${exit?.envoysLeft} Envoys were left behind`] : []),
  ];
}

export async function writeSoakReportFiles(directory: string, soak: Soak): Promise<void> {
  await Deno.mkdir(directory, { recursive: true });
  const { samples, handoffs, load, ...rest } = soak;
  const { durationMs, requests, reconnects, idleCloses, latency, longestGapMs, epochs, failuresByKind } = load.traffic;
  const kept = downsampleKeepingPeaks(samples, KEPT_SAMPLES, ({ maxMs }) => maxMs);
  const columns = Object.keys(kept[0] ?? {}) as (keyof Sample)[];
  const json = {
    ...rest,
    load: {
      ...load,
      traffic: {
        ...{ durationMs, requests, reconnects, idleCloses, latency, longestGapMs, failuresByKind },
        epochsAnswered: epochs.length,
      },
    },
    faults: failureReasons(soak),
    byTrigger: tallyByTrigger(handoffs),
    notDone: handoffs.filter(({ outcome }) => outcome !== "done"),
    held: Object.fromEntries(RESOURCES.map(({ key, value }) => [key, computeResourceTrend(samples, value)])),
    series: { columns, rows: kept.map((sample) => columns.map((column) => sample[column])) },
  };
  await writeAtomically(join(directory, "soak.json"), JSON.stringify(json, null, 1).replaceAll(/\n {3,}/g, " ") + "\n");
  await writeAtomically(join(directory, "soak.svg"), plotSamples(kept));
  await writeAtomically(join(directory, "soak.md"), toMarkdown(soak));
}

/** Writes a file atomically, because the reports are rewritten repeatedly while the soak test runs. */
async function writeAtomically(path: string, text: string): Promise<void> {
  await Deno.writeTextFile(`${path}.new`, text);
  await Deno.rename(`${path}.new`, path);
}

const RESOURCES: readonly { key: string; name: string; unit: string; value: (sample: Sample) => number }[] = [
  { key: "rssAnonMb", name: "RssAnon of epochd", unit: "MB", value: ({ rssAnonKb }) => rssAnonKb * 1024 / 1e6 },
  { key: "openFiles", name: "open files of epochd", unit: "", value: ({ openFiles }) => openFiles },
  { key: "threads", name: "threads of epochd", unit: "", value: ({ threads }) => threads },
  { key: "envoys", name: "running Envoys", unit: "", value: ({ envoys }) => envoys },
  { key: "zombies", name: "zombies under epochd", unit: "", value: ({ zombies }) => zombies },
  { key: "segmentBytes", name: "/dev/shm usage of this base id", unit: "B", value: ({ segmentBytes }) => segmentBytes },
  { key: "stateFiles", name: "files in the state directory", unit: "", value: ({ stateFiles }) => stateFiles },
  { key: "stateKb", name: "state directory", unit: "kB", value: ({ stateBytes }) => stateBytes / 1000 },
  {
    key: "ledgerKb",
    name: "journal",
    unit: "kB",
    value: ({ ledgerBytes }) => ledgerBytes / 1000,
  },
];

export function toMarkdown(soak: Soak): string {
  const { options, environment: at, load, handoffs, samples, partial } = soak;
  const { traffic } = load;
  const { latency } = traffic;
  const found = failureReasons(soak);
  const done = handoffs.filter(({ outcome }) => outcome === "done").length;
  const cpuMs = (samples.at(-1)?.cpuMs ?? 0) - (samples[0]?.cpuMs ?? 0);
  const sampledMs = 1000 * ((samples.at(-1)?.atS ?? 0) - (samples[0]?.atS ?? 0));
  const minutes = round(soak.durationMs / 60_000);
  return [
    "# Soak",
    "",
    ...(partial === undefined ? [] : [`**Partial**: ${partial}. The results cover the run up to that point.`, ""]),
    found.length === 0 ? "Nothing failed." : `**Failed**: ${found.join("; ")}.`,
    "",
    `${done} handoffs of ${options.handoffs}, ${traffic.requests} requests of ${options.requests}, in ${minutes} minutes. ` +
    `${at.date}; ${at.cores} cores (${at.cpu}), ${at.memoryMb} MB, Linux ${at.kernel}, load ${at.load.join(" to ")}, ` +
    `${at.scheduling} scheduling; compiled: ${at.compiled}; Envoy ${soak.envoyVersions.join(", ")}; drain time 1 s; ` +
    "each handoff is triggered as soon as the previous one is LIVE. " +
    "Written by `make soak`.",
    "",
    "| load | |",
    "|---|--:|",
    `| requests, half on new connections, half on keep-alive | ${traffic.requests} |`,
    `| requests per second | ${round(1000 * traffic.requests / Math.max(1, traffic.durationMs))} |`,
    `| failed requests | ${load.requestsFailed} |`,
    `| completed streams of 1.2 s | ${load.streamsComplete} |`,
    `| broken streams | ${load.streamsBroken} |`,
    `| failures not caused by Envoy or epochd (see below) | ${load.excused} |`,
    `| epochs that served requests | ${traffic.epochs.length} |`,
    `| keep-alive reconnects requested by Envoy | ${traffic.reconnects} |`,
    `| latency p50, p90, p99, p99.9 | ${latency.p50Ms}, ${latency.p90Ms}, ${latency.p99Ms}, ${latency.p999Ms} ms |`,
    `| maximum latency | ${latency.maxMs} ms |`,
    `| longest gap between responses | ${traffic.longestGapMs} ms |`,
    `| longest stall of the soak test process | ${load.longestStandstillMs} ms |`,
    "",
    "| trigger | triggered | done | failed | lost | preflight | fork to LIVE | handoff start to LIVE | LIVE to parent exit |",
    "|---|--:|--:|--:|--:|--:|--:|--:|--:|",
    ...tallyByTrigger(handoffs).map((row) => {
      const cells = [row.preflight, row.start, row.live, row.drained].map(({ p50, p99 }) => `${p50} (${p99}) ms`);
      return `| ${[row.trigger, row.asked, row.done, row.failed, row.lost, ...cells].join(" | ")} |`;
    }),
    "",
    "Median (99th percentile), from epochd's log. `binary` cycles through the Envoy versions; `restart` is `epochd restart`.",
    "",
    "| resource | first | last | min | max | median early | median late | per 1,000 handoffs |",
    "|---|--:|--:|--:|--:|--:|--:|--:|",
    ...RESOURCES.map(({ name, unit, value }) =>
      resourceRow(unit === "" ? name : `${name}, ${unit}`, computeResourceTrend(samples, value))
    ),
    "",
    "Sampled every second. Early is the second fifth of the samples and late is the last fifth. " +
    "The last column is the least-squares slope, excluding the first fifth.",
    "",
    `CPU of epochd: ${round(100 * cpuMs / Math.max(1, sampledMs), 2)} % of a core, ${
      round(cpuMs / Math.max(1, done))
    } ms for each handoff.`,
    soak.exit === undefined
      ? "epochd has not been stopped yet."
      : `After SIGTERM, epochd exited with ${
        soak.exit.signal ?? soak.exit.code
      }; Envoys still running: ${soak.exit.envoysLeft}.`,
    "",
    `Warnings and errors in epochd's log: ${
      Object.entries(soak.warnings).map(([event, count]) => `${event} ${count}`).join(", ") || "none"
    }.`,
    "",
    "![anonymous memory, open files and latency over time](soak.svg)",
    ...listSection("Failures", load.failures),
    ...listSection(
      "Handoffs that did not complete",
      handoffs.filter(({ outcome }) => outcome !== "done").map(formatHandoff),
    ),
    ...listSection("Failures not caused by Envoy or epochd", load.excuses),
    "",
  ].join("\n");
}

function resourceRow(name: string, { first, last, least, most, early, late, perThousandHandoffs }: Trend): string {
  const slope = perThousandHandoffs === undefined ? "too few handoffs" : round(perThousandHandoffs);
  const cells = [...[first, last, least, most, early, late].map((value) => round(value)), slope];
  return `| ${name} | ${cells.join(" | ")} |`;
}

function formatHandoff({ number, trigger, atMs, outcome, detail }: HandoffRecord): string {
  return `${number} (${trigger}) at ${atMs} ms, ${outcome}: ${detail}`;
}

function listSection(title: string, texts: readonly string[]): string[] {
  if (texts.length === 0) return [];
  return ["", `## ${title}`, "", ...texts.flatMap((text) => ["```", text.trimEnd(), "```"])];
}

function plotSamples(samples: readonly Sample[]): string {
  const line = (name: string, value: (sample: Sample) => number) => ({
    name,
    points: samples.map((sample) => [sample.atS / 60, value(sample)] as const),
  });
  return plot([
    { title: "RssAnon of epochd", unit: "MB", lines: [line("", ({ rssAnonKb }) => rssAnonKb * 1024 / 1e6)] },
    {
      title: "epochd",
      unit: "count",
      lines: [line("open files", ({ openFiles }) => openFiles), line("threads", ({ threads }) => threads)],
    },
    {
      title: "latency per second",
      unit: "ms",
      lines: [
        line("p50", ({ p50Ms }) => p50Ms),
        line("p99", ({ p99Ms }) => p99Ms),
        line("longest", ({ maxMs }) => maxMs),
      ],
    },
    { title: "handoffs", unit: "count", lines: [line("", ({ handoffs }) => handoffs)] },
  ], "min");
}
