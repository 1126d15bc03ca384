/**
 * Bootstraps that pass preflight but make Envoy exit at startup.
 *
 * @module
 */

import assert from "node:assert/strict";
import { envoyPath } from "../../../support/envoy/envoys.ts";
import { freePort } from "../../../support/ports.ts";
import { unbindable } from "../../../support/envoy/unbindable.ts";
import { until } from "../../../support/until.ts";
import { heldEnvoy } from "../support/held_envoy.ts";
import type { Scene } from "../support/scene.ts";
import type { Scenario } from "../support/scenario.ts";

const NO_RETRY = ["--retry-limit", "0"];

/** Calls `act`, waits for the resulting handoff to fail and for epochd to recover, and returns the serving epoch. */
async function fails(scene: Scene, act: () => void): Promise<number> {
  const since = scene.mark();
  const from = (await scene.shown()).epochs[0]?.epoch;
  act();
  const failed = await scene.event("handoff_failed", undefined, since);
  assert.deepEqual([failed.refusal, failed.from, failed.to], ["child_died", from, Number(from) + 1]);
  const recovered = await until("epochd has recovered from the failed handoff", async () => {
    const { phase, epochs, note } = await scene.shown();
    const lost = scene.epochd.log.events.slice(since).some(({ event }) => event === "admin_lost");
    return phase === "serving" && epochs.length === 1 && note === undefined && { lost, epoch: epochs[0]?.epoch };
  });
  assert.equal(recovered.epoch, Number(from) + (recovered.lost ? 1 : 0));
  return Number(recovered.epoch);
}

export const scenarios: readonly Scenario[] = [{
  name: "a bootstrap that fails at startup costs one recovery handoff and is not retried",
  async run(stage) {
    const scene = await stage.serve({ extraArguments: ["--retry-limit", "2"] });
    const bad = unbindable();
    const epoch = await fails(scene, () => scene.write(bad));
    assert.deepEqual([epoch, scene.count("admin_lost"), scene.count("retry_planned")], [1, 1, 0]);
    const { refused } = await scene.unharmed(epoch);
    assert.equal(refused[0]?.refusal.name, "child_died");
    assert.match(
      (await scene.epochd.command("status")).stdout,
      /refused .* ago: child_died/,
      "the refusal must still be shown after the recovery",
    );
    // Writing the same content again must be refused without starting Envoy.
    const again = scene.mark();
    scene.write();
    await scene.event("content_changed", undefined, again);
    scene.write(bad);
    assert.equal((await scene.event("handoff_failed", undefined, again)).refusal, "refused_before");
    assert.equal(scene.count("epoch_spawned", again), 0);
    assert.equal(await scene.goodChange(), epoch + 1);
    assert.doesNotMatch((await scene.epochd.command("status")).stdout, /refused .* ago/);
    return "one attempt, one drain";
  },
}, {
  name: "on_lost_admin keep: a bootstrap that fails at startup is retried up to retry_limit without a drain",
  async run(stage) {
    const scene = await stage.serve({ extraArguments: ["--retry-limit", "1", "--on-lost-admin", "keep"] });
    const since = scene.mark();
    scene.write(unbindable());
    await until("two handoffs have failed", () => scene.count("handoff_failed", since) === 2);
    await scene.unharmed(0);
    assert.equal(scene.count("epoch_live", since), 0);
    assert.equal(await scene.goodChange(), 1);
    return "two attempts; epoch 0 kept serving";
  },
}, {
  name: "on_lost_admin handoff: ten bootstraps in a row that fail at startup drop no request",
  async run(stage) {
    const scene = await stage.serve({ extraArguments: NO_RETRY });
    const bad = unbindable();
    let epoch = 0;
    for (let round = 1; round <= 10; round++) {
      epoch = await fails(scene, () => scene.write({ ...bad, generation: `bad-${round}` }));
    }
    await scene.unharmed(epoch);
    assert.equal(await scene.goodChange(), epoch + 1);
    assert.ok(scene.traffic.snapshot().generations.every((generation) => !generation.startsWith("bad-")));
    return `ten refused; epoch ${epoch} serves the first bootstrap`;
  },
}, {
  name: "on_lost_admin keep: epoch 0 serves without its admin through ten bootstraps that fail at startup",
  async run(stage) {
    const scene = await stage.serve({ extraArguments: [...NO_RETRY, "--on-lost-admin", "keep"] });
    const bad = unbindable();
    for (let round = 1; round <= 10; round++) {
      const since = scene.mark();
      scene.write({ ...bad, generation: `bad-${round}` });
      const failed = await scene.event("handoff_failed", undefined, since);
      assert.deepEqual([failed.refusal, failed.to], ["child_died", 1]);
    }
    const { note } = await scene.unharmed(0);
    assert.match(note ?? "", /took the admin/);
    assert.equal(scene.count("epoch_hung"), 0);
    assert.equal(await scene.goodChange(), 1);
    const { note: after } = await scene.unharmed(1);
    assert.equal(after, undefined);
    return "epoch 0 stayed ready without its admin; epoch 1 has an admin again";
  },
}, {
  name: "if another process takes the lost admin port, a bootstrap with a different admin port is applied",
  async run(stage) {
    const scene = await stage.serve({ extraArguments: [...NO_RETRY, "--on-lost-admin", "keep"] });
    let since = scene.mark();
    scene.write(unbindable());
    await scene.event("handoff_failed", undefined, since);
    stage.use(Deno.listen({ hostname: "127.0.0.1", port: scene.adminPort }));
    since = scene.mark();
    scene.write({ generation: "same-admin" });
    const failed = await scene.event("handoff_failed", undefined, since);
    assert.equal(failed.refusal, "address_in_use");
    await scene.unharmed(0);
    assert.equal(await scene.goodChange({ adminPort: freePort() }), 1);
    await scene.unharmed(1);
    return "epoch 0 kept serving; epoch 1 uses another admin port";
  },
}, {
  name: "on_lost_admin handoff: if the admin port is taken, epochd stops retrying and serves without an admin",
  async run(stage) {
    const held = heldEnvoy(stage, envoyPath());
    const scene = await stage.serve({ envoyPath: held.path, extraArguments: NO_RETRY });
    const since = scene.mark();
    held.letOneGo();
    scene.write(unbindable());
    await scene.event("handoff_failed", undefined, since);
    // The port is free now: the failed successor has released it and the next one is still blocked.
    stage.use(Deno.listen({ hostname: "127.0.0.1", port: scene.adminPort }));
    held.letAllGo();
    await scene.event("admin_lost", ({ policy }) => policy === "keep", since);
    const { note } = await scene.unharmed(0);
    assert.match(note ?? "", /took the admin/);
    assert.equal(await scene.goodChange({ adminPort: freePort() }), 1);
    return `${scene.count("handoff_failed", since)} failed handoffs; epoch 0 kept serving; then epoch 1`;
  },
}, {
  name: "recovery from a failed handoff also works with a unix admin socket",
  async run(stage) {
    const adminPath = `${Deno.makeTempDirSync({ prefix: "epd-" })}/a`;
    stage.use({ [Symbol.dispose]: () => Deno.removeSync(adminPath.slice(0, -2), { recursive: true }) });
    const scene = await stage.serve({
      extraArguments: NO_RETRY,
      bootstrap: { adminPath },
      traffic: { admin: { path: adminPath } },
    });
    assert.equal(await scene.goodChange(), 1);
    const epoch = await fails(scene, () => scene.write(unbindable()));
    await scene.unharmed(epoch);
    assert.equal(await scene.goodChange(), epoch + 1);
    await scene.unharmed(epoch + 1);
    return "same as with a TCP admin";
  },
}];
