/**
 * Tests the migration in docs/migrating.md: epochd takes over an Envoy that another supervisor started.
 *
 * @module
 */
import assert from "node:assert/strict";
import { freeBaseId } from "../support/envoy/base_ids.ts";
import { writeBootstrap } from "../support/envoy/bootstrap.ts";
import { envoyPath, spawnEnvoy } from "../support/envoy/envoys.ts";
import { startEpochd } from "../support/epochd.ts";
import { freePorts } from "../support/ports.ts";
import { tempDir } from "../support/tempdir.ts";
import { startTraffic } from "../support/traffic/traffic.ts";
import { startUpstream } from "../support/traffic/upstream.ts";

Deno.test("epochd takes over from an Envoy started by hot-restarter.py without failing a request", async () => {
  await using directory = tempDir();
  const [adminPort, listenPort, upstreamPort] = freePorts(3) as [number, number, number];
  const bootstrapPath = writeBootstrap(directory.at("envoy.yaml"), { adminPort, listenPort, upstreamPort });
  const baseId = freeBaseId();
  await using _upstream = startUpstream(upstreamPort);
  // Start Envoy directly, as hot-restarter.py would.
  await using envoy = spawnEnvoy({ bootstrapPath, baseId, version: "1.39.3" });
  await envoy.untilLive({ port: adminPort });

  await using traffic = startTraffic({ port: listenPort, requestsPerSecond: 300 });
  const held = traffic.hold();
  await held.opened;
  await using epochd = startEpochd({
    envoyPath: envoyPath(),
    bootstrapPath,
    baseId,
    directory,
    extraArguments: ["--cross-pod"],
  });
  await epochd.waitForEvent("epoch_live", (event) => event.epoch === 1);
  assert.equal((await held.finish()).kind, "complete");
  assert.equal((await envoy.exit).code, 0);
  await epochd.waitForEvent("ready_changed", (event) => event.ready === true);

  // After the takeover, hot restarts work as usual.
  epochd.signal("SIGHUP");
  await epochd.waitForEvent("handoff_done");
  const report = await traffic.stop();
  assert.equal(report.failed, 0, JSON.stringify(report.failures));
  assert.deepEqual(report.epochs, [0, 1, 2]);
});
