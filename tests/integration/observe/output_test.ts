/**
 * Tests log output: Envoy writes directly to the inherited stdout and stderr, and epochd adds its own lines.
 *
 * @module
 */
import assert from "node:assert/strict";
import { ENVOY_INFO_LOG, epochdCommand } from "../../support/epochd.ts";
import { fetchOnce } from "../../support/traffic/http_client.ts";
import { readProcessInfo } from "../../support/system/procfs.ts";
import { until } from "../../support/until.ts";
import {
  assertNoFailures,
  createFixture,
  findEnvoyLogLines,
  makeAccessLogBootstrapEdit,
  waitForHandoff,
} from "../fixture.ts";

Deno.test("pausing epochd blocks neither requests nor Envoy's logs", async () => {
  await using fixture = createFixture({ bootstrap: { change: makeAccessLogBootstrapEdit("stdout") } });
  const flags = ["--file-flush-interval-msec", "50"].flatMap((item) => ["--envoy-arg", item]);
  const epochd = await fixture.start({
    extraArguments: [...flags, ...ENVOY_INFO_LOG],
    drainTimeMs: 1_000,
    parentShutdownTimeMs: 2_000,
  });
  const [envoy] = epochd.envoyPids();
  assert.ok(envoy !== undefined);
  epochd.signal("SIGSTOP");
  try {
    await until("epochd is stopped", () => readProcessInfo(epochd.pid)?.state === "T");
    const traffic = fixture.startTraffic({ requestsPerSecond: 1_000, path: `/direct/${"x".repeat(100)}` });
    // Produce more than a pipe buffer (64 kB), which would block Envoy if the paused epochd relayed its output.
    await until("1,000 requests are sent", () => traffic.snapshot().requests >= 1_000);
    await fetchOnce(fixture.listener, { path: `/direct/${"x".repeat(4_000)}/last` });
    assertNoFailures(await traffic.stop());
    await until("the last request is in the access log", () => epochd.stdout().includes("/last"));
    Deno.kill(envoy, "SIGUSR1");
    await until(
      "Envoy has logged the signal",
      () => findEnvoyLogLines(epochd, 0).some((line) => line.includes("SIGUSR1")),
    );
    assert.equal(readProcessInfo(epochd.pid)?.state, "T");
  } finally {
    epochd.signal("SIGCONT");
  }
  assert.ok(epochd.stdout().length > 70_000, `${epochd.stdout().length} bytes of access log`);
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 1, "done");
});

Deno.test("Envoy's log lines have its default format unless the user passes --log-format", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start({ extraArguments: ENVOY_INFO_LOG });
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 1);
  for (const epoch of [0, 1]) {
    await until(
      "the epoch has logged its start",
      () => findEnvoyLogLines(epochd, epoch).some((line) => line.includes("starting main dispatch loop")),
    );
  }

  await using other = createFixture();
  const format = ["--log-format", "mine %l %v"].flatMap((item) => ["--envoy-arg", item]);
  const second = await other.start({ extraArguments: [...format, ...ENVOY_INFO_LOG] });
  await until(
    "Envoy has logged in the custom format",
    () => second.log.envoyLines.some((line) => /^mine info .*main dispatch loop/.test(line)),
  );
});

Deno.test("each epochd log line has a time, level, event name and one-line message", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start();
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 1);
  assert.ok(epochd.log.events.length > 8);
  for (const { time, level, msg, event, service } of epochd.log.events) {
    assert.match(String(time), /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$/);
    assert.match(String(level), /^(debug|info|warn|error)$/);
    assert.match(String(event), /^[a-z_]+$/);
    assert.ok(typeof msg === "string" && msg !== "" && !msg.includes("\n"), String(msg));
    assert.ok(service === undefined || service === "envoy");
  }
});

Deno.test("on a pipe, --log-format text prints text and --log-format auto prints JSON", async () => {
  for (const format of ["text", "auto"]) {
    await using fixture = createFixture();
    // `start` waits for a JSON event, so with text logs it only settles when epochd exits.
    const starting = fixture.start({ extraArguments: ["--log-format", format] }).catch((error) => error);
    if (format === "auto") {
      const epochd = await starting;
      assert.ok(!(epochd instanceof Error), String(epochd));
      continue;
    }
    await until(
      "Envoy serves requests",
      async () => (await fetchOnce(fixture.listener, { path: "/direct" })).status === 200,
    );
    const [epochd] = fixture.started;
    assert.ok(epochd !== undefined);
    await until(
      "epochd has logged LIVE as text",
      () => epochd.log.lines.some((line) => /^\d\d:\d\d:\d\d\.\d{3} INFO +envoy: epoch 0 is LIVE/.test(line)),
    );
    epochd.signal("SIGTERM");
    assert.equal((await epochd.exit).code, 0);
    await starting;
  }
});

Deno.test("a command that cannot write to stdout exits with 1 and a one-line error", async () => {
  for (const command of [["--help"], ["config", "schema"], ["completions", "bash"]]) {
    const line = [...epochdCommand(), ...command].map((word) => `'${word}'`).join(" ");
    const { code, stderr } = await new Deno.Command("sh", { args: ["-c", `${line} > /dev/full`] }).output();
    assert.equal(code, 1, command.join(" "));
    assert.match(new TextDecoder().decode(stderr), /^error: write the output: no space left on device\n$/);
  }
});
