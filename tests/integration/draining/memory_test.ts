/**
 * Tests a change in a real cgroup that has no memory for another Envoy.
 *
 * @module
 */
import assert from "node:assert/strict";
import type { Json } from "../../support/envoy/listeners.ts";
import { epochdCommand } from "../../support/epochd.ts";
import { createMemoryCgroup } from "../../support/system/memory_group.ts";
import { rssAnonBytes } from "../../support/system/procfs.ts";
import { assertStreamCompletes, createFixture, findEvents, withWrapper } from "../fixture.ts";
import { findPid, handOff, listCuts, LONG_DEADLINE, openStream, waitForDrainingStatus } from "./helpers.ts";

/** Makes each Envoy thread hold 100 MB, so that the variation in epochd's own memory does not matter. */
function addMemoryHogFilter({ static_resources: { listeners: [main] } }: Json): void {
  const inline_string = "hold = {} for i = 1000, 1199 do hold[i] = string.rep(tostring(i), 125000) end";
  const type = "type.googleapis.com/envoy.extensions.filters.http.lua.v3.Lua";
  const typed_config = { "@type": type, default_source_code: { inline_string } };
  main.filter_chains[0].filters[0].typed_config.http_filters.unshift({ name: "envoy.filters.http.lua", typed_config });
}

const probe = createMemoryCgroup();
await probe?.[Symbol.asyncDispose]();

Deno.test("without memory for another Envoy, the oldest draining epoch is terminated before the spawn", {
  ignore: probe === undefined,
}, async () => {
  await using limited = createMemoryCgroup()!;
  await using fixture = createFixture({ bootstrap: { change: addMemoryHogFilter } });
  const epochd = await fixture.start({
    ...LONG_DEADLINE,
    program: withWrapper(limited.commandPrefix, epochdCommand()),
  });
  const streams = [];
  for (let epoch = 0; epoch < 2; epoch++) {
    streams.push(await openStream(fixture));
    await handOff(fixture, epochd);
  }
  limited.limitAboveUsage(Math.round(rssAnonBytes(findPid(epochd, 2)) / 2));
  const { drainingForMs } = await waitForDrainingStatus(epochd, 1, () => true);
  await waitForDrainingStatus(epochd, 1, (one) => one.drainingForMs > drainingForMs + 3_000);

  const since = epochd.log.nextEventIndex();
  await handOff(fixture, epochd);
  assert.deepEqual(listCuts(epochd), [[0, "memory", 1]]);
  // The spawn waits for free memory, which a poll can show before the exit is reported.
  const order = epochd.log.events.slice(since).filter(({ event }) => /^(drain_cut|epoch_spawned)$/.test(event));
  assert.deepEqual(order.map(({ event, epoch }) => [event, epoch]), [["drain_cut", 0], ["epoch_spawned", 3]]);
  assert.deepEqual([limited.oomKills(), findEvents(epochd, "handoff_failed")], [0, []]);
  assert.equal((await streams[0]!.outcome).kind, "broken");
  await assertStreamCompletes(streams[1]!);
});
