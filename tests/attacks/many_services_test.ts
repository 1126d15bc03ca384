/**
 * Tests a supervisor whose Envoys all stop responding at the same time, as on a CPU-starved machine.
 *
 * @module
 */
import assert from "node:assert/strict";
import { freeBaseId, removeSharedMemory } from "../support/envoy/base_ids.ts";
import { bootstrapText } from "../support/envoy/bootstrap.ts";
import { envoyPath } from "../support/envoy/envoys.ts";
import { startEpochd } from "../support/epochd.ts";
import { freePorts } from "../support/ports.ts";
import { processesWithArgument } from "../support/system/procfs.ts";
import { tempDir } from "../support/tempdir.ts";
import { until } from "../support/until.ts";

const COUNT = 12;

interface Status {
  readonly services: Readonly<Record<string, { readonly ready: boolean; readonly handoffs: number }>>;
}

Deno.test("12 services become ready again after all their Envoys were paused, and the API keeps responding", async () => {
  await using dir = tempDir();
  const ports = freePorts(2 * COUNT);
  const baseIds = Array.from({ length: COUNT }, () => freeBaseId());
  const services = Object.fromEntries(baseIds.map((base_id, i) => {
    const [listenPort, adminPort] = [ports[2 * i]!, ports[2 * i + 1]!];
    const envoy_config = dir.write(`${i}.yaml`, bootstrapText({ listenPort, adminPort }));
    const times = { drain_time: "1s", parent_shutdown_time: "2s", watchdog: "1s" };
    return [`s${i}`, {
      ...{ envoy_path: envoyPath(), envoy_config, base_id, concurrency: 1, ...times },
      state_dir: dir.at(`state-${i}`),
    }];
  }));
  const configPath = dir.write("epochd.yaml", JSON.stringify({ services }));
  await using epochd = startEpochd({ envoyPath: envoyPath(), bootstrapPath: "", configPath, directory: dir });
  const allHaveReadiness = async (wanted: boolean) => {
    const status = await epochd.status() as Status;
    return Object.values(status.services).every(({ ready }) => ready === wanted);
  };
  try {
    await until("all services are ready", () => allHaveReadiness(true));
    const envoys = baseIds.flatMap((baseId) => processesWithArgument("--base-id", String(baseId)));
    assert.equal(envoys.length, COUNT);
    for (const pid of envoys) Deno.kill(pid, "SIGSTOP");
    try {
      await until("no service is ready", () => allHaveReadiness(false));
    } finally {
      for (const pid of envoys) Deno.kill(pid, "SIGCONT");
    }
    await until("all services are ready again", () => allHaveReadiness(true));
  } finally {
    epochd.signal("SIGTERM");
    await epochd.exit;
    for (const baseId of baseIds) removeSharedMemory(baseId);
  }
});
