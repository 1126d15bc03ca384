/**
 * Automatic rollback of bootstraps and binaries that crash during their probation.
 *
 * @module
 */

import assert from "node:assert/strict";
import { envoyPath, type EnvoyVersion } from "../../../support/envoy/envoys.ts";
import { freePorts } from "../../../support/ports.ts";
import { tempDir } from "../../../support/tempdir.ts";
import type { HeldStream } from "../../../support/traffic/held_stream.ts";
import { fetchOnce } from "../../../support/traffic/http_client.ts";
import { until } from "../../../support/until.ts";
import { assertStreamCompletes } from "../../fixture.ts";
import { isRefused } from "../support/listen_sockets.ts";
import { MAX_RECOVERY_MS, NO_EPOCH_SERVES, type Scenario } from "../support/scenario.ts";
import type { ScenarioFixture } from "../support/fixture.ts";
import type { ScenarioContext } from "../support/context.ts";

const ROLLBACK = ["--rollback-on", "crash", "--probation", "10m"];

function installEnvoy(version: EnvoyVersion, path: string): void {
  Deno.copyFileSync(envoyPath(version), `${path}.new`);
  Deno.renameSync(`${path}.new`, path);
}

/** Starts Envoy 1.39.3 as epoch 0 and upgrades to 1.40.2 as epoch 1. Epoch 0 drains until `held` ends. */
async function startAndUpgradeEnvoy(context: ScenarioContext) {
  const directory = context.use(tempDir());
  const path = directory.at("envoy");
  installEnvoy("1.39.3", path);
  const extraArguments = [...ROLLBACK, "--watch-binary", "--binary-dir", directory.at("binaries")];
  const fixture = await context.startServing({ envoyPath: path, directory, extraArguments });
  const held = await fixture.holdStreamAndHandOver(() => installEnvoy("1.40.2", path));
  return { fixture, path, held };
}

/** Completes the stream on epoch 0 and waits until that epoch has exited. */
async function finishDrain(fixture: ScenarioFixture, held: HeldStream): Promise<void> {
  await assertStreamCompletes(held);
  await fixture.waitForEvent("handoff_done", undefined, 0);
}

/**
 * Applies a bootstrap named "bad" and kills its epoch after LIVE. Returns the log position just before the kill, and the
 * stream on epoch 0. With `drained`, that stream has completed and epoch 0 has exited before the kill.
 */
async function applyBootstrapThenKillNewEnvoy(fixture: ScenarioFixture, options: { drained: boolean }) {
  const held = await fixture.holdStreamAndHandOver(() => fixture.writeBootstrap({ generation: "bad" }));
  await until("the bad bootstrap is served", () => fixture.traffic.snapshot().generations.includes("bad"));
  if (options.drained) await finishDrain(fixture, held);
  const since = await fixture.crashEpoch(1);
  return { since, held };
}

/** Returns the x-generation header, which identifies the serving bootstrap, from a request on a new connection. */
async function fetchGenerationHeader(fixture: ScenarioFixture): Promise<string> {
  const response = await fetch(`http://127.0.0.1:${fixture.listenPort}/direct`, { headers: { connection: "close" } });
  await response.body?.cancel();
  return response.headers.get("x-generation") ?? "none";
}

async function waitForRollbackOutageMs(fixture: ScenarioFixture, since: number): Promise<number> {
  assert.equal((await fixture.waitForEvent("serving_epoch_died", undefined, since)).answer, "rollback");
  const { durationMs } = await fixture.waitForEvent("service_gap", undefined, since);
  assert.ok(Number(durationMs) < MAX_RECOVERY_MS, `no Envoy served for ${durationMs} ms`);
  return Math.round(Number(durationMs));
}

export const scenarios: readonly Scenario[] = [{
  name: "a bootstrap that crashes during the drain is rolled back until the file changes",
  crashes: 1,
  async run(context) {
    const fixture = await context.startServing({ extraArguments: ROLLBACK });
    const { since, held } = await applyBootstrapThenKillNewEnvoy(fixture, { drained: false });
    const gap = await waitForRollbackOutageMs(fixture, since);
    assert.equal(await fetchGenerationHeader(fixture), "first");
    await assertStreamCompletes(held);
    const { refused } = await fixture.assertHealthy(1);
    assert.equal(refused[0]?.refusal.name, "probation_failed");
    assert.equal(fixture.countEvents("handoff_began", since), 0);
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 2);
    return `epoch 1 serves the last good bootstrap; connections queued for ${gap} ms`;
  },
}, {
  name: "a bootstrap that crashes after the drain is rolled back, regardless of on_crash",
  crashes: 1,
  async run(context) {
    const fixture = await context.startServing({ extraArguments: ROLLBACK });
    const { since } = await applyBootstrapThenKillNewEnvoy(fixture, { drained: true });
    const gap = await waitForRollbackOutageMs(fixture, since);
    assert.equal(await fetchGenerationHeader(fixture), "first");
    await fixture.assertHealthy(2);
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 3);
    return `epoch 2 serves the last good bootstrap; connections queued for ${gap} ms`;
  },
}, {
  name: "a rollback after a crash closes the listeners that only the bad bootstrap had, and opens those that it lacked",
  crashes: 1,
  async run(context) {
    const [goodPort, badPort] = freePorts(2) as [number, number];
    const fixture = await context.startServing({
      extraArguments: ROLLBACK,
      bootstrap: {
        extraListenPorts: [goodPort],
        change: (it) => it.static_resources.listeners[1].enable_reuse_port = false,
      },
    });
    assert.equal(await fixture.editBootstrapAndAwaitHandoff({ extraListenPorts: [badPort] }), 1);
    await fixture.waitForKeptSockets({ port: badPort });
    const gap = await waitForRollbackOutageMs(fixture, await fixture.crashEpoch(1));
    assert.equal(await isRefused({ port: badPort }), true);
    assert.equal((await fetchOnce({ port: goodPort }, { path: "/direct" })).headers.get("x-generation"), "first");
    await fixture.assertHealthy(2);
    return `connections to the common listener queued for ${gap} ms`;
  },
}, {
  name: "a crash after the probation is handled by on_crash",
  crashes: 1,
  async run(context) {
    const extraArguments = ["--rollback-on", "crash", "--probation", "1s", "--on-crash", "restart"];
    const fixture = await context.startServing({ extraArguments });
    // Epoch 0 exits when it has been empty for a second, so its drain outlasts the probation.
    const { since } = await applyBootstrapThenKillNewEnvoy(fixture, { drained: true });
    assert.equal((await fixture.waitForEvent("serving_epoch_died", undefined, since)).answer, "restart");
    await fixture.waitForEvent("service_gap", undefined, since);
    assert.equal(await fetchGenerationHeader(fixture), "bad");
    await fixture.assertHealthy(2);
    return "restarted as epoch 2 with the same bootstrap";
  },
}, {
  name: "with rollback_on never, a bootstrap that crashes early is restarted unchanged",
  crashes: 1,
  async run(context) {
    const fixture = await context.startServing();
    const { since } = await applyBootstrapThenKillNewEnvoy(fixture, { drained: false });
    assert.equal((await fixture.waitForEvent("serving_epoch_died", undefined, since)).answer, "revival");
    await fixture.waitForEvent("service_gap", undefined, since);
    assert.equal(await fetchGenerationHeader(fixture), "bad");
    return "restarted as epoch 1 with the same bootstrap";
  },
}, {
  name: "a second crash after a rollback is handled by on_crash",
  mayFail: NO_EPOCH_SERVES,
  async run(context) {
    const fixture = await context.startServing({ extraArguments: ROLLBACK });
    const { since } = await applyBootstrapThenKillNewEnvoy(fixture, { drained: true });
    await waitForRollbackOutageMs(fixture, since);
    Deno.kill(fixture.getEpochPid(2), "SIGKILL");
    assert.equal(
      (await fixture.waitForEvent("serving_epoch_died", ({ answer }) => answer !== "rollback", since)).answer,
      "exit",
    );
    assert.equal((await fixture.epochd.exit).code, 1);
    return "exit 1";
  },
}, {
  name: "a binary that crashes during the drain is rolled back",
  crashes: 1,
  async run(context) {
    const { fixture, held } = await startAndUpgradeEnvoy(context);
    const since = await fixture.crashEpoch(1);
    const gap = await waitForRollbackOutageMs(fixture, since);
    const { version } = await fixture.waitForEvent("epoch_live", undefined, since);
    assert.match(String(version), /1\.39\.3/);
    await assertStreamCompletes(held);
    await fixture.assertHealthy(1);
    return `epoch 1 runs 1.39.3; connections queued for ${gap} ms`;
  },
}, {
  name: "a binary that crashes after the drain is rolled back even though the old file was replaced",
  crashes: 1,
  async run(context) {
    const { fixture, path, held: stream } = await startAndUpgradeEnvoy(context);
    await finishDrain(fixture, stream);
    const since = await fixture.crashEpoch(1);
    const gap = await waitForRollbackOutageMs(fixture, since);
    const { version } = await fixture.waitForEvent("epoch_live", undefined, since);
    assert.match(String(version), /1\.39\.3/);
    await fixture.assertHealthy(2);
    // The bad binary is not retried, and a handoff from the restored binary to a new one works.
    assert.equal(fixture.countEvents("handoff_began", since), 0);
    const next = fixture.getLogPosition();
    installEnvoy("1.38.3", path);
    const live = await fixture.waitForEvent("epoch_live", undefined, next);
    assert.match(String(live.version), /1\.38\.3/);
    await fixture.assertHealthy(3);
    return `epoch 2 runs 1.39.3; connections queued for ${gap} ms; then epoch 3 runs 1.38.3`;
  },
}, {
  name: "after several upgrades, epochd holds no replaced binary open",
  async run(context) {
    const { fixture, path, held: stream } = await startAndUpgradeEnvoy(context);
    await finishDrain(fixture, stream);
    for (const version of ["1.38.3", "1.39.3", "1.40.2"] as const) {
      const since = fixture.getLogPosition();
      installEnvoy(version, path);
      await fixture.waitForEvent("handoff_done", undefined, since);
    }
    const descriptors = `/proc/${fixture.epochd.pid}/fd`;
    const held = [...Deno.readDirSync(descriptors)].map(({ name }) => {
      try {
        return Deno.readLinkSync(`${descriptors}/${name}`);
      } catch {
        return "";
      }
    }).filter((target) => target.replace(/ \(deleted\)$/, "").startsWith(path));
    assert.deepEqual(held.filter((target) => target !== path), []);
    await fixture.assertHealthy(4);
    return `${held.length} open descriptors after five binaries`;
  },
}];
