/**
 * Kills epochd at each step of a start, a handoff and a stop. No Envoy or relay may stay, and the next epochd serves.
 *
 * @module
 */

import assert from "node:assert/strict";
import { envoyPath } from "../support/envoy/envoys.ts";
import { listRelays } from "../support/envoy/relays.ts";
import { type Epochd, startEpochd } from "../support/epochd.ts";
import { fetchOnce } from "../support/traffic/http_client.ts";
import { until } from "../support/until.ts";
import { createFixture, type Fixture, waitForHandoff } from "./fixture.ts";

/** The signal that a serving epochd gets, if any, and the log event at which it is killed. */
const MOMENTS = [
  [undefined, "start_began"],
  [undefined, "epoch_spawned"],
  [undefined, "epoch_live"],
  ["SIGHUP", "handoff_began"],
  ["SIGHUP", "epoch_spawned"],
  ["SIGHUP", "handoff_live"],
  ["SIGTERM", "drain_began"],
] as const;

async function kill(epochd: Epochd): Promise<void> {
  epochd.signal("SIGKILL");
  await epochd.exit;
}

async function waitUntilNothingIsLeft(epochd: Epochd): Promise<void> {
  await until("no Envoy or relay is left", () => epochd.envoyPids().length + listRelays(epochd.baseId).length === 0);
}

async function assertNextEpochdServes(fixture: Fixture, { baseId }: Epochd, extraArguments: readonly string[]) {
  const next = await fixture.start({ baseId, extraArguments });
  assert.equal((await fetchOnce(fixture.listener, { path: "/direct" })).status, 200);
  next.signal("SIGHUP");
  await waitForHandoff(next, 1);
  await kill(next);
  await waitUntilNothingIsLeft(next);
}

for (const [mode, extraArguments] of [["by default", []], ["with --cross-pod", ["--cross-pod"]]] as const) {
  for (const [signal, event] of MOMENTS) {
    Deno.test(`${mode}, the next epochd serves after a kill at ${event} of a ${signal ?? "start"}`, async () => {
      await using fixture = createFixture();
      const { bootstrapPath, directory } = fixture;
      await using first = startEpochd({ envoyPath: envoyPath(), bootstrapPath, directory, extraArguments });
      if (signal !== undefined) await first.waitForEvent("ready_changed");
      const since = first.log.nextEventIndex();
      if (signal !== undefined) first.signal(signal);
      await first.waitForEvent(event, undefined, { since });
      await kill(first);
      await assertNextEpochdServes(fixture, first, extraArguments);
    });
  }
}

Deno.test("a hung Envoy does not stay after epochd is killed, even if no other epochd starts", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start();
  Deno.kill(epochd.envoyPids()[0]!, "SIGSTOP");
  await kill(epochd);
  await waitUntilNothingIsLeft(epochd);
});

Deno.test("with --cross-pod, the next epochd serves although a hung Envoy has lost its relay too", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start({ extraArguments: ["--cross-pod"] });
  Deno.kill(epochd.envoyPids()[0]!, "SIGSTOP");
  await kill(epochd);
  for (const { pid } of listRelays(epochd.baseId)) Deno.kill(pid, "SIGKILL");
  await assertNextEpochdServes(fixture, epochd, ["--cross-pod"]);
});
