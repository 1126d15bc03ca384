import { deepStrictEqual, match, strictEqual } from "node:assert/strict";
import { FileReadyMarker, parseMarker } from "../../../../lib/adapters/files/ready_marker.ts";
import { tempDir } from "../../../support/tempdir.ts";
import { pause } from "../../../support/until.ts";

const listFileNames = (path: string) => [...Deno.readDirSync(path)].map(({ name }) => name);

Deno.test("the ready marker contains time, epoch and pid, and no temporary file is left", async () => {
  await using dir = tempDir();
  const path = dir.at("ready");
  const marker = new FileReadyMarker(path, { wallMs: () => 1_700_000_000_123, pid: 42 });
  strictEqual(await marker.write(3), undefined);
  strictEqual(Deno.readTextFileSync(path), "1700000000123 3 42\n");
  deepStrictEqual(listFileNames(dir.path), ["ready"]);
});

Deno.test("a reader never sees a partially written ready marker", async () => {
  await using dir = tempDir();
  const path = dir.at("ready");
  const marker = new FileReadyMarker(path);
  await marker.write(0);
  let writing = true;
  const writes = (async () => {
    for (let epoch = 0; epoch < 300; epoch++) await marker.write(epoch);
    writing = false;
  })();
  let reads = 0;
  while (writing) {
    const text = await Deno.readTextFile(path);
    strictEqual(parseMarker(text) !== undefined, true, JSON.stringify(text));
    reads++;
  }
  await writes;
  strictEqual(reads > 10, true, `${reads}`);
});

Deno.test("ready marker writes and removals are applied in order", async () => {
  await using dir = tempDir();
  const marker = new FileReadyMarker(dir.at("ready"));
  const pending = [marker.write(1), marker.remove(), marker.write(2), marker.write(3)];
  deepStrictEqual(await Promise.all(pending), [undefined, undefined, undefined, undefined]);
  strictEqual(parseMarker(Deno.readTextFileSync(dir.at("ready")))?.epoch, 3);
  await Promise.all([marker.write(4), marker.remove()]);
  deepStrictEqual(listFileNames(dir.path), []);
});

Deno.test("a supervisor removes only the ready marker that it wrote", async () => {
  await using dir = tempDir();
  const path = dir.at("ready");
  const [ours, theirs] = [new FileReadyMarker(path, { pid: 42 }), new FileReadyMarker(path, { pid: 43 })];
  strictEqual(await ours.remove(), undefined);
  await theirs.write(1);
  strictEqual(await ours.remove(), undefined);
  deepStrictEqual(listFileNames(dir.path), ["ready"]);
  // Two containers in one pod can have main processes with the same pid.
  const twin = new FileReadyMarker(path, { pid: 43 });
  strictEqual(await twin.remove(), undefined);
  deepStrictEqual(listFileNames(dir.path), ["ready"]);
  strictEqual(await theirs.remove(), undefined);
  deepStrictEqual(listFileNames(dir.path), []);
});

Deno.test("a stale ready marker is removed at startup, whatever it contains", async () => {
  await using dir = tempDir();
  const marker = new FileReadyMarker(dir.at("ready"));
  strictEqual(await marker.removeStale(), undefined);
  for (const text of ["1700000000123 3 42\n", "nonsense", ""]) {
    dir.write("ready", text);
    strictEqual(await marker.removeStale(), undefined);
    deepStrictEqual(listFileNames(dir.path), []);
  }
});

Deno.test("a ready marker that a running supervisor keeps fresh is kept and reported at startup", async () => {
  await using dir = tempDir();
  const path = dir.at("ready");
  const main = "setTimeout(() => {}, 60_000);";
  await using program = tempDir();
  const args = ["run", "--quiet", "--no-config", program.write("epochd.js", main)];
  const beganMs = Date.now();
  const other = new Deno.Command(Deno.execPath(), { args, stdin: "null" }).spawn();
  const unrelated = new Deno.Command("sleep", { args: ["60"] }).spawn();
  const { pid } = other;
  // Process start times have a resolution of 10 ms, so wait until the ready marker file is clearly newer than the
  // process.
  await pause(300);
  const writeMarker = (ageMs: number) => dir.write("ready", `${Date.now() - ageMs} 3 ${pid}\n`);
  const marker = new FileReadyMarker(path);
  const problem =
    `cannot remove the old ready marker ${path}: it is held by pid ${pid}, a supervisor that is still refreshing it: ` +
    "use a different --ready-marker";
  const isRemovedAsStale = async (one: FileReadyMarker) =>
    await one.removeStale() === undefined && listFileNames(dir.path).length === 0;
  writeMarker(0);
  strictEqual(await marker.removeStale(), problem);
  deepStrictEqual(listFileNames(dir.path), ["ready"]);
  strictEqual(await isRemovedAsStale(new FileReadyMarker(path, { isPodLocal: true })), true, "pod-local");
  writeMarker(0);
  strictEqual(
    await isRemovedAsStale(new FileReadyMarker(path, { pid })),
    true,
    "the marker has this process's own pid",
  );
  writeMarker(11_000);
  strictEqual(await isRemovedAsStale(marker), true, "the marker is stale");
  writeMarker(Date.now() - beganMs + 4_000);
  strictEqual(await isRemovedAsStale(marker), true, "the marker predates the process, so the pid was reused");
  writeMarker(0);
  dir.write("ready", `${Date.now()} 3 ${unrelated.pid}\n`);
  strictEqual(await isRemovedAsStale(marker), true, "the pid is not a supervisor's");
  writeMarker(0);
  for (const child of [other, unrelated]) {
    child.kill("SIGKILL");
    await child.status;
  }
  strictEqual(await isRemovedAsStale(marker), true, "the process has exited");
});

Deno.test("a symlink or directory at the ready marker's path is rejected and left alone", async () => {
  await using dir = tempDir();
  const target = dir.write("target", "precious");
  Deno.symlinkSync(target, dir.at("link"));
  Deno.symlinkSync(dir.at("nowhere"), dir.at("dangling"));
  Deno.mkdirSync(dir.at("directory"));
  const kinds = { link: "a symbolic link", dangling: "a symbolic link", directory: "a directory" };
  for (const [name, kind] of Object.entries(kinds)) {
    const marker = new FileReadyMarker(dir.at(name));
    const problem = `ready marker ${dir.at(name)}: it is ${kind}, expected a file or nothing`;
    strictEqual(await marker.write(1), `cannot write ${problem}`);
    strictEqual(await marker.remove(), `cannot remove ${problem}`);
    strictEqual(await marker.removeStale(), `cannot remove the old ${problem}`);
  }
  strictEqual(Deno.readTextFileSync(target), "precious");
  deepStrictEqual(listFileNames(dir.path).sort(), ["dangling", "directory", "link", "target"]);
});

Deno.test("a symlink at the ready marker's temporary path is not followed", async () => {
  await using dir = tempDir();
  const target = dir.write("target", "precious");
  Deno.symlinkSync(target, dir.at("ready.42.tmp"));
  strictEqual(await new FileReadyMarker(dir.at("ready"), { pid: 42 }).write(1), undefined);
  strictEqual(Deno.readTextFileSync(target), "precious");
  strictEqual(Deno.lstatSync(dir.at("ready")).isFile, true);
});

Deno.test("a failed ready marker write returns the reason and succeeds once the cause is fixed", async () => {
  await using dir = tempDir();
  const marker = new FileReadyMarker(dir.at("missing/ready"));
  match(await marker.write(1) ?? "", /^cannot write ready marker .*\/missing\/ready: no such file or directory$/);
  strictEqual(await marker.remove(), undefined);
  Deno.mkdirSync(dir.at("missing"));
  strictEqual(await marker.write(1), undefined);
  const full = new FileReadyMarker("/proc/self/ready");
  match(await full.write(1) ?? "", /^cannot write ready marker \/proc\/self\/ready: \S+/);
});

Deno.test("only a complete ready marker is parsed", () => {
  deepStrictEqual(parseMarker("17 2 3\n"), { unixMs: 17, epoch: 2, pid: 3 });
  for (const text of ["", "17 2 3", "17 2\n", "17 2 3 4\n", "17 -2 3\n", "x 2 3\n", "17 2 3\n\n"]) {
    strictEqual(parseMarker(text), undefined, JSON.stringify(text));
  }
});

Deno.test("a refresh and a removal leave the marker of a successor that shares the file", async () => {
  await using dir = tempDir();
  const path = dir.at("ready");
  const wallMs = () => 1_000;
  const [old, next] = [new FileReadyMarker(path, { pid: 42, wallMs }), new FileReadyMarker(path, { pid: 43, wallMs })];
  await old.write(0);
  await next.write(1);
  await Promise.all([old.write(0), old.remove()]);
  strictEqual(Deno.readTextFileSync(path), "1000 1 43\n");
  // The successor has died, and epoch 0 has been started again.
  await old.write(0);
  strictEqual(Deno.readTextFileSync(path), "1000 0 42\n");
});
