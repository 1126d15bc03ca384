/**
 * Measures failover between a pod's two Envoy containers (slots): the outage from killing the serving container's Envoy
 * until the standby container has started a new one.
 *
 * @module
 */
import { writeBootstrap } from "../tests/support/envoy/bootstrap.ts";
import { freeBaseId } from "../tests/support/envoy/base_ids.ts";
import { envoyPath } from "../tests/support/envoy/envoys.ts";
import { startEpochd } from "../tests/support/epochd.ts";
import { freePorts } from "../tests/support/ports.ts";
import { tempDir } from "../tests/support/tempdir.ts";
import { measureUnsupervisedEnvoyStartMs } from "./pods.ts";
import { type Figure, figureWithLimit } from "./support/report.ts";
import { median, round } from "./support/sample.ts";

const ROUNDS = 10;
/**
 * Allowed time for the pod's standby container to take over, as a multiple of Envoy's cold start time. It covers that
 * container's 100 ms poll interval, the preflight and the spawn.
 */
const RATIO = 3;

export async function benchmarkFailoverToStandbyContainer(progress: (text: string) => void): Promise<Figure[]> {
  await using shared = tempDir();
  await using one = tempDir();
  await using two = tempDir();
  const baseId = freeBaseId();
  const [listenPort, adminPort] = freePorts(2) as [number, number];
  const bootstrapPath = writeBootstrap(shared.at("envoy.yaml"), { listenPort, adminPort });
  const start = (slot: "a" | "b") =>
    startEpochd({
      envoyPath: envoyPath(),
      bootstrapPath,
      baseId,
      directory: slot === "a" ? one : two,
      program: "dist",
      extraArguments: ["--slot", slot, "--state-dir", shared.at("state"), "--crash-budget", "100 in 1m"],
    });
  await using a = start("a");
  const first = await a.waitForEvent("epoch_live");
  await using b = start("b");
  await b.waitForEvent("standby_checked");
  const took: number[] = [];
  const bare: number[] = [];
  let [serving, standby, pid] = [a, b, Number(first.pid)];
  // The first round warms caches and is not counted.
  for (let number = 0; number <= ROUNDS; number++) {
    const bareMs = await measureUnsupervisedEnvoyStartMs();
    const [since, gone] = [standby.log.events.length, serving.log.events.length];
    const killedMs = Date.now();
    Deno.kill(pid, "SIGKILL");
    const live = await standby.waitForEvent("epoch_live", undefined, { since });
    if (number > 0) [took[number - 1], bare[number - 1]] = [Date.parse(String(live.time)) - killedMs, bareMs];
    await serving.waitForEvent("standby_checked", undefined, { since: gone });
    [serving, standby, pid] = [standby, serving, Number(live.pid)];
    progress(`slots, round ${number} of ${ROUNDS}`);
  }
  // Stop the standby container's epochd first, or it would take over when the serving container's epochd stops.
  for (const slot of [standby, serving]) {
    slot.signal("SIGTERM");
    await slot.exit;
  }
  return [
    figureWithLimit({
      name: "failover between two slots, compiled",
      how:
        "from kill -9 of the serving Envoy until the other slot logs that its Envoy is LIVE, compared with a bare Envoy's cold start",
      unit: "x",
      value: median(took) / median(bare),
      bound: `<= ${RATIO} x a bare cold start`,
      notes: [
        `median ${round(median(took))} ms, from ${round(Math.min(...took))} to ${
          round(Math.max(...took))
        } ms; a bare Envoy ${round(median(bare))} ms`,
      ],
    }, RATIO),
  ];
}
