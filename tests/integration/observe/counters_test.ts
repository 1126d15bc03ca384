// Owns: Envoy's own metrics as epochd passes them on: its counters go on across epochs, on real Envoys. Rates under load are bench/continuity.
import assert from "node:assert/strict";
import { parseExposition } from "../../../bench/continuity/exposition.ts";
import { provideStandIn } from "../../../tools/native/stand_in.ts";
import { REQUESTS } from "../../../bench/continuity/run.ts";
import { ENVOY_VERSIONS, envoyPath } from "../../support/envoy/envoys.ts";
import { fetchOnce, HttpConnection, type Target } from "../../support/traffic/http_client.ts";
import { freePort } from "../../support/ports.ts";
import { until } from "../../support/until.ts";
import { blackHole } from "../../support/xds/xds.ts";
import { assertUnhurt, handoff, scene } from "../scene.ts";

await provideStandIn();

const HANDOFFS = 3;
const TIMES = 'envoy_http_downstream_rq_time_count{envoy_http_conn_manager_prefix="main"}';

/** By series, of counters and histograms alone. */
async function scrape(target: Target): Promise<ReadonlyMap<string, number>> {
  const { status, body } = await fetchOnce(target, { path: "/v1/services/envoy/envoy/metrics" });
  assert.equal(status, 200, body);
  const counted = body.split(/^(?=# TYPE )/m).filter((metric) => /^# TYPE \S+ (?:counter|histogram)\n/.test(metric));
  return parseExposition(counted.join(""));
}

Deno.test(`counters across ${HANDOFFS} handoffs + each request is counted once, whichever epoch has answered it, and nothing falls`, async () => {
  // They mostly wait.
  await Promise.all(ENVOY_VERSIONS.map(async (version) => {
    // Long enough that a handoff finds what its predecessor has not flushed.
    await using here = scene({ bootstrap: { statsFlushIntervalMs: 1_000 } });
    const epochd = await here.start({
      envoyPath: envoyPath(version),
      drainTimeMs: 1_000,
      parentShutdownTimeMs: 3_600_000,
    });
    const seen = new Map<string, number>();
    const look = async () => {
      const counted = await scrape({ path: epochd.apiSocket });
      for (const [series, value] of counted) {
        assert.ok(value >= (seen.get(series) ?? 0), `${series} fell from ${seen.get(series)} to ${value}`);
        seen.set(series, value);
      }
      return counted;
    };
    let sent = 0;
    const ask = async (connection: HttpConnection, times: number) => {
      for (; times > 0 && connection.reusable; times--) {
        assert.equal((await connection.request({ path: "/direct" })).status, 200);
        sent++;
      }
    };
    let before = await HttpConnection.open(here.listener);
    await ask(before, 50);
    assert.equal((await look()).get(REQUESTS), sent);
    for (let number = 1; number <= HANDOFFS; number++) {
      await ask(before, 7);
      epochd.signal("SIGHUP");
      await handoff(epochd, number);
      // Its answer comes when the counters have gone over to the new epoch.
      assert.equal((await look()).get(REQUESTS), sent);
      await ask(before, 5);
      const next = await HttpConnection.open(here.listener);
      await ask(next, 3);
      await until("all requests are counted", async () => (await look()).get(REQUESTS) === sent);
      before.close();
      before = next;
      assert.equal((await epochd.command("drain", "--finish")).code, 0);
      await handoff(epochd, number, "done");
      await ask(before, 2);
      assert.equal((await look()).get(REQUESTS), sent);
    }
    before.close();
    assert.ok(seen.get(TIMES)! > 0 && seen.get(TIMES)! <= sent, "of histograms a draining epoch's last are missing");
  }));
});

Deno.test(`counters under load + across ${HANDOFFS} handoffs they are off by no more than what clients did in the moments of the handoffs`, async () => {
  // Long enough that a handoff finds all that was sent just before it not flushed.
  await using here = scene({ bootstrap: { statsFlushIntervalMs: 2_000 } });
  const epochd = await here.start({ drainTimeMs: 1_000, parentShutdownTimeMs: 3_600_000 });
  const count = async () => (await scrape({ path: epochd.apiSocket })).get(REQUESTS)!;
  let [sent, off] = [0, 0];
  assert.equal(await count().catch(() => 0), 0);
  for (let number = 1; number <= HANDOFFS; number++) {
    const burst = here.traffic({ requestsPerSecond: Infinity });
    await until("there is much to carry on", () => burst.snapshot().requests >= 2_000);
    sent += (await burst.stop()).requests;
    const traffic = here.traffic({ requestsPerSecond: 100 });
    epochd.signal("SIGHUP");
    await handoff(epochd, number);
    // Its answer comes when the counters have gone over to the new epoch.
    await count();
    off += traffic.snapshot().requests;
    const report = await traffic.stop();
    assertUnhurt(report);
    sent += report.requests;
    await until("what the predecessor has answered last is counted", async () => await count() >= sent - off);
    assert.equal((await epochd.command("drain", "--finish")).code, 0);
    await handoff(epochd, number, "done");
  }
  const counted = await count();
  assert.ok(Math.abs(counted - sent) <= off, `${counted} counted, ${sent} sent, ${off} of them in a handoff`);
});

Deno.test("Envoy's metrics + are those of the epoch that serves, also while its successor has the admin, and when that one has died", async () => {
  await using controlPlane = blackHole(freePort());
  await using here = scene();
  const epochd = await here.start({ parentShutdownTimeMs: 60_000 });
  let sent = 0;
  const counted = async () => {
    for (const until = sent + 5; sent < until; sent++) await fetchOnce(here.listener, { path: "/direct" });
    return (await scrape({ path: epochd.apiSocket })).get(REQUESTS);
  };
  assert.equal(await counted(), sent);
  here.edit({ xds: { kind: "rest", port: controlPlane.port, initialFetchTimeoutMs: 55_000 } });
  epochd.signal("SIGHUP");
  await epochd.waitForEvent("epoch_progress");
  assert.equal(await counted(), sent);
  const { pid } = await epochd.waitForEvent("epoch_spawned", ({ epoch }) => epoch === 1);
  Deno.kill(Number(pid), "SIGKILL");
  await epochd.waitForEvent("admin_lost");
  assert.equal(await counted(), sent);
  await epochd.waitForEvent("handoff_live");
  // Its answer comes when the counters have gone over to the new epoch.
  assert.equal((await scrape({ path: epochd.apiSocket })).get(REQUESTS), sent);
  assert.equal(await counted(), sent);
});

Deno.test("a HEAD request and clients that leave early do not block later scrapes", async () => {
  await using here = scene();
  const epochd = await here.start();
  for (const method of ["HEAD", "GET", "GET", "GET"]) {
    using client = await Deno.connect({ transport: "unix", path: epochd.apiSocket });
    const request = `${method} /v1/services/envoy/envoy/metrics HTTP/1.1\r\nhost: localhost\r\n\r\n`;
    await client.write(new TextEncoder().encode(request));
    if (method === "HEAD") await client.read(new Uint8Array(1));
  }
  await fetchOnce(here.listener, { path: "/direct" });
  assert.equal((await scrape({ path: epochd.apiSocket })).get(REQUESTS), 1);
});
