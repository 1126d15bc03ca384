/**
 * Tests the cases in which `epochd upgrade` is refused: each has a named reason and changes nothing.
 *
 * @module
 */
import assert from "node:assert/strict";
import { installByRename } from "../integration/fixture.ts";
import { serverInfo } from "../support/envoy/admin.ts";
import { envoyPath } from "../support/envoy/envoys.ts";
import { until } from "../support/until.ts";
import { signaturePath } from "../../lib/install/executable_upgrade.ts";
import { createSigner } from "../support/minisign.ts";
import { createUpgradeFixture, fetchStatus, INSTALLED, OTHER_VERSION } from "./upgrade_fixture.ts";

Deno.test("an upgrade is refused as busy while a pushed Envoy binary is on probation", async () => {
  await using fixture = await createUpgradeFixture();
  const slots = fixture.directory.at("slots");
  const epochd = await fixture.start({
    envoyPath: envoyPath("1.39.3"),
    extraArguments: ["--cross-pod", "--binary-dir", slots, "--probation", "20s"],
  });
  const pushed = await epochd.command("push", envoyPath("1.40.2"), "--wait=live");
  assert.equal(pushed.code, 0, pushed.stderr);
  const refused = await fixture.upgrade(fixture.other);
  assert.equal(refused.code, 1);
  assert.match(refused.stderr, /refused \(busy\): service envoy has a binary on probation/);
  const upgraded = await until("the probation has ended", async () => {
    const result = await fixture.upgrade(fixture.other);
    return result.code === 0 && result;
  }, { everyMs: 500 });
  assert.match(upgraded.stdout, /done/);
  assert.match(JSON.stringify(await epochd.status()), /"version":"1\.40\.2"/);
  await fixture.stop();
});

Deno.test("an upgrade keeps a rollback of the Envoy binary", async () => {
  await using fixture = await createUpgradeFixture();
  const envoy = fixture.directory.at("envoy");
  installByRename(envoyPath("1.39.3"), envoy);
  const extraArguments = ["--cross-pod", "--binary-dir", fixture.directory.at("slots")];
  const epochd = await fixture.start({ envoyPath: envoy, extraArguments });
  installByRename(envoyPath("1.40.2"), envoy);
  for (const command of [["restart", "--force"], ["rollback"]]) {
    const { code, stderr } = await epochd.command(...command, "--wait=drained");
    assert.equal(code, 0, stderr);
  }
  const { code, stderr } = await fixture.upgrade(fixture.other);
  assert.equal(code, 0, stderr);
  assert.equal((await serverInfo({ port: fixture.adminPort })).version, "1.39.3");
  await fixture.stop();
});

Deno.test("an unusable upgrade target is refused with a specific reason and nothing changes", async () => {
  await using fixture = await createUpgradeFixture();
  const epochd = await fixture.start({ extraArguments: [] });
  const expectRefusal = async (to: string) => {
    const { code, stderr } = await fixture.upgrade(to);
    assert.equal(code, 1, stderr);
    return stderr.trim();
  };
  assert.match(
    await expectRefusal(fixture.other),
    /^error: refused \(not_cross_pod\): service envoy runs without cross_pod/,
  );
  assert.match(
    await expectRefusal(fixture.directory.at("nowhere")),
    /\(executable_missing\): .*nowhere does not exist$/,
  );
  assert.match(await expectRefusal(fixture.directory.path), /\(executable_wrong\): .* is not a regular file$/);
  const script = fixture.directory.write("script", "#!/bin/sh\necho epochd 9.9.9 '(deno 2)'\n");
  assert.match(await expectRefusal(script), /\(executable_not_executable\): .* cannot be executed by uid \d+/);
  Deno.chmodSync(script, 0o755);
  assert.match(await expectRefusal(script), /\(executable_wrong\): .*: a script, not an executable$/);
  assert.match(
    await expectRefusal(envoyPath()),
    /\(executable_wrong\): .* --version printed ".*", expected `epochd VERSION/,
  );
  assert.match(await expectRefusal("/bin/false"), /\(executable_fails\): \/bin\/false --version exited with 1/);
  const cut = fixture.directory.at("cut");
  Deno.writeFileSync(cut, Deno.readFileSync(fixture.other).subarray(0, 1_000_000), { mode: 0o755 });
  assert.match(await expectRefusal(cut), /\(executable_wrong\): .* is truncated: 1000000 bytes, expected \d+ or more$/);
  assert.equal((await fixture.upgrade("")).code, 2);
  assert.deepEqual([...Deno.readDirSync(fixture.directory.at("bin"))].map(({ name }) => name).sort(), INSTALLED);
  assert.deepEqual(fixture.findSupervisors(), [epochd.pid]);
});

Deno.test("an upgrade is refused if the new epochd would use the relay of another version", async () => {
  await using fixture = await createUpgradeFixture();
  const epochd = await fixture.start({ extraArguments: ["--cross-pod"] });
  const relay = fixture.directory.at("bin/epochd-relay");
  const other = fixture.directory.at("other-relay");
  Deno.writeFileSync(other, new Uint8Array([...Deno.readFileSync(relay), 0]), { mode: 0o755 });
  Deno.renameSync(other, relay);
  for (const [to, ...flags] of [[fixture.other], [fixture.other, "--dry-run"], [fixture.installed]] as const) {
    const { code, stderr } = await fixture.upgrade(to, ...flags);
    assert.equal(code, 1);
    assert.match(stderr, /epochd-relay is from another version .*epochd install/);
  }
  assert.deepEqual(fixture.findSupervisors(), [epochd.pid]);
  await fixture.stop();
});

Deno.test("--upgrade-public-key accepts only binaries signed by that key, including the previous binary", async () => {
  await using fixture = await createUpgradeFixture();
  const [key, stranger] = [createSigner(), createSigner()];
  const signFile = (path: string, by = key) =>
    Deno.writeTextFileSync(signaturePath(path), by.sign(Deno.readFileSync(path)));
  signFile(fixture.installed);
  const epochd = await fixture.start({ extraArguments: ["--cross-pod", "--upgrade-public-key", key.publicKey] });
  const missing = await fixture.upgrade(fixture.other);
  assert.match(
    missing.stderr,
    /refused \(signature_missing\): .*epochd\.minisig does not exist, but upgrade\.public_keys requires/,
  );
  signFile(fixture.other, stranger);
  const foreign = await fixture.upgrade(fixture.other);
  assert.match(
    foreign.stderr,
    /refused \(signature_invalid\): .*epochd\.minisig was made with key [0-9A-F]{16}, expected one of/,
  );
  Deno.copyFileSync(signaturePath(fixture.installed), signaturePath(fixture.other));
  const another = await fixture.upgrade(fixture.other);
  assert.match(another.stderr, /refused \(signature_invalid\): .*epochd\.minisig does not match the content/);
  assert.deepEqual([missing.code, foreign.code, another.code], [1, 1, 1]);

  const before = (await fetchStatus(epochd)).version;
  signFile(fixture.other);
  for (const [to, version] of [[fixture.other, OTHER_VERSION], [fixture.previous, before]] as const) {
    const { code, stderr } = await fixture.upgrade(to);
    assert.equal(code, 0, stderr);
    assert.equal((await fetchStatus(epochd)).version, version);
  }
  await fixture.stop();
});

for (
  const [description, options, expected] of [
    [
      "in a pod",
      { environment: { KUBERNETES_SERVICE_HOST: "10.0.0.1" } },
      /would_restart_container.*roll out an image/,
    ],
    [
      "with --when-superseded wait",
      { extraArguments: ["--cross-pod", "--when-superseded", "wait"] },
      /stays_when_superseded/,
    ],
  ] as const
) {
  Deno.test(`a supervisor ${description} refuses to upgrade and explains why`, async () => {
    await using fixture = await createUpgradeFixture();
    const epochd = await fixture.start(options);
    const { code, stderr } = await fixture.upgrade(fixture.other);
    assert.equal(code, 1);
    assert.match(stderr, expected);
    assert.deepEqual(fixture.findSupervisors(), [epochd.pid]);
  });
}

Deno.test("a systemd service without NOTIFY_SOCKET refuses to upgrade, because its exit would stop the unit", async () => {
  await using fixture = await createUpgradeFixture();
  await fixture.start({ program: ["sh", "-c", 'SYSTEMD_EXEC_PID=$$ exec "$0" "$@"', fixture.installed] });
  const { code, stderr } = await fixture.upgrade(fixture.other);
  assert.equal(code, 1);
  assert.match(stderr, /notify_socket_missing.*set Type=notify/);
});

Deno.test("an invalid bootstrap aborts the upgrade before a new supervisor starts", async () => {
  await using fixture = await createUpgradeFixture();
  const epochd = await fixture.start({ extraArguments: ["--cross-pod", "--no-watch-config"] });
  Deno.writeTextFileSync(fixture.bootstrapPath, "nonsense: [");
  const { code, stderr } = await fixture.upgrade(fixture.other);
  assert.equal(code, 1);
  assert.match(stderr, /refused \(preflight_refused\): .*\(bootstrap_invalid\).*service envoy would not start/);
  assert.deepEqual(fixture.findSupervisors(), [epochd.pid]);
});

Deno.test({
  name: "a full disk aborts the upgrade and leaves no files behind (needs root)",
  ignore: Deno.uid() !== 0,
  async fn() {
    await using fixture = await createUpgradeFixture();
    const epochd = await fixture.start();
    // The tmpfs disappears with the mount namespace. The command reaches the supervisor outside it by its socket.
    const script = [
      'dir=$(dirname "$1")',
      'cp "$dir/epochd-relay" "$3"',
      'mount -t tmpfs -o size=$(($(stat -c %s "$2") + 8000000)) small "$dir"',
      'cp "$2" "$3/libgcc_s.so.1" "$3/epochd-relay" "$dir"',
      '"$1" upgrade --to "$2" --api-socket "$4"',
      'echo "code $?"',
      'ls -A "$dir"',
    ].join("\n");
    const { stdout, stderr } = await new Deno.Command("unshare", {
      args: [
        "--mount",
        "sh",
        "-c",
        script,
        "sh",
        fixture.installed,
        fixture.other,
        fixture.directory.at("new"),
        epochd.apiSocket,
      ],
    }).output();
    const decoder = new TextDecoder();
    assert.match(decoder.decode(stderr), /refused \(install_failed\): cannot copy .*: no space left on device/);
    assert.match(decoder.decode(stdout), /\ncode 1\nepochd\nepochd-relay\nlibgcc_s\.so\.1\n$/);
    assert.deepEqual(fixture.findSupervisors(), [epochd.pid]);
  },
});

Deno.test("an upgrade is refused as busy while a change can be rolled back automatically", async () => {
  await using fixture = await createUpgradeFixture();
  const epochd = await fixture.start({
    extraArguments: ["--cross-pod", "--rollback-on", "crash", "--probation", "10m"],
  });
  assert.equal((await epochd.command("restart")).code, 0);
  assert.equal((await fixture.upgrade(fixture.other, "--dry-run")).code, 0, "a restart without an edit is no change");
  Deno.writeTextFileSync(fixture.bootstrapPath, "# edited\n", { append: true });
  assert.equal((await epochd.command("restart")).code, 0);
  const refused = await fixture.upgrade(fixture.other);
  assert.match(refused.stderr, /refused \(busy\): service envoy has a change on probation/);
});
