/**
 * Tests that errors which clients do not see, or which the change did not cause, do not fail a probation on real Envoys.
 *
 * @module
 */
import assert from "node:assert/strict";
import type { Json } from "../../support/envoy/listeners.ts";
import { freePorts } from "../../support/ports.ts";
import { createFixture } from "../fixture.ts";
import {
  addCluster,
  applyChange,
  assertOutcome,
  editFilter,
  editRoute,
  rewritePath,
  startClients,
  startWithErrorCheck,
} from "./error_fixture.ts";

/** Long enough for several samples on a busy machine. A probation without a sample ends as unknown. */
const PROBATION = "6s";

Deno.test("a change passes although a mirror fails, requests are retried and an unused listener is removed", async () => {
  const [unusedPort, otherPort] = freePorts(2) as [number, number];
  let requests = 0;
  const isMirrored = (request: Request) => request.headers.has("x-envoy-internal");
  await using _flaky = Deno.serve({ hostname: "127.0.0.1", port: otherPort, onListen() {} }, (request) => {
    const fails = isMirrored(request) || request.headers.get("x-envoy-attempt-count") === "1";
    requests++;
    return new Response(null, { status: fails ? 500 : 200 });
  });
  await using fixture = createFixture({ bootstrap: { extraListenPorts: [unusedPort] } });
  const epochd = await startWithErrorCheck(fixture, PROBATION);
  await using clients = startClients(`http://127.0.0.1:${fixture.listener.port}/`, { requestsPerSecond: 50 });
  await clients.waitFor(30);
  const change = (bootstrap: Json) => {
    const cluster = addCluster(bootstrap, "flaky", otherPort);
    bootstrap.static_resources.clusters.at(-1).circuit_breakers.thresholds[0].max_retries = 10_000;
    editFilter(bootstrap).route_config.virtual_hosts[0].include_request_attempt_count = true;
    Object.assign(editRoute(bootstrap).route, {
      cluster,
      retry_policy: { retry_on: "5xx" },
      request_mirror_policies: [{ cluster: addCluster(bootstrap, "shadow", otherPort) }],
    });
  };
  assertOutcome(await applyChange(fixture, epochd, { change, extraListenPorts: [] }), "passed", /requests succeeded/);
  assert.equal(clients.counts.failures, 0);
  assert.ok(requests > 50, `the failing upstream got only ${requests} requests`);
});

Deno.test("an upstream that was already failing does not fail a change, even one that renames everything", async () => {
  const [healthyPort, deadPort] = freePorts(2) as [number, number];
  const nameEverything = (name: string) => (bootstrap: Json) => {
    editRoute(bootstrap).route.cluster = addCluster(bootstrap, name, deadPort);
    editFilter(bootstrap).stat_prefix = name;
    Object.assign(bootstrap.static_resources.listeners[0], { name, stat_prefix: name });
  };
  await using fixture = createFixture({
    bootstrap: { extraListenPorts: [healthyPort], change: nameEverything("old") },
  });
  const epochd = await startWithErrorCheck(fixture, PROBATION);
  await using _healthy = startClients(`http://127.0.0.1:${healthyPort}/`, { requestsPerSecond: 20 });
  await using failing = startClients(`http://127.0.0.1:${fixture.listener.port}/`);
  await failing.waitFor(50, "failures");
  assertOutcome(await applyChange(fixture, epochd, { change: nameEverything("new") }), "passed", /succeeded/);
});

Deno.test("the errors of a draining epoch are not counted for the new one", async () => {
  await using fixture = createFixture({ bootstrap: { statsFlushIntervalMs: 200 } });
  const epochd = await startWithErrorCheck(fixture, PROBATION);
  const url = `http://127.0.0.1:${fixture.listener.port}`;
  await using healthy = startClients(`${url}/direct`, { requestsPerSecond: 20 });
  await healthy.waitFor(10);
  // These fail in epoch 0, spread over the time in which epoch 1 is on probation.
  const abandoned = Array.from({ length: 150 }, async (_, at) => {
    using connection = await Deno.connect({ hostname: "127.0.0.1", port: fixture.listener.port });
    await connection.write(new TextEncoder().encode("POST /upload HTTP/1.1\r\nhost: a\r\ncontent-length: 9\r\n\r\n"));
    await epochd.waitForEvent("handoff_live");
    await healthy.waitFor(1 + at / 4);
  });
  await healthy.waitFor(5);
  assertOutcome(await applyChange(fixture, epochd, {}), "passed", /^(\d+) of \1 requests succeeded$/);
  await Promise.all(abandoned);
});

Deno.test("--force skips the error check for the intended removal of a listener", async () => {
  const [port] = freePorts(1) as [number];
  await using fixture = createFixture({ bootstrap: { extraListenPorts: [port] } });
  const epochd = await startWithErrorCheck(fixture, "1s", "--no-watch-config");
  await using clients = startClients(`http://127.0.0.1:${port}/`);
  await clients.waitFor(10);
  fixture.editBootstrap({ extraListenPorts: [] });
  const { code, stderr } = await epochd.command("restart", "--force", "--wait=probation");
  assert.equal(code, 0, stderr);
  assertOutcome(await epochd.waitForEvent("probation_ended"), "passed", /not checked/);
});

Deno.test("a probation without evidence of success ends unknown", async (t) => {
  await using fixture = createFixture();
  const epochd = await startWithErrorCheck(fixture, PROBATION);
  await t.step("there is no traffic", async () => {
    assertOutcome(await applyChange(fixture, epochd, {}), "unknown", /no traffic/);
  });
  await using clients = startClients(`http://127.0.0.1:${fixture.listener.port}/`, { requestsPerSecond: 50 });
  await clients.waitFor(10);
  await t.step("a stats_matcher hides the response codes", async () => {
    const change = (bootstrap: Json) => {
      rewritePath("/status?code=503")(bootstrap);
      bootstrap.stats_config = { stats_matcher: { exclusion_list: { patterns: [{ suffix: "xx" }] } } };
    };
    assertOutcome(await applyChange(fixture, epochd, { change }), "unknown", /stats_matcher hides .*_rq_5xx/);
  });
});
