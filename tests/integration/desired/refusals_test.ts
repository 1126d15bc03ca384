/**
 * Tests that a refused change is checked again, and that the status reports a change that does not serve or that fails.
 *
 * @module
 */
import assert from "node:assert/strict";
import type { Json } from "../../support/envoy/listeners.ts";
import { freePort } from "../../support/ports.ts";
import { fetchOnce } from "../../support/traffic/http_client.ts";
import { startUpstream } from "../../support/traffic/upstream.ts";
import { until } from "../../support/until.ts";
import { createFixture, findEvents, makeAccessLogBootstrapEdit, waitForHandoff } from "../fixture.ts";
import { addCluster, applyChange, assertOutcome, rewritePath, startClients } from "../probation/error_fixture.ts";
import { assertServes, run, SHORT_DRAIN, waitForCheck, waitForSync } from "./helpers.ts";

Deno.test("an explicit request checks a refused bootstrap again", async () => {
  await using fixture = createFixture();
  // Without the watch, no retry can apply the edit in place of the request.
  const epochd = await fixture.start({ ...SHORT_DRAIN, extraArguments: ["--no-watch-config"] });
  for (const request of [["reload"], ["restart"], ["restart", "--force"]]) {
    const generation = request.join("");
    const logs = fixture.directory.at(generation);
    fixture.editBootstrap({ generation, change: makeAccessLogBootstrapEdit({ path: `${logs}/access.log` }) });
    const refused = await epochd.command("restart");
    assert.deepEqual([refused.code, /access\.log/.test(refused.stderr)], [1, true], refused.stderr);
    Deno.mkdirSync(logs);
    await run(epochd, ...request);
    await assertServes(fixture, epochd, generation);
  }
  await waitForSync(epochd, "synced");
});

Deno.test("a refused edit is applied without a request once the cause is gone", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start(SHORT_DRAIN);
  const logs = fixture.directory.at("logs");
  fixture.editBootstrap({ generation: "second", change: makeAccessLogBootstrapEdit({ path: `${logs}/access.log` }) });
  await epochd.waitForEvent("preflight_refused");
  Deno.mkdirSync(logs);
  await epochd.waitForEvent("handoff_live");
  await assertServes(fixture, epochd, "second");
  await waitForSync(epochd, "synced");
});

Deno.test("a changed file whose successor was incomplete is reported and retried", async () => {
  await using fixture = createFixture();
  const [port, bodyPath] = [freePort(), fixture.directory.write("body", "one")];
  // Each epoch checks the host only at its start, so only the successor notices that it is down.
  const change = (bootstrap: Json) => {
    addCluster(bootstrap, "checked", port);
    const times = { timeout: "30s", interval: "3600s", no_traffic_interval: "3600s" };
    const check = { ...times, healthy_threshold: 1, unhealthy_threshold: 1, tcp_health_check: {} };
    bootstrap.static_resources.clusters.at(-1).health_checks = [check];
  };
  fixture.editBootstrap({ bodyPath, change });
  {
    await using _ = startUpstream(port);
    const started = await fixture.start({ ...SHORT_DRAIN, extraArguments: ["--watch-files"] });
    await started.waitForEvent("referenced_files_watched");
  }
  const epochd = fixture.started[0]!;
  Deno.writeTextFileSync(bodyPath, "two");
  assert.equal((await epochd.waitForEvent("handoff_failed")).refusal, "successor_incomplete");
  await waitForCheck(epochd, 1);

  await using _ = startUpstream(port);
  await epochd.waitForEvent("handoff_live");
  await until("the new file serves", async () => (await fetchOnce(fixture.listener, { path: "/file" })).body === "two");
  await waitForCheck(epochd, 0);
  await waitForSync(epochd, "synced");
});

Deno.test("status --check is critical while a change that failed its probation serves", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start(SHORT_DRAIN);
  await using clients = startClients(`http://127.0.0.1:${fixture.listener.port}/`, { requestsPerSecond: 50 });
  await clients.waitFor(100);
  const ended = await applyChange(fixture, epochd, { change: rewritePath("/status?code=503&ignored=") });
  assertOutcome(ended, "failed", /5xx|failed upstream/);
  const { code, stdout } = await epochd.command("status", "--check");
  assert.deepEqual([code, /^CRITICAL/.test(stdout)], [2, true], stdout);
  await waitForSync(epochd, "failing");
});

Deno.test("an edit of an unwatched bootstrap is pending until a restart", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start({ ...SHORT_DRAIN, extraArguments: ["--no-watch-config"] });
  fixture.editBootstrap({ generation: "second" });
  await waitForCheck(epochd, 1);
  await waitForSync(epochd, "pending");
  assert.deepEqual(findEvents(epochd, "handoff_began"), []);

  await run(epochd, "restart");
  await waitForHandoff(epochd, 1);
  await assertServes(fixture, epochd, "second");
  await waitForCheck(epochd, 0);
  await waitForSync(epochd, "synced");
});
