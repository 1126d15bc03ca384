import assert from "node:assert/strict";
import { isNoExec, preloadEnv, writeLibrary } from "../../../lib/native/preload/preload.ts";
import { tempDir } from "../../support/tempdir.ts";

const MOUNTS = [
  "21 1 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw",
  "22 21 0:20 / /run rw,nosuid,noexec shared:2 - tmpfs tmpfs rw",
  "23 22 0:21 / /run/epochd rw,nosuid shared:3 - tmpfs tmpfs rw",
  "24 21 0:22 / /mnt rw shared:4 - tmpfs tmpfs rw",
  "25 21 0:23 / /mnt rw,noexec shared:5 - tmpfs tmpfs rw",
].join("\n");

Deno.test("noexec is taken from the nearest mount, and from the last one if several share a mount point", () => {
  assert.equal(isNoExec("/run", MOUNTS), true);
  assert.equal(isNoExec("/run/other/state", MOUNTS), true);
  assert.equal(isNoExec("/run/epochd/state", MOUNTS), false);
  assert.equal(isNoExec("/runner", MOUNTS), false);
  assert.equal(isNoExec("/mnt/x", MOUNTS), true);
  assert.equal(isNoExec("/usr", ""), false);
});

Deno.test("the preload library is written to the first usable directory, or to a memfd if there is none", async () => {
  await using dir = tempDir();
  const mounts = `1 0 0:1 / / rw - ext4 x rw\n2 1 0:2 / ${dir.path}/noexec rw,noexec - tmpfs x rw`;
  const split = ["a b", "a:b", "a$LIB"].map((name) => dir.at(name));
  for (const path of [...split, dir.at("noexec"), dir.at("good")]) Deno.mkdirSync(path);
  const places = [dir.at("absent"), dir.at("noexec"), ...split, dir.at("good")];
  const path = writeLibrary(places, mounts);
  assert.equal(path, dir.at("good", "libepochd-preload.so"));
  assert.deepEqual([...Deno.readFileSync(path!).subarray(0, 4)], [0x7f, 0x45, 0x4c, 0x46]);
  assert.equal(writeLibrary(places, mounts), path);
  assert.deepEqual([...Deno.readDirSync(dir.at("good"))].length, 1);
  const inMemory = writeLibrary([dir.at("absent"), dir.at("noexec")], mounts)!;
  assert.match(inMemory, new RegExp(`^/proc/${Deno.pid}/fd/\\d+$`));
  assert.deepEqual(Deno.readFileSync(inMemory), Deno.readFileSync(path!));
  assert.equal(writeLibrary([], mounts), inMemory);
  const { stdout } = await new Deno.Command("cat", { args: ["/proc/self/maps"], env: { LD_PRELOAD: inMemory } })
    .output();
  assert.match(new TextDecoder().decode(stdout), /memfd:libepochd-preload\.so/);
});

Deno.test("the preload library is appended to LD_PRELOAD", () => {
  assert.deepEqual(preloadEnv("/x.so", "/last", undefined), { LD_PRELOAD: "/x.so", EPOCHD_LAST_MESSAGE: "/last" });
  assert.equal(preloadEnv("/x.so", "/last", "/other.so").LD_PRELOAD, "/other.so:/x.so");
  assert.deepEqual(preloadEnv(undefined, "/last", "/other.so"), {});
  assert.deepEqual(preloadEnv("/x.so", "/last", ""), {}, "an empty LD_PRELOAD must disable the library");
});

Deno.test("a modified preload library is overwritten, without writing through a symlink", async () => {
  await using dir = tempDir();
  const [good] = [writeLibrary([dir.path], "")!];
  const genuine = Deno.readFileSync(good);
  const isSame = () => Deno.readFileSync(good).every((byte, i) => byte === genuine[i]);
  Deno.writeTextFileSync(good, "another library");
  assert.equal(writeLibrary([dir.path], ""), good);
  assert.ok(isSame() && Deno.lstatSync(good).size === genuine.length);
  const other = dir.write("other", "theirs");
  Deno.removeSync(good);
  Deno.symlinkSync(other, good);
  assert.equal(writeLibrary([dir.path], ""), good);
  assert.ok(isSame() && Deno.lstatSync(good).isFile);
  assert.equal(Deno.readTextFileSync(other), "theirs");
});
