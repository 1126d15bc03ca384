/**
 * Tests a new epoch that exceeds the memory limit of epochd's cgroup.
 *
 * @module
 */
import assert from "node:assert/strict";
import { epochdCommand } from "../support/epochd.ts";
import type { Json } from "../support/envoy/listeners.ts";
import { createMemoryCgroup } from "../support/system/memory_group.ts";
import { assertNoFailures, createFixture, waitForHandoff, withWrapper } from "../integration/fixture.ts";

const MIB = 1_048_576;

/** Adds a Lua filter that allocates gigabytes. Envoy runs the code on load, including in `--mode validate`. */
function addMemoryHogFilter(bootstrap: Json): void {
  const [manager] = bootstrap.static_resources.listeners[0].filter_chains[0].filters;
  const code = "hold = {} for i = 1, 1000 do hold[i] = string.rep(tostring(i), 500000) end";
  const type = "type.googleapis.com/envoy.extensions.filters.http.lua.v3.Lua";
  const typed_config = { "@type": type, default_source_code: { inline_string: code } };
  manager.typed_config.http_filters.unshift({ name: "envoy.filters.http.lua", typed_config });
}

const probe = createMemoryCgroup();
await probe?.[Symbol.asyncDispose]();

Deno.test("a bootstrap that exhausts memory fails validation without affecting epochd or the serving epoch", {
  ignore: probe === undefined,
}, async () => {
  await using limited = createMemoryCgroup()!;
  await using fixture = createFixture();
  const epochd = await fixture.start({ program: withWrapper(limited.commandPrefix, epochdCommand()) });
  const traffic = fixture.startTraffic();
  limited.limitAboveUsage(200 * MIB);
  fixture.editBootstrap({ change: addMemoryHogFilter });
  const failed = await epochd.waitForEvent("handoff_failed");
  assert.match(String(failed.msg), /--mode validate: killed by SIGKILL, possibly because memory ran out/);
  assert.ok(limited.oomKills() >= 1);
  fixture.editBootstrap({ generation: "second" });
  await epochd.waitForEvent("handoff_live");
  assertNoFailures(await traffic.stop());
});

Deno.test("a LIVE epoch has the same oom_score_adj as epochd", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start();
  const readOomScoreAdj = (pid: number) => Deno.readTextFileSync(`/proc/${pid}/oom_score_adj`);
  const [first] = epochd.envoyPids();
  assert.equal(readOomScoreAdj(first!), readOomScoreAdj(epochd.pid));
  epochd.signal("SIGHUP");
  const { pid } = await waitForHandoff(epochd, 1).then(() =>
    epochd.waitForEvent("epoch_live", ({ epoch }) => epoch === 1)
  );
  assert.equal(readOomScoreAdj(Number(pid)), readOomScoreAdj(epochd.pid));
});
