/**
 * Tests `epochd install` on a real directory, with small text files in place of the executables.
 *
 * @module
 */
import assert from "node:assert/strict";
import { sha256 } from "../../../lib/base/content.ts";
import { install } from "../../../lib/install/install.ts";
import { formatManifest, type Manifest, manifestName, programFiles } from "../../../lib/install/manifest.ts";
import { type TempDir, tempDir } from "../../support/tempdir.ts";

const NAMES = [...programFiles, manifestName];

function writeFakeReleaseDirectory(directory: TempDir, release: string): string {
  const texts = programFiles.map((name): [string, string] => [name, `${name} of ${release}`]);
  for (const [name, text] of texts) directory.write(`${release}/${name}`, text);
  const manifest = Object.fromEntries(texts.map(([name, text]) => [name, sha256(text)])) as Manifest;
  directory.write(`${release}/${manifestName}`, formatManifest(manifest));
  return directory.at(release);
}

function summariseInstallation(installation: Awaited<ReturnType<typeof install>>): string {
  return installation.kind === "failed" ? installation.problem : installation.files.map(({ action }) => action).join();
}

const listFileNames = (path: string) => Array.from(Deno.readDirSync(path), ({ name }) => name).sort();
const readOctalMode = (path: string) => (Deno.statSync(path).mode! & 0o7777).toString(8);

Deno.test("install copies every file and sets its mode", async () => {
  await using directory = tempDir();
  const source = writeFakeReleaseDirectory(directory, "first");
  const target = directory.at("some/where");
  assert.equal(summariseInstallation(await install(source, target)), NAMES.map(() => "installed").join());
  assert.deepEqual(listFileNames(target), [...NAMES].sort());
  for (const name of NAMES) {
    assert.equal(Deno.readTextFileSync(`${target}/${name}`), Deno.readTextFileSync(`${source}/${name}`));
    assert.equal(readOctalMode(`${target}/${name}`), name.startsWith("epochd") ? "755" : "644");
  }
});

Deno.test("install sets file modes regardless of the umask", async () => {
  await using directory = tempDir();
  const source = writeFakeReleaseDirectory(directory, "first");
  const before = Deno.umask(0o077);
  await install(source, directory.at("to")).finally(() => Deno.umask(before));
  assert.equal(readOctalMode(directory.at("to/epochd")), "755");
});

Deno.test("installing the same version again leaves every file untouched", async () => {
  await using directory = tempDir();
  const source = writeFakeReleaseDirectory(directory, "first");
  const target = directory.at("to");
  await install(source, target);
  const before = NAMES.map((name) => Deno.statSync(`${target}/${name}`));
  assert.equal(summariseInstallation(await install(source, target)), NAMES.map(() => "current").join());
  const after = NAMES.map((name) => Deno.statSync(`${target}/${name}`));
  assert.deepEqual(after.map(({ ino, mtime }) => [ino, mtime]), before.map(({ ino, mtime }) => [ino, mtime]));
});

Deno.test("install replaces files by rename, so open file handles keep the old contents", async () => {
  await using directory = tempDir();
  const target = directory.at("to");
  await install(writeFakeReleaseDirectory(directory, "first"), target);
  using running = Deno.openSync(`${target}/epochd`);
  assert.equal(
    summariseInstallation(await install(writeFakeReleaseDirectory(directory, "second"), target)),
    NAMES.map(() => "replaced").join(),
  );
  const old = new Uint8Array(100);
  assert.equal(new TextDecoder().decode(old.subarray(0, running.readSync(old)!)), "epochd of first");
  assert.equal(Deno.readTextFileSync(`${target}/epochd`), "epochd of second");
});

Deno.test("install replaces only the files that are damaged or have the wrong mode", async () => {
  await using directory = tempDir();
  const source = writeFakeReleaseDirectory(directory, "first");
  const target = directory.at("to");
  await install(source, target);
  Deno.writeTextFileSync(`${target}/epochd-probe`, "cut");
  Deno.chmodSync(`${target}/epochd`, 0o644);
  const wanted = NAMES.map((name) => ["epochd-probe", "epochd"].includes(name) ? "replaced" : "current");
  assert.equal(summariseInstallation(await install(source, target)), wanted.join());
  assert.equal(readOctalMode(`${target}/epochd`), "755");
});

Deno.test("install replaces a symlink without writing to its target", async () => {
  await using directory = tempDir();
  const target = directory.at("to");
  const elsewhere = directory.write("elsewhere", "mine");
  Deno.mkdirSync(target);
  Deno.symlinkSync(elsewhere, `${target}/epochd`);
  await install(writeFakeReleaseDirectory(directory, "first"), target);
  assert.equal(Deno.readTextFileSync(elsewhere), "mine");
  assert.equal(Deno.lstatSync(`${target}/epochd`).isFile, true);
});

for (const name of programFiles) {
  Deno.test(`install fails and copies nothing if the source lacks ${name}`, async () => {
    await using directory = tempDir();
    const source = writeFakeReleaseDirectory(directory, "first");
    Deno.removeSync(`${source}/${name}`);
    const problem = summariseInstallation(await install(source, directory.at("to")));
    assert.equal(problem, `cannot read ${source}/${name}: it does not exist, expected it next to ${source}/SHA256SUMS`);
    assert.throws(() => Deno.statSync(directory.at("to")), Deno.errors.NotFound);
  });

  Deno.test(`install fails and copies nothing if the source's ${name} is truncated`, async () => {
    await using directory = tempDir();
    const source = writeFakeReleaseDirectory(directory, "second");
    const target = directory.at("to");
    await install(writeFakeReleaseDirectory(directory, "first"), target);
    Deno.truncateSync(`${source}/${name}`, 4);
    const problem = summariseInstallation(await install(source, target));
    assert.ok(problem.startsWith(`${source}/${name} is truncated or modified: 4 bytes with sha256 `), problem);
    assert.deepEqual(listFileNames(target), [...NAMES].sort());
    assert.equal(Deno.readTextFileSync(`${target}/epochd`), "epochd of first");
  });
}

Deno.test("install rejects a source whose SHA256SUMS is missing or invalid", async () => {
  await using directory = tempDir();
  const source = writeFakeReleaseDirectory(directory, "first");
  const list = `${source}/${manifestName}`;
  const manifestText = Deno.readTextFileSync(list);
  const cases: [text: string | undefined, problem: string][] = [
    [undefined, `cannot read ${list}: no such file or directory`],
    ["", `cannot read ${list}: it does not list libgcc_s.so.1`],
    [
      manifestText.split("\n").slice(0, programFiles.length - 1).join("\n"),
      `cannot read ${list}: it does not list epochd`,
    ],
    ["what\n", `cannot read ${list}: expected lines of sha256sum, found "what"`],
  ];
  for (const [text, problem] of cases) {
    if (text === undefined) Deno.removeSync(list);
    else Deno.writeTextFileSync(list, text);
    assert.equal(summariseInstallation(await install(source, directory.at("to"))), problem);
  }
});

Deno.test("install reports the path that it cannot write and leaves existing files alone", async () => {
  await using directory = tempDir();
  const source = writeFakeReleaseDirectory(directory, "first");
  const file = directory.write("file", "");
  assert.equal(
    summariseInstallation(await install(source, file)),
    `cannot install into ${file}: it is not a directory`,
  );
  assert.equal(
    summariseInstallation(await install(source, `${file}/below`)),
    `cannot create ${file}/below: not a directory`,
  );
  const target = directory.at("to");
  Deno.mkdirSync(`${target}/epochd-probe`, { recursive: true });
  assert.equal(
    summariseInstallation(await install(source, target)),
    `cannot install ${target}/epochd-probe: a directory exists at that path`,
  );
  assert.deepEqual(listFileNames(target), ["epochd-probe"]);
});

Deno.test("install removes only the temporary files of an interrupted installation", async () => {
  await using directory = tempDir();
  const target = directory.at("to");
  directory.write("to/epochd.epochd-install.tmp", "half");
  directory.write("to/notes.tmp", "someone's");
  await install(writeFakeReleaseDirectory(directory, "first"), target);
  assert.deepEqual(listFileNames(target), [...NAMES, "notes.tmp"].sort());
});

Deno.test("concurrent installations leave complete files from a single version", async () => {
  await using directory = tempDir();
  const target = directory.at("to");
  const sources = ["first", "second"].map((release) => writeFakeReleaseDirectory(directory, release));
  const installations = await Promise.all([...sources, ...sources].map((source) => install(source, target)));
  for (const installation of installations) {
    assert.equal(installation.kind, "installed", summariseInstallation(installation));
  }
  assert.deepEqual(listFileNames(target), [...NAMES].sort());
  const texts = programFiles.map((name) => Deno.readTextFileSync(`${target}/${name}`).split(" of ")[1]);
  assert.equal(new Set(texts).size, 1, texts.join());
});
