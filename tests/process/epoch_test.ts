/**
 * Uses a fake Envoy to test epochs that exit, hang or send invalid admin responses.
 *
 * @module
 */
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { within } from "../support/until.ts";
import { createFakeEnvoyFixture, findEvents } from "./fixture.ts";

Deno.test("epochd exits with 1 if the serving epoch exits by itself, even with code 0", async () => {
  await using fixture = createFakeEnvoyFixture();
  const epochd = fixture.start();
  const { pid } = await epochd.waitForEvent("epoch_live");
  Deno.kill(Number(pid), "SIGTERM");
  assert.equal((await within("epochd's exit", epochd.exit)).code, 1);
  const [died] = findEvents(epochd, "serving_epoch_died");
  assert.deepEqual([died?.exitCode, died?.answer], [0, "exit"]);
});

for (
  const [description, behaviours, reasonPattern] of [
    ["never becomes LIVE", { liveAfterMs: "never" }, /its last state was \w+/],
    ["has an admin that never responds", { admin: "hang" }, /its admin endpoint never responded/],
    ["has an admin that refuses connections", { admin: "refuse" }, /its admin endpoint never responded/],
    [
      "returns invalid JSON from /server_info",
      { serverInfo: '{"state": "LIVE", "ver' },
      /GET \/server_info returned status 200 and .* is not a valid Envoy response/,
    ],
  ] as const
) {
  Deno.test(`epochd exits with 4 at live_timeout if the first epoch ${description}`, async () => {
    await using fixture = createFakeEnvoyFixture(behaviours);
    const epochd = fixture.start({ extraArguments: ["--live-timeout", "3s"] });
    assert.equal((await within("epochd's exit", epochd.exit)).code, 4);
    const [ended] = findEvents(epochd, "ended");
    assert.match(String(ended?.reason), /^live_timeout: epoch 0 not LIVE in 3 s: /);
    assert.match(String(ended?.reason), reasonPattern);
    assert.deepEqual(epochd.envoyPids(), []);
    assert.deepEqual(findEvents(epochd, "ready_changed"), []);
  });
}

Deno.test("a successor that is not LIVE by live_timeout is killed, and the next handoff succeeds", async () => {
  await using fixture = createFakeEnvoyFixture({ epochs: { 1: { liveAfterMs: "never" } } });
  const epochd = fixture.start({
    extraArguments: ["--live-timeout", "3s", "--retry-limit", "0"],
  });
  await epochd.waitForEvent("epoch_live");
  epochd.signal("SIGHUP");
  const failed = await epochd.waitForEvent("handoff_failed");
  assert.equal(failed.refusal, "live_timeout");
  assert.deepEqual(findEvents(epochd, "epoch_ending").map(({ epoch, signal, role }) => ({ epoch, signal, role })), [
    { epoch: 1, signal: "SIGKILL", role: "child" },
  ]);
  assert.deepEqual(fixture.envoy.recordsOf("signal", 0), []);
  assert.deepEqual(findEvents(epochd, "segment_repaired").map(({ cleared }) => cleared), [true]);
  fixture.envoy.setBehaviour({});
  epochd.signal("SIGHUP");
  await epochd.waitForEvent("handoff_done");
  assert.deepEqual(fixture.envoy.recordsOf("signal", 0).map(({ signal }) => signal), ["SIGTERM"]);
  assert.deepEqual(findEvents(epochd, "ready_changed").map(({ ready }) => ready), [true]);
});

for (
  const [description, behaviours] of [
    ["returns invalid JSON", { serverInfo: "<html>not Envoy</html>" }],
    ["hangs", { admin: "hang" }],
  ] as const
) {
  Deno.test(`a serving epoch whose admin ${description} stays ready, and is not signalled`, async () => {
    await using fixture = createFakeEnvoyFixture();
    const epochd = fixture.start({ extraArguments: ["--watchdog", "300ms", "--on-hang", "kill"] });
    await epochd.waitForEvent("epoch_live");
    fixture.envoy.setBehaviour(behaviours);
    await epochd.waitForEvent("admin_silent");
    fixture.envoy.setBehaviour({});
    await epochd.waitForEvent("admin_restored");
    assert.ok(existsSync(epochd.readyMarker));
    assert.deepEqual(fixture.envoy.recordsOf("signal"), []);
    assert.deepEqual(findEvents(epochd, "ready_changed").map(({ ready }) => ready), [true]);
  });
}

Deno.test("--on-hang kill kills a hung serving epoch, and epochd exits with 1", async () => {
  await using fixture = createFakeEnvoyFixture();
  const epochd = fixture.start({ extraArguments: ["--watchdog", "300ms", "--on-hang", "kill"] });
  Deno.kill(Number((await epochd.waitForEvent("epoch_live")).pid), "SIGSTOP");
  assert.equal((await within("epochd's exit", epochd.exit)).code, 1);
  const [died] = findEvents(epochd, "serving_epoch_died");
  assert.equal(died?.exitSignal, "SIGKILL");
});

Deno.test("a draining epoch that ignores SIGTERM delays no change, and is killed", async () => {
  await using fixture = createFakeEnvoyFixture({ epochs: { 0: { connections: 3, ignoreTerm: true } } });
  const epochd = fixture.start();
  await epochd.waitForEvent("epoch_live");
  epochd.signal("SIGHUP");
  const cut = await epochd.waitForEvent("drain_cut");
  assert.deepEqual([cut.epoch, cut.why], [0, "deadline"]);
  epochd.signal("SIGHUP");
  await epochd.waitForEvent("handoff_live", ({ to }) => to === 2);
  assert.deepEqual(findEvents(epochd, "trigger_deferred"), []);
  const exited = await epochd.waitForEvent("epoch_exited", ({ epoch }) => epoch === 0);
  assert.equal(exited.exitSignal, "SIGKILL");
});
