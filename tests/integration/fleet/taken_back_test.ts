/**
 * Tests a bootstrap that was rolled back for its error rate: after a restart, at the fleet gate, and when the rollback
 * was a false alarm.
 *
 * @module
 */
import assert from "node:assert/strict";
import { ARE_STATS_OFF } from "../../support/envoy/bootstrap.ts";
import { freePorts } from "../../support/ports.ts";
import { until } from "../../support/until.ts";
import { startUpstream } from "../../support/traffic/upstream.ts";
import { createFixture, waitForHandoff } from "../fixture.ts";
import { fetchServiceStatus, makeFailingUpstreamBootstrapEdit } from "./verdict_helpers.ts";

/** A bad verdict is computed from Envoy's counters. */
const NEEDS_STATS = { ignore: ARE_STATS_OFF };

Deno.test(
  "taken back: the next epochd of the node does not take a refused bootstrap either, and a person's word does",
  NEEDS_STATS,
  async () => {
    const [illPort] = freePorts(1) as [number];
    await using fixture = createFixture({ bootstrap: { change: makeFailingUpstreamBootstrapEdit(illPort) } });
    const options = {
      drainTimeMs: 1_000,
      parentShutdownTimeMs: 2_000,
      extraArguments: ["--verdict-window", "6s", "--verdict-min-requests", "20", "--verdict-max-error-ratio", "20%"],
    };
    const generation = async () => {
      const response = await fetch(`http://127.0.0.1:${fixture.listener.port}/direct`, {
        headers: { connection: "close" },
      });
      await response.body?.cancel();
      return response.headers.get("x-generation");
    };
    const first = await fixture.start(options);
    const traffic = fixture.startTraffic({ requestsPerSecond: 150 });
    await until("there was traffic", () => traffic.snapshot().requests > 300);
    fixture.editBootstrap({ generation: "bad", change: makeFailingUpstreamBootstrapEdit(illPort, 503) });
    await waitForHandoff(first, 2);
    await traffic.stop();
    first.signal("SIGKILL");
    await first.exit;
    await until("its Envoys have ended", () => first.envoyPids().length === 0);

    const next = await fixture.start(options);
    await next.waitForEvent("last_good_bootstrap_used");
    assert.equal(await generation(), "first");
    assert.deepEqual((await fetchServiceStatus(next)).refused.map(({ refusal: { name } }) => name), ["verdict_bad"]);
    const result = await next.command("restart", "--wait=live");
    assert.equal(result.code, 0, result.stderr);
    assert.equal(await until("the refused one answers", async () => await generation() === "bad" && "bad"), "bad");
  },
);

Deno.test(
  "taken back: a refused bootstrap waits at the gate of the fleet until that names it anew",
  NEEDS_STATS,
  async () => {
    const [illPort] = freePorts(1) as [number];
    await using fixture = createFixture({ bootstrap: { change: makeFailingUpstreamBootstrapEdit(illPort) } });
    const approved = fixture.directory.write("approved", "*");
    const epochd = await fixture.start({
      drainTimeMs: 1_000,
      parentShutdownTimeMs: 2_000,
      extraArguments: [
        ...["--verdict-window", "6s", "--verdict-min-requests", "20", "--verdict-max-error-ratio", "20%"],
        ...["--gate-approved", approved],
      ],
    });
    const traffic = fixture.startTraffic({ requestsPerSecond: 150 });
    await until("there was traffic", () => traffic.snapshot().requests > 300);
    fixture.editBootstrap({ generation: "bad", change: makeFailingUpstreamBootstrapEdit(illPort, 503) });
    await waitForHandoff(epochd, 2);
    const { why } = await epochd.waitForEvent("gate_closed");
    assert.match(String(why), /^bootstrap [0-9a-f]{12} was rolled back on this node; to retry it, .* DIGEST@MARK$/);
    // Let epoch 2 serve alone for a while. The next error rate check needs it as a baseline, and its counters include its
    // predecessor's until that has exited.
    const { requests } = traffic.snapshot();
    await until("epoch 2 has served alone", () => traffic.snapshot().requests > requests + 600);
    Deno.writeTextFileSync(approved, "*@again");
    await waitForHandoff(epochd, 3);
    await waitForHandoff(epochd, 4);
    assert.equal((await fetchServiceStatus(epochd)).refused[0]?.mark, "again");
    await traffic.stop();
  },
);

Deno.test(
  "taken back: an upstream that dies just after a handoff condemns the epoch, until what came back fails as often",
  NEEDS_STATS,
  async () => {
    const [illPort] = freePorts(1) as [number];
    await using fixture = createFixture({ bootstrap: { change: makeFailingUpstreamBootstrapEdit(illPort) } });
    const upstream = startUpstream(illPort);
    const epochd = await fixture.start({
      drainTimeMs: 1_000,
      parentShutdownTimeMs: 2_000,
      extraArguments: ["--verdict-window", "8s", "--verdict-min-requests", "20", "--verdict-max-error-ratio", "5%"],
    });
    const traffic = fixture.startTraffic({ requestsPerSecond: 150 });
    await until("there was traffic", () => traffic.snapshot().requests > 300);
    fixture.editBootstrap({ generation: "second" });
    await waitForHandoff(epochd, 1);
    await upstream[Symbol.asyncDispose]();
    const judged = (epoch: number) => epochd.waitForEvent("epoch_judged", (event) => event.epoch === epoch);
    assert.equal((await judged(1)).outcome, "bad");
    await epochd.waitForEvent("verdict_withdrawn");
    await waitForHandoff(epochd, 3);
    assert.notEqual((await judged(3)).outcome, "bad");
    assert.deepEqual((await fetchServiceStatus(epochd)).refused, []);
    await traffic.stop();
  },
);
