/**
 * Triggers that arrive during a handoff, and the minimum gap between handoffs.
 *
 * @module
 */

import assert from "node:assert/strict";
import { msBetween } from "../../../support/log_lines.ts";
import { pause, until } from "../../../support/until.ts";
import type { Scenario } from "../../faults/support/scenario.ts";
import type { Scene } from "../../faults/support/scene.ts";
import { childHeldBack, serveManaged } from "../support/control_plane.ts";

/** Asserts that the log never shows more than two Envoys running at the same time. */
function assertTwoGenerations(scene: Scene): void {
  const { events } = scene.epochd.log;
  let alive = 0;
  for (const { event } of events) {
    if (event === "epoch_spawned") alive++;
    if (event === "epoch_exited") alive--;
    assert.ok(alive <= 2, "three Envoys were running at the same time");
  }
}

async function handoffsDone(scene: Scene, count: number): Promise<void> {
  await until(`${count} handoffs are done`, () => scene.count("handoff_done") >= count);
}

export const scenarios: readonly Scenario[] = [
  {
    name: "edits made while the successor initialises are coalesced into one handoff with the last content",
    async run(stage) {
      const managed = await serveManaged(stage, { initialFetchTimeoutMs: 0 });
      const { scene, xds } = managed;
      await childHeldBack(managed);
      const since = scene.mark();
      for (const generation of ["second", "third"]) {
        scene.write({ generation });
        await scene.event("content_changed", undefined, since);
      }
      await scene.event("trigger_deferred", (event) => event.reason === "handoff", since);
      scene.epochd.signal("SIGHUP");
      await scene.event("trigger_coalesced", undefined, since);
      xds.pace({ delayMs: 0 });
      await handoffsDone(scene, 2);
      await scene.unharmed(2);
      const { generations } = scene.traffic.snapshot();
      assert.deepEqual([generations.at(-1), generations.includes("second")], ["third", false]);
      assert.equal(scene.count("handoff_began"), 2);
      assertTwoGenerations(scene);
      return "one more handoff, with the last content";
    },
  },
  {
    name: "an edit made during a drain waits until the predecessor has exited",
    async run(stage) {
      // Use a short debounce, so that it ends long before the predecessor exits.
      const scene = await stage.serve({ extraArguments: ["--debounce", "100ms"] });
      const since = scene.mark();
      await scene.hup();
      scene.write({ generation: "second" });
      await scene.event("trigger_deferred", (event) => event.reason === "predecessor_drains", since);
      await handoffsDone(scene, 2);
      await scene.unharmed(2);
      const order = scene.epochd.log.events.slice(since).map(({ event }) => event)
        .filter((event) => event === "handoff_began" || event === "handoff_done");
      assert.deepEqual(order, ["handoff_began", "handoff_done", "handoff_began", "handoff_done"]);
      assertTwoGenerations(scene);
      return "waited for the predecessor to exit";
    },
  },
  {
    name: "50 SIGHUPs in one second cause at most two handoffs",
    async run(stage) {
      const scene = await stage.serve();
      // Stop sending after 1.5 s: on a busy machine, a signal after the second handoff starts would cause a third.
      const endMs = performance.now() + 1_500;
      for (let sent = 0; sent < 50 && performance.now() < endMs; sent++) {
        scene.epochd.signal("SIGHUP");
        await pause(20);
      }
      await scene.event("handoff_live", undefined, 0);
      await until("all handoffs are done", async () => {
        const { phase, epochs } = await scene.shown();
        return phase === "serving" && epochs.length === 1;
      });
      const handoffs = scene.count("handoff_began");
      assert.ok(handoffs >= 1 && handoffs <= 2, `${handoffs} handoffs`);
      await scene.unharmed(handoffs);
      assertTwoGenerations(scene);
      return `${handoffs} handoffs`;
    },
  },
  {
    name: "API restarts and a SIGHUP during a handoff are all served by one more handoff",
    async run(stage) {
      // Block the handoff until all requests are queued, because starting three CLI commands can take longer than a
      // drain.
      const managed = await serveManaged(stage, { initialFetchTimeoutMs: 0 });
      const { scene, xds } = managed;
      await childHeldBack(managed);
      const asked = [1, 2, 3].map(() => scene.epochd.command("restart", "--wait=live", "--json"));
      await until("all three requests are queued", () => scene.count("trigger_coalesced") >= 2);
      scene.epochd.signal("SIGHUP");
      await until("the SIGHUP is queued", () => scene.count("trigger_coalesced") >= 3);
      xds.pace({ delayMs: 0 });
      const answers = await Promise.all(asked);
      assert.deepEqual(answers.map(({ code }) => code), [0, 0, 0], JSON.stringify(answers));
      assert.deepEqual(answers.map(({ stdout }) => JSON.parse(stdout).to), [2, 2, 2]);
      await handoffsDone(scene, 2);
      await scene.unharmed(2);
      assert.equal(scene.count("handoff_began"), 2);
      return "one handoff served three requests";
    },
  },
  {
    name: "with min_gap 0, a third epoch terminates the first immediately and this is logged",
    // min_gap 0 deliberately cuts the first epoch's remaining connections.
    mayFail: ["broken_stream", "reset", "closed_early"],
    async run(stage) {
      const parentShutdownTimeMs = 8_000;
      const extraArguments = ["--min-gap", "0"];
      const scene = await stage.serve({ drainTimeMs: 7_000, parentShutdownTimeMs, extraArguments });
      const stream = scene.traffic.hold({ chunks: 1_000, everyMs: 50 });
      await stream.opened;
      const since = scene.mark();
      await scene.hup();
      await scene.hup();
      const told = await scene.event("third_generation", undefined, since);
      assert.deepEqual([told.ends, told.successor], [0, 2]);
      const ended = await scene.event("handoff_done", (event) => event.from === 0, since);
      assert.ok(Number(ended.drainedMs) < parentShutdownTimeMs, `drained for ${ended.drainedMs} ms`);
      assert.equal((await stream.outcome).kind, "broken");
      await scene.event("handoff_done", (event) => event.from === 1, since);
      await scene.unharmed(2);
      return "epoch 0 was terminated early and its stream was cut";
    },
  },
  {
    name: "min_gap delays the next handoff until that long after the previous LIVE",
    async run(stage) {
      const scene = await stage.serve({ extraArguments: ["--min-gap", "3s"] });
      const live = await scene.hup();
      // Signal immediately, so that nearly the whole gap remains.
      const second = scene.mark();
      scene.epochd.signal("SIGHUP");
      const waits = await scene.event("trigger_deferred", (event) => event.reason === "min_gap", second);
      assert.ok(Number(waits.waitMs) > 0 && Number(waits.waitMs) <= 3_000, `the logged wait is ${waits.waitMs} ms`);
      const began = await scene.event("handoff_began", undefined, second);
      assert.ok(msBetween(live, began) > 2_800, "the handoff started before min_gap had passed");
      await handoffsDone(scene, 2);
      await scene.unharmed(2);
      return "waited for the rest of the gap";
    },
  },
];
