/**
 * Tests which epochs are rolled back for their error rate or latency, with real Envoys under traffic.
 *
 * @module
 */
import assert from "node:assert/strict";
import { freePorts } from "../../support/ports.ts";
import { until } from "../../support/until.ts";
import { createFixture, findEvents, waitForHandoff } from "../fixture.ts";
import {
  fetchServiceStatus,
  makeFailingUpstreamBootstrapEdit,
  makeRequestDelayBootstrapEdit,
} from "./verdict_helpers.ts";

Deno.test("verdict: twice the load and an ill upstream condemn no epoch, 503 for all do, and what served before comes back", async () => {
  const [illPort] = freePorts(1) as [number];
  await using fixture = createFixture({ bootstrap: { change: makeFailingUpstreamBootstrapEdit(illPort) } });
  const epochd = await fixture.start({
    drainTimeMs: 1_000,
    parentShutdownTimeMs: 2_000,
    // Within 20 % chance alone is not to be met with, however few requests a busy machine sends.
    extraArguments: ["--verdict-window", "6s", "--verdict-min-requests", "20", "--verdict-max-error-ratio", "20%"],
  });
  const judged = (epoch: number) => epochd.waitForEvent("epoch_judged", (event) => event.epoch === epoch);
  const once = fixture.startTraffic({ requestsPerSecond: 150 });
  await until("there was traffic", () => once.snapshot().requests > 300);

  const twice = fixture.startTraffic({ requestsPerSecond: 150 });
  fixture.editBootstrap({ generation: "second" });
  const { outcome, why } = await judged(1);
  assert.equal(outcome, "good", String(why));
  assert.match(String(why), /requests failed/);

  fixture.editBootstrap({ generation: "bad", change: makeFailingUpstreamBootstrapEdit(illPort, 503) });
  const bad = await judged(2);
  assert.deepEqual([bad.outcome, bad.level], ["bad", "error"], String(bad.why));
  await waitForHandoff(epochd, 3);
  assert.equal((await epochd.waitForEvent("handoff_began", ({ handoff }) => handoff === 3)).source, "verdict");
  await until("what served before answers", async () => {
    const response = await fetch(`http://127.0.0.1:${fixture.listener.port}/direct`, {
      headers: { connection: "close" },
    });
    await response.body?.cancel();
    return response.status === 200 && response.headers.get("x-generation") === "second";
  });
  await waitForHandoff(epochd, 3, "done");
  const { refused, verdict } = await fetchServiceStatus(epochd);
  assert.deepEqual([verdict?.epoch, verdict?.outcome, verdict?.back], [2, "bad", { kind: "serves", epoch: 3 }]);
  assert.deepEqual([refused[0]?.refusal.name, refused[0]?.refusal.detail], ["verdict_bad", bad.why]);
  const { stdout } = await epochd.command("history", "--json");
  assert.ok(stdout.includes(JSON.stringify(bad.why)), stdout);

  // Put back and made again: known, and not tried.
  const since = epochd.log.nextEventIndex();
  fixture.editBootstrap({ generation: "second" });
  await epochd.waitForEvent("content_changed", undefined, { since });
  fixture.editBootstrap({ generation: "bad", change: makeFailingUpstreamBootstrapEdit(illPort, 503) });
  await epochd.waitForEvent("handoff_failed", ({ refusal }) => refusal === "refused_before");

  const reports = await Promise.all([once, twice].map((one) => one.stop()));
  for (const { failures } of reports) assert.deepEqual(failures.filter(({ kind }) => kind !== "bad_status"), []);
  fixture.editBootstrap({ generation: "third" });
  await waitForHandoff(epochd, 5, "done");
  const result = await epochd.command("restart", "--wait=verdict");
  assert.equal(result.code, 0, result.stderr);
  assert.match(result.stdout, /no verdict: epoch 5 is serving: \d+ requests, expected at least 20/);
  assert.deepEqual(findEvents(epochd, "epoch_ending", "serving_epoch_died"), []);
});

Deno.test("verdict: an epoch that is as slow as the one before stays, a slower one goes back", async () => {
  await using fixture = createFixture({ bootstrap: { change: makeRequestDelayBootstrapEdit(25) } });
  const windowMs = 6_000;
  const epochd = await fixture.start({
    drainTimeMs: 1_000,
    parentShutdownTimeMs: 2_000,
    extraArguments: [
      ...["--verdict-window", `${windowMs}ms`, "--verdict-min-requests", "20"],
      ...["--verdict-slow-request", "500ms", "--verdict-max-error-ratio", "50%"],
    ],
  });
  const liveAtMs = performance.now();
  const judged = (epoch: number) => epochd.waitForEvent("epoch_judged", (event) => event.epoch === epoch);
  fixture.startTraffic({ requestsPerSecond: 100, keepAliveClients: 20, newConnectionClients: 10 });
  // Only then its requests are what another epoch's are compared with.
  await until("epoch 0 has served for a window", () => performance.now() - liveAtMs > windowMs);

  fixture.editBootstrap({ generation: "second" });
  const { outcome, why } = await judged(1);
  assert.equal(outcome, "good", String(why));

  fixture.editBootstrap({ generation: "slow", change: makeRequestDelayBootstrapEdit(100) });
  const bad = await judged(2);
  assert.equal(bad.outcome, "bad", String(bad.why));
  assert.match(String(bad.why), /^\d+ of \d+ \(.+ %\) requests took 500ms or longer, before \d+ of \d+ \(.+ %\)$/);
  await waitForHandoff(epochd, 3);
  assert.deepEqual((await fetchServiceStatus(epochd)).refused.map(({ refusal }) => refusal.detail), [bad.why]);
});
