import { deepStrictEqual, match, strictEqual } from "node:assert/strict";
import { readSharedMemoryFlags } from "../../support/envoy/base_ids.ts";
import { ENVOY_VERSIONS } from "../../support/envoy/envoys.ts";
import { fetchOnce } from "../../support/traffic/http_client.ts";
import { RealEnvoy } from "./real_envoy.ts";

for (const version of ENVOY_VERSIONS) {
  Deno.test(`SharedMemory, Envoy ${version}: repairing the segment after a child died early lets the next child start`, async () => {
    await using envoy = new RealEnvoy(version);
    await envoy.startLive(0);
    deepStrictEqual(await envoy.segment.clearInitializingFlag(), { kind: "clean" });
    const broken = envoy.dir.write("broken.yaml", "admin: {address");
    const dead = envoy.start(1, { plan: { bootstrapPath: broken } });
    strictEqual((await dead.exit).code !== 0, true);
    strictEqual(readSharedMemoryFlags(envoy.baseId) & 1n, 1n);
    const inspection = await envoy.segment.inspect();
    strictEqual(inspection.kind === "present" && inspection.initializing, true);
    strictEqual((await envoy.start(1).exit).code !== 0, true, "Envoy started although INITIALIZING was still set");
    deepStrictEqual(await envoy.segment.clearInitializingFlag(), { kind: "cleared" });
    strictEqual(readSharedMemoryFlags(envoy.baseId), 0n);
    await envoy.startLive(1);
    strictEqual((await fetchOnce({ port: envoy.listenPort }, { path: "/direct" })).status, 200);
  });

  Deno.test(`SharedMemory, Envoy ${version}: a running Envoy blocks its base id, but its leftover segment does not`, async () => {
    await using envoy = new RealEnvoy(version);
    const child = await envoy.startLive(0);
    const obstacle = await envoy.segment.checkBaseIdFreeForEpochZero();
    strictEqual(obstacle?.name, "base_id_held");
    match(obstacle.detail, new RegExp(`sockets ${envoy.baseId * 10}\\), held by process ${child.pid}; `));
    child.signal("SIGKILL");
    await child.exit;
    strictEqual(await envoy.segment.checkBaseIdFreeForEpochZero(), undefined);
    await envoy.startLive(0);
  });
}
