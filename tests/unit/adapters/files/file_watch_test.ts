import assert, { deepStrictEqual, match, strictEqual } from "node:assert/strict";
import { hashFile, readAndHashFile, sha256 } from "../../../../lib/base/content.ts";
import { readConfigFile } from "../../../../lib/config/file/file.ts";
import { BinaryDigests } from "../../../../lib/adapters/files/binary_digests.ts";
import { ContentWatch, type ContentWatchOptions } from "../../../../lib/adapters/files/file_watch.ts";
import { watchDirectories } from "../../../../lib/adapters/system/inotify.ts";
import type { Content } from "../../../../lib/core/model/inputs.ts";
import { type TempDir, tempDir } from "../../../support/tempdir.ts";
import { until } from "../../../support/until.ts";

/** A poll interval that disables polling, so that a detected change must have come from inotify. */
const NEVER_MS = 3_600_000;

class WatchRecorder {
  readonly reports: Content[] = [];
  readonly modes: string[] = [];
  private readonly watch: { close(): void };

  constructor(readonly path: string, options: ContentWatchOptions = {}) {
    this.watch = new ContentWatch({ pollMs: NEVER_MS, settleMs: 20, ...options })
      .watch(path, (content) => this.reports.push(content), (mode, reason) => this.modes.push(`${mode}: ${reason}`));
  }

  /** The digest in the latest report, or its error message if the file was unusable. */
  get last(): string | undefined {
    const content = this.reports.at(-1);
    return content?.kind === "usable" ? content.digest : content?.problem.replace(`read ${this.path}: `, "");
  }

  /** Waits until the latest report is for the content `text`. By then all earlier changes have been processed. */
  async waitForContent(text: string): Promise<void> {
    await until(`"${text.slice(0, 40)}" was reported`, () => this.last === sha256(text));
  }

  [Symbol.dispose](): void {
    this.watch.close();
  }
}

function replaceByRename(dir: TempDir, name: string, text: string): void {
  const draft = dir.write(`${name}.draft`, text);
  Deno.renameSync(draft, dir.at(name));
}

Deno.test("a file watch reports the initial content once, and its watch mode", async () => {
  await using dir = tempDir();
  using watched = new WatchRecorder(dir.write("envoy.yaml", "one"));
  await watched.waitForContent("one");
  await until("the watch mode is reported", () => watched.modes.length > 0);
  deepStrictEqual(watched.modes, [`events: ${dir.path}`]);
  replaceByRename(dir, "envoy.yaml", "two");
  await watched.waitForContent("two");
  deepStrictEqual(watched.reports.length, 2);
});

Deno.test("a file watch detects an in-place write, a rename and a recreated file", async () => {
  await using dir = tempDir();
  using watched = new WatchRecorder(dir.write("envoy.yaml", "one"));
  await watched.waitForContent("one");
  dir.write("envoy.yaml", "two");
  await watched.waitForContent("two");
  replaceByRename(dir, "envoy.yaml", "three");
  await watched.waitForContent("three");
  Deno.removeSync(watched.path);
  await until("the removal is reported", () => watched.last === "no such file or directory");
  dir.write("envoy.yaml", "four");
  await watched.waitForContent("four");
});

Deno.test("a file watch ignores a touch, identical content and other files in the directory", async () => {
  await using dir = tempDir();
  using watched = new WatchRecorder(dir.write("envoy.yaml", "one"));
  await watched.waitForContent("one");
  Deno.utimeSync(watched.path, 1000, 1000);
  replaceByRename(dir, "envoy.yaml", "one");
  for (let i = 0; i < 20; i++) dir.write(`other${i}`, "x");
  for (let i = 0; i < 20; i++) Deno.removeSync(dir.at(`other${i}`));
  Deno.chmodSync(watched.path, 0o600);
  replaceByRename(dir, "envoy.yaml", "two");
  await watched.waitForContent("two");
  deepStrictEqual(watched.reports.map((content) => content.kind), ["usable", "usable"]);
});

Deno.test("a file watch detects new content with the same size and mtime", async () => {
  await using dir = tempDir();
  const write = (text: string) => {
    Deno.writeTextFileSync(dir.at("envoy.yaml"), text);
    // Simulates two writes within one tick of the kernel's clock, which get the same mtime.
    Deno.utimeSync(dir.at("envoy.yaml"), 1000, 1000);
  };
  write("0");
  using watched = new WatchRecorder(dir.at("envoy.yaml"));
  await watched.waitForContent("0");
  for (let round = 1; round <= 9; round++) {
    write(`${round}`);
    await watched.waitForContent(`${round}`);
  }
});

Deno.test("a file watch detects repeated ConfigMap symlink swaps", async () => {
  await using dir = tempDir();
  const publishConfigMap = (generation: number, text: string) => {
    dir.write(`cm/..gen${generation}/envoy.yaml`, text);
    Deno.symlinkSync(`..gen${generation}`, dir.at("cm/..data_tmp"));
    Deno.renameSync(dir.at("cm/..data_tmp"), dir.at("cm/..data"));
    if (generation > 0) Deno.removeSync(dir.at(`cm/..gen${generation - 1}`), { recursive: true });
  };
  publishConfigMap(0, "generation 0");
  Deno.symlinkSync("..data/envoy.yaml", dir.at("cm/envoy.yaml"));
  using watched = new WatchRecorder(dir.at("cm/envoy.yaml"));
  await watched.waitForContent("generation 0");
  for (let generation = 1; generation <= 5; generation++) {
    publishConfigMap(generation, `generation ${generation}`);
    await watched.waitForContent(`generation ${generation}`);
  }
  deepStrictEqual(watched.reports.length, 6);
  strictEqual(watched.modes.length, 1);
});

Deno.test("a file watch keeps using inotify if a directory disappears just before it is watched", async () => {
  await using dir = tempDir();
  Deno.symlinkSync(dir.write("old/envoy.yaml", "one"), dir.at("envoy.yaml"));
  const watchAfterSwap: typeof watchDirectories = (directories, onEvents) => {
    if (directories.includes(dir.at("old"))) {
      Deno.symlinkSync(dir.write("new/envoy.yaml", "two"), dir.at("next"));
      Deno.renameSync(dir.at("next"), dir.at("envoy.yaml"));
      Deno.removeSync(dir.at("old"), { recursive: true });
    }
    return watchDirectories(directories, onEvents);
  };
  using watched = new WatchRecorder(dir.at("envoy.yaml"), { watchDirectories: watchAfterSwap });
  await watched.waitForContent("two");
  await until("the watch mode is reported", () => watched.modes.length > 0);
  deepStrictEqual(watched.modes.map((mode) => mode.split(":")[0]), ["events"]);
  replaceByRename(dir, "new/envoy.yaml", "three");
  await watched.waitForContent("three");
});

Deno.test("a file watch follows a symlink to its target's directory", async () => {
  await using dir = tempDir();
  dir.write("real/envoy.yaml", "one");
  Deno.mkdirSync(dir.at("etc"));
  Deno.symlinkSync(dir.at("real/envoy.yaml"), dir.at("etc/envoy.yaml"));
  using watched = new WatchRecorder(dir.at("etc/envoy.yaml"));
  await watched.waitForContent("one");
  replaceByRename(dir, "real/envoy.yaml", "two");
  await watched.waitForContent("two");
});

Deno.test("a file watch reports a missing file, an empty file or a directory, and recovers", async () => {
  await using dir = tempDir();
  using watched = new WatchRecorder(dir.at("envoy.yaml"));
  await until("the missing file is reported", () => watched.last === "no such file or directory");
  dir.write("envoy.yaml", "");
  await until("the empty file is reported", () => watched.last === "is empty");
  dir.write("envoy.yaml", "one");
  await watched.waitForContent("one");
  Deno.removeSync(watched.path);
  Deno.mkdirSync(watched.path);
  await until("the directory is reported", () => watched.last === "is a directory, expected a file");
  Deno.removeSync(watched.path);
  dir.write("envoy.yaml", "one");
  await watched.waitForContent("one");
});

Deno.test("a file watch does not report the brief truncation when an editor saves", async () => {
  await using dir = tempDir();
  using watched = new WatchRecorder(dir.write("envoy.yaml", "one"), { settleMs: 400 });
  await watched.waitForContent("one");
  Deno.writeTextFileSync(watched.path, "");
  await new Promise((resolve) => setTimeout(resolve, 50));
  Deno.writeTextFileSync(watched.path, "two");
  await watched.waitForContent("two");
  deepStrictEqual(watched.reports.map(({ kind }) => kind), ["usable", "usable"]);
});

Deno.test("a read of a watched file waits for its writer's close, or for a rename", async () => {
  await using dir = tempDir();
  using watched = new WatchRecorder(dir.write("envoy.yaml", "one"));
  await watched.waitForContent("one");
  for (const end of ["close", "rename"]) {
    using file = Deno.openSync(watched.path, { write: true, truncate: true });
    file.writeSync(new TextEncoder().encode("a "));
    const reads = [readAndHashFile(watched.path), readConfigFile(watched.path)];
    // Reads that did not wait would have finished before these.
    for (let i = 0; i < 10; i++) await Deno.readFile(watched.path);
    if (end === "rename") replaceByRename(dir, "envoy.yaml", "a rename");
    file.writeSync(new TextEncoder().encode("close"));
    if (end === "close") file.close();
    for (const read of await Promise.all(reads)) strictEqual("digest" in read && read.digest, sha256(`a ${end}`));
    await watched.waitForContent(`a ${end}`);
  }
  strictEqual(watched.reports.length, 3);
});

Deno.test("a write event without a close is ignored if only the mtime was set", async () => {
  await using dir = tempDir();
  using watched = new WatchRecorder(dir.write("envoy.yaml", "one"));
  await watched.waitForContent("one");
  assert(new Deno.Command("touch", { args: ["-m", "-c", watched.path] }).outputSync().success);
  strictEqual((await readAndHashFile(watched.path)).kind, "read");
  replaceByRename(dir, "envoy.yaml", "two");
  assert(new Deno.Command("touch", { args: ["-m", "-c", "-d", "2020-01-01", watched.path] }).outputSync().success);
  await watched.waitForContent("two");
});

Deno.test("a file watch survives its directory being removed, recreated or replaced", async () => {
  await using dir = tempDir();
  using watched = new WatchRecorder(dir.write("a/b/envoy.yaml", "one"));
  await watched.waitForContent("one");
  Deno.removeSync(dir.at("a"), { recursive: true });
  await until("the removal is reported", () => watched.reports.at(-1)?.kind === "unusable");
  dir.write("a/b/envoy.yaml", "two");
  await watched.waitForContent("two");
  dir.write("new/envoy.yaml", "three");
  Deno.removeSync(dir.at("a/b"), { recursive: true });
  Deno.renameSync(dir.at("new"), dir.at("a/b"));
  await watched.waitForContent("three");
  dir.write("a/b/envoy.yaml", "four");
  await watched.waitForContent("four");
});

Deno.test("a file watch falls back to polling if inotify fails, and returns to inotify later", async () => {
  await using dir = tempDir();
  let failing = true;
  const watchOrFail: typeof watchDirectories = (directories, onEvents) => {
    if (failing) throw new Error("Too many open files (os error 24)");
    return watchDirectories(directories, onEvents);
  };
  using watched = new WatchRecorder(dir.write("envoy.yaml", "one"), { pollMs: 20, watchDirectories: watchOrFail });
  await watched.waitForContent("one");
  deepStrictEqual(watched.modes, [`polling: cannot watch ${dir.path}: too many open files`]);
  dir.write("envoy.yaml", "two");
  await watched.waitForContent("two");
  failing = false;
  await until("inotify is in use again", () => watched.modes.length === 2);
  match(watched.modes[1] ?? "", /^events: /);
  dir.write("envoy.yaml", "three");
  await watched.waitForContent("three");
});

Deno.test("polling detects a change that inotify missed", async () => {
  await using dir = tempDir();
  using watched = new WatchRecorder(dir.write("envoy.yaml", "one"), {
    pollMs: 20,
    watchDirectories: () => ({ close() {} }),
  });
  await watched.waitForContent("one");
  dir.write("envoy.yaml", "two!");
  await watched.waitForContent("two!");
  strictEqual(watched.modes.length, 1);
});

Deno.test("a FIFO in a watched directory does not block the watch", async () => {
  await using dir = tempDir();
  using watched = new WatchRecorder(dir.write("envoy.yaml", "one"));
  await watched.waitForContent("one");
  assert(new Deno.Command("mkfifo", { args: [dir.at("fifo")] }).outputSync().success);
  dir.write("envoy.yaml", "two");
  await watched.waitForContent("two");
  // Regression test: starting or closing a watch used to block the main thread until the FIFO had a writer.
  using other = new WatchRecorder(dir.write("other.yaml", "three"));
  await other.waitForContent("three");
});

Deno.test("hashing a watched file stops at the limit, even if its stat reports a smaller size", async () => {
  deepStrictEqual(await hashFile("/proc/self/status", 10), {
    problem: "read /proc/self/status: has more than 10 bytes",
  });
});

Deno.test("a closed file watch reports nothing", async () => {
  await using dir = tempDir();
  const path = dir.write("envoy.yaml", "one");
  using other = new WatchRecorder(path);
  const closed = new WatchRecorder(path);
  await closed.waitForContent("one");
  await other.waitForContent("one");
  closed[Symbol.dispose]();
  closed[Symbol.dispose]();
  const immediately = new WatchRecorder(path);
  immediately[Symbol.dispose]();
  dir.write("envoy.yaml", "two");
  await other.waitForContent("two");
  strictEqual(closed.reports.length, 1);
  strictEqual(immediately.reports.length, 0);
});

Deno.test("a watched binary is reported once writes have stopped, and only if its content changed", async () => {
  await using dir = tempDir();
  const binaries = new BinaryDigests();
  try {
    const path = dir.write("envoy", "#!old");
    Deno.chmodSync(path, 0o755);
    using watched = new WatchRecorder(path, { binaries, settleMs: 150 });
    await until("the initial binary is reported", () => watched.reports.length === 1);
    // Until it is hashed, a write in place looks like a touch.
    await binaries.hashPendingBinaries();
    // Copy the binary in chunks, with pauses much shorter than the settle time.
    const file = Deno.openSync(path, { write: true, truncate: true });
    for (let i = 0; i < 10; i++) {
      file.writeSync(new TextEncoder().encode("#!new piece\n"));
      await new Promise((resolve) => setTimeout(resolve, 20));
    }
    file.close();
    await until("the new binary is reported", () => watched.reports.length === 2);
    const result = await binaries.checkExecutableAndGetDigest(path);
    deepStrictEqual(watched.reports[1], result);
    Deno.utimeSync(path, 1000, 1000);
    Deno.removeSync(path);
    await until("the removal is reported", () => watched.reports.length === 3);
    strictEqual(watched.reports[2]?.kind, "unusable");
  } finally {
    binaries.close();
  }
});
