/**
 * Measures the outage that clients see when epochd is killed under systemd, with the unit and the epochd.yaml of
 * deploy/systemd. It needs root and systemd, and reports nothing without them.
 *
 * @module
 */
import { freePorts } from "../tests/support/ports.ts";
import { isAlive } from "../tests/support/system/procfs.ts";
import { fetchOnce } from "../tests/support/traffic/http_client.ts";
import { until } from "../tests/support/until.ts";
import { startSystemdHost, systemdSkipReason } from "../tests/systemd/host.ts";
import { measureUnsupervisedEnvoyStartMs } from "./pods.ts";
import { type Figure, figureWithLimit } from "./support/report.ts";
import { median, round } from "./support/sample.ts";

const ROUNDS = 10;
/** Allowed outage as a multiple of Envoy's cold start time. It covers `RestartSec` and the start of epochd. */
const RATIO = 8;

export async function benchmarkOutageAfterKill(progress: (text: string) => void): Promise<Figure[]> {
  if (systemdSkipReason() !== undefined) {
    progress(`killed: skipped, ${systemdSkipReason()}`);
    return [];
  }
  const [listenPort, adminPort] = freePorts(2) as [number, number];
  await using host = await startSystemdHost({ bootstrap: { listenPort, adminPort } });
  const isServed = async () => (await fetchOnce({ port: listenPort }, { path: "/direct" })).status === 200;
  const gapsMs: number[] = [];
  const bareMs: number[] = [];
  for (let number = 1; number <= ROUNDS; number++) {
    // This resets systemd's restart backoff.
    await host.run("systemctl", "restart", "epochd");
    bareMs.push(await measureUnsupervisedEnvoyStartMs());
    const [epochd, envoy] = [host.pids("epochd")[0]!, host.pids("envoy")[0]!];
    const killedAtMs = performance.now();
    Deno.kill(epochd, "SIGKILL");
    await until("the next Envoy responds", async () => !isAlive(envoy) && await isServed(), { everyMs: 5 });
    gapsMs.push(performance.now() - killedAtMs);
    progress(`killed, round ${number} of ${ROUNDS}`);
  }
  const [gap, least, most, bare] = [median(gapsMs), Math.min(...gapsMs), Math.max(...gapsMs), median(bareMs)]
    .map((ms) => round(ms));
  return [figureWithLimit({
    name: "outage after epochd is killed under systemd",
    how: "from kill -9 of epochd until a client gets a response again, compared with a bare Envoy's cold start",
    unit: "x",
    value: median(gapsMs) / median(bareMs),
    bound: `<= ${RATIO} x`,
    notes: [`median ${gap} ms (${least} to ${most}); a bare Envoy starts in ${bare} ms`],
  }, RATIO)];
}
