/**
 * Closed, broken or blocked stdout and stderr. These scenarios cannot read epochd's log and use the API.
 *
 * @module
 */

import assert from "node:assert/strict";
import { fetchOnce } from "../../../support/traffic/http_client.ts";
import { isAlive, readProcessInfo } from "../../../support/system/procfs.ts";
import { type TempDir, tempDir } from "../../../support/tempdir.ts";
import { until, within } from "../../../support/until.ts";
import type { Scenario } from "../../faults/support/scenario.ts";
import type { ScenarioFixture } from "../../faults/support/fixture.ts";
import type { FixtureOptions, ScenarioContext } from "../../faults/support/context.ts";
import { mustRun, wrapEpochdInShellScript } from "../support/program.ts";

/** Like `context.startServing`, but waits through the API because epochd's log is unavailable. */
async function startServingWithoutReadingLog(
  context: ScenarioContext,
  options: FixtureOptions,
): Promise<ScenarioFixture> {
  const fixture = context.startEpochd(options);
  await until("the API reports ready", async () => (await fixture.fetchStatus()).ready);
  await until("Envoy serves requests", async () => {
    return (await fetchOnce({ port: fixture.listenPort }, { path: "/direct" })).status === 200;
  });
  fixture.traffic = context.startTraffic(fixture.listenPort);
  return fixture;
}

async function restartViaApiAndAssertEpoch(fixture: ScenarioFixture, epoch: number): Promise<void> {
  const { code, stdout, stderr } = await fixture.epochd.command("restart", "--wait=drained", "--json");
  assert.equal(code, 0, stderr);
  assert.equal(JSON.parse(stdout).to, epoch);
  await fixture.assertHealthy(epoch);
}

/** Asserts that SIGHUP hands off to `epoch` and that SIGTERM then exits cleanly. */
async function assertSighupRestartsAndSigtermStops(fixture: ScenarioFixture, epoch: number): Promise<void> {
  fixture.epochd.signal("SIGHUP");
  await until(`epoch ${epoch} is serving`, async () => (await fixture.fetchStatus()).epochs[0]?.epoch === epoch);
  await fixture.assertHealthy(epoch);
  await assertExitsOnSigterm(fixture);
}

async function assertExitsOnSigterm(fixture: ScenarioFixture): Promise<void> {
  await fixture.traffic.stop();
  fixture.epochd.signal("SIGTERM");
  assert.equal((await within("epochd's exit", fixture.epochd.exit)).code, 0);
  assert.deepEqual(fixture.epochd.envoyPids(), []);
  assert.equal(fixture.hasReadyMarker(), false);
}

/** Creates a FIFO for epochd's output, with a reader process that the scenario can pause or kill. */
async function createOutputPipe(context: ScenarioContext, directory: TempDir) {
  const path = directory.at("stderr");
  await mustRun("mkfifo", path);
  const reader = new Deno.Command("sh", { args: ["-c", `exec cat '${path}'`], stdin: "null", stdout: "null" }).spawn();
  const end = async () => {
    if (isAlive(reader.pid)) reader.kill("SIGKILL");
    await reader.status;
  };
  context.use({ [Symbol.asyncDispose]: end });
  return {
    path,
    end,
    async block() {
      reader.kill("SIGSTOP");
      // Wait for the stop, or a pending read would still take data and leave space in the pipe.
      await until("the reader is paused", () => readProcessInfo(reader.pid)?.state === "T");
      // Fill the pipe with non-blocking writes.
      await new Deno.Command("dd", {
        args: ["if=/dev/zero", `of=${path}`, "bs=4096", "count=1000", "oflag=nonblock"],
        stdout: "null",
        stderr: "null",
      }).output();
    },
    unblock: () => reader.kill("SIGCONT"),
  };
}

export const scenarios: readonly Scenario[] = [
  {
    name: "handoffs and shutdown work with stdout and stderr closed",
    async run(context) {
      const fixture = await startServingWithoutReadingLog(context, {
        program: wrapEpochdInShellScript('exec "$@" >&- 2>&-'),
      });
      await restartViaApiAndAssertEpoch(fixture, 1);
      await assertSighupRestartsAndSigtermStops(fixture, 2);
      return "no effect";
    },
  },
  {
    name: "handoffs and shutdown work after the reader of stderr exits",
    async run(context) {
      const directory = context.use(tempDir());
      const stderr = await createOutputPipe(context, directory);
      const fixture = await startServingWithoutReadingLog(context, {
        directory,
        program: wrapEpochdInShellScript(`exec "$@" 2>'${stderr.path}'`),
      });
      await stderr.end();
      await restartViaApiAndAssertEpoch(fixture, 1);
      await assertSighupRestartsAndSigtermStops(fixture, 2);
      return "no effect";
    },
  },
  {
    name: "handoffs and shutdown work with a blocked stderr if Envoy logs to a file",
    async run(context) {
      const directory = context.use(tempDir());
      const stderr = await createOutputPipe(context, directory);
      const extraArguments = ["--log-path", directory.at("envoy.log")].flatMap((item) => ["--envoy-arg", item]);
      const program = wrapEpochdInShellScript(`exec "$@" 2>'${stderr.path}'`);
      const fixture = await startServingWithoutReadingLog(context, { directory, program, extraArguments });
      await stderr.block();
      await restartViaApiAndAssertEpoch(fixture, 1);
      await assertSighupRestartsAndSigtermStops(fixture, 2);
      return "no effect";
    },
  },
  {
    name: "if Envoy shares a blocked stderr, requests continue and handoffs time out until it is read again",
    async run(context) {
      const directory = context.use(tempDir());
      const stderr = await createOutputPipe(context, directory);
      const extraArguments = ["--retry-limit", "0"];
      const program = wrapEpochdInShellScript(`exec "$@" 2>'${stderr.path}'`);
      const fixture = await startServingWithoutReadingLog(context, { directory, program, extraArguments });
      await fixture.patchSettings({ live_timeout: "2s" });
      await stderr.block();
      // The new Envoy blocks on stderr, because it logs before it serves.
      const { code, stdout } = await fixture.epochd.command("restart", "--wait=live", "--json");
      assert.deepEqual([code, JSON.parse(stdout).refusal], [1, "live_timeout"]);
      await fixture.waitForMoreRequests();
      stderr.unblock();
      await fixture.patchSettings({ live_timeout: "60s" });
      await until("exactly one epoch is serving and ready", async () => {
        const { phase, ready, epochs } = await fixture.fetchStatus();
        return phase === "serving" && ready && epochs.length === 1;
      });
      const { epochs } = await fixture.fetchStatus();
      await restartViaApiAndAssertEpoch(fixture, epochs[0]!.epoch + 1);
      await assertExitsOnSigterm(fixture);
      return "timed out (live_timeout); handed off once stderr was read again";
    },
  },
  {
    name: "SIGTERM exits with 0 even if Envoy shares a blocked stderr",
    async run(context) {
      const directory = context.use(tempDir());
      const stderr = await createOutputPipe(context, directory);
      const fixture = await startServingWithoutReadingLog(context, {
        directory,
        program: wrapEpochdInShellScript(`exec "$@" 2>'${stderr.path}'`),
      });
      await stderr.block();
      await assertExitsOnSigterm(fixture);
      return "exit 0";
    },
  },
  {
    name: "a blocked stdout has no effect, because nothing writes to it",
    async run(context) {
      const directory = context.use(tempDir());
      const stdout = await createOutputPipe(context, directory);
      const fixture = await context.startServing({
        directory,
        program: wrapEpochdInShellScript(`exec "$@" >'${stdout.path}'`),
      });
      await stdout.block();
      await restartViaApiAndAssertEpoch(fixture, 1);
      await assertSighupRestartsAndSigtermStops(fixture, 2);
      return "no effect";
    },
  },
];
