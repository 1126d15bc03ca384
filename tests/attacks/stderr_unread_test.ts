/**
 * Tests a stderr pipe that nobody reads, as in `epochd run 2>&1 | sleep 100`.
 *
 * @module
 */
import assert from "node:assert/strict";
import { epochdCommand, runEpochd } from "../support/epochd.ts";
import { envoyPath } from "../support/envoy/envoys.ts";
import { freeBaseId, removeSharedMemory } from "../support/envoy/base_ids.ts";
import { until, within } from "../support/until.ts";
import { assertNoFailures, createFixture, runReadinessProbe } from "../integration/fixture.ts";

Deno.test("a handoff blocked by a full stderr pipe reports that cause, and the serving epoch stays ready", async () => {
  await using fixture = createFixture();
  const fifo = fixture.directory.at("stderr");
  await new Deno.Command("mkfifo", { args: [fifo] }).output();
  await using reader = new StalledPipeReader(fifo);
  const baseId = freeBaseId();
  const apiSocket = fixture.directory.at("api.sock");
  const readyMarker = fixture.directory.at("ready");
  const [path, ...first] = epochdCommand();
  const epochd = new Deno.Command("sh", {
    args: [
      ...["-c", 'exec "$@" 2>"$0"', fifo, path, ...first, "run", "--envoy-path", envoyPath()],
      ...["--envoy-config", fixture.bootstrapPath, "--base-id", String(baseId), "--concurrency", "1"],
      ...["--state-dir", fixture.directory.at("state"), "--api-socket", apiSocket, "--ready-marker", readyMarker],
      ...["--drain-time", "1s", "--parent-shutdown-time", "2s"],
    ],
    stdin: "null",
    stdout: "null",
  }).spawn();
  const runCommand = (...args: string[]) => runEpochd([...args, "--api-socket", apiSocket]);
  const fetchServiceStatus = async () => JSON.parse((await runCommand("status", "--json")).stdout).services.envoy;
  try {
    await until("the epoch is LIVE", async () => (await fetchServiceStatus())?.ready === true);
    // Shorten live_timeout only now, because the first epoch may need longer on a busy machine.
    const short = await runCommand("config", "set", "services.envoy.live_timeout=3s", "--no-persist");
    assert.equal(short.code, 0, short.stderr);
    const traffic = fixture.startTraffic();
    await fillPipe(fifo);
    const restart = await runCommand("restart", "--wait");
    assert.notEqual(restart.code, 0);
    assert.match(
      restart.stdout + restart.stderr,
      /process \d+ is blocked writing to its stderr, which nothing is reading/,
    );
    // The service must stay ready, although its Envoy's admin has been unresponsive for longer than the watchdog
    // timeout.
    const { ready, lastRefusal } = await fetchServiceStatus();
    assert.equal(ready, true, JSON.stringify(lastRefusal));
    assert.equal((await runReadinessProbe({ readyMarker })).code, 0);
    assertNoFailures(await traffic.stop());
  } finally {
    // Drain the pipe so that the blocked processes can exit.
    await reader.startReading();
    epochd.kill("SIGTERM");
    await within("epochd's exit", epochd.status);
    removeSharedMemory(baseId);
  }
});

/** Writes to the FIFO until its buffer is completely full. */
async function fillPipe(fifo: string): Promise<void> {
  const program =
    "import os,sys\nf=os.open(sys.argv[1],os.O_WRONLY|os.O_NONBLOCK)\ntry:\n  while os.write(f,b'x'): pass\nexcept BlockingIOError: pass";
  const { success } = await new Deno.Command("python3", { args: ["-c", program, fifo] }).output();
  assert.ok(success);
}

/** Keeps a FIFO open for reading and writing, but does not read from it until `startReading()` is called. */
class StalledPipeReader implements AsyncDisposable {
  readonly #child: Deno.ChildProcess;

  constructor(fifo: string) {
    const program = "import os,sys\nf=os.open(sys.argv[1],os.O_RDWR)\nsys.stdin.read()\nwhile os.read(f,65536): pass";
    this.#child = new Deno.Command("python3", { args: ["-c", program, fifo], stdin: "piped" }).spawn();
  }

  startReading(): Promise<void> {
    return this.#child.stdin.close();
  }

  async [Symbol.asyncDispose]() {
    this.#child.kill("SIGKILL");
    await this.#child.status;
  }
}
