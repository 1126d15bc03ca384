/**
 * File system events on the bootstrap, and which of them trigger a handoff.
 *
 * @module
 */

import assert from "node:assert/strict";
import { freeBaseId } from "../../../support/envoy/base_ids.ts";
import { epochdCommand } from "../../../support/epochd.ts";
import { msBetween } from "../../../support/log_lines.ts";
import { pause, until } from "../../../support/until.ts";
import type { Scenario } from "../../faults/support/scenario.ts";
import type { ScenarioFixture } from "../../faults/support/fixture.ts";
import { epochdCommandWithoutDacOverride } from "../support/program.ts";
import { tempDir } from "../../../support/tempdir.ts";

/** Asserts that no handoff has happened yet, by applying a valid change and checking that its handoff is the first. */
async function assertNextEditCausesFirstHandoff(fixture: ScenarioFixture): Promise<void> {
  await fixture.assertHealthy(0);
  assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 1);
  assert.equal(fixture.countEvents("handoff_began"), 1);
}

interface UnusableFileCase {
  readonly description: string;
  readonly breakFile: (path: string) => void;
  readonly restoreFile: (path: string, text: string) => void;
  readonly problem: RegExp;
  readonly refusal: string;
}

const writeAtomically = (path: string, text: string) => {
  Deno.writeTextFileSync(`${path}.new`, text);
  Deno.renameSync(`${path}.new`, path);
};

const UNUSABLE_FILE_CASES: readonly UnusableFileCase[] = [
  {
    description: "deleted",
    breakFile: (path) => Deno.removeSync(path),
    restoreFile: writeAtomically,
    problem: /no such file/,
    refusal: "bootstrap_missing",
  },
  {
    description: "replaced by a directory",
    breakFile: (path) => {
      Deno.removeSync(path);
      Deno.mkdirSync(path);
    },
    restoreFile: (path, text) => {
      Deno.removeSync(path);
      writeAtomically(path, text);
    },
    problem: /is a directory, expected a file/,
    refusal: "bootstrap_unreadable",
  },
  {
    description: "made unreadable",
    breakFile: (path) => Deno.chmodSync(path, 0),
    restoreFile: (path) => Deno.chmodSync(path, 0o644),
    problem: /permission denied/,
    refusal: "bootstrap_unreadable",
  },
  {
    description: "truncated to zero bytes",
    breakFile: (path) => Deno.truncateSync(path),
    restoreFile: (path, text) => Deno.writeTextFileSync(path, text),
    problem: /is empty/,
    refusal: "bootstrap_invalid",
  },
  {
    description: "replaced by a dangling symlink",
    breakFile: (path) => {
      Deno.removeSync(path);
      Deno.symlinkSync("nowhere/envoy.yaml", path);
    },
    restoreFile: writeAtomically,
    problem: /no such file/,
    refusal: "bootstrap_missing",
  },
];

/** Creates a simulated ConfigMap volume. The returned function publishes content by swapping `..data`, like kubelet. */
function createConfigMapVolume(directory: string) {
  let version = 0;
  Deno.mkdirSync(directory);
  return (text: string) => {
    const name = `..version_${++version}`;
    Deno.mkdirSync(`${directory}/${name}`);
    Deno.writeTextFileSync(`${directory}/${name}/envoy.yaml`, text);
    Deno.symlinkSync(name, `${directory}/..data_tmp`);
    Deno.renameSync(`${directory}/..data_tmp`, `${directory}/..data`);
    if (version === 1) Deno.symlinkSync("..data/envoy.yaml", `${directory}/envoy.yaml`);
    else Deno.removeSync(`${directory}/..version_${version - 1}`, { recursive: true });
  };
}

export const scenarios: readonly Scenario[] = [
  {
    name: "unrelated files, touch, chmod and identical content trigger no handoff",
    async run(context) {
      const fixture = await context.startServing();
      const path = fixture.bootstrapPath;
      const text = Deno.readTextFileSync(path);
      for (const name of ["other.yaml", ".envoy.yaml.swp", "envoy.yaml~", "4913"]) {
        Deno.writeTextFileSync(fixture.directory.at(name), "unrelated\n");
        Deno.removeSync(fixture.directory.at(name));
      }
      Deno.utimeSync(path, new Date(), new Date());
      Deno.chmodSync(path, 0o600);
      Deno.writeTextFileSync(path, text);
      fixture.writeBootstrapText(text);
      await assertNextEditCausesFirstHandoff(fixture);
      return "no handoff; the next real change was detected";
    },
  },
  {
    name: "an edit that is reverted within the debounce time triggers no handoff",
    async run(context) {
      const fixture = await context.startServing({ extraArguments: ["--debounce", "2s"] });
      const since = fixture.getLogPosition();
      const text = Deno.readTextFileSync(fixture.bootstrapPath);
      fixture.writeBootstrap({ generation: "soon gone" });
      await fixture.waitForEvent("content_changed", undefined, since);
      fixture.writeBootstrapText(text);
      const dropped = await fixture.waitForEvent("trigger_dropped", undefined, since);
      assert.equal(dropped.refusal, "unchanged");
      await assertNextEditCausesFirstHandoff(fixture);
      assert.equal(fixture.traffic.snapshot().generations.includes("soon gone"), false);
      return "dropped as unchanged";
    },
  },
  {
    name: "swapping a ConfigMap's ..data link triggers a handoff only for new content",
    async run(context) {
      const directory = context.use(tempDir());
      const mounted = directory.at("mounted");
      const publish = createConfigMapVolume(mounted);
      // Fill the volume with the fixture's bootstrap before epochd starts, and point --envoy-config at its symlink.
      const fixture = context.startEpochd({
        directory,
        baseId: freeBaseId(),
        before: () => publish(Deno.readTextFileSync(directory.at("envoy.yaml"))),
        extraArguments: ["--envoy-config", `${mounted}/envoy.yaml`],
      });
      await fixture.waitForEvent("epoch_live", undefined, 0);
      fixture.traffic = context.startTraffic(fixture.listenPort);
      publish(fixture.renderBootstrap());
      publish(fixture.renderBootstrap());
      await fixture.assertHealthy(0);
      const since = fixture.getLogPosition();
      publish(fixture.renderBootstrap({ generation: "second" }));
      await fixture.waitForEvent("handoff_done", undefined, since);
      await fixture.assertHealthy(1);
      assert.equal(fixture.countEvents("handoff_began"), 1);
      assert.ok(fixture.traffic.snapshot().generations.includes("second"));
      return "one handoff, for the new content";
    },
  },
  {
    name: "continuous writes trigger a handoff after the 5 s maximum debounce, and the last content is applied",
    async run(context) {
      // Use a longer debounce, because on a busy machine half a second may pass between two writes.
      const fixture = await context.startServing({ extraArguments: ["--debounce", "2s"] });
      const since = fixture.getLogPosition();
      for (let write = 0; write < 100; write++) {
        fixture.writeBootstrap({ generation: `write-${write}` });
        await pause(100);
      }
      const lastWriteAtMs = Date.now();
      const first = await fixture.waitForEvent("content_changed", undefined, since);
      const began = await fixture.waitForEvent("handoff_began", undefined, since);
      assert.ok(msBetween(first, began) > 3_000, "the handoff must wait while the writes continue");
      assert.ok(Date.parse(String(began.time)) < lastWriteAtMs, "the handoff must start before the writes end");
      await until("the last content is served", () => fixture.traffic.snapshot().generations.at(-1) === "write-99");
      const { epoch } = await fixture.waitForEvent("epoch_live", undefined, since);
      assert.equal(epoch, 1);
      assert.equal(fixture.countEvents("handoff_failed"), 0);
      const handoffs = fixture.countEvents("handoff_began");
      assert.ok(handoffs <= 4, `${handoffs} handoffs`);
      await fixture.assertHealthy(handoffs);
      return `${handoffs} handoffs for 100 writes; the last content is served`;
    },
  },
  {
    name: "partial in-place writes are at worst refused, and the last complete content is applied",
    async run(context) {
      const fixture = await context.startServing({ extraArguments: ["--debounce", "100ms"] });
      const since = fixture.getLogPosition();
      for (let write = 0; write < 20; write++) {
        const text = fixture.renderBootstrap({ generation: `write-${write}` });
        const half = Math.floor(text.length / 2);
        Deno.writeTextFileSync(fixture.bootstrapPath, text.slice(0, half));
        await pause(150);
        Deno.writeTextFileSync(fixture.bootstrapPath, text.slice(half), { append: true });
        await pause(write % 2 === 0 ? 150 : 0);
      }
      await until("the only epoch runs the last content", async () => {
        const { stdout } = await fixture.epochd.command("status", "--json");
        const { watch, epochs } = JSON.parse(stdout).services.envoy;
        return epochs.length === 1 && epochs[0].bootstrapDigest === watch[0].content;
      });
      const failed = fixture.epochd.log.events.slice(since).filter(({ event }) => event === "handoff_failed");
      for (const { refusal } of failed) {
        assert.ok(["bootstrap_invalid", "unchanged"].includes(`${refusal}`));
      }
      await fixture.assertHealthy(fixture.countEvents("handoff_live"));
      assert.equal(fixture.traffic.snapshot().generations.at(-1), "write-19");
      return `${failed.length} partial files refused; the last content is served`;
    },
  },
  ...UNUSABLE_FILE_CASES.map((testCase): Scenario => ({
    name: `while the bootstrap is ${testCase.description}, SIGHUP is refused and the old epoch keeps serving`,
    async run(context) {
      const program = testCase.description === "made unreadable" ? epochdCommandWithoutDacOverride() : epochdCommand();
      const fixture = await context.startServing({ program });
      const text = Deno.readTextFileSync(fixture.bootstrapPath);
      const since = fixture.getLogPosition();
      testCase.breakFile(fixture.bootstrapPath);
      const event = await fixture.waitForEvent("content_unusable", undefined, since);
      assert.match(String(event.problem), testCase.problem);
      const refused = await fixture.sighupAndWait("handoff_failed");
      assert.equal(refused.refusal, testCase.refusal);
      await fixture.assertHealthy(0);
      const back = fixture.getLogPosition();
      testCase.restoreFile(fixture.bootstrapPath, text);
      await fixture.waitForEvent("content_restored", undefined, back);
      assert.equal(fixture.countEvents("epoch_spawned"), 1, "restoring the same content must not start a handoff");
      assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 1);
      return `refused (${testCase.refusal}); recovered after the file was restored`;
    },
  })),
  {
    name: "a bootstrap that is deleted and recreated with new content triggers a handoff",
    async run(context) {
      const fixture = await context.startServing();
      const since = fixture.getLogPosition();
      Deno.removeSync(fixture.bootstrapPath);
      await fixture.waitForEvent("content_unusable", undefined, since);
      assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 1);
      assert.equal(
        fixture.countEvents("content_restored", since),
        0,
        "content_restored is only for a file that returns unchanged",
      );
      assert.equal(fixture.countEvents("content_changed", since), 1);
      return "one handoff to the new content";
    },
  },
];
