/**
 * Kills epochd at each step of a binary push. The next epochd must serve and find a consistent binary store.
 *
 * @module
 */
import assert from "node:assert/strict";
import { serverInfo } from "../../support/envoy/admin.ts";
import { removeSegment } from "../../support/envoy/base_ids.ts";
import { envoyPath, type EnvoyVersion } from "../../support/envoy/envoys.ts";
import type { Epochd } from "../../support/epochd.ts";
import { isAlive } from "../../support/system/procfs.ts";
import { until } from "../../support/until.ts";
import { linkOf, slotNames, slotsOf, startWithSlots } from "./push_scene.ts";
import { eventsOf, type Scene, scene } from "../scene.ts";

const SHORT = { drainTimeMs: 1_000, parentShutdownTimeMs: 2_000 };

interface Step {
  readonly name: string;
  readonly reached: (here: Scene, epochd: Epochd, before: string | undefined) => boolean;
  /** Set if the pushed binary has passed probation at this step, so that the next epochd must keep it. */
  readonly proven?: true;
}

const incomingBytes = (here: Scene): number => {
  const name = slotNames(here).find((one) => one.startsWith(".incoming-"));
  return name === undefined ? -1 : Deno.statSync(here.directory.at("slots/envoy", name, "envoy")).size;
};
const has = (here: Scene, name: string) => slotNames(here).includes(name);
const told = (epochd: Epochd, kind: string, count = 1) => eventsOf(epochd, kind).length >= count;

const STEPS: readonly Step[] = [
  { name: "the upload has started", reached: (here) => incomingBytes(here) >= 0 },
  { name: "the upload is half done", reached: (here) => incomingBytes(here) > 50_000_000 },
  { name: "the upload is complete", reached: (here) => incomingBytes(here) > 100_000_000 },
  { name: "the binary is stored", reached: (here) => slotNames(here).some((name) => name.length === 64) },
  { name: "trial.json is written", reached: (here) => has(here, "trial.json") },
  { name: "the current link is switched", reached: (here, _, before) => linkOf(here, "current") !== before },
  { name: "the handoff has started", reached: (_, epochd) => told(epochd, "handoff_began") },
  { name: "the epoch is spawned", reached: (_, epochd) => told(epochd, "epoch_spawned", 2) },
  { name: "the epoch is LIVE", reached: (_, epochd) => told(epochd, "epoch_live", 2) },
  { name: "the binary has passed probation", reached: (_, epochd) => told(epochd, "binary_proven"), proven: true },
];

/**
 * Kills epochd and its Envoys and removes their segment. The parent-death signal would miss an Envoy that has not
 * called prctl yet, and such leftovers are not the subject of these tests.
 */
async function kill(epochd: Epochd): Promise<void> {
  epochd.signal("SIGKILL");
  await epochd.exit;
  for (const { pid } of eventsOf(epochd, "epoch_spawned")) {
    try {
      Deno.kill(Number(pid), "SIGKILL");
    } catch { /* It has already exited. */ }
    await until(`Envoy ${pid} has exited`, () => !isAlive(Number(pid)));
  }
  removeSegment(epochd.baseId);
}

async function startsAnew(here: Scene, baseId: number, expected: readonly string[], step: string): Promise<void> {
  const later = await startWithSlots(here, { ...SHORT, envoyPath: envoyPath("1.38.3"), baseId });
  const { version } = await serverInfo(here.admin);
  assert.ok(expected.includes(version), `${step}: Envoy ${version} is serving, expected ${expected.join(" or ")}`);
  const strange = slotNames(here).filter((name) => !/^([0-9a-f]{64}|current|previous)$/.test(name));
  assert.deepEqual(strange, [], step);
  // The `current` link must point to the running binary.
  const running = (await slotsOf(later)).find((slot) => slot.running);
  assert.equal(linkOf(here, "current"), running?.digest, step);
  const after: EnvoyVersion = version === "1.40.0" ? "1.39.3" : "1.40.0";
  const { code, stderr } = await later.command("push", envoyPath(after), "--wait=live");
  assert.equal(code, 0, `${step}: ${stderr}`);
  await later[Symbol.asyncDispose]();
}

for (const step of STEPS) {
  Deno.test(`epochd recovers from SIGKILL during a push when ${step.name}`, async () => {
    await using here = scene();
    const trial = step.proven === true ? ["--binary-trial", "0s"] : [];
    const epochd = await startWithSlots(here, { ...SHORT, envoyPath: envoyPath("1.38.3"), extraArguments: trial });
    const before = linkOf(here, "current");
    const pushed = epochd.command("push", envoyPath("1.39.3"), "--wait");
    await until(step.name, () => step.reached(here, epochd, before), { everyMs: 1 });
    await kill(epochd);
    assert.equal((await pushed).code, 1, "the push command must fail");
    await startsAnew(here, epochd.baseId, step.proven === true ? ["1.39.3"] : ["1.38.3"], step.name);
  });
}

Deno.test("epochd recovers from SIGKILL during rollback --binary when the current link is switched", async () => {
  await using here = scene();
  const more = { extraArguments: ["--binary-trial", "0s"] };
  const epochd = await startWithSlots(here, { ...SHORT, envoyPath: envoyPath("1.38.3"), ...more });
  for (const version of ["1.39.3", "1.40.0"] as const) {
    assert.equal((await epochd.command("push", envoyPath(version), "--wait=drained")).code, 0);
  }
  const before = linkOf(here, "current");
  const back = epochd.command("rollback", "--binary", "--wait");
  await until("the current link is switched", () => linkOf(here, "current") !== before, { everyMs: 1 });
  await kill(epochd);
  await back;
  await startsAnew(here, epochd.baseId, ["1.40.0", "1.39.3"], "rollback");
});
