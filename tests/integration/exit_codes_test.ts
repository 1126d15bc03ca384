/**
 * Tests that a command's exit code is true, that one edit makes one handoff, and that a typo does not become an outage.
 *
 * @module
 */
import assert from "node:assert/strict";
import { envoyPath } from "../support/envoy/envoys.ts";
import { type Epochd, epochdCommand } from "../support/epochd.ts";
import { freePort } from "../support/ports.ts";
import { writeExecutableScript } from "../support/system/program.ts";
import { fetchOnce } from "../support/traffic/http_client.ts";
import { until, within } from "../support/until.ts";
import { startBlackHole } from "../support/xds/xds.ts";
import { handOff, LONG_DEADLINE, openStream, waitForDrainingStatus } from "./draining/helpers.ts";
import { createFixture, findEvents, type Fixture } from "./fixture.ts";

const TYPO = { change: (bootstrap: Record<string, unknown>) => bootstrap.static_resourses = {} };

const countHandoffs = (epochd: Epochd) => findEvents(epochd, "handoff_live").length;

async function fetchGeneration({ listener }: Fixture): Promise<string | undefined> {
  return (await fetchOnce(listener, { path: "/direct", timeoutMs: 60_000 })).headers.get("x-generation");
}

/** Runs a command that takes no --api-socket. */
async function runAlone(...args: string[]) {
  const [path, ...first] = epochdCommand();
  const { code, stderr } = await new Deno.Command(path, { args: [...first, ...args], stdin: "null" }).output();
  return { code, stderr: new TextDecoder().decode(stderr) };
}

Deno.test("the README's commands exit with 0 on a good bootstrap, and with 1 on a broken one", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start({ ...LONG_DEADLINE, extraArguments: ["--no-watch-config"] });
  const envoy = { envoy_path: envoyPath(), envoy_config: fixture.bootstrapPath };
  const configPath = fixture.directory.write("epochd.yaml", JSON.stringify({ services: { envoy } }));
  /** Each command with the number of handoffs that it makes if it works. */
  const commands = [
    [0, () => runAlone("validate", "-c", fixture.bootstrapPath, "--envoy-path", envoyPath())],
    [0, () => runAlone("config", "validate", configPath)],
    [0, () => epochd.command("restart", "--dry-run")],
    [0, () => epochd.command("reload", "--dry-run")],
    [1, () => epochd.command("restart")],
    [1, () => epochd.command("reload")],
  ] as const;
  const runAll = async (expectedCode: number) => {
    for (const [handoffs, run] of commands) {
      const expected = countHandoffs(epochd) + (expectedCode === 0 ? handoffs : 0);
      const { code, stderr } = await run();
      assert.equal(code, expectedCode, `${run}: ${stderr}`);
      if (code !== 0) assert.match(stderr, /no such field: 'static_resourses' \(line \d+/, `${run}`);
      await until(`${run} has made ${handoffs} handoffs`, () => countHandoffs(epochd) === expected);
    }
  };
  fixture.editBootstrap({ generation: "second" });
  await runAll(0);
  fixture.editBootstrap(TYPO);
  await runAll(1);
  const setArgs = ["config", "set", 'services.envoy.envoy_args=["--disable-extensions","none"]', "--no-persist"];
  assert.equal((await epochd.command(...setArgs)).code, 1);
  const failures = findEvents(epochd, "handoff_failed").length;
  assert.equal((await epochd.command("restart", "--no-wait")).code, 0);
  // Until then, a rollback would cancel that restart.
  await until("the restart has failed", () => findEvents(epochd, "handoff_failed").length > failures);
  assert.match((await epochd.command("rollback")).stdout, /^rolled back .*epoch 3 is serving/s);
  await until("the first bootstrap serves", async () => await fetchGeneration(fixture) === "first");
  assert.equal(countHandoffs(epochd), 3);
  assert.match((await epochd.command("history")).stdout, /1 -> 2 .*rolled back/);
  const unknown = await epochd.command("config", "set", "drain_time=10s");
  assert.match(unknown.stderr, /did you mean services\.envoy\.drain_time\?/);
  assert.ok(epochd.log.envoyLines.length < 20, epochd.log.envoyLines.join("\n"));
});

Deno.test("status drops its note on a rolled-back file once that has the running content", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start(LONG_DEADLINE);
  const differs = async () => /differs from what runs/.test((await epochd.command("status")).stdout);
  fixture.editBootstrap({ generation: "second" });
  await epochd.waitForEvent("handoff_live");
  assert.equal((await epochd.command("rollback")).code, 0);
  assert.equal(await differs(), true);
  fixture.editBootstrap({});
  await until("the note is gone", async () => !await differs());
  assert.equal(countHandoffs(epochd), 2);
});

Deno.test("a restart after an edit joins its handoff, unless a referenced file has changed since", async () => {
  await using fixture = createFixture();
  const [bodyPath, hold] = [fixture.directory.write("body", "one"), fixture.directory.at("hold")];
  const slowEnvoy = writeExecutableScript(
    fixture.directory.at("envoy"),
    `#!/bin/sh\ncase "$*" in *--restart-epoch*) while [ -e ${hold} ]; do sleep 0.05; done;; esac\nexec ${envoyPath()} "$@"\n`,
  );
  const epochd = await fixture.start({ ...LONG_DEADLINE, envoyPath: slowEnvoy, extraArguments: ["--no-watch-files"] });
  const editAndRestart = async (generation: string, body?: string) => {
    const since = epochd.log.nextEventIndex();
    Deno.writeTextFileSync(hold, "");
    fixture.editBootstrap({ generation, bodyPath });
    await epochd.waitForEvent("epoch_spawned", undefined, { since });
    if (body !== undefined) Deno.writeTextFileSync(bodyPath, body);
    const restart = epochd.command("restart", "--json");
    await epochd.waitForEvent("trigger_accepted", ({ source }) => source === "api", { since });
    Deno.removeSync(hold);
    return JSON.parse((await restart).stdout);
  };
  assert.deepEqual([(await editAndRestart("second")).to, findEvents(epochd, "handoff_began").length], [1, 1]);
  assert.equal((await editAndRestart("third", "another")).to, 3);
});

Deno.test("a corrected edit replaces a successor that waits for a control plane", async () => {
  const port = freePort();
  await using _silent = startBlackHole(port);
  await using fixture = createFixture();
  const epochd = await fixture.start({ ...LONG_DEADLINE, extraArguments: ["--live-timeout", "10m"] });
  fixture.editBootstrap({
    xds: { kind: "ads", port },
    change: (bootstrap) => bootstrap.dynamic_resources.cds_config.initial_fetch_timeout = "0s",
  });
  await epochd.waitForEvent("epoch_spawned", ({ epoch }) => epoch === 1);
  fixture.editBootstrap({ generation: "corrected" });
  await epochd.waitForEvent("handoff_live");
  assert.deepEqual(findEvents(epochd, "handoff_failed").map(({ refusal }) => refusal), ["superseded"]);
  await until("the correction serves", async () => await fetchGeneration(fixture) === "corrected");
});

Deno.test("status, a dry run and the restart itself say which streams it cuts", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start({ ...LONG_DEADLINE, extraArguments: ["--max-draining-epochs", "1"] });
  const stream = await openStream(fixture);
  await handOff(fixture, epochd);
  await waitForDrainingStatus(epochd, 0, ({ connections }) => connections === 1);
  const cut = /1 connection of draining epoch 0 \(a max_draining_epochs above 1 avoids this\)/;
  assert.match((await epochd.command("status")).stdout, cut);
  assert.match((await epochd.command("restart", "--dry-run")).stdout, cut);
  const { code, stdout, stderr } = await epochd.command("restart");
  assert.equal(code, 0);
  assert.match(stdout + stderr, new RegExp(`will cut ${cut.source}.*has cut ${cut.source}`, "s"));
  assert.equal((await stream.outcome).kind, "broken");
});

for (const flags of [[], ["--cross-pod"]]) {
  Deno.test(`a start with a typo serves the last good bootstrap ${flags}`.trim(), async () => {
    await using fixture = createFixture();
    const first = await fixture.start({ extraArguments: flags });
    first.signal("SIGTERM");
    await within("epochd to exit", first.exit);
    fixture.editBootstrap(TYPO);
    const epochd = await fixture.start({ extraArguments: flags, baseId: first.baseId });
    const readGauge = async () => {
      const { body } = await fetchOnce({ path: epochd.apiSocket }, { path: "/metrics", timeoutMs: 60_000 });
      return /^epochd_last_good_started\{.*\} (\d)/m.exec(body)?.[1];
    };
    assert.deepEqual([await fetchGeneration(fixture), await readGauge()], ["first", "1"]);
    assert.equal(findEvents(epochd, "last_good_started").length, 1);
    assert.match((await epochd.command("status")).stdout, /static_resourses.*another plan was started instead/);
    fixture.editBootstrap({ generation: "second" });
    await epochd.waitForEvent("handoff_live");
    assert.equal(await readGauge(), "0");
  });
}
