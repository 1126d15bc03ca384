/**
 * Tests which binary runs after the file at `envoy_path` is replaced or removed.
 *
 * @module
 */
import assert from "node:assert/strict";
import { globSync } from "node:fs";
import { serverInfo } from "../../support/envoy/admin.ts";
import { envoyPath } from "../../support/envoy/envoys.ts";
import type { Epochd } from "../../support/epochd.ts";
import { until } from "../../support/until.ts";
import { findPid } from "../draining/helpers.ts";
import { createFixture, findEvents, type Fixture, installByRename } from "../fixture.ts";
import { restartEpochd, run, SHORT_DRAIN, stopEpochd, waitForNextEpoch, waitForSync } from "./helpers.ts";

/** Installs Envoy 1.39.3 in the fixture's directory, and returns the options that run it. */
function installEnvoy({ directory }: Fixture, ...extraArguments: string[]) {
  installByRename(envoyPath("1.39.3"), directory.at("envoy"));
  return { ...SHORT_DRAIN, envoyPath: directory.at("envoy"), extraArguments };
}

function installWithStore(fixture: Fixture) {
  return installEnvoy(fixture, "--binary-dir", fixture.directory.at("binaries"), "--probation", "1s");
}

/** Runs `action` and returns the Envoy version of the next epoch that becomes LIVE. */
async function readNextVersion(epochd: Epochd, action: () => unknown): Promise<string | undefined> {
  return String((await waitForNextEpoch(epochd, action)).version).split("/")[1];
}

for (const isRestarted of [false, true]) {
  const when = isRestarted ? "after" : "without";
  Deno.test(`${when} a restart of epochd, a rollback restores a replaced binary under the name envoy`, async () => {
    await using fixture = createFixture();
    const options = installWithStore(fixture);
    const first = await fixture.start(options);
    // The command waits until the first revision is written.
    await run(first, "history");
    installByRename(envoyPath("1.40.2"), options.envoyPath);
    assert.equal(await readNextVersion(first, () => run(first, "restart", "--wait=probation")), "1.40.2");
    const epochd = isRestarted ? await restartEpochd(fixture, first, options) : first;

    assert.equal(await readNextVersion(epochd, () => run(epochd, "rollback")), "1.39.3");
    const pid = findEvents(epochd, "epoch_live").at(-1)?.pid;
    assert.equal(Deno.readTextFileSync(`/proc/${pid}/comm`), "envoy\n");
    await waitForSync(epochd, "rolled_back");
  });
}

Deno.test("a pushed binary serves until the file at envoy_path is replaced", async () => {
  await using fixture = createFixture();
  const options = installWithStore(fixture);
  const first = await fixture.start(options);
  await run(first, "push", envoyPath("1.38.3"), "--wait=probation");
  assert.equal(await readNextVersion(first, () => first.signal("SIGHUP")), "1.38.3");
  const epochd = await restartEpochd(fixture, first, options);
  assert.equal((await serverInfo(fixture.admin)).version, "1.38.3");

  installByRename(envoyPath("1.40.2"), options.envoyPath);
  assert.equal(await readNextVersion(epochd, () => run(epochd, "restart")), "1.40.2");
  await waitForSync(epochd, "synced");
});

Deno.test("a start whose envoy_path is missing runs the stored last good binary", async () => {
  await using fixture = createFixture();
  const options = installWithStore(fixture);
  const first = await fixture.start(options);
  const pattern = fixture.directory.at(`binaries/envoy/${"[0-9a-f]".repeat(64)}/envoy`);
  await until("the binary is copied into binary_dir", () => globSync(pattern).length > 0);
  await stopEpochd(first);
  Deno.removeSync(options.envoyPath);
  await fixture.start({ ...options, baseId: first.baseId });
  assert.equal((await serverInfo(fixture.admin)).version, "1.39.3");
});

Deno.test("without binary_dir, the log and doctor warn that the binary is not kept", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start();
  await epochd.waitForEvent("binary_not_kept");
  const findings: { verdict: string }[] = JSON.parse(await run(epochd, "doctor", "--json")).services[0].findings;
  assert.match(JSON.stringify(findings.filter(({ verdict }) => verdict === "warn")), /binary_dir/);
});

Deno.test("without binary_dir, a restart after a crash runs the file that replaced the binary", async () => {
  await using fixture = createFixture();
  const options = installEnvoy(fixture, "--on-crash", "restart");
  const epochd = await fixture.start(options);
  installByRename(envoyPath("1.40.2"), options.envoyPath);
  assert.equal(await readNextVersion(epochd, () => Deno.kill(findPid(epochd, 0), "SIGKILL")), "1.40.2");
});
