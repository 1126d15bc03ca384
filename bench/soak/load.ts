/**
 * Generates the soak test's requests and streams, and counts their failures.
 *
 * @module
 */
import { type HeldStream, holdStream } from "../../tests/support/traffic/held_stream.ts";
import { LatencyHistogram, type LatencySummary } from "../../tests/support/traffic/latency.ts";
import type { TrafficFailure } from "../../tests/support/traffic/meter.ts";
import { startTraffic, type TrafficReport } from "../../tests/support/traffic/traffic.ts";
import { pause } from "../../tests/support/until.ts";
import { reasonToExcuseFailedRequest } from "./exemptions.ts";
import { monitorEventLoopStalls } from "./stall_monitor.ts";

/** Stream length. Each stream spans several handoffs. */
const STREAM = { chunks: 12, everyMs: 100 };
const STREAMS = 3;
/** Request timeout. It is long, so that a machine that stalls for several seconds does not cause failures. */
const REQUEST_TIMEOUT_MS = 30_000;
const KEPT_FAILURES = 20;

export interface LoadReport {
  readonly traffic: TrafficReport;
  readonly requestsFailed: number;
  readonly streamsComplete: number;
  readonly streamsBroken: number;
  /** Error messages of the first failed requests and streams. */
  readonly failures: readonly string[];
  /** Number of failures that were not caused by Envoy or epochd. See exemptions.ts. */
  readonly excused: number;
  readonly excuses: readonly string[];
  /** The longest time for which the soak test process itself was stalled. */
  readonly longestStandstillMs: number;
}

export interface Load extends AsyncDisposable {
  report(): LoadReport;
  /** Returns the latency summary since the previous call. */
  takeLatencySinceLastCall(): LatencySummary;
  stop(): Promise<LoadReport>;
}

export function startLoad(port: number, requestsPerSecond: number): Load {
  const standstills = monitorEventLoopStalls();
  const counts = { requestsFailed: 0, streamsComplete: 0, streamsBroken: 0, excused: 0 };
  const [failures, excuses]: [string[], string[]] = [[], []];
  const keep = (list: string[], text: string) => void (list.length < KEPT_FAILURES && list.push(text));
  const count = (what: "requestsFailed" | "streamsBroken", text: string, excuse: string | undefined) => {
    counts[excuse === undefined ? what : "excused"]++;
    if (excuse === undefined) keep(failures, text);
    else keep(excuses, `${text} (${excuse})`);
  };

  let latest = new LatencyHistogram();
  const traffic = startTraffic({
    port,
    requestsPerSecond,
    newConnectionClients: 4,
    keepAliveClients: 4,
    timeoutMs: REQUEST_TIMEOUT_MS,
    onResponse: (ms) => latest.add(ms),
    onFailure: (failure) =>
      count(
        "requestsFailed",
        formatFailure(failure),
        reasonToExcuseFailedRequest(failure, standstills.recentMs()),
      ),
  });

  const held = new Set<HeldStream>();
  let stopping = false;
  const runStream = async () => {
    while (!stopping) {
      const openedMs = performance.now();
      const stream = holdStream({ target: { port }, ...STREAM, stallMs: REQUEST_TIMEOUT_MS });
      held.add(stream);
      const outcome = await stream.outcome;
      held.delete(stream);
      if (outcome.kind === "complete") counts.streamsComplete++;
      if (outcome.kind !== "broken") continue;
      const lastedMs = performance.now() - openedMs;
      const text = `stream after ${Math.round(lastedMs)} ms: ${outcome.detail}`;
      count("streamsBroken", text, undefined);
      await pause(100);
    }
  };
  const streams = Array.from({ length: STREAMS }, runStream);

  const toLoadReport = (of: TrafficReport): LoadReport => ({
    traffic: of,
    ...counts,
    failures: [...failures],
    excuses: [...excuses],
    longestStandstillMs: Math.round(standstills.longestMs()),
  });
  let stopped: Promise<LoadReport> | undefined;
  const stop = () =>
    stopped ??= (async () => {
      stopping = true;
      for (const stream of held) stream.abandon();
      const report = await traffic.stop();
      await Promise.all(streams);
      standstills[Symbol.dispose]();
      return toLoadReport(report);
    })();
  return {
    report: () => toLoadReport(traffic.snapshot()),
    takeLatencySinceLastCall() {
      const summary = latest.summary();
      latest = new LatencyHistogram();
      return summary;
    },
    stop,
    [Symbol.asyncDispose]: async () => void await stop(),
  };
}

function formatFailure({ atMs, client, detail }: TrafficFailure): string {
  return `${client} at ${atMs} ms: ${detail}`;
}
