/**
 * Kills epochd at each step of a binary push. The next epochd must serve and find a consistent binary store.
 *
 * @module
 */
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { serverInfo } from "../../support/envoy/admin.ts";
import { removeSharedMemory } from "../../support/envoy/base_ids.ts";
import { envoyPath, type EnvoyVersion } from "../../support/envoy/envoys.ts";
import type { Epochd } from "../../support/epochd.ts";
import { isAlive } from "../../support/system/procfs.ts";
import { until } from "../../support/until.ts";
import {
  hashEnvoy,
  listStoredBinaries,
  listStoreEntries,
  readBinaryOverride,
  readDesiredVersion,
  startWithBinaryStore,
  waitForInstalledCopy,
} from "./helpers.ts";
import { createFixture, findEvents, type Fixture } from "../fixture.ts";

const SHORT_DRAIN = { drainTimeMs: 1_000, parentShutdownTimeMs: 300_000 };

interface Step {
  readonly name: string;
  readonly isReached: (fixture: Fixture, epochd: Epochd) => boolean;
  /**
   * Set if, at this step, the pushed binary can no longer be rolled back automatically, so the next epochd must keep
   * it.
   */
  readonly hasPassedProbation?: true;
}

const getUploadedBytes = (fixture: Fixture): number => {
  const name = listStoreEntries(fixture).find((one) => one.startsWith(".incoming-"));
  return name === undefined ? -1 : Deno.statSync(fixture.directory.at("slots/envoy", name, "envoy")).size;
};
const hasLogged = (epochd: Epochd, kind: string, count = 1) => findEvents(epochd, kind).length >= count;

const hasPassedPush = (epochd: Epochd) => {
  const override = readBinaryOverride(epochd);
  return override?.kind === "push" && !override.isOnProbation;
};

const STEPS: readonly Step[] = [
  { name: "the upload has started", isReached: (fixture) => getUploadedBytes(fixture) >= 0 },
  { name: "the upload is half done", isReached: (fixture) => getUploadedBytes(fixture) > 50_000_000 },
  { name: "the upload is complete", isReached: (fixture) => getUploadedBytes(fixture) > 100_000_000 },
  {
    name: "the binary is stored",
    isReached: (fixture) => listStoreEntries(fixture).filter((name) => name.length === 64).length > 1,
  },
  { name: "the override is written", isReached: (_, epochd) => readBinaryOverride(epochd) !== undefined },
  { name: "the handoff has started", isReached: (_, epochd) => hasLogged(epochd, "handoff_began") },
  { name: "the epoch is spawned", isReached: (_, epochd) => hasLogged(epochd, "epoch_spawned", 2) },
  { name: "the epoch is LIVE", isReached: (_, epochd) => hasLogged(epochd, "epoch_live", 2) },
  {
    name: "the binary has passed probation",
    isReached: (_, epochd) => hasPassedPush(epochd),
    hasPassedProbation: true,
  },
];

/**
 * Kills epochd and its Envoys and removes their segment. The parent-death signal would miss an Envoy that has not
 * called prctl yet, and such leftovers are not the subject of these tests.
 */
async function killEpochdAndEnvoys(epochd: Epochd): Promise<void> {
  epochd.signal("SIGKILL");
  await epochd.exit;
  for (const { pid } of findEvents(epochd, "epoch_spawned")) {
    try {
      Deno.kill(Number(pid), "SIGKILL");
    } catch { /* It has already exited. */ }
    await until(`Envoy ${pid} has exited`, () => !isAlive(Number(pid)));
  }
  removeSharedMemory(epochd.baseId);
}

async function assertRecoversAfterRestart(
  fixture: Fixture,
  baseId: number,
  expected: readonly string[],
  step: string,
): Promise<void> {
  const later = await startWithBinaryStore(fixture, { ...SHORT_DRAIN, envoyPath: envoyPath("1.38.3"), baseId });
  const { version } = await serverInfo(fixture.admin);
  assert.ok(expected.includes(version), `${step}: Envoy ${version} is serving, expected ${expected.join(" or ")}`);
  assert.equal(await readDesiredVersion(later), version, step);
  assert.equal((await listStoredBinaries(later)).find(({ running }) => running)?.version, version, step);
  assert.deepEqual(listStoreEntries(fixture).filter((name) => !/^[0-9a-f]{64}$/.test(name)), [], step);
  const after: EnvoyVersion = version === "1.40.2" ? "1.39.3" : "1.40.2";
  const { code, stderr } = await later.command("push", envoyPath(after), "--wait=live");
  assert.equal(code, 0, `${step}: ${stderr}`);
  await later[Symbol.asyncDispose]();
}

for (const step of STEPS) {
  Deno.test(`epochd recovers from SIGKILL during a push when ${step.name}`, async () => {
    await using fixture = createFixture();
    const probation = step.hasPassedProbation === true ? ["--probation", "1s"] : [];
    const epochd = await startWithBinaryStore(fixture, {
      ...SHORT_DRAIN,
      envoyPath: envoyPath("1.38.3"),
      extraArguments: probation,
    });
    await waitForInstalledCopy(fixture);
    await until("the journal is written", () => existsSync(`${epochd.stateDir}/journal.v2.json`));
    // The stream keeps the command waiting for the drain.
    await fixture.startTraffic({ newConnectionClients: 0, keepAliveClients: 0 }).hold().opened;
    const pushed = epochd.command("push", envoyPath("1.39.3"), "--wait=drained");
    await until(step.name, () => step.isReached(fixture, epochd), { everyMs: 1 });
    await killEpochdAndEnvoys(epochd);
    assert.equal((await pushed).code, 1, "the push command must fail");
    await assertRecoversAfterRestart(
      fixture,
      epochd.baseId,
      step.hasPassedProbation === true ? ["1.39.3"] : ["1.38.3"],
      step.name,
    );
  });
}

Deno.test("epochd recovers from SIGKILL during a rollback when its override is written", async () => {
  await using fixture = createFixture();
  const more = { extraArguments: ["--probation", "1s"] };
  const epochd = await startWithBinaryStore(fixture, { ...SHORT_DRAIN, envoyPath: envoyPath("1.38.3"), ...more });
  for (const version of ["1.39.3", "1.40.2"] as const) {
    assert.equal((await epochd.command("push", envoyPath(version), "--wait=drained")).code, 0);
  }
  const target = hashEnvoy("1.39.3");
  const back = epochd.command("rollback", "--wait");
  await until("the override is written", () => readBinaryOverride(epochd)?.use === target, { everyMs: 1 });
  await killEpochdAndEnvoys(epochd);
  await back;
  await assertRecoversAfterRestart(fixture, epochd.baseId, ["1.39.3"], "rollback");
});
