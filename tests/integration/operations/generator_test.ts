/**
 * Tests a generator that writes the bootstrap in place, and pauses or dies.
 *
 * @module
 */
import assert from "node:assert/strict";
import { freePort } from "../../support/ports.ts";
import { assertServes, restartEpochd, run, SHORT_DRAIN, waitForCheck } from "../desired/helpers.ts";
import { assertNoFailures, createFixture, findEvents, waitForHandoff } from "../fixture.ts";

Deno.test("neither the watch nor a restart applies a bootstrap before its writer has closed it", async () => {
  await using fixture = createFixture({ bootstrap: { upstreamPort: undefined, extraListenPorts: [freePort()] } });
  const epochd = await fixture.start(SHORT_DRAIN);
  const text = Deno.readTextFileSync(fixture.editBootstrap({ generation: "second" }, fixture.directory.at("new.yaml")));
  // The first part is a valid bootstrap with one of the two listeners.
  const cut = text.lastIndexOf("\n    - name:");
  {
    using file = Deno.openSync(fixture.bootstrapPath, { write: true, truncate: true });
    file.writeSync(new TextEncoder().encode(text.slice(0, cut)));
    assert.match(await waitForCheck(epochd, 1), /envoy\.yaml: was written but not closed within 5 s/);
    const { code, stdout, stderr } = await epochd.command("restart");
    assert.equal(code, 1);
    assert.match(stdout + stderr, /not closed/);
    assert.equal(findEvents(epochd, "epoch_spawned").length, 1);
    file.writeSync(new TextEncoder().encode(text.slice(cut)));
  }
  await epochd.waitForEvent("handoff_live");
  await assertServes(fixture, epochd, "second");
  await waitForCheck(epochd, 0);
});

Deno.test("a bootstrap that has lost all listeners is refused, also at the next start, until it is forced", async () => {
  await using fixture = createFixture();
  const options = { ...SHORT_DRAIN, extraArguments: ["--probation", "1s"] };
  const first = await fixture.start(options);
  const traffic = fixture.startTraffic();
  fixture.editBootstrap({ generation: "second" });
  await waitForHandoff(first, 1);
  await first.waitForEvent("probation_ended", ({ epoch }) => epoch === 1);
  Deno.writeTextFileSync(fixture.bootstrapPath, Deno.readTextFileSync(fixture.bootstrapPath).split("static_res")[0]!);
  assert.match(await waitForCheck(first, 1), /refused no_listeners: .*--force/);
  assertNoFailures(await traffic.stop());

  const second = await restartEpochd(fixture, first, options);
  await assertServes(fixture, second, "second");
  assert.match(await waitForCheck(second, 1), /no_listeners/);
  await run(second, "restart", "--force");
  // Nothing is left to lose.
  await run(second, "restart");
});

Deno.test("a restart does not load a referenced file before its writer has closed it", async () => {
  await using fixture = createFixture();
  const bodyPath = fixture.directory.write("body", "one");
  fixture.editBootstrap({ bodyPath });
  const epochd = await fixture.start({ ...SHORT_DRAIN, extraArguments: ["--watch-files"] });
  await epochd.waitForEvent("referenced_files_watched");
  {
    using file = Deno.openSync(bodyPath, { write: true, truncate: true });
    file.writeSync(new TextEncoder().encode("two"));
    const { stdout, stderr } = await epochd.command("restart");
    assert.match(stdout + stderr, /body: was written but not closed/);
    assert.equal(findEvents(epochd, "epoch_spawned").length, 1);
  }
  await epochd.waitForEvent("handoff_live");
  await waitForCheck(epochd, 0);
});
