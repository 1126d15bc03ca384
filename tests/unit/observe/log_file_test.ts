import assert from "node:assert/strict";
import { LogFile } from "../../../lib/observe/log/log_file.ts";
import { tempDir } from "../../support/tempdir.ts";

const encodeUtf8 = (text: string) => new TextEncoder().encode(text);

Deno.test("the log file is reopened after rotation without losing a line that is being written", async () => {
  await using dir = tempDir();
  const path = dir.write("epochd.log", "before\n");
  const file = new LogFile(path);
  assert.equal(file.open(), undefined);
  await file.write(encodeUtf8("one\n"));
  Deno.renameSync(path, dir.at("epochd.log.1"));
  await file.write(encodeUtf8("two\n"));
  const writing = file.write(encodeUtf8("three\n"));
  file.reopen();
  file.reopen();
  assert.equal(await writing, 6);
  await file.write(encodeUtf8("four\n"));
  assert.equal(Deno.readTextFileSync(dir.at("epochd.log.1")), "before\none\ntwo\nthree\n");
  assert.equal(Deno.readTextFileSync(path), "four\n");
});

Deno.test("the old log file stays in use until the new one can be opened", async () => {
  await using dir = tempDir();
  Deno.mkdirSync(dir.at("logs"));
  const path = dir.at("logs", "epochd.log");
  const file = new LogFile(path);
  assert.equal(file.open(), undefined);
  Deno.renameSync(dir.at("logs"), dir.at("away"));
  file.reopen();
  await file.write(encodeUtf8("one\n"));
  Deno.mkdirSync(dir.at("logs"));
  await file.write(encodeUtf8("two\n"));
  assert.equal(Deno.readTextFileSync(dir.at("away", "epochd.log")), "one\n");
  assert.equal(Deno.readTextFileSync(path), "two\n");
});

Deno.test("opening the log file returns the reason if it fails", async () => {
  await using dir = tempDir();
  assert.equal(new LogFile(dir.at("none", "epochd.log")).open(), `${dir.at("none")} does not exist`);
  assert.equal(new LogFile(dir.path).open(), "is a directory");
});
