/**
 * Checks bench/continuity/promql.ts against a real Prometheus that scrapes an Envoy across handoffs.
 *
 * @module
 */
import assert from "node:assert/strict";
import { findCounterResets, increase, type Point, rate } from "../../bench/continuity/promql.ts";
import { REQUESTS } from "../../bench/continuity/run.ts";
import { createFixture, waitForHandoff } from "../integration/fixture.ts";
import { debianProgram } from "../support/system/debian_program.ts";
import { fetchOnce } from "../support/traffic/http_client.ts";
import { freePort } from "../support/ports.ts";
import { type TempDir, tempDir } from "../support/tempdir.ts";
import { until, within } from "../support/until.ts";

const prometheus = debianProgram("prometheus");
const { skipReason } = prometheus;
const name = "rate() and increase() match a real Prometheus across handoffs, which can also scrape through epochd";
/** The same counter as scraped from Envoy's admin interface and from epochd's metrics listener. */
const [FROM_ENVOY, FROM_EPOCHD] = ["envoy", "epochd"].map((job) => REQUESTS.replace("}", `,job="${job}"}`)) as [
  string,
  string,
];

Deno.test(
  skipReason === undefined ? name : `${name} (${skipReason})`,
  { ignore: skipReason !== undefined },
  async () => {
    await using here = createFixture();
    const metricsPort = freePort();
    const epochd = await here.start({
      drainTimeMs: 1_000,
      parentShutdownTimeMs: 60_000,
      extraArguments: ["--metrics-listen", `127.0.0.1:${metricsPort}`],
    });
    here.startTraffic({ requestsPerSecond: 100 });
    await using directory = tempDir();
    await using server = startPrometheus(directory, (here.admin as { port: number }).port, metricsPort);
    for (const number of [1, 2]) {
      await until("Prometheus has scraped this epoch twice", async () => {
        const points = await server.samples(FROM_ENVOY);
        return findCounterResets(points).length === number - 1 && points.length >= 3 * number;
      });
      epochd.signal("SIGHUP");
      await waitForHandoff(epochd, number);
    }
    const samples = await until(
      "Prometheus has scraped both counter resets and a second of later samples",
      async () => {
        const points = await server.samples(FROM_ENVOY);
        return findCounterResets(points).length === 2 &&
            points.at(-1)!.atMs - findCounterResets(points)[1]!.atMs > 1_000
          ? points
          : undefined;
      },
    );
    let compared = 0;
    for (const rangeMs of [2_000, 5_000, 60_000]) {
      // Avoid evaluating at a sample's timestamp, because Prometheus versions treat the edge of a range differently.
      for (let atMs = samples[1]!.atMs + 137; atMs < samples.at(-1)!.atMs; atMs += 211) {
        const range = `${FROM_ENVOY}[${rangeMs}ms]`;
        assertApproximatelyEqual(increase(samples, atMs, rangeMs), await server.query(`increase(${range})`, atMs));
        assertApproximatelyEqual(rate(samples, atMs, rangeMs), await server.query(`rate(${range})`, atMs));
        compared++;
      }
    }
    assert.ok(compared > 20, `only ${compared} windows`);
    await until("Prometheus has scraped the counter through epochd", async () => {
      return (await server.samples(FROM_EPOCHD)).length > 0;
    });
  },
);

function assertApproximatelyEqual(computed: number | undefined, fromPrometheus: number | undefined): void {
  if (computed === undefined || fromPrometheus === undefined) return assert.equal(computed, fromPrometheus);
  assert.ok(
    Math.abs(computed - fromPrometheus) <= 1e-6 * Math.abs(fromPrometheus),
    `computed ${computed}, but Prometheus returned ${fromPrometheus}`,
  );
}

function startPrometheus(directory: TempDir, adminPort: number, metricsPort: number) {
  const port = freePort();
  const config = directory.write(
    "prometheus.yml",
    JSON.stringify({
      global: { scrape_interval: "500ms", scrape_timeout: "500ms" },
      scrape_configs: [{
        job_name: "envoy",
        metrics_path: "/stats/prometheus",
        static_configs: [{ targets: [`127.0.0.1:${adminPort}`] }],
      }, {
        job_name: "epochd",
        metrics_path: "/v1/services/envoy/envoy/metrics",
        static_configs: [{ targets: [`127.0.0.1:${metricsPort}`] }],
      }],
    }),
  );
  const child = new Deno.Command(prometheus.path, {
    args: [
      `--config.file=${config}`,
      `--storage.tsdb.path=${directory.at("data")}`,
      `--web.listen-address=127.0.0.1:${port}`,
      "--log.level=error",
    ],
    stdin: "null",
    stdout: "null",
    stderr: "null",
  }).spawn();
  const runQuery = async (query: string, atMs: number) => {
    const parameters = new URLSearchParams({ query, time: String(atMs / 1000) });
    const { status, body } = await fetchOnce({ port }, { path: `/api/v1/query?${parameters}` });
    if (status !== 200) throw new Error(`${query}: ${status} ${body}`);
    return JSON.parse(body).data.result as { value?: [number, string]; values?: [number, string][] }[];
  };
  const samples = async (series: string): Promise<Point[]> => {
    const [result] = await runQuery(`${series}[10m]`, Date.now());
    return (result?.values ?? []).map(([second, text]) => ({ atMs: Math.round(second * 1000), value: Number(text) }));
  };
  return {
    samples,
    async query(expression: string, atMs: number): Promise<number | undefined> {
      const [result] = await runQuery(expression, atMs);
      return result?.value === undefined ? undefined : Number(result.value[1]);
    },
    async [Symbol.asyncDispose]() {
      child.kill("SIGTERM");
      await within("Prometheus to exit", child.status);
    },
  };
}
