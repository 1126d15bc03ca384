/**
 * Triggers that arrive during a handoff, and the minimum gap between handoffs.
 *
 * @module
 */

import assert from "node:assert/strict";
import { msBetween } from "../../../support/log_lines.ts";
import { pause, until } from "../../../support/until.ts";
import type { Scenario } from "../../faults/support/scenario.ts";
import type { ScenarioFixture } from "../../faults/support/fixture.ts";
import { startBlockedHandoff, startServingWithXds } from "../support/control_plane.ts";

/** Asserts that the log never shows more than two Envoys running at the same time. */
function assertAtMostTwoEnvoys(fixture: ScenarioFixture): void {
  const { events } = fixture.epochd.log;
  let alive = 0;
  for (const { event } of events) {
    if (event === "epoch_spawned") alive++;
    if (event === "epoch_exited") alive--;
    assert.ok(alive <= 2, "three Envoys were running at the same time");
  }
}

async function waitForHandoffsDone(fixture: ScenarioFixture, count: number): Promise<void> {
  await until(`${count} handoffs are done`, () => fixture.countEvents("handoff_done") >= count);
}

export const scenarios: readonly Scenario[] = [
  {
    name: "edits made while the successor initialises are coalesced into one handoff with the last content",
    async run(context) {
      const managed = await startServingWithXds(context, { initialFetchTimeoutMs: 0 });
      const { fixture, xds } = managed;
      await startBlockedHandoff(managed);
      const since = fixture.getLogPosition();
      for (const generation of ["second", "third"]) {
        fixture.writeBootstrap({ generation });
        await fixture.waitForEvent("content_changed", undefined, since);
      }
      await fixture.waitForEvent("trigger_deferred", (event) => event.reason === "handoff", since);
      fixture.epochd.signal("SIGHUP");
      await fixture.waitForEvent("trigger_coalesced", undefined, since);
      xds.setResponseMode({ delayMs: 0 });
      await waitForHandoffsDone(fixture, 2);
      await fixture.assertHealthy(2);
      const { generations } = fixture.traffic.snapshot();
      assert.deepEqual([generations.at(-1), generations.includes("second")], ["third", false]);
      assert.equal(fixture.countEvents("handoff_began"), 2);
      assertAtMostTwoEnvoys(fixture);
      return "one more handoff, with the last content";
    },
  },
  {
    name: "an edit made during a drain waits until the predecessor has exited",
    async run(context) {
      // Use a short debounce, so that it ends long before the predecessor exits.
      const fixture = await context.startServing({ extraArguments: ["--debounce", "100ms"] });
      const since = fixture.getLogPosition();
      await fixture.sighupAndWait();
      fixture.writeBootstrap({ generation: "second" });
      await fixture.waitForEvent("trigger_deferred", (event) => event.reason === "predecessor_drains", since);
      await waitForHandoffsDone(fixture, 2);
      await fixture.assertHealthy(2);
      const order = fixture.epochd.log.events.slice(since).map(({ event }) => event)
        .filter((event) => event === "handoff_began" || event === "handoff_done");
      assert.deepEqual(order, ["handoff_began", "handoff_done", "handoff_began", "handoff_done"]);
      assertAtMostTwoEnvoys(fixture);
      return "waited for the predecessor to exit";
    },
  },
  {
    name: "50 SIGHUPs in one second cause at most two handoffs",
    async run(context) {
      const fixture = await context.startServing();
      // Stop sending after 1.5 s: on a busy machine, a signal after the second handoff starts would cause a third.
      const endMs = performance.now() + 1_500;
      for (let sent = 0; sent < 50 && performance.now() < endMs; sent++) {
        fixture.epochd.signal("SIGHUP");
        await pause(20);
      }
      await fixture.waitForEvent("handoff_live", undefined, 0);
      await until("all handoffs are done", async () => {
        const { phase, epochs } = await fixture.fetchStatus();
        return phase === "serving" && epochs.length === 1;
      });
      const handoffs = fixture.countEvents("handoff_began");
      assert.ok(handoffs >= 1 && handoffs <= 2, `${handoffs} handoffs`);
      await fixture.assertHealthy(handoffs);
      assertAtMostTwoEnvoys(fixture);
      return `${handoffs} handoffs`;
    },
  },
  {
    name: "API restarts and a SIGHUP during a handoff are all served by one more handoff",
    async run(context) {
      // Block the handoff until all requests are queued, because starting three CLI commands can take longer than a
      // drain.
      const managed = await startServingWithXds(context, { initialFetchTimeoutMs: 0 });
      const { fixture, xds } = managed;
      await startBlockedHandoff(managed);
      const commands = [1, 2, 3].map(() => fixture.epochd.command("restart", "--wait=live", "--json"));
      await until("all three requests are queued", () => fixture.countEvents("trigger_coalesced") >= 2);
      fixture.epochd.signal("SIGHUP");
      await until("the SIGHUP is queued", () => fixture.countEvents("trigger_coalesced") >= 3);
      xds.setResponseMode({ delayMs: 0 });
      const responses = await Promise.all(commands);
      assert.deepEqual(responses.map(({ code }) => code), [0, 0, 0], JSON.stringify(responses));
      assert.deepEqual(responses.map(({ stdout }) => JSON.parse(stdout).to), [2, 2, 2]);
      await waitForHandoffsDone(fixture, 2);
      await fixture.assertHealthy(2);
      assert.equal(fixture.countEvents("handoff_began"), 2);
      return "one handoff served three requests";
    },
  },
  {
    name: "with min_gap 0, a third epoch terminates the first immediately and this is logged",
    // min_gap 0 deliberately cuts the first epoch's remaining connections.
    mayFail: ["broken_stream", "reset", "closed_early"],
    async run(context) {
      const parentShutdownTimeMs = 8_000;
      const extraArguments = ["--min-gap", "0"];
      const fixture = await context.startServing({ drainTimeMs: 7_000, parentShutdownTimeMs, extraArguments });
      const stream = fixture.traffic.hold({ chunks: 1_000, everyMs: 50 });
      await stream.opened;
      const since = fixture.getLogPosition();
      await fixture.sighupAndWait();
      await fixture.sighupAndWait();
      const event = await fixture.waitForEvent("third_generation", undefined, since);
      assert.deepEqual([event.ends, event.successor], [0, 2]);
      const ended = await fixture.waitForEvent("handoff_done", (event) => event.from === 0, since);
      assert.ok(Number(ended.drainedMs) < parentShutdownTimeMs, `drained for ${ended.drainedMs} ms`);
      assert.equal((await stream.outcome).kind, "broken");
      await fixture.waitForEvent("handoff_done", (event) => event.from === 1, since);
      await fixture.assertHealthy(2);
      return "epoch 0 was terminated early and its stream was cut";
    },
  },
  {
    name: "min_gap delays the next handoff until that long after the previous LIVE",
    async run(context) {
      const fixture = await context.startServing({ extraArguments: ["--min-gap", "3s"] });
      const live = await fixture.sighupAndWait();
      // Send the second SIGHUP immediately, so that nearly all of --min-gap is still to be waited for.
      const second = fixture.getLogPosition();
      fixture.epochd.signal("SIGHUP");
      const waits = await fixture.waitForEvent("trigger_deferred", (event) => event.reason === "min_gap", second);
      assert.ok(Number(waits.waitMs) > 0 && Number(waits.waitMs) <= 3_000, `the logged wait is ${waits.waitMs} ms`);
      const began = await fixture.waitForEvent("handoff_began", undefined, second);
      assert.ok(msBetween(live, began) > 2_800, "the handoff started before min_gap had passed");
      await waitForHandoffsDone(fixture, 2);
      await fixture.assertHealthy(2);
      return "waited for the rest of the gap";
    },
  },
];
