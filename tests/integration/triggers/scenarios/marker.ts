/**
 * Ready markers that cannot be written, and marker paths that epochd must not overwrite.
 *
 * @module
 */

import assert from "node:assert/strict";
import { epochdCommand } from "../../../support/epochd.ts";
import { type TempDir, tempDir } from "../../../support/tempdir.ts";
import { until, within } from "../../../support/until.ts";
import type { Scenario } from "../../faults/support/scenario.ts";
import type { Scene } from "../../faults/support/scene.ts";
import type { Stage } from "../../faults/support/stage.ts";
import { probe } from "../support/probe.ts";
import { mustRun } from "../support/program.ts";
import { namespaceSkipReason } from "../../../support/system/privileges.ts";

/** Mounts a tmpfs of the given size for the duration of the scenario. Returns its path and a remount function. */
async function mounted(stage: Stage, directory: TempDir, size: string) {
  const path = directory.at("mounted");
  Deno.mkdirSync(path);
  await mustRun("mount", "-t", "tmpfs", "-o", `size=${size},mode=0755`, "epochd-test", path);
  stage.use({ [Symbol.asyncDispose]: () => mustRun("umount", "--lazy", path) });
  const remount = async (mode: "ro" | "rw") => {
    // The remount fails while a file is open for writing, so retry it.
    await until(`the file system is remounted ${mode}`, async () => {
      await mustRun("mount", "-o", `remount,${mode}`, path);
      return true;
    });
  };
  return { path, remount };
}

/**
 * Asserts that a marker write failure makes the service not ready while it keeps serving, and that it becomes ready
 * again after `repair` is called.
 */
async function lostAndBack(scene: Scene, marker: string, why: RegExp, giveBack: () => unknown): Promise<void> {
  const failed = await scene.event("marker_failed", undefined, 0);
  assert.match(String(failed.problem), why);
  assert.equal(failed.level, "error");
  await until("the probe reports not ready", async () => (await probe(marker)).code === 1);
  const { ready, note } = await scene.shown();
  assert.equal(ready, false);
  assert.match(note ?? "", why);
  assert.deepEqual(lastReady(scene), false, "the last ready_changed event must say not ready");
  await scene.goesOn();
  const since = scene.mark();
  await giveBack();
  await scene.event("marker_back", undefined, since);
  assert.equal((await probe(marker)).code, 0);
  assert.equal((await scene.shown()).ready, true);
  assert.equal(lastReady(scene), true);
  assert.equal(scene.count("marker_failed"), 1, "the failure must be logged once, not on every refresh");
}

function lastReady(scene: Scene): unknown {
  return scene.epochd.log.events.findLast(({ event }) => event === "ready_changed")?.ready;
}

const withMounts: readonly Scenario[] = [
  {
    name: "the service is not ready while the ready marker's file system is read-only",
    async run(stage) {
      const directory = stage.use(tempDir());
      const { path, remount } = await mounted(stage, directory, "1m");
      const marker = `${path}/ready`;
      const scene = await stage.serve({ directory, extraArguments: ["--ready-marker", marker] });
      await until("the ready marker exists", () => Deno.statSync(marker).isFile);
      assert.equal((await probe(marker)).code, 0);
      await remount("ro");
      await lostAndBack(scene, marker, /read-only file system/, () => remount("rw"));
      await remount("ro");
      await scene.traffic.stop();
      scene.epochd.signal("SIGTERM");
      assert.equal((await within("epochd's exit", scene.epochd.exit)).code, 0);
      await until("the probe rejects the leftover marker as too old", async () => (await probe(marker)).code === 1);
      return "not ready until the marker could be written again";
    },
  },
  {
    name: "if the ready marker's file system is read-only at startup, Envoy serves but is not ready",
    async run(stage) {
      const directory = stage.use(tempDir());
      const { path, remount } = await mounted(stage, directory, "1m");
      await remount("ro");
      const marker = `${path}/ready`;
      const scene = await stage.serve({ directory, extraArguments: ["--ready-marker", marker] });
      await lostAndBack(scene, marker, /read-only file system/, () => remount("rw"));
      return "served; ready once the marker could be written";
    },
  },
  {
    name: "a stale ready marker that cannot be removed fails the start with exit code 2",
    async run(stage) {
      const directory = stage.use(tempDir());
      const { path, remount } = await mounted(stage, directory, "1m");
      const marker = `${path}/ready`;
      Deno.writeTextFileSync(marker, `${Date.now()} 3 42\n`);
      await remount("ro");
      const scene = stage.prepare({ directory, extraArguments: ["--ready-marker", marker] });
      assert.equal((await within("epochd's exit", scene.epochd.exit)).code, 2);
      const refused = await scene.event("start_refused", undefined, 0);
      assert.match(String(refused.problem), /read-only file system/);
      assert.equal(scene.count("epoch_spawned"), 0);
      return "exit 2";
    },
  },
  {
    name: "the service is not ready while the ready marker's disk is full",
    async run(stage) {
      const directory = stage.use(tempDir());
      const { path } = await mounted(stage, directory, "16k");
      const marker = `${path}/ready`;
      const scene = await stage.serve({ directory, extraArguments: ["--ready-marker", marker] });
      await until("the ready marker exists", () => Deno.statSync(marker).isFile);
      const filler = `${path}/filler`;
      // Keep filling the disk, because a refresh in progress frees space when it completes.
      await until("writing the marker has failed", () => {
        assert.throws(() => Deno.writeFileSync(filler, new Uint8Array(1_000_000), { append: true }), /os error 28/);
        return scene.count("marker_failed") > 0;
      });
      await lostAndBack(scene, marker, /no space left on device/, () => Deno.removeSync(filler));
      // Poll, because a refresh in progress briefly has a temporary file.
      await until("no temporary file is left", () => {
        return [...Deno.readDirSync(path)].map(({ name }) => name).join() === "ready";
      });
      return "not ready until there was space";
    },
  },
];

interface Squatter {
  readonly what: string;
  readonly put: (path: string, directory: TempDir) => void;
  readonly take: (path: string) => void;
  readonly why: RegExp;
}

const squatters: readonly Squatter[] = [
  {
    what: "a symbolic link",
    put: (path, directory) => {
      directory.write("victim", "precious\n");
      Deno.symlinkSync(directory.at("victim"), path);
    },
    take: (path) => Deno.removeSync(path),
    why: /it is a symbolic link, expected a file or nothing/,
  },
  {
    what: "a directory",
    put: (path) => Deno.mkdirSync(path),
    take: (path) => Deno.removeSync(path),
    why: /it is a directory, expected a file or nothing/,
  },
];

export const scenarios: readonly Scenario[] = [
  {
    name: "the service is not ready until the ready marker's directory exists",
    async run(stage) {
      const directory = stage.use(tempDir());
      const marker = directory.at("missing", "ready");
      const scene = await stage.serve({ directory, extraArguments: ["--ready-marker", marker] });
      await lostAndBack(scene, marker, /no such file or directory/, () => Deno.mkdirSync(directory.at("missing")));
      await scene.hup();
      await scene.event("handoff_done", undefined, 0);
      return "not ready until the directory existed";
    },
  },
  ...squatters.map(({ what, put, why }): Scenario => ({
    name: `a ready marker path that is ${what} fails the start with exit code 2`,
    async run(stage) {
      const directory = stage.use(tempDir());
      const marker = directory.at("ready");
      put(marker, directory);
      const scene = stage.prepare({ directory, extraArguments: ["--ready-marker", marker], program: epochdCommand() });
      assert.equal((await within("epochd's exit", scene.epochd.exit)).code, 2);
      const refused = await scene.event("start_refused", undefined, 0);
      assert.match(String(refused.problem), why);
      assert.ok(String(refused.problem).includes(marker));
      assert.equal(scene.count("epoch_spawned"), 0);
      assertUntouched(directory);
      return "exit 2";
    },
  })),
  ...squatters.map(({ what, put, take, why }): Scenario => ({
    name: `a ready marker replaced by ${what} is not overwritten, and the service becomes not ready`,
    async run(stage) {
      const directory = stage.use(tempDir());
      const marker = directory.at("ready");
      const scene = await stage.serve({ directory, extraArguments: ["--ready-marker", marker] });
      await until("the ready marker exists", () => Deno.statSync(marker).isFile);
      // Retry, because a refresh may recreate the marker between the two steps.
      await until("the marker is replaced", () => {
        Deno.removeSync(marker);
        put(marker, directory);
        return true;
      });
      const failed = await scene.event("marker_failed", undefined, 0);
      assert.match(String(failed.problem), why);
      assert.equal((await scene.shown()).ready, false);
      assertUntouched(directory);
      const since = scene.mark();
      take(marker);
      await scene.event("marker_back", undefined, since);
      assert.equal((await probe(marker)).code, 0);
      await scene.goesOn();
      return "nothing overwritten; ready again once the path was free";
    },
  })),
  ...withMounts.map((one) => ({ ...one, skipReason: namespaceSkipReason })),
];

function assertUntouched(directory: TempDir): void {
  let text = "precious\n";
  try {
    text = Deno.readTextFileSync(directory.at("victim"));
  } catch { /* This case has no victim file. */ }
  assert.equal(text, "precious\n");
}
