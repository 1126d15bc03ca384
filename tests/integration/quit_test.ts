/**
 * Tests that epochd exits with 0 when a real Envoy is asked to quit, as the sidecar of a Job is.
 *
 * @module
 */
import assert from "node:assert/strict";
import { adminRequest } from "../support/envoy/admin.ts";
import { type AsEnvoy, startWithEnvoyCommandLine } from "../support/envoy/as_envoy.ts";
import { freeBaseId } from "../support/envoy/base_ids.ts";
import { freePort } from "../support/ports.ts";
import { isAlive } from "../support/system/procfs.ts";
import { within } from "../support/until.ts";
import { createFixture, findEvents, type Fixture } from "./fixture.ts";

/** Brings a serving drop-in into the situation in which Envoy is asked to quit. */
const SITUATIONS: Readonly<Record<string, (launched: AsEnvoy, fixture: Fixture) => Promise<unknown>>> = {
  "while one epoch serves": () => Promise.resolve(),
  "during a drain": async (launched, fixture) => {
    await fixture.startTraffic({ newConnectionClients: 0, keepAliveClients: 0 }).hold().opened;
    launched.signal("SIGHUP");
    await launched.log.waitFor("handoff_live");
  },
  "while the successor waits for its control plane": (launched, fixture) => {
    fixture.editBootstrap({ xds: { kind: "ads", port: freePort(), initialFetchTimeoutMs: 0 } });
    return launched.log.waitFor("epoch_progress", { where: ({ epoch }) => epoch === 1 });
  },
};

for (const [when, prepare] of Object.entries(SITUATIONS)) {
  Deno.test(`the drop-in exits with 0 after /quitquitquit ${when}`, async () => {
    await using fixture = createFixture();
    const baseId = freeBaseId();
    await using launched = startWithEnvoyCommandLine({
      program: "epochd",
      args: ["-c", fixture.bootstrapPath, "--base-id", String(baseId), "--concurrency", "1", "--drain-time-s", "600"],
      environment: { EPOCHD_ON_CRASH: "restart" },
      baseId,
    });
    await launched.log.waitFor("epoch_live");
    await prepare(launched, fixture);
    const listSpawned = () => launched.log.events.filter(({ event }) => event === "epoch_spawned");
    const spawned = listSpawned();
    assert.equal((await adminRequest(fixture.admin, "/quitquitquit", "POST")).body, "OK\n");
    assert.equal((await within("the drop-in's exit", launched.exit)).code, 0, launched.log.tail());
    assert.deepEqual(listSpawned(), spawned);
    assert.deepEqual(spawned.filter(({ pid }) => isAlive(Number(pid))), []);
  });
}

for (const extraArguments of [["--on-quit", "stop"], ["--on-quit", "stop", "--cross-pod"]]) {
  Deno.test(`${["epochd run", ...extraArguments].join(" ")} exits with 0 after a SIGTERM to Envoy`, async () => {
    await using fixture = createFixture();
    const epochd = await fixture.start({ extraArguments });
    Deno.kill(epochd.envoyPids()[0]!, "SIGTERM");
    assert.equal((await within("epochd's exit", epochd.exit)).code, 0, epochd.log.tail());
    assert.deepEqual(findEvents(epochd, "serving_epoch_died"), []);
  });
}
