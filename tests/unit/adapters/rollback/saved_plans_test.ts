import assert from "node:assert/strict";
import { hasSavedContent } from "../../../../lib/adapters/rollback/saved_plans.ts";
import { sha256 } from "../../../../lib/base/content.ts";
import { encodeFlags, toInputs } from "../../../../lib/core/model/inputs.ts";
import { refusal } from "../../../../lib/core/model/refusal.ts";
import { tempDir } from "../../../support/tempdir.ts";
import { createSupervisor, installBinary, installFiles } from "./supervisor_fixture.ts";

const ROLLBACK = { kind: "rollback", refusal: refusal("probation_failed", "epoch 1 died") } as const;

Deno.test("the next supervisor gets the last good plan without hashing an unchanged binary", async () => {
  await using dir = tempDir();
  installFiles(dir);
  const plan = await (await createSupervisor(dir)).serve();
  const { load, contents: { digests } } = await createSupervisor(dir);
  assert.deepEqual([(await load()).lastGood, digests.hashedCount], [toInputs(plan), 0]);
  digests.close();
});

Deno.test("the first good plan is saved even if the supervisor exits while it hashes the binary", async () => {
  await using dir = tempDir();
  installFiles(dir);
  const { plans, readPlan, contents: { digests } } = await createSupervisor(dir);
  const plan = await readPlan();
  digests.toSha256 = () => Promise.reject(new Error("exited"));
  await assert.rejects(plans.saveLastGood(plan));
  const next = await createSupervisor(dir);
  assert.deepEqual((await next.load()).lastGood, toInputs(plan));
  for (const one of [digests, next.contents.digests]) one.close();
});

Deno.test("the last good plan has the copy of a replaced binary, or without a copy the installed one", async () => {
  await using dir = tempDir();
  installFiles(dir);
  await (await createSupervisor(dir)).serve();
  installBinary(dir, "two");
  for (const [settings, text] of [[{}, "one"], [{ binaryDir: undefined }, "two"]] as const) {
    const { load, contents } = await createSupervisor(dir, settings);
    assert.equal(await contents.digests.toSha256((await load()).lastGood!.binary), sha256(text));
  }
});

Deno.test("slots share the override of the bootstrap, but not those of the binary and the flags", async () => {
  await using dir = tempDir();
  installFiles(dir);
  const a = await createSupervisor(dir, { slot: "a" });
  const good = await a.serve();
  installBinary(dir, "bad");
  const bootstrap = { ...ROLLBACK, accepted: sha256("bad"), use: good.bootstrap };
  const flags = { ...ROLLBACK, accepted: encodeFlags({ ...a.config, drainTimeMs: 1 }), use: good.flags };
  const binary = { ...ROLLBACK, accepted: (await a.readPlan()).binary, use: good.binary };
  await a.plans.saveOverrides({ bootstrap, binary, flags });
  const b = await createSupervisor(dir, { slot: "b" });
  const { overrides } = await b.load();
  assert.deepEqual(overrides, { bootstrap, binary: undefined, flags: undefined });
  await b.plans.saveOverrides(overrides);
  const next = await createSupervisor(dir, { slot: "a" });
  assert.deepEqual((await next.load()).overrides, {
    bootstrap,
    binary: { ...ROLLBACK, accepted: (await next.readPlan()).binary, use: sha256("one") },
    flags,
  });
});

Deno.test("a gated start tries the node's bootstrap twice, then the fleet's twice, then the file", async () => {
  await using dir = tempDir();
  installFiles(dir);
  await (await createSupervisor(dir)).serve();
  dir.write("envoy.yaml", "file");
  const gate = { gateApproved: dir.at("approved"), gateBootstrap: dir.write("fleet.yaml", "fleet") };
  const start = async () => {
    const { load, plans, contents } = await createSupervisor(dir, gate);
    const { approvedBootstrap } = await load();
    contents.digests.close();
    return { plans, text: ["good", "fleet", "file"].find((text) => sha256(text) === approvedBootstrap) };
  };
  const texts = [];
  for (let count = 0; count < 6; count++) texts.push((await start()).text);
  assert.deepEqual(texts, ["good", "good", "fleet", "fleet", "file", "good"]);
  await (await start()).plans.onTransientFailure();
  const live = await start();
  assert.equal(live.text, "good", "a busy port does not count");
  await live.plans.onEpochLive(sha256("good"));
  assert.deepEqual([(await start()).text, (await start()).text], ["good", "good"]);
});

Deno.test("a gated start without an approved bootstrap runs the file, and logs why", async () => {
  await using dir = tempDir();
  installFiles(dir);
  const gate = { gateApproved: dir.at("approved"), gateBootstrap: dir.at("fleet.yaml") };
  const { load, logged, contents } = await createSupervisor(dir, gate);
  assert.equal((await load()).approvedBootstrap, sha256("good"));
  assert.match(JSON.stringify(logged), /started_unapproved.*fleet\.yaml: no such file/i);
  contents.digests.close();
});

Deno.test("saved content replaces a missing file only at the same path, and a binary only with binary_dir", async () => {
  await using dir = tempDir();
  installFiles(dir);
  const { serve, journal, config } = await createSupervisor(dir);
  await serve();
  const saved = await journal.read();
  const check = (change: Partial<typeof config>) =>
    (["bootstrap", "binary"] as const).filter((name) => hasSavedContent(saved, name, { ...config, ...change }));
  assert.deepEqual(check({}), ["bootstrap", "binary"]);
  assert.deepEqual(check({ envoyConfig: "/typo.yaml", envoyPath: "/typo" }), []);
  assert.deepEqual(check({ binaryDir: undefined }), ["bootstrap"]);
});
