import { match, strictEqual } from "node:assert/strict";
import { prepareStateDir } from "../../../../lib/adapters/files/state_dir.ts";
import {
  findUntrustedComponent,
  findUntrustedLogPath,
  findUntrustedParent,
} from "../../../../lib/adapters/files/trusted_path.ts";
import { tempDir } from "../../../support/tempdir.ts";

const trust = { uid: Deno.uid(), inPod: false };
/** Another user than the one who runs the test; root is trusted by every user. */
const stranger = { uid: 12_345, inPod: false };
const isRoot = Deno.uid() === 0;

function directory(path: string, mode: number, uid?: number): string {
  Deno.mkdirSync(path);
  Deno.chmodSync(path, mode);
  if (uid !== undefined) Deno.chownSync(path, uid, uid);
  return path;
}

Deno.test("distrust: a directory in /tmp of this user's own is sound, one that others write to on the way is not", async () => {
  await using dir = tempDir();
  strictEqual(findUntrustedComponent(dir.path, trust), undefined);
  directory(dir.at("open"), 0o777);
  directory(dir.at("open/own"), 0o700);
  match(findUntrustedComponent(dir.at("open/own"), trust) ?? "", /\/open has mode 0777, others may write to it/);
  Deno.chmodSync(dir.at("open"), 0o1777);
  strictEqual(findUntrustedComponent(dir.at("open/own"), trust), undefined);
  match(findUntrustedComponent(dir.at("open"), trust) ?? "", /has mode 1777/);
});

Deno.test("distrust: a link is followed to where it leads, and what is missing can't be replaced", async () => {
  await using dir = tempDir();
  directory(dir.at("open"), 0o777);
  directory(dir.at("open/own"), 0o700);
  Deno.symlinkSync(dir.at("open/own"), dir.at("link"));
  match(findUntrustedComponent(dir.at("link"), trust) ?? "", /\/open has mode 0777/);
  match(findUntrustedComponent(dir.at("link"), trust, "refused") ?? "", /is a symbolic link/);
  match(findUntrustedParent(dir.at("link/state"), trust) ?? "", /\/open has mode 0777/);
  strictEqual(findUntrustedComponent(dir.at("absent/state"), trust), undefined);
});

Deno.test("distrust: another user's directory is named with its owner", { ignore: !isRoot }, async () => {
  await using dir = tempDir();
  directory(dir.at("theirs"), 0o755, 65_534);
  directory(dir.at("theirs/own"), 0o700, 0);
  match(
    findUntrustedComponent(dir.at("theirs/own"), stranger) ?? "",
    /\/theirs belongs to uid 65534: expected root or epochd's uid 12345/,
  );
});

Deno.test("foreignLink: root follows no link of another user, nor writes in a directory that is theirs", {
  ignore: !isRoot,
}, async () => {
  await using dir = tempDir();
  const log = dir.write("epochd.log", "");
  // As logrotate may create it.
  Deno.chownSync(log, 65_534, 65_534);
  strictEqual(findUntrustedLogPath(log, trust), undefined);
  strictEqual(findUntrustedLogPath(dir.at("absent"), trust), undefined);
  Deno.symlinkSync("/etc/crontab", dir.at("own"));
  strictEqual(findUntrustedLogPath(dir.at("own"), trust), undefined);
  await new Deno.Command("chown", { args: ["-h", "65534", dir.at("own")] }).output();
  match(findUntrustedLogPath(dir.at("own"), trust) ?? "", /\/own belongs to uid 65534/);
  directory(dir.at("theirs"), 0o755, 65_534);
  match(findUntrustedLogPath(dir.at("theirs/epochd.log"), trust) ?? "", /\/theirs belongs to uid 65534/);
});

Deno.test("prepareStateDir: root takes no directory of another user, nor one below it, and leaves nothing there", {
  ignore: !isRoot,
}, async () => {
  await using dir = tempDir();
  const theirs = directory(dir.at("theirs"), 0o755, 65_534);
  strictEqual(
    await prepareStateDir(theirs, trust),
    `cannot use state directory ${theirs}: belongs to uid 65534, epochd runs as uid 0`,
  );
  match(await prepareStateDir(`${theirs}/state`, trust) ?? "", /theirs belongs to uid 65534/);
  strictEqual([...Deno.readDirSync(theirs)].length, 0);
});

Deno.test("prepareStateDir: in a pod what fsGroup opened is closed again, and the message names a directory below a volume", async () => {
  await using dir = tempDir();
  const pod = { ...trust, inPod: true };
  const state = directory(dir.at("state"), 0o2770);
  strictEqual(await prepareStateDir(state, pod), undefined);
  strictEqual((Deno.statSync(state).mode ?? 0) & 0o777, 0o700);
  Deno.chmodSync(state, 0o777);
  match(await prepareStateDir(state, pod) ?? "", /expected 0700, or a directory below it such as .*\/state\/state$/);
  Deno.chmodSync(state, 0o2770);
  match(await prepareStateDir(state, trust) ?? "", /has mode 2770, others may write to it: expected 0700$/);
});

Deno.test("distrust resolves .. in a link's target after the links before it, as the kernel does", async () => {
  await using dir = tempDir();
  directory(dir.at("open"), 0o777);
  directory(dir.at("open/own"), 0o700);
  directory(dir.at("state"), 0o700);
  Deno.symlinkSync("open/own", dir.at("inner"));
  Deno.symlinkSync("inner/../state", dir.at("link"));
  match(findUntrustedComponent(dir.at("link"), trust) ?? "", /\/open has mode 0777/);
});
