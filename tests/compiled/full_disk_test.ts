/**
 * Tests a state directory on a full file system.
 *
 * @module
 */

import assert from "node:assert/strict";
import { compile } from "../../tools/compile.ts";
import { mountSmallFileSystem } from "../integration/faults/support/small_file_system.ts";
import { createFixture, findEvents } from "../integration/fixture.ts";
import { freeBaseId } from "../support/envoy/base_ids.ts";
import { envoyPath } from "../support/envoy/envoys.ts";
import { namespaceSkipReason } from "../support/system/privileges.ts";
import { fetchOnce, type Target } from "../support/traffic/http_client.ts";
import { until } from "../support/until.ts";

await compile();

const ignore = namespaceSkipReason !== undefined;

function waitUntilBootstrapGenerationIsServed(listener: Target, generation: string) {
  const fetchGeneration = async () => (await fetchOnce(listener, { path: "/direct" })).headers.get("x-generation");
  return until(`Envoy serves the bootstrap "${generation}"`, async () => await fetchGeneration() === generation);
}

Deno.test("on a full disk a crashed Envoy is restarted, and a bootstrap edit is applied once there is space", {
  ignore,
}, async () => {
  await using stack = new AsyncDisposableStack();
  const disk = mountSmallFileSystem(stack, "256k")!;
  const fixture = stack.use(createFixture());
  const epochd = await fixture.start({
    program: "dist",
    extraArguments: [
      ...["--state-dir", `${disk.path}/state`, "--cross-pod"],
      ...["--on-crash", "restart", "--retry-limit", "0"],
    ],
  });
  // Pause epochd, so that it cannot create a file while the disk is being filled and free its page afterwards.
  Deno.kill(epochd.pid, "SIGSTOP");
  disk.fill();
  Deno.kill(epochd.pid, "SIGCONT");
  await epochd.waitForEvent("publish_failed");
  Deno.kill(Number((await epochd.waitForEvent("epoch_live")).pid), "SIGKILL");
  await until("the restarted Envoy is LIVE", () => findEvents(epochd, "epoch_live").length === 2);
  await waitUntilBootstrapGenerationIsServed(fixture.listener, "first");

  fixture.editBootstrap({ generation: "second" });
  assert.match(JSON.stringify(await epochd.waitForEvent("handoff_failed")), /state\/bootstrap\/.*no space left/);
  disk.empty();
  await waitUntilBootstrapGenerationIsServed(fixture.listener, "second");
});

Deno.test("an edit of epochd.yaml that failed on a full disk is applied once there is space", { ignore }, async () => {
  await using stack = new AsyncDisposableStack();
  const disk = mountSmallFileSystem(stack, "256k")!;
  const fixture = stack.use(createFixture());
  const baseId = freeBaseId();
  const configure = (bootstrap: string) => {
    const paths = { envoy_path: envoyPath(), envoy_config: bootstrap, state_dir: `${disk.path}/state` };
    const envoy = { ...paths, base_id: baseId, concurrency: 1, drain_time: "1s", parent_shutdown_time: "2s" };
    return fixture.directory.write("epochd.yaml", JSON.stringify({ services: { envoy } }));
  };
  const epochd = await fixture.start({ program: "dist", baseId, configPath: configure(fixture.bootstrapPath) });
  disk.fill();
  configure(fixture.editBootstrap({ generation: "second" }, fixture.directory.at("second.yaml")));
  assert.match(JSON.stringify(await epochd.waitForEvent("config_refused")), /no space left/);
  disk.empty();
  await waitUntilBootstrapGenerationIsServed(fixture.listener, "second");
});

Deno.test("a rollback on a full disk is still in effect after epochd has restarted", { ignore }, async () => {
  await using stack = new AsyncDisposableStack();
  const disk = mountSmallFileSystem(stack, "256k")!;
  const fixture = stack.use(createFixture());
  const extraArguments = ["--state-dir", `${disk.path}/state`, "--rollback-on", "crash"];
  const first = await fixture.start({ program: "dist", extraArguments });
  fixture.editBootstrap({ generation: "second" });
  const { pid } = await first.waitForEvent("epoch_live", ({ epoch }) => epoch === 1);
  assert.equal((await first.command("history")).code, 0);
  disk.fill();
  Deno.kill(Number(pid), "SIGKILL");
  await first.waitForEvent("probation_ended");
  await until("the last good plan is LIVE again", () => findEvents(first, "epoch_live").length === 3);
  first.signal("SIGTERM");
  await first.exit;
  disk.empty();
  const next = await fixture.start({ program: "dist", extraArguments });
  assert.equal(findEvents(next, "rolled_back_file_ignored").length, 1);
  await waitUntilBootstrapGenerationIsServed(fixture.listener, "first");
});
