import { deepStrictEqual, match, strictEqual } from "node:assert/strict";
import { sha256 } from "../../../../lib/base/content.ts";
import { Snapshots } from "../../../../lib/adapters/bootstrap/snapshots.ts";
import { type TempDir, tempDir } from "../../../support/tempdir.ts";

const encodeUtf8 = (text: string) => new TextEncoder().encode(text);
const listSnapshots = (dir: TempDir) => [...Deno.readDirSync(dir.at("bootstrap"))].map(({ name }) => name).sort();

async function saveBootstrapSnapshot(
  snapshots: Snapshots,
  text: string,
  original = "/etc/envoy/envoy.yaml",
): Promise<string> {
  const taken = await snapshots.save({ digest: sha256(text), path: original, bytes: encodeUtf8(text) });
  if (taken.kind === "failed") throw new Error(taken.problem);
  return taken.path;
}

Deno.test("a bootstrap snapshot is named by its digest and readable only by its owner", async () => {
  await using dir = tempDir();
  const path = await saveBootstrapSnapshot(new Snapshots(dir.path), "admin: {}");
  strictEqual(path, dir.at("bootstrap", `${sha256("admin: {}")}.yaml`));
  strictEqual(Deno.readTextFileSync(path), "admin: {}");
  strictEqual((Deno.statSync(path).mode ?? 0) & 0o777, 0o600);
  strictEqual((Deno.statSync(dir.at("bootstrap")).mode ?? 0) & 0o777, 0o700);
  deepStrictEqual(listSnapshots(dir), [`${sha256("admin: {}")}.yaml`]);
});

Deno.test("a snapshot keeps the original file extension, from which Envoy infers the format", async () => {
  await using dir = tempDir();
  const snapshots = new Snapshots(dir.path);
  match(await saveBootstrapSnapshot(snapshots, "a", "/x/envoy.json"), /[0-9a-f]{64}\.json$/);
  match(await saveBootstrapSnapshot(snapshots, "b", "/x/envoy.pb_text"), /[0-9a-f]{64}\.pb_text$/);
  match(await saveBootstrapSnapshot(snapshots, "c", "/x.y/envoy"), /[0-9a-f]{64}$/);
});

Deno.test("an existing snapshot is rewritten only if it is damaged", async () => {
  await using dir = tempDir();
  const snapshots = new Snapshots(dir.path);
  const path = await saveBootstrapSnapshot(snapshots, "content");
  const inode = Deno.statSync(path).ino;
  strictEqual(await saveBootstrapSnapshot(snapshots, "content"), path);
  strictEqual(Deno.statSync(path).ino, inode);
  for (const damage of ["con", "CONTENT", ""]) {
    Deno.writeTextFileSync(path, damage);
    await saveBootstrapSnapshot(snapshots, "content");
    strictEqual(Deno.readTextFileSync(path), "content");
  }
});

Deno.test("concurrent snapshots of the same content share one file", async () => {
  await using dir = tempDir();
  const snapshots = new Snapshots(dir.path);
  const [one, two] = await Promise.all([
    saveBootstrapSnapshot(snapshots, "content"),
    saveBootstrapSnapshot(snapshots, "content"),
  ]);
  strictEqual(one, two);
  deepStrictEqual(listSnapshots(dir).length, 1);
});

Deno.test("pruning keeps the snapshots that may be needed again and those being written", async () => {
  await using dir = tempDir();
  const snapshots = new Snapshots(dir.path);
  await snapshots.prune([]);
  for (const text of "abcdef") await saveBootstrapSnapshot(snapshots, text);
  dir.write("bootstrap/x.yaml.1.tmp", "half");
  dir.write("bootstrap/y.yaml.1.tmp", "left by a crash");
  Deno.utimeSync(dir.at("bootstrap/y.yaml.1.tmp"), 1000, 1000);
  await snapshots.prune([sha256("b"), sha256("unknown")]);
  const kept = [..."bdef"].map((text) => `${sha256(text)}.yaml`);
  deepStrictEqual(listSnapshots(dir), [...kept, "x.yaml.1.tmp"].sort());
});

Deno.test("a snapshot taken during pruning is not removed", async () => {
  await using dir = tempDir();
  const snapshots = new Snapshots(dir.path);
  for (let round = 0; round < 50; round++) {
    const back = await saveBootstrapSnapshot(snapshots, "back");
    for (const text of "xyz") await saveBootstrapSnapshot(snapshots, text);
    // The snapshot "back" is not in the list to keep, and is taken again while the pruning runs.
    const [, path] = await Promise.all([snapshots.prune([]), saveBootstrapSnapshot(snapshots, "back")]);
    strictEqual(path, back);
    strictEqual(Deno.readTextFileSync(path), "back");
  }
});

Deno.test("a snapshot that cannot be written returns the reason", async () => {
  await using dir = tempDir();
  dir.write("bootstrap", "a file in the way");
  const taken = await new Snapshots(dir.path).save({ digest: sha256("a"), path: "a.yaml", bytes: encodeUtf8("a") });
  strictEqual(taken.kind, "failed");
  if (taken.kind === "failed") {
    match(taken.problem, /^write the bootstrap snapshot .*\.yaml: (file exists|not a directory)$/);
  }
});

Deno.test("in a shared directory, pruning keeps snapshots that another supervisor has just taken or restored", async () => {
  await using dir = tempDir();
  const [serving, standby] = [new Snapshots(dir.path, { isShared: true }), new Snapshots(dir.path, { isShared: true })];
  for (const text of ["old", "again"]) Deno.utimeSync(await saveBootstrapSnapshot(standby, text), 1000, 1000);
  const restored = await saveBootstrapSnapshot(standby, "restored");
  Deno.utimeSync(restored, 1000, 1000);
  standby.rewriteIfMissingOrModified(restored);
  for (const text of ["new", "again"]) await saveBootstrapSnapshot(standby, text);
  await serving.prune([]);
  deepStrictEqual(listSnapshots(dir), ["new", "again", "restored"].map((text) => `${sha256(text)}.yaml`).sort());
});
