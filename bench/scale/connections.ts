/**
 * Measures a handoff with 10,000 open client connections, or as many as the open file limit allows.
 *
 * @module
 */
import { writeBootstrap } from "../../tests/support/envoy/bootstrap.ts";
import { envoyPath } from "../../tests/support/envoy/envoys.ts";
import { startEpochd } from "../../tests/support/epochd.ts";
import { HttpConnection } from "../../tests/support/traffic/http_client.ts";
import { freePorts } from "../../tests/support/ports.ts";
import { tempDir } from "../../tests/support/tempdir.ts";
import { startTraffic } from "../../tests/support/traffic/traffic.ts";
import { type Figure, figureWithLimit } from "../support/report.ts";
import { round } from "../support/sample.ts";
import { readResourceUsage } from "./measurements.ts";

const CONNECTIONS = 10_000;
/** File descriptors reserved for everything other than the connections. */
const SPARE_FILES = 500;
const CONCURRENCY = 100;
/** The drain is long enough to send one more request on every connection before the predecessor exits. */
const TIMES = { drainTimeMs: 10_000, parentShutdownTimeMs: 15_000 };

export async function benchmarkHandoffWithManyConnections(progress: (text: string) => void): Promise<Figure[]> {
  const allowed = openFileLimit() - SPARE_FILES;
  const count = Math.min(CONNECTIONS, allowed);
  await using directory = tempDir();
  const [listenPort, adminPort] = freePorts(2) as [number, number];
  const bootstrapPath = writeBootstrap(directory.at("envoy.yaml"), { listenPort, adminPort });
  await using epochd = startEpochd({ envoyPath: envoyPath(), bootstrapPath, directory, program: "dist", ...TIMES });
  await epochd.waitForEvent("epoch_live");
  progress(`${count} open connections`);
  const connections: HttpConnection[] = [];
  const outcomes = { answered: 0, failed: 0, failures: [] as string[] };
  const request = async (connection: HttpConnection) => {
    try {
      const { status } = await connection.request({ path: "/direct", timeoutMs: 60_000 });
      if (status !== 200) throw new Error(`status ${status}`);
      outcomes.answered++;
    } catch (error) {
      outcomes.failed++;
      if (outcomes.failures.length < 5) outcomes.failures.push(String(error));
    }
  };
  try {
    await runConcurrently(count, async () => {
      const connection = await HttpConnection.open({ port: listenPort }, 60_000);
      connections.push(connection);
      await request(connection);
    });
    await using traffic = startTraffic({ port: listenPort, requestsPerSecond: 200 });
    const [parentPid] = epochd.envoyPids();
    const before = readResourceUsage(epochd.pid).cpuMs;
    progress(`a handoff with ${count} open connections`);
    epochd.signal("SIGHUP");
    const { tookMs } = await epochd.waitForEvent("handoff_live", undefined, { timeoutMs: 60_000 });
    const closedEarly = connections.filter(({ reusable }) => !reusable).length;
    const drainingMb = readResourceUsage(parentPid ?? 0).rssAnonMb;
    await runConcurrently(connections.length, (at) => request(connections[at]!));
    const results = { ...outcomes };
    const { drainedMs } = await epochd.waitForEvent("handoff_done", undefined, { timeoutMs: 60_000 });
    const report = await traffic.stop();
    const cpuMs = readResourceUsage(epochd.pid).cpuMs - before;
    return [
      figureWithLimit({
        name: `failed of ${count} connections held open across a handoff, compiled`,
        how: "one request on each connection before the handoff and one more while the predecessor drains, " +
          "plus a background load of 200 requests/s",
        unit: "requests",
        value: results.failed + report.failed,
        bound: "0",
        notes: [
          `${results.answered} responses on the held connections, ${report.requests} background requests; ` +
          `connections closed silently before LIVE: ${closedEarly}`,
          `LIVE after ${Number(tookMs)} ms; the predecessor used ${round(drainingMb)} MB ` +
          `and exited ${round(Number(drainedMs) / 1000)} s later; ` +
          `epochd used ${round(cpuMs)} ms of CPU and ${round(readResourceUsage(epochd.pid).rssAnonMb)} MB`,
          ...results.failures,
          ...(count < CONNECTIONS
            ? [`ulimit -n allows only ${count} connections: raise it to ${CONNECTIONS + SPARE_FILES}`]
            : []),
        ],
      }, 0),
    ];
  } finally {
    for (const connection of connections) connection.close();
  }
}

async function runConcurrently(count: number, act: (at: number) => Promise<void>): Promise<void> {
  let next = 0;
  const work = async () => {
    for (let at = next++; at < count; at = next++) await act(at);
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, work));
}

function openFileLimit(): number {
  const line = /^Max open files\s+(\d+)/m.exec(Deno.readTextFileSync("/proc/self/limits"));
  return Number(line?.[1] ?? 1_024);
}
