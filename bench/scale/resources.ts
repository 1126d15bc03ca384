/**
 * Measures the memory and CPU use of epochd and Envoy, both idle and during handoffs.
 *
 * @module
 */
import { writeBootstrap } from "../../tests/support/envoy/bootstrap.ts";
import { freePorts } from "../../tests/support/ports.ts";
import { tempDir } from "../../tests/support/tempdir.ts";
import { pause } from "../support/observe.ts";
import { startCompiledEpochd } from "../compiled.ts";
import { type Figure, figureWithLimit } from "../support/report.ts";
import { round } from "../support/sample.ts";
import { readResourceUsage, type ResourceUsage } from "./measurements.ts";

/** Time to let epochd finish its startup work, such as hashing the Envoy binary and starting the API. */
const SETTLE_MS = 12_000;
const IDLE_MS = 10_000;
const HANDOFFS = 5;
const SAMPLE_EVERY_MS = 20;
const RSS_MB = 42;

export async function benchmarkMemoryAndCpuUsage(progress: (text: string) => void): Promise<Figure[]> {
  await using directory = tempDir();
  const [listenPort, adminPort] = freePorts(2) as [number, number];
  const bootstrapPath = writeBootstrap(directory.at("envoy.yaml"), { listenPort, adminPort });
  await using epochd = startCompiledEpochd(directory, bootstrapPath);
  await epochd.waitForEvent("watch_changed", ({ subject }) => subject === "binary");
  progress("memory and CPU, idle");
  await pause(SETTLE_MS);
  const [envoyPid] = epochd.envoyPids();
  const before = [readResourceUsage(epochd.pid), readResourceUsage(envoyPid ?? 0)] as const;
  await pause(IDLE_MS);
  const idle = [readResourceUsage(epochd.pid), readResourceUsage(envoyPid ?? 0)] as const;
  const peak = { own: 0, ownPss: 0, envoys: 0, envoysPss: 0, ownCpuMs: 0, startCpuMs: 0 };
  for (let number = 1; number <= HANDOFFS; number++) {
    progress(`memory and CPU, handoff ${number} of ${HANDOFFS}`);
    const ownMs = readResourceUsage(epochd.pid).cpuMs;
    epochd.signal("SIGHUP");
    let done = false;
    const ended = epochd.waitForEvent("handoff_done", ({ handoff }) => handoff === number).then(() => done = true);
    const live = epochd.waitForEvent("epoch_live", ({ epoch }) => epoch === number)
      .then(({ pid }) => peak.startCpuMs += readResourceUsage(Number(pid)).cpuMs);
    while (!done) {
      const own = readResourceUsage(epochd.pid);
      const envoys = epochd.envoyPids().map(readResourceUsage);
      peak.own = Math.max(peak.own, own.rssAnonMb);
      peak.ownPss = Math.max(peak.ownPss, own.pssMb);
      peak.envoys = Math.max(peak.envoys, sum(envoys, "rssAnonMb"));
      peak.envoysPss = Math.max(peak.envoysPss, sum(envoys, "pssMb"));
      await pause(SAMPLE_EVERY_MS);
    }
    await Promise.all([ended, live]);
    peak.ownCpuMs += readResourceUsage(epochd.pid).cpuMs - ownMs;
  }
  const percent = (at: 0 | 1) => `${round(100 * (idle[at].cpuMs - before[at].cpuMs) / IDLE_MS, 2)} %`;
  const each = (ms: number) => `${round(ms / HANDOFFS)} ms per handoff`;
  return [
    figureWithLimit({
      name: "peak RssAnon during handoffs, compiled",
      how:
        `of epochd across ${HANDOFFS} handoffs, sampled every ${SAMPLE_EVERY_MS} ms. In the table, idle use is measured ` +
        `for ${IDLE_MS / 1000} s, starting ${SETTLE_MS / 1000} s after startup; Envoy's memory in a handoff is ` +
        "the sum of both epochs, and its CPU is that of the new epoch until LIVE",
      unit: "MB",
      value: peak.own,
      bound: `< ${RSS_MB} MB`,
      table: [
        [
          "process",
          "RssAnon idle",
          "PSS idle",
          "CPU idle",
          "RssAnon in a handoff",
          "PSS in a handoff",
          "CPU of a handoff",
        ],
        [
          "epochd",
          formatMb(idle[0].rssAnonMb),
          formatMb(idle[0].pssMb),
          percent(0),
          formatMb(peak.own),
          formatMb(peak.ownPss),
          each(peak.ownCpuMs),
        ],
        [
          "Envoy",
          formatMb(idle[1].rssAnonMb),
          formatMb(idle[1].pssMb),
          percent(1),
          formatMb(peak.envoys),
          formatMb(peak.envoysPss),
          each(peak.startCpuMs),
        ],
      ],
    }, RSS_MB),
  ];
}

function sum(all: readonly ResourceUsage[], name: keyof ResourceUsage): number {
  return all.reduce((total, held) => total + held[name], 0);
}

function formatMb(value: number): string {
  return `${round(value)} MB`;
}
