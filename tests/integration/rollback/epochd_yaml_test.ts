import assert from "node:assert/strict";
import { createConfigFixture } from "../config/config_fixture.ts";

Deno.test("an edit of a flag in epochd.yaml stays rolled back after a restart, and after a reload, until restart --force", async () => {
  await using fixture = createConfigFixture();
  const first = await fixture.start();
  const edited = fixture.readConfig().replace("drain_time: 1s", "drain_time: 2s").replace(
    "parent_shutdown_time: 2s",
    "parent_shutdown_time: 3s",
  );
  Deno.writeTextFileSync(fixture.directory.at("epochd.yaml"), edited);
  await first.waitForEvent("handoff_live");
  const { stdout, stderr } = await first.command("rollback", "--wait");
  assert.match(stdout, /^rolled back to revision 1\n/, stderr);
  first.signal("SIGTERM");
  await first.exit;

  const epochd = await fixture.start();
  const readFlag = () => {
    const { pid } = epochd.log.events.findLast(({ event }) => event === "epoch_live")!;
    return /--drain-time-s\0(\d+)/.exec(Deno.readTextFileSync(`/proc/${pid}/cmdline`))?.[1];
  };
  assert.deepEqual([readFlag(), fixture.readConfig()], ["1", edited]);
  assert.match(
    (await epochd.command("status")).stdout,
    /drain_time, parent_shutdown_time differs from what runs: .*`epochd restart --force`/,
  );
  const reloaded = await epochd.command("reload", "--wait");
  assert.deepEqual([reloaded.code, readFlag()], [0, "1"]);
  assert.match(reloaded.stderr, /drain_time, parent_shutdown_time was rolled back/);
  const since = epochd.log.nextEventIndex();
  assert.equal((await epochd.command("restart", "--service", "edge", "--force", "--wait")).code, 0);
  assert.equal(epochd.log.events.slice(since).filter(({ event }) => event === "handoff_began").length, 1);
  assert.equal(readFlag(), "2");
  assert.doesNotMatch((await epochd.command("status")).stdout, /differs/);
});

Deno.test("a rollback keeps a static setting that has changed since", async () => {
  await using fixture = createConfigFixture();
  const first = await fixture.start();
  // The command waits until the first revision is written.
  await first.command("history");
  first.signal("SIGTERM");
  await first.exit;
  const withStore = `binary_dir: ${fixture.directory.at("binaries")}\n    parent_shutdown_time: 3s`;
  fixture.editConfig("parent_shutdown_time: 2s", withStore);

  const epochd = await fixture.start();
  const { code, stdout, stderr } = await epochd.command("rollback");
  assert.equal(code, 0, stderr);
  assert.match(stdout, /parent_shutdown_time: 3s -> 2s/);
  assert.match((await epochd.command("config", "get", "services.edge.binary_dir")).stdout, /binaries\n$/);
  // Now the static setting is the only difference.
  assert.match((await epochd.command("rollback", "--to", "1")).stdout, /^nothing to do/);
});
