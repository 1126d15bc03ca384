/**
 * Tests --jitter, the random delay that keeps many nodes from restarting at the same moment.
 *
 * @module
 */

import assert from "node:assert/strict";
import type { LogEvent } from "../../../support/log_lines.ts";
import type { Scenario } from "../../faults/support/scenario.ts";

/** The maximum jitter. Scenarios use it so that the random delay practically never ends during the test. */
const DAY_MS = 86_400_000;
const isJitterEvent = (event: LogEvent) => event.reason === "jitter";

export const scenarios: readonly Scenario[] = [
  {
    name: "each supervisor delays an edit by a different random jitter, which SIGHUP and the API skip",
    async run(context) {
      const extraArguments = ["--jitter", "24h"];
      const fixtures = [];
      for (let node = 0; node < 3; node++) fixtures.push(await context.startServing({ extraArguments }));
      const waits: number[] = [];
      for (const fixture of fixtures) fixture.writeBootstrap({ generation: "everywhere" });
      for (const fixture of fixtures) {
        const waited = await fixture.waitForEvent("trigger_deferred", isJitterEvent, 0);
        waits.push(Number(waited.waitMs));
      }
      assert.ok(waits.every((waitMs) => waitMs > 0 && waitMs <= DAY_MS), waits.join());
      assert.equal(new Set(waits.map((waitMs) => Math.round(waitMs))).size, 3, waits.join());
      assert.ok(fixtures.every((fixture) => fixture.countEvents("handoff_began") === 0));
      const [first, second, third] = fixtures;
      await first!.sighupAndWait();
      const { code, stderr } = await second!.epochd.command("restart", "--wait=live");
      assert.equal(code, 0, stderr);
      for (const fixture of [first!, second!]) {
        await fixture.waitForEvent("handoff_done", undefined, 0);
        await fixture.assertHealthy(1);
        assert.equal(fixture.countEvents("handoff_began"), 1, "the same handoff must also have applied the edit");
      }
      await third!.assertHealthy(0);
      return "delays spread over 24 h; manual restarts did not wait";
    },
  },
  {
    name: "a delayed handoff starts by itself after the jitter, with the last content",
    async run(context) {
      const fixture = await context.startServing({ extraArguments: ["--jitter", "2s"] });
      const since = fixture.getLogPosition();
      fixture.writeBootstrap({ generation: "second" });
      await fixture.waitForEvent("content_changed", undefined, since);
      assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 1);
      await fixture.assertHealthy(1);
      return "one handoff, after the delay";
    },
  },
  {
    name: "jitter is off by default and never applies to SIGHUP or API requests",
    async run(context) {
      const plain = await context.startServing();
      assert.equal(await plain.editBootstrapAndAwaitHandoff(), 1);
      assert.equal(plain.countEvents("trigger_deferred"), 0);
      const fixture = await context.startServing({ extraArguments: ["--jitter", "24h"] });
      await fixture.sighupAndWait();
      await fixture.waitForEvent("handoff_done", undefined, 0);
      const { code, stderr } = await fixture.epochd.command("restart", "--wait=drained");
      assert.equal(code, 0, stderr);
      await fixture.assertHealthy(2);
      assert.equal(fixture.epochd.log.events.some(isJitterEvent), false);
      return "no delay";
    },
  },
];
