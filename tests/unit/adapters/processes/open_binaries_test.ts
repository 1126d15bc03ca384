import { match, ok, strictEqual } from "node:assert/strict";
import { OpenBinaries } from "../../../../lib/adapters/processes/open_binaries.ts";
import { writeProgram } from "../../../support/system/program.ts";
import { type TempDir, tempDir } from "../../../support/tempdir.ts";

function binary(dir: TempDir, name: string, says: string): string {
  return writeProgram(dir.at(name), `#!/bin/sh\necho ${says}\n`);
}

function run(path: string | undefined): string {
  ok(path !== undefined, "the binary is not held open");
  return new TextDecoder().decode(new Deno.Command(path).outputSync().stdout).trim();
}

/** Returns how many file descriptors this process has open on files in `dir`. */
function open(dir: TempDir): number {
  return [...Deno.readDirSync("/proc/self/fd")].filter(({ name }) => {
    try {
      return Deno.readLinkSync(`/proc/self/fd/${name}`).startsWith(dir.path);
    } catch {
      return false;
    }
  }).length;
}

const always = () => true;
const never = () => false;

Deno.test("a binary that is held open can be run after its file is replaced or removed", async () => {
  await using dir = tempDir();
  const kept = new OpenBinaries(always);
  const path = binary(dir, "envoy", "old");
  strictEqual(kept.find("d1"), undefined);
  strictEqual(kept.keep("d1", path, Deno.pid), undefined);
  Deno.renameSync(binary(dir, "envoy.new", "new"), path);
  strictEqual(run(kept.find("d1")), "old");
  Deno.removeSync(path);
  strictEqual(run(kept.find("d1")), "old");
  kept.prune([]);
});

Deno.test("pruning closes the binaries that are no longer needed", async () => {
  await using dir = tempDir();
  const kept = new OpenBinaries(always);
  const before = open(dir);
  for (const digest of ["d1", "d2", "d3"]) kept.keep(digest, binary(dir, digest, digest), Deno.pid);
  strictEqual(open(dir), before + 3);
  kept.prune(["d2"]);
  strictEqual(open(dir), before + 1);
  strictEqual(kept.find("d1"), undefined);
  strictEqual(run(kept.find("d2")), "d2");
  kept.prune([]);
  strictEqual(open(dir), before);
});

Deno.test("the same binary is held open only once", async () => {
  await using dir = tempDir();
  const kept = new OpenBinaries(always);
  const path = binary(dir, "envoy", "old");
  const before = open(dir);
  for (let round = 0; round < 3; round++) strictEqual(kept.keep("d1", path, Deno.pid), undefined);
  strictEqual(open(dir), before + 1);
  kept.prune([]);
});

Deno.test("the running process's executable is held open if the file has already changed", async () => {
  await using dir = tempDir();
  const kept = new OpenBinaries(never);
  const path = binary(dir, "envoy", "new");
  strictEqual(kept.keep("d1", path, Deno.pid), undefined);
  const found = kept.find("d1");
  strictEqual(Deno.statSync(found ?? "").ino, Deno.statSync(Deno.execPath()).ino);
  kept.prune([]);
});

Deno.test("a held binary is discarded if it was overwritten in place", async () => {
  await using dir = tempDir();
  const kept = new OpenBinaries(always);
  const path = binary(dir, "envoy", "old");
  kept.keep("d1", path, Deno.pid);
  Deno.writeTextFileSync(path, "#!/bin/sh\necho something else\n");
  strictEqual(kept.find("d1"), undefined);
  kept.prune([]);
});

Deno.test("a binary that cannot be opened is reported with the reason", async () => {
  await using dir = tempDir();
  const problem = new OpenBinaries(always).keep("d1", dir.at("none"), Deno.pid);
  match(problem ?? "", /keep the executable .*none open for a rollback: .*no such file/);
});
