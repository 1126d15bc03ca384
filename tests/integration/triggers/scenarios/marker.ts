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
import type { ScenarioFixture } from "../../faults/support/fixture.ts";
import type { ScenarioContext } from "../../faults/support/context.ts";
import { mustRun, probeMarker } from "../support/program.ts";
import { namespaceSkipReason } from "../../../support/system/privileges.ts";

/** Mounts a tmpfs of the given size for the duration of the scenario. Returns its path and a remount function. */
async function mountTmpfs(context: ScenarioContext, directory: TempDir, size: string) {
  const path = directory.at("mounted");
  Deno.mkdirSync(path);
  await mustRun("mount", "-t", "tmpfs", "-o", `size=${size},mode=0755`, "epochd-test", path);
  context.use({ [Symbol.asyncDispose]: () => mustRun("umount", "--lazy", path) });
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
async function assertNotReadyUntilRepaired(
  fixture: ScenarioFixture,
  marker: string,
  problemPattern: RegExp,
  repair: () => unknown,
): Promise<void> {
  const failed = await fixture.waitForEvent("marker_failed", undefined, 0);
  assert.match(String(failed.problem), problemPattern);
  assert.equal(failed.level, "error");
  await until("the probe reports not ready", async () => (await probeMarker(marker)).code === 1);
  const { ready, note } = await fixture.fetchStatus();
  assert.equal(ready, false);
  assert.match(note ?? "", problemPattern);
  assert.deepEqual(getLastLoggedReadiness(fixture), false, "the last ready_changed event must say not ready");
  await fixture.waitForMoreRequests();
  const since = fixture.getLogPosition();
  await repair();
  await fixture.waitForEvent("marker_restored", undefined, since);
  assert.equal((await probeMarker(marker)).code, 0);
  assert.equal((await fixture.fetchStatus()).ready, true);
  assert.equal(getLastLoggedReadiness(fixture), true);
  assert.equal(fixture.countEvents("marker_failed"), 1, "the failure must be logged once, not on every refresh");
}

function getLastLoggedReadiness(fixture: ScenarioFixture): unknown {
  return fixture.epochd.log.events.findLast(({ event }) => event === "ready_changed")?.ready;
}

const withMounts: readonly Scenario[] = [
  {
    name: "the service is not ready while the ready marker's file system is read-only",
    async run(context) {
      const directory = context.use(tempDir());
      const { path, remount } = await mountTmpfs(context, directory, "1m");
      const marker = `${path}/ready`;
      const fixture = await context.startServing({ directory, extraArguments: ["--ready-marker", marker] });
      await until("the ready marker exists", () => Deno.statSync(marker).isFile);
      assert.equal((await probeMarker(marker)).code, 0);
      await remount("ro");
      await assertNotReadyUntilRepaired(fixture, marker, /read-only file system/, () => remount("rw"));
      await remount("ro");
      await fixture.traffic.stop();
      fixture.epochd.signal("SIGTERM");
      assert.equal((await within("epochd's exit", fixture.epochd.exit)).code, 0);
      await until(
        "the probe rejects the leftover marker as too old",
        async () => (await probeMarker(marker)).code === 1,
      );
      return "not ready until the marker could be written again";
    },
  },
  {
    name: "if the ready marker's file system is read-only at startup, Envoy serves but is not ready",
    async run(context) {
      const directory = context.use(tempDir());
      const { path, remount } = await mountTmpfs(context, directory, "1m");
      await remount("ro");
      const marker = `${path}/ready`;
      const fixture = await context.startServing({ directory, extraArguments: ["--ready-marker", marker] });
      await assertNotReadyUntilRepaired(fixture, marker, /read-only file system/, () => remount("rw"));
      return "served; ready once the marker could be written";
    },
  },
  {
    name: "a stale ready marker that cannot be removed fails the start with exit code 2",
    async run(context) {
      const directory = context.use(tempDir());
      const { path, remount } = await mountTmpfs(context, directory, "1m");
      const marker = `${path}/ready`;
      Deno.writeTextFileSync(marker, `${Date.now()} 3 42\n`);
      await remount("ro");
      const fixture = context.startEpochd({ directory, extraArguments: ["--ready-marker", marker] });
      assert.equal((await within("epochd's exit", fixture.epochd.exit)).code, 2);
      const refused = await fixture.waitForEvent("start_refused", undefined, 0);
      assert.match(String(refused.problem), /read-only file system/);
      assert.equal(fixture.countEvents("epoch_spawned"), 0);
      return "exit 2";
    },
  },
  {
    name: "the service is not ready while the ready marker's disk is full",
    async run(context) {
      const directory = context.use(tempDir());
      const { path } = await mountTmpfs(context, directory, "16k");
      const marker = `${path}/ready`;
      const fixture = await context.startServing({ directory, extraArguments: ["--ready-marker", marker] });
      await until("the ready marker exists", () => Deno.statSync(marker).isFile);
      const filler = `${path}/filler`;
      // Keep filling the disk, because a rewrite of the ready marker that is in progress frees space when it completes.
      await until("writing the marker has failed", () => {
        assert.throws(() => Deno.writeFileSync(filler, new Uint8Array(1_000_000), { append: true }), /os error 28/);
        return fixture.countEvents("marker_failed") > 0;
      });
      await assertNotReadyUntilRepaired(fixture, marker, /no space left on device/, () => Deno.removeSync(filler));
      // Poll, because each rewrite of the ready marker briefly creates a temporary file.
      await until("no temporary file is left", () => {
        return [...Deno.readDirSync(path)].map(({ name }) => name).join() === "ready";
      });
      return "not ready until there was space";
    },
  },
];

interface MarkerObstacle {
  readonly description: string;
  readonly create: (path: string, directory: TempDir) => void;
  readonly remove: (path: string) => void;
  readonly problemPattern: RegExp;
}

const MARKER_OBSTACLES: readonly MarkerObstacle[] = [
  {
    description: "a symbolic link",
    create: (path, directory) => {
      directory.write("victim", "precious\n");
      Deno.symlinkSync(directory.at("victim"), path);
    },
    remove: (path) => Deno.removeSync(path),
    problemPattern: /it is a symbolic link, expected a file or nothing/,
  },
  {
    description: "a directory",
    create: (path) => Deno.mkdirSync(path),
    remove: (path) => Deno.removeSync(path),
    problemPattern: /it is a directory, expected a file or nothing/,
  },
];

export const scenarios: readonly Scenario[] = [
  {
    name: "the service is not ready until the ready marker's directory exists",
    async run(context) {
      const directory = context.use(tempDir());
      const marker = directory.at("missing", "ready");
      const fixture = await context.startServing({ directory, extraArguments: ["--ready-marker", marker] });
      await assertNotReadyUntilRepaired(
        fixture,
        marker,
        /no such file or directory/,
        () => Deno.mkdirSync(directory.at("missing")),
      );
      await fixture.sighupAndWait();
      await fixture.waitForEvent("handoff_done", undefined, 0);
      return "not ready until the directory existed";
    },
  },
  ...MARKER_OBSTACLES.map(({ description, create, problemPattern }): Scenario => ({
    name: `a ready marker path that is ${description} fails the start with exit code 2`,
    async run(context) {
      const directory = context.use(tempDir());
      const marker = directory.at("ready");
      create(marker, directory);
      const fixture = context.startEpochd({
        directory,
        extraArguments: ["--ready-marker", marker],
        program: epochdCommand(),
      });
      assert.equal((await within("epochd's exit", fixture.epochd.exit)).code, 2);
      const refused = await fixture.waitForEvent("start_refused", undefined, 0);
      assert.match(String(refused.problem), problemPattern);
      assert.ok(String(refused.problem).includes(marker));
      assert.equal(fixture.countEvents("epoch_spawned"), 0);
      assertVictimFileUnchanged(directory);
      return "exit 2";
    },
  })),
  ...MARKER_OBSTACLES.map(({ description, create, remove, problemPattern }): Scenario => ({
    name: `a ready marker replaced by ${description} is not overwritten, and the service becomes not ready`,
    async run(context) {
      const directory = context.use(tempDir());
      const marker = directory.at("ready");
      const fixture = await context.startServing({ directory, extraArguments: ["--ready-marker", marker] });
      await until("the ready marker exists", () => Deno.statSync(marker).isFile);
      // Retry, because epochd may rewrite the ready marker after the test deletes it and before the test replaces it.
      await until("the marker is replaced", () => {
        Deno.removeSync(marker);
        create(marker, directory);
        return true;
      });
      const failed = await fixture.waitForEvent("marker_failed", undefined, 0);
      assert.match(String(failed.problem), problemPattern);
      assert.equal((await fixture.fetchStatus()).ready, false);
      assertVictimFileUnchanged(directory);
      const since = fixture.getLogPosition();
      remove(marker);
      await fixture.waitForEvent("marker_restored", undefined, since);
      assert.equal((await probeMarker(marker)).code, 0);
      await fixture.waitForMoreRequests();
      return "nothing overwritten; ready again once the path was free";
    },
  })),
  ...withMounts.map((one) => ({ ...one, skipReason: namespaceSkipReason })),
];

function assertVictimFileUnchanged(directory: TempDir): void {
  let text = "precious\n";
  try {
    text = Deno.readTextFileSync(directory.at("victim"));
  } catch { /* This case has no victim file. */ }
  assert.equal(text, "precious\n");
}
