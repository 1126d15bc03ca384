import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { findWatchPoints, hasSameDirectories } from "../../../../lib/adapters/files/watch_points.ts";
import { type TempDir, tempDir } from "../../../support/tempdir.ts";

async function findRelativeWatchPoints(dir: TempDir, path: string) {
  const { directories, paths } = await findWatchPoints(path);
  const toRelativePaths = (names: Iterable<string>) =>
    [...names].filter((name) => name.startsWith(dir.path)).map((name) => name.slice(dir.path.length) || "/").sort();
  return { directories: toRelativePaths(directories.keys()), paths: toRelativePaths(paths) };
}

Deno.test("a regular file is watched through its directory", async () => {
  await using dir = tempDir();
  deepStrictEqual(await findRelativeWatchPoints(dir, dir.write("a/b/envoy.yaml", "x")), {
    directories: ["/a/b"],
    paths: ["/a/b/envoy.yaml"],
  });
});

Deno.test("a ConfigMap file is watched through its symlinks and their targets", async () => {
  await using dir = tempDir();
  dir.write("cm/..2024_1/envoy.yaml", "x");
  Deno.symlinkSync("..2024_1", dir.at("cm/..data"));
  Deno.symlinkSync("..data/envoy.yaml", dir.at("cm/envoy.yaml"));
  deepStrictEqual(await findRelativeWatchPoints(dir, dir.at("cm/envoy.yaml")), {
    directories: ["/cm", "/cm/..2024_1"],
    paths: ["/cm/..2024_1/envoy.yaml", "/cm/..data", "/cm/envoy.yaml"],
  });
});

Deno.test("an absolute symlink in the middle of a path is watched together with its target", async () => {
  await using dir = tempDir();
  dir.write("releases/1.40/bin/envoy", "x");
  Deno.symlinkSync(dir.at("releases/1.40"), dir.at("current"));
  deepStrictEqual(await findRelativeWatchPoints(dir, dir.at("current/bin/envoy")), {
    directories: ["/", "/releases/1.40/bin"],
    paths: ["/current", "/releases/1.40/bin/envoy"],
  });
});

Deno.test("a missing path is watched through its nearest existing ancestor", async () => {
  await using dir = tempDir();
  deepStrictEqual(await findRelativeWatchPoints(dir, dir.at("a/b/envoy.yaml")), { directories: ["/"], paths: ["/a"] });
  Deno.mkdirSync(dir.at("a"));
  deepStrictEqual(await findRelativeWatchPoints(dir, dir.at("a/b/envoy.yaml")), {
    directories: ["/a"],
    paths: ["/a/b"],
  });
  Deno.symlinkSync("nowhere/envoy.yaml", dir.at("a/b"));
  deepStrictEqual(await findRelativeWatchPoints(dir, dir.at("a/b")), {
    directories: ["/a"],
    paths: ["/a/b", "/a/nowhere"],
  });
});

Deno.test("resolving the directories to watch terminates on a symlink loop", async () => {
  await using dir = tempDir();
  Deno.symlinkSync("two", dir.at("one"));
  Deno.symlinkSync("one", dir.at("two"));
  deepStrictEqual(await findRelativeWatchPoints(dir, dir.at("one/envoy.yaml")), {
    directories: ["/"],
    paths: ["/one", "/two"],
  });
});

Deno.test("a replaced directory counts as a different watch target", async () => {
  await using dir = tempDir();
  const path = dir.write("a/envoy.yaml", "x");
  const before = await findWatchPoints(path);
  strictEqual(hasSameDirectories(before, await findWatchPoints(path)), true);
  Deno.renameSync(dir.at("a"), dir.at("b"));
  dir.write("a/envoy.yaml", "x");
  strictEqual(hasSameDirectories(before, await findWatchPoints(path)), false);
});
