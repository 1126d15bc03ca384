/**
 * Automatic rollback of bootstraps and binaries that crash soon after they become LIVE.
 *
 * @module
 */

import assert from "node:assert/strict";
import { envoyPath, type EnvoyVersion } from "../../../support/envoy/envoys.ts";
import { tempDir } from "../../../support/tempdir.ts";
import { until } from "../../../support/until.ts";
import { NO_EPOCH_SERVES, NO_TIMEOUT_MS, type Scenario } from "../support/scenario.ts";
import type { Scene } from "../support/scene.ts";
import type { Stage } from "../support/stage.ts";

const ROLLBACK = ["--rollback", "on-crash-within 60s"];
const GAP = ["refused", "reset", "closed_early"] as const;

function install(version: EnvoyVersion, path: string): void {
  Deno.copyFileSync(envoyPath(version), `${path}.new`);
  Deno.renameSync(`${path}.new`, path);
}

/** Starts Envoy 1.39.3 as epoch 0 and upgrades to 1.40.0 as epoch 1. With `drained`, waits for epoch 0 to exit. */
async function upgraded(stage: Stage, extraArguments: readonly string[], options: { drained: boolean }) {
  const directory = stage.use(tempDir());
  const path = directory.at("envoy");
  install("1.39.3", path);
  const scene = await stage.serve({
    envoyPath: path,
    directory,
    extraArguments: [...extraArguments, "--watch-binary"],
    parentShutdownTimeMs: options.drained ? 2_000 : 8_000,
  });
  const since = scene.mark();
  install("1.40.0", path);
  const live = await scene.event("handoff_live", undefined, since);
  if (options.drained) await scene.event("handoff_done", ({ handoff }) => handoff === live.handoff, since);
  return { scene, path };
}

/** Applies a bootstrap named "bad" and kills its epoch after LIVE. Returns the log position just before the kill. */
async function crashes(scene: Scene, options: { drained: boolean }): Promise<number> {
  const since = scene.mark();
  scene.write({ generation: "bad" });
  const live = await scene.event("handoff_live", undefined, since);
  await until("the bad bootstrap is served", () => scene.traffic.snapshot().generations.includes("bad"));
  if (options.drained) await scene.event("handoff_done", ({ handoff }) => handoff === live.handoff, since);
  const died = scene.mark();
  Deno.kill(scene.pidOf(Number(live.to)), "SIGKILL");
  return died;
}

/** Returns the x-generation header, which identifies the serving bootstrap, from a request on a new connection. */
async function generation(scene: Scene): Promise<string> {
  const response = await fetch(`http://127.0.0.1:${scene.listenPort}/direct`, { headers: { connection: "close" } });
  await response.body?.cancel();
  return response.headers.get("x-generation") ?? "none";
}

async function rolledBack(scene: Scene, since: number): Promise<number> {
  assert.equal((await scene.event("newest_died", undefined, since)).answer, "rollback");
  const { refusedMs } = await scene.event("service_gap", undefined, since);
  assert.ok(Number(refusedMs) < NO_TIMEOUT_MS, `connections were refused for ${refusedMs} ms`);
  return Math.round(Number(refusedMs));
}

export const scenarios: readonly Scenario[] = [{
  name: "a bootstrap that crashes during the drain is rolled back and not applied again",
  mayFail: GAP,
  async run(stage) {
    const scene = await stage.serve({ extraArguments: ROLLBACK, parentShutdownTimeMs: 8_000 });
    const held = scene.traffic.hold();
    await held.opened;
    const since = await crashes(scene, { drained: false });
    const gap = await rolledBack(scene, since);
    assert.equal(await generation(scene), "first");
    assert.equal((await held.finish()).kind, "complete");
    const { refused } = await scene.unharmed(1);
    assert.equal(refused[0]?.refusal.name, "child_died");
    // Restore the file and write the bad bootstrap again: epochd must refuse it without starting Envoy.
    const again = scene.mark();
    scene.write();
    await scene.event("content_changed", undefined, again);
    scene.write({ generation: "bad" });
    const failed = await scene.event("handoff_failed", undefined, again);
    assert.equal(failed.refusal, "refused_before");
    assert.equal(await scene.goodChange(), 2);
    return `epoch 1 serves the last good bootstrap; connections refused for ${gap} ms`;
  },
}, {
  name: "a bootstrap that crashes after the drain is rolled back as epoch 0, regardless of on_crash",
  mayFail: NO_EPOCH_SERVES,
  async run(stage) {
    const scene = await stage.serve({ extraArguments: ROLLBACK });
    const since = await crashes(scene, { drained: true });
    const gap = await rolledBack(scene, since);
    assert.equal(await generation(scene), "first");
    await scene.unharmed(0);
    assert.equal(await scene.goodChange(), 1);
    return `epoch 0 serves the last good bootstrap; connections refused for ${gap} ms`;
  },
}, {
  name: "a crash after the rollback window is handled by on_crash",
  mayFail: NO_EPOCH_SERVES,
  async run(stage) {
    const extraArguments = ["--rollback", "on-crash-within 1s", "--on-crash", "restart"];
    const scene = await stage.serve({ extraArguments });
    // The drain outlasts the 1 s rollback window.
    const since = await crashes(scene, { drained: true });
    assert.equal((await scene.event("newest_died", undefined, since)).answer, "restart");
    await scene.event("service_gap", undefined, since);
    assert.equal(await generation(scene), "bad");
    await scene.unharmed(0);
    return "restarted as epoch 0 with the same bootstrap";
  },
}, {
  name: "with rollback off, a bootstrap that crashes early is restarted unchanged",
  mayFail: GAP,
  async run(stage) {
    const scene = await stage.serve({ parentShutdownTimeMs: 8_000 });
    const since = await crashes(scene, { drained: false });
    assert.equal((await scene.event("newest_died", undefined, since)).answer, "revival");
    await scene.event("service_gap", undefined, since);
    assert.equal(await generation(scene), "bad");
    return "restarted as epoch 1 with the same bootstrap";
  },
}, {
  name: "a second crash after a rollback is handled by on_crash",
  mayFail: NO_EPOCH_SERVES,
  async run(stage) {
    const scene = await stage.serve({ extraArguments: ROLLBACK });
    const since = await crashes(scene, { drained: true });
    await rolledBack(scene, since);
    Deno.kill(scene.pidOf(0), "SIGKILL");
    assert.equal((await scene.event("newest_died", ({ answer }) => answer !== "rollback", since)).answer, "exit");
    assert.equal((await scene.epochd.exit).code, 1);
    return "exit 1";
  },
}, {
  name: "a binary that crashes during the drain is rolled back",
  mayFail: GAP,
  async run(stage) {
    const { scene } = await upgraded(stage, ROLLBACK, { drained: false });
    const since = scene.mark();
    Deno.kill(scene.pidOf(1), "SIGKILL");
    const gap = await rolledBack(scene, since);
    const { version } = await scene.event("epoch_live", undefined, since);
    assert.match(String(version), /1\.39\.3/);
    await scene.unharmed(1);
    return `epoch 1 runs 1.39.3; connections refused for ${gap} ms`;
  },
}, {
  name: "a binary that crashes after the drain is rolled back even though the old file was replaced",
  mayFail: NO_EPOCH_SERVES,
  async run(stage) {
    const { scene, path } = await upgraded(stage, ROLLBACK, { drained: true });
    const since = scene.mark();
    Deno.kill(scene.pidOf(1), "SIGKILL");
    const gap = await rolledBack(scene, since);
    const { version } = await scene.event("epoch_live", undefined, since);
    assert.match(String(version), /1\.39\.3/);
    await scene.unharmed(0);
    // The bad binary is not retried, and a handoff from the restored binary to a new one works.
    assert.equal(scene.count("handoff_began", since), 0);
    const next = scene.mark();
    install("1.38.3", path);
    const live = await scene.event("epoch_live", undefined, next);
    assert.match(String(live.version), /1\.38\.3/);
    await scene.unharmed(1);
    return `epoch 0 runs 1.39.3; connections refused for ${gap} ms; then epoch 1 runs 1.38.3`;
  },
}, {
  name: "after several upgrades, epochd holds open only the current and the last good binary",
  async run(stage) {
    const { scene, path } = await upgraded(stage, ROLLBACK, { drained: true });
    for (const version of ["1.38.3", "1.39.3", "1.40.0"] as const) {
      const since = scene.mark();
      install(version, path);
      await scene.event("handoff_done", undefined, since);
    }
    const descriptors = `/proc/${scene.epochd.pid}/fd`;
    const held = [...Deno.readDirSync(descriptors)].map(({ name }) => {
      try {
        return Deno.readLinkSync(`${descriptors}/${name}`);
      } catch {
        return "";
      }
    }).filter((target) => target.replace(/ \(deleted\)$/, "").startsWith(path));
    assert.ok(held.length >= 2 && held.length <= 3, held.join(", "));
    await scene.unharmed(4);
    return `${held.length} open descriptors after five binaries`;
  },
}];
