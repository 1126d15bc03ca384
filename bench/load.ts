/**
 * Measures failed requests and epochd's memory use across twenty hot restarts under load.
 *
 * @module
 */
import { writeBootstrap } from "../tests/support/envoy/bootstrap.ts";
import { freePorts } from "../tests/support/ports.ts";
import { rssAnonBytes } from "../tests/support/system/procfs.ts";
import { tempDir } from "../tests/support/tempdir.ts";
import { startTraffic } from "../tests/support/traffic/traffic.ts";
import { startUpstream } from "../tests/support/traffic/upstream.ts";
import { until } from "../tests/support/until.ts";
import { startCompiledEpochd } from "./compiled.ts";
import { type Figure, figureWithLimit } from "./support/report.ts";
import { median, medianAndRange, round } from "./support/sample.ts";

const RESTARTS = 20;
const REQUESTS = 20_000;
const MB = 1_000_000;
/** Allowed memory growth factor. It leaves room for garbage collection noise between samples. */
const GROWTH = 1.1;

export async function benchmarkRestartsUnderLoad(progress: (text: string) => void): Promise<Figure[]> {
  await using directory = tempDir();
  const [listenPort, adminPort, upstreamPort] = freePorts(3) as [number, number, number];
  await using _upstream = startUpstream(upstreamPort);
  const bootstrapPath = writeBootstrap(directory.at("envoy.yaml"), { listenPort, adminPort, upstreamPort });
  await using epochd = startCompiledEpochd(directory, bootstrapPath);
  await epochd.waitForEvent("epoch_live");
  await using traffic = startTraffic({
    port: listenPort,
    newConnectionClients: 4,
    keepAliveClients: 4,
    requestsPerSecond: 600,
    heldStreams: 2,
    stream: { chunks: 6, everyMs: 100 },
  });
  const rss: number[] = [];
  for (let restart = 1; restart <= RESTARTS; restart++) {
    epochd.signal("SIGHUP");
    await epochd.waitForEvent("handoff_done", ({ to }) => to === restart);
    rss.push(rssAnonBytes(epochd.pid) / MB);
    progress(`restart under load, ${restart} of ${RESTARTS}: RssAnon ${round(rss.at(-1) ?? 0)} MB`);
  }
  await until("enough requests have been sent", () => traffic.snapshot().requests >= REQUESTS, { timeoutMs: 120_000 });
  const report = await traffic.stop();
  const handoffsMs = epochd.log.events.filter(({ event }) => event === "handoff_live").map(({ tookMs }) =>
    Number(tookMs)
  );
  const [early, late] = [median(rss.slice(4, 10)), median(rss.slice(-6))];
  const all = rss.map((value) => round(value)).join(", ");
  return [
    figureWithLimit({
      name: `failed in ${RESTARTS} restarts under load, compiled`,
      how:
        `keep-alive and new connections and held streams, ${report.requests} requests, ${report.streamsComplete} streams`,
      unit: "requests and streams",
      value: report.failed + report.streamsBroken,
      bound: `0 of at least ${REQUESTS} requests`,
      notes: [
        `latency p50 ${report.latency.p50Ms} ms, p99 ${report.latency.p99Ms} ms, max ${report.latency.maxMs} ms; ` +
        `longest gap between responses ${report.longestGapMs} ms; median handoff ${round(median(handoffsMs))} ms`,
      ],
    }, 0),
    figureWithLimit({
      name: `RssAnon after ${RESTARTS} restarts, compiled`,
      how: "epochd's RssAnon from /proc/PID/status, in the same run",
      unit: "MB",
      value: rss.at(-1) ?? NaN,
      samples: medianAndRange(rss),
      bound: "< 42 MB",
      notes: [`after each restart: ${all}`],
    }, 42),
    figureWithLimit({
      name: "growth of RssAnon after the fifth restart, compiled",
      how: "median of the last six restarts divided by the median of restarts five to ten",
      unit: "x",
      value: late / early,
      bound: `not growing: <= ${GROWTH} x`,
      notes: [`${round(early)} MB and ${round(late)} MB`],
    }, GROWTH),
  ];
}
