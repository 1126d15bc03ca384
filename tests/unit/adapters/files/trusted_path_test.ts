import { match, strictEqual } from "node:assert/strict";
import { prepareStateDir } from "../../../../lib/adapters/files/state_dir.ts";
import {
  findLogPathOwnerProblem,
  findUntrustedComponent,
  findUntrustedParent,
} from "../../../../lib/adapters/files/trusted_path.ts";
import { tempDir } from "../../../support/tempdir.ts";

const trust = { uid: Deno.uid(), inPod: false };
/** Trust settings for a user other than the one that runs the test. Every user also trusts root. */
const otherUser = { uid: 12_345, inPod: false };
const isRoot = Deno.uid() === 0;

function makeDirectory(path: string, mode: number, uid?: number): string {
  Deno.mkdirSync(path);
  Deno.chmodSync(path, mode);
  if (uid !== undefined) Deno.chownSync(path, uid, uid);
  return path;
}

Deno.test("a path is untrusted if others can write to an ancestor that has no sticky bit", async () => {
  await using dir = tempDir();
  strictEqual(findUntrustedComponent(dir.path, trust), undefined);
  makeDirectory(dir.at("open"), 0o777);
  makeDirectory(dir.at("open/own"), 0o700);
  match(findUntrustedComponent(dir.at("open/own"), trust) ?? "", /\/open has mode 0777, others may write to it/);
  Deno.chmodSync(dir.at("open"), 0o1777);
  strictEqual(findUntrustedComponent(dir.at("open/own"), trust), undefined);
  match(findUntrustedComponent(dir.at("open"), trust) ?? "", /has mode 1777/);
});

Deno.test("the path trust check follows symlinks and accepts a missing path", async () => {
  await using dir = tempDir();
  makeDirectory(dir.at("open"), 0o777);
  makeDirectory(dir.at("open/own"), 0o700);
  Deno.symlinkSync(dir.at("open/own"), dir.at("link"));
  match(findUntrustedComponent(dir.at("link"), trust) ?? "", /\/open has mode 0777/);
  match(findUntrustedComponent(dir.at("link"), trust, "refused") ?? "", /is a symbolic link/);
  match(findUntrustedParent(dir.at("link/state"), trust) ?? "", /\/open has mode 0777/);
  strictEqual(findUntrustedComponent(dir.at("absent/state"), trust), undefined);
});

Deno.test(
  "a path below another user's directory is untrusted, and the error names the owner",
  { ignore: !isRoot },
  async () => {
    await using dir = tempDir();
    makeDirectory(dir.at("theirs"), 0o755, 65_534);
    makeDirectory(dir.at("theirs/own"), 0o700, 0);
    match(
      findUntrustedComponent(dir.at("theirs/own"), otherUser) ?? "",
      /\/theirs belongs to uid 65534: expected root or epochd's uid 12345/,
    );
  },
);

Deno.test("root does not follow another user's symlink or write into their directory", {
  ignore: !isRoot,
}, async () => {
  await using dir = tempDir();
  const log = dir.write("epochd.log", "");
  // logrotate may create the log file with another owner.
  Deno.chownSync(log, 65_534, 65_534);
  strictEqual(findLogPathOwnerProblem(log, trust), undefined);
  strictEqual(findLogPathOwnerProblem(dir.at("absent"), trust), undefined);
  Deno.symlinkSync("/etc/crontab", dir.at("own"));
  strictEqual(findLogPathOwnerProblem(dir.at("own"), trust), undefined);
  await new Deno.Command("chown", { args: ["-h", "65534", dir.at("own")] }).output();
  match(findLogPathOwnerProblem(dir.at("own"), trust) ?? "", /\/own belongs to uid 65534/);
  makeDirectory(dir.at("theirs"), 0o755, 65_534);
  match(findLogPathOwnerProblem(dir.at("theirs/epochd.log"), trust) ?? "", /\/theirs belongs to uid 65534/);
});

Deno.test("root rejects a state directory in or below another user's directory and creates nothing there", {
  ignore: !isRoot,
}, async () => {
  await using dir = tempDir();
  const theirs = makeDirectory(dir.at("theirs"), 0o755, 65_534);
  strictEqual(
    await prepareStateDir(theirs, trust),
    `cannot use state directory ${theirs}: belongs to uid 65534, epochd runs as uid 0`,
  );
  match(await prepareStateDir(`${theirs}/state`, trust) ?? "", /theirs belongs to uid 65534/);
  strictEqual([...Deno.readDirSync(theirs)].length, 0);
});

Deno.test("in a pod, a state directory that fsGroup made group-writable is reset to 0700", async () => {
  await using dir = tempDir();
  const pod = { ...trust, inPod: true };
  const state = makeDirectory(dir.at("state"), 0o2770);
  strictEqual(await prepareStateDir(state, pod), undefined);
  strictEqual((Deno.statSync(state).mode ?? 0) & 0o777, 0o700);
  Deno.chmodSync(state, 0o777);
  match(await prepareStateDir(state, pod) ?? "", /expected 0700, or a directory below it such as .*\/state\/state$/);
  Deno.chmodSync(state, 0o2770);
  match(await prepareStateDir(state, trust) ?? "", /has mode 2770, others may write to it: expected 0700$/);
});

Deno.test("the path trust check resolves .. after symlinks, as the kernel does", async () => {
  await using dir = tempDir();
  makeDirectory(dir.at("open"), 0o777);
  makeDirectory(dir.at("open/own"), 0o700);
  makeDirectory(dir.at("state"), 0o700);
  Deno.symlinkSync("open/own", dir.at("inner"));
  Deno.symlinkSync("inner/../state", dir.at("link"));
  match(findUntrustedComponent(dir.at("link"), trust) ?? "", /\/open has mode 0777/);
});
