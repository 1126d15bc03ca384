import { match, notStrictEqual, strictEqual } from "node:assert/strict";
import { buildStatKey, readAndHashFile, sha256 } from "../../../lib/base/content.ts";
import { tempDir } from "../../support/tempdir.ts";
import { describeError } from "../../../lib/base/errors.ts";

Deno.test("reading a file returns its bytes and their SHA-256", async () => {
  await using dir = tempDir();
  const read = await readAndHashFile(dir.write("a", "abc"));
  if (read.kind !== "read") throw new Error(read.problem);
  strictEqual(read.digest, "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad");
  strictEqual(new TextDecoder().decode(read.bytes), "abc");
  strictEqual(sha256("abc"), read.digest);
});

Deno.test("reading a file distinguishes missing files, directories, empty files and special files", async () => {
  await using dir = tempDir();
  const describeReadFailure = async (path: string) => {
    const read = await readAndHashFile(path);
    return read.kind === "unusable" ? `${read.why}: ${read.problem}` : "read";
  };
  strictEqual(await describeReadFailure(dir.at("no")), `missing: read ${dir.at("no")}: no such file or directory`);
  strictEqual(await describeReadFailure(dir.at("a")), `missing: read ${dir.at("a")}: no such file or directory`);
  const file = dir.write("file", "x");
  strictEqual(await describeReadFailure(`${file}/below`), `missing: read ${file}/below: not a directory`);
  strictEqual(await describeReadFailure(dir.path), `unreadable: read ${dir.path}: is a directory, expected a file`);
  strictEqual(await describeReadFailure(dir.write("empty", "")), `empty: read ${dir.at("empty")}: is empty`);
  const fifo = dir.at("fifo");
  await new Deno.Command("mkfifo", { args: [fifo] }).output();
  strictEqual(await describeReadFailure(fifo), `unreadable: read ${fifo}: is not a regular file`);
  Deno.symlinkSync(dir.at("loop"), dir.at("loop"));
  match(await describeReadFailure(dir.at("loop")), /^unreadable: .*too many levels of symbolic links/);
});

Deno.test("a file's stat key changes with its mode, even within the same second", async () => {
  await using dir = tempDir();
  const path = dir.write("file", "x");
  const before = buildStatKey(Deno.statSync(path));
  strictEqual(buildStatKey(Deno.statSync(path)), before);
  Deno.chmodSync(path, 0o700);
  notStrictEqual(buildStatKey(Deno.statSync(path)), before);
});

Deno.test("an OS error is reduced to the operating system's message", async () => {
  const error = await Deno.stat("/nowhere/at/all").catch((error) => error);
  strictEqual(describeError(error), "no such file or directory");
  strictEqual(describeError(new Error("plain: words")), "plain: words");
  strictEqual(describeError("text"), "text");
});
