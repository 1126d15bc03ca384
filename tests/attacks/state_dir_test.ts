/**
 * Attacks on the state directory, which holds files that Envoy loads. Tests with another user need root.
 *
 * @module
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { lchownSync } from "node:fs";
import { within } from "../support/until.ts";
import { startWithEnvoyCommandLine } from "../support/envoy/as_envoy.ts";
import { envoyPath } from "../support/envoy/envoys.ts";
import { runEpochd } from "../support/epochd.ts";
import { OTHER_UID } from "../support/system/other_user.ts";
import { type TempDir, tempDir } from "../support/tempdir.ts";
import { createFixture, waitForHandoff } from "../integration/fixture.ts";

Deno.test("root refuses a state directory that is, or is inside, another user's directory", {
  ignore: Deno.uid() !== 0,
}, async () => {
  await using dir = tempDir();
  Deno.chmodSync(dir.path, 0o755);
  const theirs = dir.at("theirs");
  Deno.mkdirSync(theirs, { mode: 0o755 });
  Deno.chownSync(theirs, OTHER_UID, OTHER_UID);
  for (const stateDir of [theirs, `${theirs}/state`]) {
    const { code, stderr } = await runEpochd([
      ...["run", "--envoy-path", envoyPath(), "--envoy-config", dir.write("envoy.yaml", "{}")],
      ...["--state-dir", stateDir, "--api-socket", dir.at("api.sock"), "--base-id", "auto"],
    ]);
    assert.equal(code, 2);
    assert.match(stderr, new RegExp(`use state directory ${stateDir}: .*belongs to uid ${OTHER_UID}`));
  }
  assert.deepEqual([...Deno.readDirSync(theirs)], []);
});

/** Creates another user's symlink in a world-writable sticky directory, pointing to a private directory of root. */
function createOtherUsersSymlink(dir: TempDir): { readonly link: string; readonly target: string } {
  const [link, target] = [dir.at("link"), dir.at("target")];
  Deno.chmodSync(dir.path, 0o1777);
  Deno.mkdirSync(target, { mode: 0o700 });
  Deno.symlinkSync(target, link);
  lchownSync(link, OTHER_UID, OTHER_UID);
  return { link, target };
}

Deno.test("another user's symbolic link is refused in the path of the state directory, the API socket and the log", {
  ignore: Deno.uid() !== 0,
}, async () => {
  await using dir = tempDir();
  const { link, target } = createOtherUsersSymlink(dir);
  Deno.mkdirSync(`${target}/logs`);
  Deno.symlinkSync(link, dir.at("own-link"));
  for (
    const flags of [
      { "--state-dir": link },
      { "--state-dir": dir.at("own-link") },
      { "--api-socket": `${link}/api.sock` },
      { "--log-file": `${link}/logs/epochd.log` },
    ]
  ) {
    const all = { "--state-dir": dir.at("state"), "--api-socket": dir.at("run/api.sock"), ...flags };
    const { code, stderr } = await runEpochd([
      ...["run", "--envoy-path", envoyPath(), "--envoy-config", dir.write("envoy.yaml", "{}"), "--base-id", "auto"],
      ...Object.entries(all).flat() as string[],
    ]);
    assert.equal(code, 2, stderr);
    assert.match(stderr, new RegExp(`${link} belongs to uid ${OTHER_UID}`));
  }
  assert.deepEqual(Array.from(Deno.readDirSync(target), ({ name }) => name), ["logs"]);
  assert.deepEqual([...Deno.readDirSync(`${target}/logs`)], []);
});

Deno.test("the drop-in writes nothing through another user's link", { ignore: Deno.uid() !== 0 }, async () => {
  await using dir = tempDir();
  const { link, target } = createOtherUsersSymlink(dir);
  const modifiedAt = new Date(0);
  Deno.utimeSync(target, modifiedAt, modifiedAt);
  await using dropIn = startWithEnvoyCommandLine({
    program: "epochd",
    args: ["--config-yaml", "{}", "--use-dynamic-base-id", "--base-id-path", `${target}/id`],
    environment: { EPOCHD_STATE_DIR: link },
  });
  assert.equal((await within("the drop-in's exit", dropIn.exit)).code, 1);
  assert.match(dropIn.log.lines.join("\n"), new RegExp(`${link} belongs to uid ${OTHER_UID}`));
  assert.deepEqual(Deno.statSync(target).mtime, modifiedAt);
});

Deno.test("FIFOs in place of the state files hold up neither a start nor a handoff", async () => {
  await using fixture = createFixture();
  const stateDir = fixture.directory.at("run/state");
  Deno.mkdirSync(stateDir, { recursive: true, mode: 0o700 });
  const names = [
    ...["owner.json", "epoch", "epoch.lock", "handoff.lock", "takeover.lock"],
    ...["journal.v2.json", "journal.lock"],
  ];
  execFileSync("mkfifo", names, { cwd: stateDir });
  const approved = fixture.directory.write("approved", "*");
  const epochd = await fixture.start({ extraArguments: ["--cross-pod", "--gate-approved", approved] });
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 1, "done");
  assert.match(String((await epochd.waitForEvent("journal_failed")).problem), /is not a regular file/);
  assert.equal((await epochd.command("history")).code, 0);
  assert.equal(JSON.parse(Deno.readTextFileSync(`${stateDir}/owner.json`)).epoch, 1);
});
