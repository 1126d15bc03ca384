/**
 * Tests epochd with a closed, broken or full stdout or stderr. These tests use the compiled binary, because on SIGUSR1
 * `deno run` (2.9.2 and later) starts its inspector and blocks while reporting that to a full stderr.
 *
 * @module
 */
import assert from "node:assert/strict";
import { compile } from "../../tools/compile.ts";
import { epochdCommand, type Program } from "../support/epochd.ts";
import { fetchOnce } from "../support/traffic/http_client.ts";
import { tempDir } from "../support/tempdir.ts";
import { until, within } from "../support/until.ts";
import { createFakeEnvoyFixture, type FakeEnvoyFixture } from "./fixture.ts";

await compile();

/** Shell redirections for epochd's output, by description. `$0` is the path of a FIFO. */
const OUTPUTS = {
  "stdout and stderr closed": '"$@" >&- 2>&-',
  "a full device as stderr": '"$@" 2>/dev/full',
  "a stderr whose reader has gone": '"$@" 2>"$0"',
  "a stderr pipe that is full and never read": '"$@" 2>"$0"',
} as const;

for (const [description, redirection] of Object.entries(OUTPUTS)) {
  Deno.test(`epochd starts, hands off and exits with 0 with ${description}`, async () => {
    await using pipes = tempDir();
    using pipe = await createNamedPipe(pipes.at("stderr"));
    if (description.includes("full and never")) await pipe.fill();
    await using fixture = createFakeEnvoyFixture();
    const epochd = fixture.start({
      program: epochdWithRedirectedOutput(redirection, pipe.path),
      envoyPath: writeQuietEnvoy(fixture),
    });
    await fixture.envoy.untilRecord("live", 0);
    if (description.includes("has gone")) pipe.close();
    // Poll the API, because epochd's log is unavailable.
    await waitForServingEpoch(epochd.apiSocket, 0);
    epochd.signal("SIGHUP");
    await fixture.envoy.untilRecord("live", 1);
    await waitForServingEpoch(epochd.apiSocket, 1);
    fixture.editBootstrap();
    await fixture.envoy.untilRecord("live", 2);
    await waitForServingEpoch(epochd.apiSocket, 2);
    await until(
      "the ready marker names epoch 2",
      () => /^\d+ 2 \d+\n$/.test(Deno.readTextFileSync(epochd.readyMarker)),
    );
    epochd.signal("SIGUSR1");
    await until(
      "SIGUSR1 is forwarded",
      () => fixture.envoy.recordsOf("signal", 2).some(({ signal }) => signal === "SIGUSR1"),
    );
    epochd.signal("SIGTERM");
    const { code, signal } = await within("epochd's exit", epochd.exit);
    assert.deepEqual({ code, signal }, { code: 0, signal: null });
    assert.equal(fixture.envoy.recordsOf("end", 2)[0]?.code, 0);
    assert.deepEqual([0, 1].map((epoch) => fixture.envoy.recordsOf("end", epoch)[0]?.code), [0, 0]);
  });
}

Deno.test("a blocked stderr does not keep epochd from exiting with 1 after Envoy dies", async () => {
  await using pipes = tempDir();
  using pipe = await createNamedPipe(pipes.at("stderr"));
  await pipe.fill();
  await using fixture = createFakeEnvoyFixture();
  const epochd = fixture.start({
    program: epochdWithRedirectedOutput('"$@" 2>"$0"', pipe.path),
    envoyPath: writeQuietEnvoy(fixture),
  });
  const [{ pid = 0 } = {}] = await fixture.envoy.untilRecord("live", 0);
  await waitForServingEpoch(epochd.apiSocket, 0);
  Deno.kill(pid, "SIGKILL");
  assert.equal((await within("epochd's exit", epochd.exit)).code, 1);
});

Deno.test("signals do not change the exit code while epochd waits to flush its log to a blocked stderr", async () => {
  await using pipes = tempDir();
  using pipe = await createNamedPipe(pipes.at("stderr"));
  await pipe.fill();
  await using fixture = createFakeEnvoyFixture();
  const epochd = fixture.start({
    program: epochdWithRedirectedOutput('"$@" 2>"$0"', pipe.path),
    envoyPath: writeQuietEnvoy(fixture),
  });
  await fixture.envoy.untilRecord("live", 0);
  await waitForServingEpoch(epochd.apiSocket, 0);
  epochd.signal("SIGTERM");
  await fixture.envoy.untilRecord("end", 0);
  await until("Envoy is reaped", () => epochd.envoyPids().length === 0);
  for (const signal of ["SIGTERM", "SIGHUP", "SIGINT", "SIGUSR1"] as const) epochd.signal(signal);
  const { code, signal } = await within("epochd's exit", epochd.exit);
  assert.deepEqual({ code, signal }, { code: 0, signal: null });
});

Deno.test("buffered log lines are written in order once a blocked stderr is read again", async () => {
  await using pipes = tempDir();
  using pipe = await createNamedPipe(pipes.at("stderr"));
  await pipe.fill();
  await using fixture = createFakeEnvoyFixture();
  const epochd = fixture.start({
    program: epochdWithRedirectedOutput('"$@" 2>"$0"', pipe.path),
    envoyPath: writeQuietEnvoy(fixture),
  });
  await waitForServingEpoch(epochd.apiSocket, 0);
  epochd.signal("SIGHUP");
  await waitForServingEpoch(epochd.apiSocket, 1);
  const text = pipe.read();
  await fixture.envoy.untilRecord("end", 0);
  epochd.signal("SIGTERM");
  assert.equal((await within("epochd's exit", epochd.exit)).code, 0);
  pipe.close();
  const lines = (await text).replace(/^\0+/, "").trimEnd().split("\n");
  const events = lines.map((line) => JSON.parse(line).event);
  assert.equal(events[0], "supervisor_started");
  assert.equal(events.at(-1), "supervisor_exited");
  for (const event of ["epoch_live", "handoff_live", "handoff_done", "stop_requested"]) {
    assert.ok(events.includes(event), event);
  }
  assert.ok(!events.includes("log_lines_dropped"));
});

function epochdWithRedirectedOutput(redirection: string, path: string): Program {
  return ["sh", "-c", `exec ${redirection}`, path, ...epochdCommand("dist")];
}

/** Writes a wrapper that discards the fake Envoy's stderr, so that only epochd can block on it. Returns its path. */
function writeQuietEnvoy({ directory, envoy }: FakeEnvoyFixture): string {
  const path = directory.write("quiet-envoy", `#!/bin/sh\nexec '${envoy.path}' "$@" 2>/dev/null\n`);
  Deno.chmodSync(path, 0o755);
  return path;
}

/** Polls the API socket until `epoch` is serving. The CLI is unusable here, because it would be redirected too. */
async function waitForServingEpoch(socket: string, epoch: number): Promise<void> {
  await until(`epoch ${epoch} is serving`, async () => {
    const { body } = await fetchOnce({ path: socket }, { path: "/v1/status" });
    // deno-lint-ignore no-explicit-any
    const { phase, epochs } = (JSON.parse(body) as any).services.envoy;
    return phase === "serving" && epochs[0]?.epoch === epoch;
  });
}

/** Creates a FIFO and keeps it open in this process without reading from it. */
async function createNamedPipe(path: string) {
  const { success } = await new Deno.Command("mkfifo", { args: [path] }).output();
  assert.ok(success);
  const file = Deno.openSync(path, { read: true, write: true });
  let open = true;
  const close = () => {
    if (open) file.close();
    open = false;
  };
  return {
    path,
    close,
    [Symbol.dispose]: close,
    async fill() {
      // Write until the pipe is full; timeout(1) then kills the blocked writer.
      const script = 'timeout -s KILL 1 head -c 1048576 /dev/zero > "$0"';
      await new Deno.Command("sh", { args: ["-c", script, path], stderr: "null" }).output();
    },
    async read(): Promise<string> {
      const reader = Deno.openSync(path, { read: true });
      return await new Response(reader.readable).text();
    },
  };
}
