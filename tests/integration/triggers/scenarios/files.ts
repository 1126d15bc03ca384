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
import type { Scene } from "../../faults/support/scene.ts";
import { asUserWithoutFileRights } from "../support/program.ts";
import { tempDir } from "../../../support/tempdir.ts";

/** Asserts that no handoff has happened yet, by applying a valid change and checking that its handoff is the first. */
async function assertNoRestartSoFar(scene: Scene): Promise<void> {
  await scene.unharmed(0);
  assert.equal(await scene.goodChange(), 1);
  assert.equal(scene.count("handoff_began"), 1);
}

interface Loss {
  readonly what: string;
  readonly take: (path: string) => void;
  readonly give: (path: string, text: string) => void;
  readonly problem: RegExp;
  readonly refusal: string;
}

const putBack = (path: string, text: string) => {
  Deno.writeTextFileSync(`${path}.new`, text);
  Deno.renameSync(`${path}.new`, path);
};

const losses: readonly Loss[] = [
  {
    what: "deleted",
    take: (path) => Deno.removeSync(path),
    give: putBack,
    problem: /no such file/,
    refusal: "bootstrap_missing",
  },
  {
    what: "replaced by a directory",
    take: (path) => {
      Deno.removeSync(path);
      Deno.mkdirSync(path);
    },
    give: (path, text) => {
      Deno.removeSync(path);
      putBack(path, text);
    },
    problem: /is a directory, expected a file/,
    refusal: "bootstrap_unreadable",
  },
  {
    what: "made unreadable",
    take: (path) => Deno.chmodSync(path, 0),
    give: (path) => Deno.chmodSync(path, 0o644),
    problem: /permission denied/,
    refusal: "bootstrap_unreadable",
  },
  {
    what: "truncated to zero bytes",
    take: (path) => Deno.truncateSync(path),
    give: (path, text) => Deno.writeTextFileSync(path, text),
    problem: /is empty/,
    refusal: "bootstrap_invalid",
  },
  {
    what: "replaced by a dangling symlink",
    take: (path) => {
      Deno.removeSync(path);
      Deno.symlinkSync("nowhere/envoy.yaml", path);
    },
    give: putBack,
    problem: /no such file/,
    refusal: "bootstrap_missing",
  },
];

/** Creates a simulated ConfigMap volume. The returned function publishes content by swapping `..data`, like kubelet. */
function configMap(directory: string) {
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
    async run(stage) {
      const scene = await stage.serve();
      const path = scene.bootstrapPath;
      const text = Deno.readTextFileSync(path);
      for (const name of ["other.yaml", ".envoy.yaml.swp", "envoy.yaml~", "4913"]) {
        Deno.writeTextFileSync(scene.directory.at(name), "unrelated\n");
        Deno.removeSync(scene.directory.at(name));
      }
      Deno.utimeSync(path, new Date(), new Date());
      Deno.chmodSync(path, 0o600);
      Deno.writeTextFileSync(path, text);
      scene.writeText(text);
      await assertNoRestartSoFar(scene);
      return "no handoff; the next real change was detected";
    },
  },
  {
    name: "an edit that is reverted within the debounce time triggers no handoff",
    async run(stage) {
      const scene = await stage.serve({ extraArguments: ["--debounce", "2s"] });
      const since = scene.mark();
      const text = Deno.readTextFileSync(scene.bootstrapPath);
      scene.write({ generation: "soon gone" });
      await scene.event("content_changed", undefined, since);
      scene.writeText(text);
      const dropped = await scene.event("trigger_dropped", undefined, since);
      assert.equal(dropped.refusal, "unchanged");
      await assertNoRestartSoFar(scene);
      assert.equal(scene.traffic.snapshot().generations.includes("soon gone"), false);
      return "dropped as unchanged";
    },
  },
  {
    name: "swapping a ConfigMap's ..data link triggers a handoff only for new content",
    async run(stage) {
      const directory = stage.use(tempDir());
      const mounted = directory.at("mounted");
      const publish = configMap(mounted);
      // Fill the volume with the fixture's bootstrap before epochd starts, and point --envoy-config at its symlink.
      const scene = stage.prepare({
        directory,
        baseId: freeBaseId(),
        before: () => publish(Deno.readTextFileSync(directory.at("envoy.yaml"))),
        extraArguments: ["--envoy-config", `${mounted}/envoy.yaml`],
      });
      await scene.event("epoch_live", undefined, 0);
      scene.traffic = stage.load(scene.listenPort);
      publish(scene.text());
      publish(scene.text());
      await scene.unharmed(0);
      const since = scene.mark();
      publish(scene.text({ generation: "second" }));
      await scene.event("handoff_done", undefined, since);
      await scene.unharmed(1);
      assert.equal(scene.count("handoff_began"), 1);
      assert.ok(scene.traffic.snapshot().generations.includes("second"));
      return "one handoff, for the new content";
    },
  },
  {
    name: "continuous writes trigger a handoff after the 5 s maximum debounce, and the last content is applied",
    async run(stage) {
      // Use a longer debounce, because on a busy machine half a second may pass between two writes.
      const scene = await stage.serve({ extraArguments: ["--debounce", "2s"] });
      const since = scene.mark();
      for (let write = 0; write < 100; write++) {
        scene.write({ generation: `write-${write}` });
        await pause(100);
      }
      const lastWriteAtMs = Date.now();
      const first = await scene.event("content_changed", undefined, since);
      const began = await scene.event("handoff_began", undefined, since);
      assert.ok(msBetween(first, began) > 3_000, "the handoff must wait while the writes continue");
      assert.ok(Date.parse(String(began.time)) < lastWriteAtMs, "the handoff must start before the writes end");
      await until("the last content is served", () => scene.traffic.snapshot().generations.at(-1) === "write-99");
      const { epoch } = await scene.event("epoch_live", undefined, since);
      assert.equal(epoch, 1);
      assert.equal(scene.count("handoff_failed"), 0);
      const handoffs = scene.count("handoff_began");
      assert.ok(handoffs <= 4, `${handoffs} handoffs`);
      await scene.unharmed(handoffs);
      return `${handoffs} handoffs for 100 writes; the last content is served`;
    },
  },
  {
    name: "partial in-place writes are at worst refused, and the last complete content is applied",
    async run(stage) {
      const scene = await stage.serve({ extraArguments: ["--debounce", "100ms"] });
      const since = scene.mark();
      for (let write = 0; write < 20; write++) {
        const text = scene.text({ generation: `write-${write}` });
        const half = Math.floor(text.length / 2);
        Deno.writeTextFileSync(scene.bootstrapPath, text.slice(0, half));
        await pause(150);
        Deno.writeTextFileSync(scene.bootstrapPath, text.slice(half), { append: true });
        await pause(write % 2 === 0 ? 150 : 0);
      }
      await until("the only epoch runs the last content", async () => {
        const { stdout } = await scene.epochd.command("status", "--json");
        const { watch, epochs } = JSON.parse(stdout).services.envoy;
        return epochs.length === 1 && epochs[0].bootstrapDigest === watch[0].content;
      });
      const failed = scene.epochd.log.events.slice(since).filter(({ event }) => event === "handoff_failed");
      for (const { refusal } of failed) {
        assert.ok(["bootstrap_invalid", "admin_address_missing", "unchanged", "refused_before"].includes(`${refusal}`));
      }
      await scene.unharmed(scene.count("handoff_live"));
      assert.equal(scene.traffic.snapshot().generations.at(-1), "write-19");
      return `${failed.length} partial files refused; the last content is served`;
    },
  },
  ...losses.map((loss): Scenario => ({
    name: `while the bootstrap is ${loss.what}, SIGHUP is refused and the old epoch keeps serving`,
    async run(stage) {
      const program = loss.what === "made unreadable" ? asUserWithoutFileRights() : epochdCommand();
      const scene = await stage.serve({ program });
      const text = Deno.readTextFileSync(scene.bootstrapPath);
      const since = scene.mark();
      loss.take(scene.bootstrapPath);
      const told = await scene.event("content_unusable", undefined, since);
      assert.match(String(told.problem), loss.problem);
      const refused = await scene.hup("handoff_failed");
      assert.equal(refused.refusal, loss.refusal);
      await scene.unharmed(0);
      const back = scene.mark();
      loss.give(scene.bootstrapPath, text);
      await scene.event("content_back", undefined, back);
      assert.equal(scene.count("epoch_spawned"), 1, "restoring the same content must not start a handoff");
      assert.equal(await scene.goodChange(), 1);
      return `refused (${loss.refusal}); recovered after the file was restored`;
    },
  })),
  {
    name: "a bootstrap that is deleted and recreated with new content triggers a handoff",
    async run(stage) {
      const scene = await stage.serve();
      const since = scene.mark();
      Deno.removeSync(scene.bootstrapPath);
      await scene.event("content_unusable", undefined, since);
      assert.equal(await scene.goodChange(), 1);
      assert.equal(scene.count("content_back", since), 0, "content_back is only for a file that returns unchanged");
      assert.equal(scene.count("content_changed", since), 1);
      return "one handoff to the new content";
    },
  },
];
