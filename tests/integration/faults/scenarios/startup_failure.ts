/**
 * Bootstraps that pass preflight but make Envoy exit at startup.
 *
 * @module
 */

import assert from "node:assert/strict";
import { envoyPath } from "../../../support/envoy/envoys.ts";
import { freePort } from "../../../support/ports.ts";
import { unbindableListenerOptions } from "../../../support/envoy/unbindable.ts";
import { until } from "../../../support/until.ts";
import { createBlockingEnvoy } from "../support/envoy_wrappers.ts";
import type { ScenarioFixture } from "../support/fixture.ts";
import type { Scenario } from "../support/scenario.ts";

const NO_RETRY = ["--retry-limit", "0"];

/** Calls `act`, waits for the resulting handoff to fail and for epochd to recover, and returns the serving epoch. */
async function runFailingHandoff(fixture: ScenarioFixture, act: () => void): Promise<number> {
  const since = fixture.getLogPosition();
  const from = (await fixture.fetchStatus()).epochs[0]?.epoch;
  act();
  const failed = await fixture.waitForEvent("handoff_failed", undefined, since);
  assert.deepEqual([failed.refusal, failed.from, failed.to], ["child_died", from, Number(from) + 1]);
  const recovered = await until("epochd has recovered from the failed handoff", async () => {
    const { phase, epochs, note } = await fixture.fetchStatus();
    const lost = fixture.epochd.log.events.slice(since).some(({ event }) => event === "admin_lost");
    return phase === "serving" && epochs.length === 1 && note === undefined && { lost, epoch: epochs[0]?.epoch };
  });
  assert.equal(recovered.epoch, Number(from) + (recovered.lost ? 1 : 0));
  return Number(recovered.epoch);
}

export const scenarios: readonly Scenario[] = [{
  name: "a bootstrap that fails at startup costs one recovery handoff and is not retried",
  async run(context) {
    const fixture = await context.startServing({ extraArguments: ["--retry-limit", "2"] });
    const bad = unbindableListenerOptions();
    const epoch = await runFailingHandoff(fixture, () => fixture.writeBootstrap(bad));
    assert.deepEqual([epoch, fixture.countEvents("admin_lost"), fixture.countEvents("retry_planned")], [1, 1, 0]);
    const { refused } = await fixture.assertHealthy(epoch);
    assert.equal(refused[0]?.refusal.name, "child_died");
    assert.match(
      (await fixture.epochd.command("status")).stdout,
      /refused .* ago: child_died/,
      "the refusal must still be shown after the recovery",
    );
    // Writing the same content again must be refused without starting Envoy.
    const again = fixture.getLogPosition();
    fixture.writeBootstrap();
    await fixture.waitForEvent("content_changed", undefined, again);
    fixture.writeBootstrap(bad);
    assert.equal((await fixture.waitForEvent("handoff_failed", undefined, again)).refusal, "refused_before");
    assert.equal(fixture.countEvents("epoch_spawned", again), 0);
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), epoch + 1);
    assert.doesNotMatch((await fixture.epochd.command("status")).stdout, /refused .* ago/);
    return "one attempt, one drain";
  },
}, {
  name: "on_lost_admin keep: a bootstrap that fails at startup is retried up to retry_limit without a drain",
  async run(context) {
    const fixture = await context.startServing({ extraArguments: ["--retry-limit", "1", "--on-lost-admin", "keep"] });
    const since = fixture.getLogPosition();
    fixture.writeBootstrap(unbindableListenerOptions());
    await until("two handoffs have failed", () => fixture.countEvents("handoff_failed", since) === 2);
    await fixture.assertHealthy(0);
    assert.equal(fixture.countEvents("epoch_live", since), 0);
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 1);
    return "two attempts; epoch 0 kept serving";
  },
}, {
  name: "on_lost_admin handoff: ten bootstraps in a row that fail at startup drop no request",
  async run(context) {
    const fixture = await context.startServing({ extraArguments: NO_RETRY });
    const bad = unbindableListenerOptions();
    let epoch = 0;
    for (let round = 1; round <= 10; round++) {
      epoch = await runFailingHandoff(fixture, () => fixture.writeBootstrap({ ...bad, generation: `bad-${round}` }));
    }
    await fixture.assertHealthy(epoch);
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), epoch + 1);
    assert.ok(fixture.traffic.snapshot().generations.every((generation) => !generation.startsWith("bad-")));
    return `ten refused; epoch ${epoch} serves the first bootstrap`;
  },
}, {
  name: "on_lost_admin keep: epoch 0 serves without its admin through ten bootstraps that fail at startup",
  async run(context) {
    const fixture = await context.startServing({ extraArguments: [...NO_RETRY, "--on-lost-admin", "keep"] });
    const bad = unbindableListenerOptions();
    for (let round = 1; round <= 10; round++) {
      const since = fixture.getLogPosition();
      fixture.writeBootstrap({ ...bad, generation: `bad-${round}` });
      const failed = await fixture.waitForEvent("handoff_failed", undefined, since);
      assert.deepEqual([failed.refusal, failed.to], ["child_died", 1]);
    }
    const { note } = await fixture.assertHealthy(0);
    assert.match(note ?? "", /took the admin/);
    assert.equal(fixture.countEvents("epoch_hung"), 0);
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 1);
    const { note: after } = await fixture.assertHealthy(1);
    assert.equal(after, undefined);
    return "epoch 0 stayed ready without its admin; epoch 1 has an admin again";
  },
}, {
  name: "if another process takes the lost admin port, a bootstrap with a different admin port is applied",
  async run(context) {
    const fixture = await context.startServing({ extraArguments: [...NO_RETRY, "--on-lost-admin", "keep"] });
    let since = fixture.getLogPosition();
    fixture.writeBootstrap(unbindableListenerOptions());
    await fixture.waitForEvent("handoff_failed", undefined, since);
    context.use(Deno.listen({ hostname: "127.0.0.1", port: fixture.adminPort }));
    since = fixture.getLogPosition();
    fixture.writeBootstrap({ generation: "same-admin" });
    const failed = await fixture.waitForEvent("handoff_failed", undefined, since);
    assert.equal(failed.refusal, "address_in_use");
    await fixture.assertHealthy(0);
    assert.equal(await fixture.editBootstrapAndAwaitHandoff({ adminPort: freePort() }), 1);
    await fixture.assertHealthy(1);
    return "epoch 0 kept serving; epoch 1 uses another admin port";
  },
}, {
  name: "on_lost_admin handoff: if the admin port is taken, epochd stops retrying and serves without an admin",
  async run(context) {
    const held = createBlockingEnvoy(context, envoyPath());
    const fixture = await context.startServing({ envoyPath: held.path, extraArguments: NO_RETRY });
    const since = fixture.getLogPosition();
    held.releaseOne();
    fixture.writeBootstrap(unbindableListenerOptions());
    await fixture.waitForEvent("handoff_failed", undefined, since);
    // The port is free now: the failed successor has released it and the next one is still blocked.
    context.use(Deno.listen({ hostname: "127.0.0.1", port: fixture.adminPort }));
    held.releaseAll();
    await fixture.waitForEvent("admin_lost", ({ policy }) => policy === "keep", since);
    const { note } = await fixture.assertHealthy(0);
    assert.match(note ?? "", /took the admin/);
    assert.equal(await fixture.editBootstrapAndAwaitHandoff({ adminPort: freePort() }), 1);
    return `${fixture.countEvents("handoff_failed", since)} failed handoffs; epoch 0 kept serving; then epoch 1`;
  },
}, {
  name: "recovery from a failed handoff also works with a unix admin socket",
  async run(context) {
    const adminPath = `${Deno.makeTempDirSync({ prefix: "epd-" })}/a`;
    context.use({ [Symbol.dispose]: () => Deno.removeSync(adminPath.slice(0, -2), { recursive: true }) });
    const fixture = await context.startServing({
      extraArguments: NO_RETRY,
      bootstrap: { adminPath },
      traffic: { admin: { path: adminPath } },
    });
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 1);
    const epoch = await runFailingHandoff(fixture, () => fixture.writeBootstrap(unbindableListenerOptions()));
    await fixture.assertHealthy(epoch);
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), epoch + 1);
    await fixture.assertHealthy(epoch + 1);
    return "same as with a TCP admin";
  },
}];
