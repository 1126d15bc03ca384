/**
 * Runs one Envoy version through several handoffs under steady load, and collects the scraped metrics.
 *
 * @module
 */
import { writeBootstrap } from "../../tests/support/envoy/bootstrap.ts";
import { envoyPath, type EnvoyVersion } from "../../tests/support/envoy/envoys.ts";
import { type Program, startEpochd } from "../../tests/support/epochd.ts";
import type { Json } from "../../tests/support/envoy/listeners.ts";
import { freePorts } from "../../tests/support/ports.ts";
import { tempDir } from "../../tests/support/tempdir.ts";
import { startTraffic } from "../../tests/support/traffic/traffic.ts";
import { pause, until } from "../../tests/support/until.ts";
import { holdConnections } from "./idle_connections.ts";
import { startStatsdReceiver } from "./statsd.ts";
import { type ScrapeResults, startScraper } from "./scraper.ts";

export interface RunOptions {
  readonly version: EnvoyVersion;
  /** Interval at which Envoy flushes stats to its statsd sink. */
  readonly flushEveryMs: number;
  readonly program: Program;
  readonly handoffs: number;
  /**
   * Interval between handoffs. Avoid multiples of `scrapeEveryMs`, so that handoffs hit different phases of the scrape.
   */
  readonly everyMs: number;
  readonly scrapeEveryMs: number;
  /** Timeout of one scrape. Default: `scrapeEveryMs`. */
  readonly scrapeTimeoutMs?: number;
  readonly requestsPerSecond: number;
  readonly held: number;
  readonly parentShutdownTimeMs: number;
  readonly drainTimeMs: number;
}

export interface ContinuityRun {
  readonly options: RunOptions;
  /**
   * Metrics scraped from Envoy's admin, plus the clients' own counts of sent requests and open connections, and the
   * values that the statsd sink received.
   */
  readonly envoy: ScrapeResults;
  readonly epochd: ScrapeResults;
  readonly handoffs: readonly { readonly liveAtMs: number; readonly endedAtMs: number }[];
  readonly failed: number;
  /** Total number of requests that the clients sent. `counted` is the total that the statsd sink reported. */
  readonly sent: number;
  readonly counted: number;
}

export const SENT = "clients: requests answered";
export const HELD = "clients: connections held";
export const SINK_REQUESTS = "sink: requests";
export const SINK_CONNECTIONS = "sink: connections held";
export const REQUESTS = 'envoy_http_downstream_rq_total{envoy_http_conn_manager_prefix="main"}';
export const HANDOFFS = 'epochd_handoffs_total{service="envoy",source="signal",result="live"}';
const ACTIVE = /^envoy_listener_downstream_cx_active\{envoy_listener_address="127\.0\.0\.1_(\d+)"\}$/;
export const CONNECTIONS = "envoy_listener_downstream_cx_active of the held connections' listener";

export async function scrapeMetricsAcrossHandoffs(options: RunOptions): Promise<ContinuityRun> {
  await using directory = tempDir();
  const [listenPort, heldPort, adminPort, statsdPort] = freePorts(4) as [number, number, number, number];
  await using sink = startStatsdReceiver(statsdPort);
  const bootstrapPath = writeBootstrap(directory.at("envoy.yaml"), {
    listenPort,
    adminPort,
    extraListenPorts: [heldPort],
    statsFlushIntervalMs: options.flushEveryMs,
    change: (bootstrap) => addStatsdSink(bootstrap, statsdPort),
  });
  await using epochd = startEpochd({
    envoyPath: envoyPath(options.version),
    bootstrapPath,
    directory,
    program: options.program,
    drainTimeMs: options.drainTimeMs,
    parentShutdownTimeMs: options.parentShutdownTimeMs,
  });
  await epochd.waitForEvent("epoch_live");
  const handoffs: { liveAtMs: number; endedAtMs: number }[] = [];
  epochd.log.onEvent(({ event }) => {
    if (event === "handoff_live") handoffs.push({ liveAtMs: performance.now(), endedAtMs: Infinity });
    if (event === "handoff_done") handoffs.push({ ...handoffs.pop()!, endedAtMs: performance.now() });
  });
  await using held = await holdConnections(heldPort, options.held);
  // Use a single request path, so that every request increments the same counters.
  await using traffic = startTraffic({ port: listenPort, requestsPerSecond: options.requestsPerSecond });
  const sinkRequests = () => sink.value("envoy.http.main.downstream_rq_total") ?? 0;
  const sinkConnections = () => sink.value(`envoy.listener.127.0.0.1_${heldPort}.downstream_cx_active`) ?? 0;
  await until(
    "the statsd sink has reported requests and all held connections",
    () => sinkRequests() > 0 && sinkConnections() === options.held,
  );
  const { scrapeEveryMs: everyMs, scrapeTimeoutMs: timeoutMs = everyMs } = options;
  const envoy = startScraper({
    target: { port: adminPort },
    path: "/stats/prometheus",
    everyMs,
    timeoutMs,
    referenceValues: () => ({
      [SENT]: traffic.snapshot().requests,
      [HELD]: held.open,
      [SINK_REQUESTS]: sinkRequests(),
      [SINK_CONNECTIONS]: sinkConnections(),
    }),
    filter: (series) => series === REQUESTS || ACTIVE.exec(series)?.[1] === String(heldPort),
  });
  const own = startScraper({
    target: { path: epochd.apiSocket },
    path: "/metrics",
    everyMs,
    timeoutMs,
    filter: (series) => /^epochd_\w+_(?:total|count|sum)\b/.test(series),
  });
  const beganMs = performance.now();
  for (let number = 1; number <= options.handoffs; number++) {
    await pause(beganMs + number * options.everyMs - performance.now());
    epochd.signal("SIGHUP");
    await epochd.waitForEvent("handoff_done", ({ handoff }) => handoff === number, { timeoutMs: 120_000 });
  }
  await pause(options.everyMs);
  const scraped = await envoy.stop();
  const series = new Map([...scraped.series].map(([name, points]) => [ACTIVE.test(name) ? CONNECTIONS : name, points]));
  const ownScraped = await own.stop();
  const { failed, requests } = await traffic.stop();
  // Wait for the final flush. If counts were lost they never arrive, so ignore the timeout.
  await until("the statsd sink has reported all requests", () => sinkRequests() >= requests, { timeoutMs: 10_000 })
    .catch(
      () => {},
    );
  return {
    options,
    envoy: { ...scraped, series },
    epochd: ownScraped,
    handoffs,
    failed,
    sent: requests,
    counted: sinkRequests(),
  };
}

/** Adds a statsd sink that sends over TCP, so that no line is lost. */
export function addStatsdSink(bootstrap: Json, port: number): void {
  const address = { socket_address: { address: "127.0.0.1", port_value: port } };
  const endpoints = [{ lb_endpoints: [{ endpoint: { address } }] }];
  bootstrap.static_resources.clusters.push({
    name: "statsd",
    type: "STATIC",
    connect_timeout: "5s",
    load_assignment: { cluster_name: "statsd", endpoints },
  });
  const sink = { "@type": "type.googleapis.com/envoy.config.metrics.v3.StatsdSink", tcp_cluster_name: "statsd" };
  bootstrap.stats_sinks = [{ name: "envoy.stat_sinks.statsd", typed_config: sink }];
}
