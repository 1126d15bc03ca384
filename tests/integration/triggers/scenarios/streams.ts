/**
 * Closed, broken or blocked stdout and stderr. These scenarios cannot read epochd's log and use the API.
 *
 * @module
 */

import assert from "node:assert/strict";
import { fetchOnce } from "../../../support/traffic/http_client.ts";
import { isAlive, processFacts } from "../../../support/system/procfs.ts";
import { type TempDir, tempDir } from "../../../support/tempdir.ts";
import { until, within } from "../../../support/until.ts";
import type { Scenario } from "../../faults/support/scenario.ts";
import type { Scene } from "../../faults/support/scene.ts";
import type { SceneOptions, Stage } from "../../faults/support/stage.ts";
import { setLiveTimeout } from "../support/live_timeout.ts";
import { behind, mustRun } from "../support/program.ts";

/** Like `context.startServing`, but waits through the API because epochd's log is unavailable. */
async function serveUnheard(stage: Stage, options: SceneOptions): Promise<Scene> {
  const scene = stage.prepare(options);
  await until("the API reports ready", async () => (await scene.shown()).ready);
  await until("Envoy serves requests", async () => {
    return (await fetchOnce({ port: scene.listenPort }, { path: "/direct" })).status === 200;
  });
  scene.traffic = stage.load(scene.listenPort);
  return scene;
}

async function handsOver(scene: Scene, epoch: number): Promise<void> {
  const { code, stdout, stderr } = await scene.epochd.command("restart", "--wait=drained", "--json");
  assert.equal(code, 0, stderr);
  assert.equal(JSON.parse(stdout).to, epoch);
  await scene.unharmed(epoch);
}

/** Asserts that SIGHUP hands off to `epoch` and that SIGTERM then exits cleanly. */
async function obeysSignals(scene: Scene, epoch: number): Promise<void> {
  scene.epochd.signal("SIGHUP");
  await until(`epoch ${epoch} is serving`, async () => (await scene.shown()).epochs[0]?.epoch === epoch);
  await scene.unharmed(epoch);
  await endsWith0(scene);
}

async function endsWith0(scene: Scene): Promise<void> {
  await scene.traffic.stop();
  scene.epochd.signal("SIGTERM");
  assert.equal((await within("epochd's exit", scene.epochd.exit)).code, 0);
  assert.deepEqual(scene.epochd.envoyPids(), []);
  assert.equal(scene.hasMarker(), false);
}

/** Creates a FIFO for epochd's output, with a reader process that the scenario can pause or kill. */
async function pipe(stage: Stage, directory: TempDir) {
  const path = directory.at("stderr");
  await mustRun("mkfifo", path);
  const reader = new Deno.Command("sh", { args: ["-c", `exec cat '${path}'`], stdin: "null", stdout: "null" }).spawn();
  const end = async () => {
    if (isAlive(reader.pid)) reader.kill("SIGKILL");
    await reader.status;
  };
  stage.use({ [Symbol.asyncDispose]: end });
  return {
    path,
    end,
    async block() {
      reader.kill("SIGSTOP");
      // Wait for the stop, or a pending read would still take data and leave space in the pipe.
      await until("the reader is paused", () => processFacts(reader.pid)?.state === "T");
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
    async run(stage) {
      const scene = await serveUnheard(stage, { program: behind('exec "$@" >&- 2>&-') });
      await handsOver(scene, 1);
      await obeysSignals(scene, 2);
      return "no effect";
    },
  },
  {
    name: "handoffs and shutdown work after the reader of stderr exits",
    async run(stage) {
      const directory = stage.use(tempDir());
      const stderr = await pipe(stage, directory);
      const scene = await serveUnheard(stage, { directory, program: behind(`exec "$@" 2>'${stderr.path}'`) });
      await stderr.end();
      await handsOver(scene, 1);
      await obeysSignals(scene, 2);
      return "no effect";
    },
  },
  {
    name: "handoffs and shutdown work with a blocked stderr if Envoy logs to a file",
    async run(stage) {
      const directory = stage.use(tempDir());
      const stderr = await pipe(stage, directory);
      const extraArguments = ["--log-path", directory.at("envoy.log")].flatMap((item) => ["--envoy-arg", item]);
      const program = behind(`exec "$@" 2>'${stderr.path}'`);
      const scene = await serveUnheard(stage, { directory, program, extraArguments });
      await stderr.block();
      await handsOver(scene, 1);
      await obeysSignals(scene, 2);
      return "no effect";
    },
  },
  {
    name: "if Envoy shares a blocked stderr, requests continue and handoffs time out until it is read again",
    async run(stage) {
      const directory = stage.use(tempDir());
      const stderr = await pipe(stage, directory);
      const extraArguments = ["--retry-limit", "0"];
      const program = behind(`exec "$@" 2>'${stderr.path}'`);
      const scene = await serveUnheard(stage, { directory, program, extraArguments });
      await setLiveTimeout(scene, "2s");
      await stderr.block();
      // Both Envoys block on stderr: the new one logs before it serves, and the old one logs when a successor attaches.
      const { code, stdout } = await scene.epochd.command("restart", "--wait=live", "--json");
      assert.deepEqual([code, JSON.parse(stdout).refusal], [1, "live_timeout"]);
      await scene.goesOn();
      stderr.unblock();
      await setLiveTimeout(scene, "60s");
      await until("exactly one epoch is serving and ready", async () => {
        const { phase, ready, epochs } = await scene.shown();
        return phase === "serving" && ready && epochs.length === 1;
      });
      const { epochs } = await scene.shown();
      await handsOver(scene, epochs[0]!.epoch + 1);
      await endsWith0(scene);
      return "timed out (live_timeout); handed off once stderr was read again";
    },
  },
  {
    name: "SIGTERM exits with 0 even if Envoy shares a blocked stderr",
    async run(stage) {
      const directory = stage.use(tempDir());
      const stderr = await pipe(stage, directory);
      const scene = await serveUnheard(stage, { directory, program: behind(`exec "$@" 2>'${stderr.path}'`) });
      await stderr.block();
      await endsWith0(scene);
      return "exit 0";
    },
  },
  {
    name: "a blocked stdout has no effect, because nothing writes to it",
    async run(stage) {
      const directory = stage.use(tempDir());
      const stdout = await pipe(stage, directory);
      const scene = await stage.serve({ directory, program: behind(`exec "$@" >'${stdout.path}'`) });
      await stdout.block();
      await handsOver(scene, 1);
      await obeysSignals(scene, 2);
      return "no effect";
    },
  },
];
