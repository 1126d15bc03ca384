/**
 * Tests changes of the settings that select a plan: the paths of the files, and Envoy's flags.
 *
 * @module
 */
import assert from "node:assert/strict";
import { createConfigFixture } from "../config/config_fixture.ts";
import { findEvents } from "../fixture.ts";
import { run, waitForCheck } from "./helpers.ts";

Deno.test("a new path whose file is unusable is refused before anything is changed", async () => {
  await using fixture = createConfigFixture();
  const epochd = await fixture.start();
  const saved = fixture.readConfig();
  const empty = fixture.directory.write("empty.yaml", "");
  Deno.chmodSync(empty, 0o755);
  for (const field of ["envoy_path", "envoy_config"]) {
    const { code, stderr } = await epochd.command("config", "set", `services.edge.${field}=${empty}`);
    assert.equal(code, 1, stderr);
    assert.match(stderr, /nothing was changed: .*empty\.yaml.*is empty/);
    assert.equal(fixture.readConfig(), saved);
  }
});

Deno.test("repeating config set succeeds only if the setting is in effect", async () => {
  await using fixture = createConfigFixture();
  const epochd = await fixture.start();
  const command = ["config", "set", 'services.edge.envoy_args=["--service-zone", "b"]'];
  await run(epochd, ...command);
  assert.match(await run(epochd, ...command), /^nothing to do/);
  await run(epochd, "rollback", "--service", "edge");

  const { code, stdout, stderr } = await epochd.command(...command);
  assert.equal(code, 1, stdout);
  assert.match(stderr, /\(not_synced\).*envoy_args differs from what runs.*epochd restart --force/);
  const unaffected = ["services.edge.watchdog=10s", "services.core.drain_time=1s"];
  assert.match(await run(epochd, "config", "set", ...unaffected), /^nothing to do/);
});

Deno.test("a refused epochd.yaml is applied without a request once the cause is gone", async () => {
  await using fixture = createConfigFixture();
  const epochd = await fixture.start();
  const later = fixture.directory.at("later.yaml");
  fixture.editConfig(fixture.edge.bootstrapPath, later);
  await epochd.waitForEvent("config_refused");

  Deno.linkSync(fixture.edge.bootstrapPath, later);
  await epochd.waitForEvent("handoff_live");
  await waitForCheck(epochd, 0);
  assert.equal(findEvents(epochd, "config_refused").length, 1);
});
