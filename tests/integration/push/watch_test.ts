/**
 * Tests how a pushed binary and the binary store combine with changes that other tools make.
 *
 * @module
 */
import assert from "node:assert/strict";
import { serverInfo } from "../../support/envoy/admin.ts";
import { envoyPath } from "../../support/envoy/envoys.ts";
import { createSigner } from "../../support/minisign.ts";
import { hashEnvoy, startWithBinaryStore } from "./helpers.ts";
import { assertNoFailures, createFixture, findEvents, installByRename, waitForHandoff } from "../fixture.ts";

const SHORT_DRAIN = { drainTimeMs: 1_000, parentShutdownTimeMs: 2_000 };

Deno.test("with --watch-binary, a new installed binary replaces a pushed one", async () => {
  await using fixture = createFixture();
  const envoy = fixture.directory.at("envoy");
  installByRename(envoyPath("1.38.3"), envoy);
  const options = { ...SHORT_DRAIN, envoyPath: envoy, extraArguments: ["--watch-binary"] };
  const epochd = await startWithBinaryStore(fixture, options);
  assert.equal((await epochd.command("push", envoyPath("1.40.2"), "--wait=drained")).code, 0);
  installByRename(envoyPath("1.39.3"), envoy);
  await waitForHandoff(epochd, 2);
  assert.equal((await serverInfo(fixture.admin)).version, "1.39.3");
});

Deno.test("a stored binary with a wrong digest, unsafe permissions or no signature does not run", async () => {
  await using fixture = createFixture();
  const mine = createSigner();
  const epochd = await startWithBinaryStore(fixture, {
    ...SHORT_DRAIN,
    envoyPath: envoyPath("1.38.3"),
    extraArguments: ["--binary-public-key", mine.publicKey],
  });
  const traffic = fixture.startTraffic({ requestsPerSecond: 200 });
  const digest = hashEnvoy("1.39.3");
  const assertRollbackRefused = async (refusal: RegExp) => {
    const { code, stdout, stderr } = await epochd.command("rollback", "--to", digest, "--json");
    assert.equal(code, 1);
    assert.match(stdout + stderr, refusal);
  };
  Deno.mkdirSync(fixture.directory.at("slots/envoy", digest), { mode: 0o755 });
  const path = fixture.directory.at("slots/envoy", digest, "envoy");
  Deno.copyFileSync(envoyPath("1.40.2"), path);
  await assertRollbackRefused(/digest_differs/);
  Deno.copyFileSync(envoyPath("1.39.3"), path);
  await assertRollbackRefused(/signature_missing/);
  Deno.chmodSync(path, 0o777);
  Deno.writeTextFileSync(`${path}.minisig`, mine.sign(Deno.readFileSync(path)));
  // A file that others may write to does not count as stored.
  await assertRollbackRefused(/stored_binary_unknown/);
  assert.equal(findEvents(epochd, "epoch_spawned").length, 1);
  Deno.chmodSync(path, 0o755);
  const { code, stderr } = await epochd.command("rollback", "--to", digest);
  assert.equal(code, 0, stderr);
  assert.equal((await serverInfo(fixture.admin)).version, "1.39.3");
  assertNoFailures(await traffic.stop());
});
