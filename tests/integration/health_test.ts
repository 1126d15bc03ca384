/**
 * Tests that readiness and the probation follow a real Envoy's workers, and not its admin.
 *
 * @module
 */
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import type { Json } from "../support/envoy/listeners.ts";
import type { Epochd } from "../support/epochd.ts";
import { freezeMainThread } from "../support/system/deadlock.ts";
import { fetchOnce } from "../support/traffic/http_client.ts";
import { until } from "../support/until.ts";
import { assertNoFailures, createFixture, findEvents, type Fixture, runReadinessProbe } from "./fixture.ts";
import {
  applyChange,
  assertOutcome,
  assertRolledBack,
  editFilter,
  startWithErrorCheck,
} from "./probation/error_fixture.ts";

const WATCHDOG = ["--watchdog", "3s"];
const KILL_ON_HANG = [...WATCHDOG, "--on-hang", "kill"];
const IMPATIENT = { requestsPerSecond: 30, keepAliveClients: 0, newConnectionClients: 4, timeoutMs: 500 };
const API = "type.googleapis.com/envoy.extensions";
const WAITS = { blocks: 'os.execute("sleep 0.2")', spins: "" };

/** Makes a worker that gets a request for `path` wait in Lua until the returned value is disposed of. */
function createTrap({ directory }: Fixture, path: string, wait = WAITS.blocks) {
  const file = directory.write("trap", "");
  const inline_string = `function envoy_on_request(handle)
    while handle:headers():get(":path") == "${path}" and os.rename("${file}", "${file}") do ${wait} end
  end`;
  const typed_config = { "@type": `${API}.filters.http.lua.v3.Lua`, default_source_code: { inline_string } };
  return {
    change: (bootstrap: Json) => editFilter(bootstrap).http_filters.unshift({ name: "lua", typed_config }),
    [Symbol.dispose]: () => Deno.removeSync(file),
  };
}

/** Returns an overload manager that stops accepting connections while the file has a pressure above 0.5. */
function buildOverloadManager(filename: string): Json {
  const name = "envoy.resource_monitors.injected_resource";
  const typed_config = { "@type": `${API}.resource_monitors.injected_resource.v3.InjectedResourceConfig`, filename };
  const triggers = [{ name, threshold: { value: 0.5 } }];
  return {
    refresh_interval: "0.1s",
    resource_monitors: [{ name, typed_config }],
    actions: [{ name: "envoy.overload_actions.stop_accepting_connections", triggers }],
  };
}

async function assertReadyWithWarning(epochd: Epochd, warning: RegExp): Promise<void> {
  const { code, stdout } = await epochd.command("status", "--check");
  assert.match(stdout, warning);
  assert.equal(code, 1);
  assert.equal((await runReadinessProbe(epochd)).code, 0);
  assert.deepEqual(findEvents(epochd, "ready_changed").map(({ ready }) => ready), [true]);
}

Deno.test("a paused main thread is a warning, and the probation waits for it", async () => {
  await using fixture = createFixture();
  const epochd = await startWithErrorCheck(fixture, "6s", ...KILL_ON_HANG);
  const traffic = fixture.startTraffic({ requestsPerSecond: 50 });
  const ended = applyChange(fixture, epochd, {});
  const { pid } = await epochd.waitForEvent("epoch_live", ({ epoch }) => epoch === 1);
  {
    await using _ = await freezeMainThread(Number(pid));
    const goal = traffic.snapshot().requests + 9 * 50;
    await until("the requests of nine seconds were served", () => traffic.snapshot().requests >= goal);
    await assertReadyWithWarning(epochd, /admin of the serving epoch does not respond/);
  }
  assertOutcome(await ended, "passed", /requests succeeded/);
  assert.equal((await epochd.command("status", "--check")).code, 0);
  assertNoFailures(await traffic.stop());
});

for (const [verb, wait] of Object.entries(WAITS)) {
  Deno.test(`an epoch whose only worker ${verb} is not ready, and an edit replaces it`, async () => {
    await using fixture = createFixture();
    using trap = createTrap(fixture, "/direct", wait);
    // An overload manager that is known to be inactive is no excuse.
    const overload_manager = buildOverloadManager(fixture.directory.write("pressure", "0"));
    fixture.editBootstrap({ change: (bootstrap) => trap.change(Object.assign(bootstrap, { overload_manager })) });
    const epochd = await fixture.start({ extraArguments: WATCHDOG });
    const traffic = fixture.startTraffic(IMPATIENT);
    await epochd.waitForEvent("epoch_hung");
    await until("the ready marker is removed", () => !existsSync(epochd.readyMarker));
    assert.match((await epochd.command("status", "--check")).stdout, /^CRITICAL: .* hung: listener 127.0.0.1:\d+ /);
    fixture.editBootstrap({ generation: "fixed" });
    await until("the edit serves", () => traffic.snapshot().generations.includes("fixed"));
    await until("the ready marker is back", () => existsSync(epochd.readyMarker));
  });
}

Deno.test("a change that blocks all workers is rolled back, and not killed", async () => {
  await using fixture = createFixture();
  using trap = createTrap(fixture, "/direct");
  const epochd = await fixture.start({ concurrency: 2, extraArguments: ["--rollback-on", "errors", ...KILL_ON_HANG] });
  const traffic = fixture.startTraffic(IMPATIENT);
  await assertRolledBack(epochd, await applyChange(fixture, epochd, { change: trap.change }), /epoch 1 is hung/);
  await until("the rollback serves", () => traffic.snapshot().epochs.includes(2));
  assert.deepEqual(findEvents(epochd, "serving_epoch_died"), []);
});

Deno.test("one blocked worker of four is a warning", async () => {
  await using fixture = createFixture();
  using trap = createTrap(fixture, "/trap");
  fixture.editBootstrap({ change: trap.change });
  const epochd = await fixture.start({ concurrency: 4, extraArguments: KILL_ON_HANG });
  fixture.startTraffic(IMPATIENT);
  await assert.rejects(fetchOnce(fixture.listener, { path: "/trap", timeoutMs: 2_000 }));
  await epochd.waitForEvent("epoch_stalled");
  await assertReadyWithWarning(epochd, /connections wait on \d of 4 sockets/);
});

for (const [verb, more] of [["has", {}], ["may have", { stats_config: { stats_matcher: { reject_all: true } } }]]) {
  Deno.test(`an epoch whose overload manager ${verb} stopped accepting is not hung`, async () => {
    await using fixture = createFixture();
    const overload_manager = buildOverloadManager(fixture.directory.write("pressure", "1"));
    fixture.editBootstrap({ change: (bootstrap) => Object.assign(bootstrap, { overload_manager }, more) });
    const epochd = await fixture.start({ extraArguments: KILL_ON_HANG });
    fixture.startTraffic(IMPATIENT);
    await epochd.waitForEvent("epoch_stalled");
    await assertReadyWithWarning(epochd, new RegExp(`the overload manager ${verb} stopped`));
  });
}

Deno.test("doctor names the listeners whose accept queue is not watched", async () => {
  await using fixture = createFixture();
  const address = { pipe: { path: fixture.directory.at("local.sock") } };
  fixture.editBootstrap({
    change: ({ static_resources: { listeners } }) => listeners.push({ ...listeners[0], name: "local", address }),
  });
  const { stdout } = await (await fixture.start()).command("doctor");
  assert.match(stdout, /not watched for blocked workers: listener local \(unix socket\)\n/);
});
