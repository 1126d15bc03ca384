/**
 * Measures handoffs with 1, 100 and 1,000 listeners, compared with an unsupervised Envoy that has as many.
 *
 * @module
 */
import { type BootstrapOptions, writeBootstrap } from "../../tests/support/envoy/bootstrap.ts";
import { envoyPath } from "../../tests/support/envoy/envoys.ts";
import { startEpochd } from "../../tests/support/epochd.ts";
import type { Json } from "../../tests/support/envoy/listeners.ts";
import type { LogEvent } from "../../tests/support/log_lines.ts";
import { freePorts } from "../../tests/support/ports.ts";
import { tempDir } from "../../tests/support/tempdir.ts";
import { startTraffic } from "../../tests/support/traffic/traffic.ts";
import { startUnsupervisedEnvoy } from "../handoffs.ts";
import { type Figure, figureWithLimit } from "../support/report.ts";
import { median, round } from "../support/sample.ts";
import { readResourceUsage } from "./measurements.ts";

const SCALES = [
  { count: 1, form: "yaml" },
  { count: 100, form: "yaml" },
  { count: 1_000, form: "yaml" },
  { count: 1_000, form: "json" },
] as const;
type Scale = typeof SCALES[number];
/** Number of handoffs for each trigger. SIGHUP alternates with a bootstrap edit, which forces a fresh preflight. */
const ROUNDS = 3;
const RATIO = 1.15;
const TIMES = { drainTimeMs: 1_000, parentShutdownTimeMs: 2_000 };

interface ScaleResult {
  readonly scale: Scale;
  readonly bytes: number;
  readonly bareMs: number;
  readonly hupMs: number;
  readonly preflightMs: number;
  readonly editMs: number;
  readonly rssAnonMb: number;
  readonly requests: number;
  readonly failed: number;
}

export async function benchmarkHandoffsByListenerCount(progress: (text: string) => void): Promise<Figure[]> {
  const results: ScaleResult[] = [];
  for (const scale of SCALES) results.push(await measureHandoffsWithListeners(scale, progress));
  const most = results.find(({ scale }) => scale.count === 1_000 && scale.form === "yaml")!;
  const failed = results.reduce((sum, one) => sum + one.failed, 0);
  return [
    figureWithLimit({
      name: `SIGHUP to LIVE with ${most.scale.count} listeners, compiled`,
      how:
        "from the signal until epochd logs LIVE, compared with interleaved hot restarts of a bare Envoy with as many listeners; " +
        "static YAML bootstrap without aliases; medians",
      unit: "x",
      value: most.hupMs / most.bareMs,
      bound: `<= ${RATIO} x a bare epoch`,
      notes: [
        "epochd parses YAML in-process at 4 MB/s, and JSON ten times as fast; V8 releases that memory during later handoffs",
      ],
      table: [
        [
          "listeners",
          "bootstrap",
          "bare Envoy to LIVE",
          "SIGHUP to LIVE",
          "edit: preflight",
          "edit: handoff start to LIVE",
          "RssAnon of epochd",
          "requests",
          "failed",
        ],
        ...results.map((one) => [
          one.scale.count,
          `${one.scale.form}, ${round(one.bytes / 1000)} kB`,
          `${round(one.bareMs)} ms`,
          `${round(one.hupMs)} ms`,
          `${round(one.preflightMs)} ms`,
          `${round(one.editMs)} ms`,
          `${round(one.rssAnonMb)} MB`,
          one.requests,
          one.failed,
        ]),
      ],
    }, RATIO),
    figureWithLimit({
      name: "failed requests with 1, 100 and 1,000 listeners",
      how: `200 requests a second across ${2 * ROUNDS} handoffs of each`,
      unit: "requests",
      value: failed,
      bound: "0",
    }, 0),
  ];
}

async function measureHandoffsWithListeners(scale: Scale, progress: (text: string) => void): Promise<ScaleResult> {
  await using directory = tempDir();
  const { count, form } = scale;
  const options = optionsWithListeners(count);
  const bootstrapPath = writeBootstrap(directory.at(`envoy.${form}`), options);
  await using bare = await startUnsupervisedEnvoy(optionsWithListeners(count), TIMES);
  await using epochd = startEpochd({ envoyPath: envoyPath(), bootstrapPath, directory, program: "dist", ...TIMES });
  await epochd.waitForEvent("epoch_live", undefined, { timeoutMs: 60_000 });
  await using traffic = startTraffic({ port: options.listenPort, requestsPerSecond: 200 });
  const took = { bare: [] as number[], hup: [] as number[], preflight: [] as number[], edit: [] as number[] };
  let rssAnonMb = 0;
  for (let number = 1; number <= 2 * ROUNDS; number++) {
    progress(`${count} listeners (${form}), handoff ${number} of ${2 * ROUNDS}`);
    const isEdit = number % 2 === 0;
    if (!isEdit) took.bare.push(await bare.measureHotRestartMs());
    const beganMs = performance.now();
    if (isEdit) writeBootstrap(bootstrapPath, { ...options, generation: String(number) });
    else epochd.signal("SIGHUP");
    const same = ({ handoff }: LogEvent) => handoff === number;
    const live = await epochd.waitForEvent("handoff_live", same, { timeoutMs: 60_000 });
    if (isEdit) took.edit.push(Number(live.tookMs));
    else took.hup.push(live.receivedAtMs - (Date.now() - (performance.now() - beganMs)));
    if (isEdit) {
      took.preflight.push(Number(epochd.log.events.findLast(({ event }) => event === "preflight_passed")?.tookMs));
    }
    rssAnonMb = Math.max(rssAnonMb, readResourceUsage(epochd.pid).rssAnonMb);
    await epochd.waitForEvent("handoff_done", same, { timeoutMs: 60_000 });
  }
  const { requests, failed } = await traffic.stop();
  return {
    scale,
    bytes: Deno.statSync(bootstrapPath).size,
    bareMs: median(took.bare),
    hupMs: median(took.hup),
    preflightMs: median(took.preflight),
    editMs: median(took.edit),
    rssAnonMb,
    requests,
    failed,
  };
}

/** Returns bootstrap options with `count` listeners. They are deep-copied so that the YAML contains no aliases. */
function optionsWithListeners(count: number): BootstrapOptions {
  const [listenPort, adminPort, ...extraListenPorts] = freePorts(count + 1) as [number, number, ...number[]];
  const change = (bootstrap: Json) => {
    bootstrap.static_resources = JSON.parse(JSON.stringify(bootstrap.static_resources));
  };
  return { listenPort, adminPort, extraListenPorts, change };
}
