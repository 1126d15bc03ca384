/**
 * Tests the watch on epochd.yaml: where a refused change is reported, and how to turn the watch off.
 *
 * @module
 */
import assert from "node:assert/strict";
import { freeBaseId } from "../support/envoy/base_ids.ts";
import { createFakeEnvoyFixture, type FakeEnvoyFixture, findEvents } from "./fixture.ts";

function writeConfig({ directory, envoy, bootstrapPath }: FakeEnvoyFixture) {
  const baseId = freeBaseId();
  const text = `services:
  envoy:
    envoy_path: ${envoy.path}
    envoy_config: ${bootstrapPath}
    concurrency: 1
    drain_time: 1s
    parent_shutdown_time: 2s
    state_dir: ${directory.at("state")}
`;
  return { text, baseId, configPath: directory.write("epochd.yaml", `${text}    base_id: ${baseId}\n`) };
}

Deno.test("a refused change of epochd.yaml appears in events and history", async () => {
  await using fixture = createFakeEnvoyFixture();
  const { text, configPath, baseId } = writeConfig(fixture);
  const epochd = fixture.start({ configPath, baseId });
  await epochd.waitForEvent("api_listening");
  Deno.writeTextFileSync(configPath, `${text}    base_id: ${baseId}\n    drain_tim: 3s\n`);
  const { refusal } = await epochd.waitForEvent("config_refused");
  const events = (await epochd.command("events", "--json")).stdout.trimEnd().split("\n").map((line) =>
    JSON.parse(line)
  );
  assert.equal(events.find(({ event }) => event === "config_refused")?.refusal, refusal);
  assert.match((await epochd.command("events")).stdout, / WARN {2}.*epochd\.yaml.*drain_tim/);
  const [past] = JSON.parse((await epochd.command("history", "--json")).stdout);
  assert.deepEqual([past.kind, past.who, past.refusal.name], ["refusal", "watched file", refusal]);
  assert.match((await epochd.command("history")).stdout, /configuration +refused +file +watched file +.*drain_tim/);
});

Deno.test("with --no-watch-epochd-yaml, a change of epochd.yaml is applied only by reload", async () => {
  await using fixture = createFakeEnvoyFixture();
  const { text, configPath, baseId } = writeConfig(fixture);
  const watching = fixture.start({ configPath, baseId, extraArguments: ["--log-level", "debug"] });
  await watching.waitForEvent("config_watch_changed");
  watching.signal("SIGTERM");
  await watching.exit;
  const epochd = fixture.start({
    configPath,
    baseId,
    extraArguments: ["--log-level", "debug", "--no-watch-epochd-yaml"],
  });
  // If epochd watched epochd.yaml, the watch would have started before this log event.
  await epochd.waitForEvent("api_listening");
  Deno.writeTextFileSync(configPath, `${text}    base_id: ${baseId}\n    watchdog: 5s\n`);
  const { code, stderr } = await epochd.command("reload");
  assert.equal(code, 0, stderr);
  assert.equal((await epochd.waitForEvent("config_applied")).source, "reload");
  assert.deepEqual(findEvents(epochd, "config_watch_changed"), []);
});
