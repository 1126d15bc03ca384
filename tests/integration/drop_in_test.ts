/**
 * Compares the drop-in `epochd envoy` with the real Envoy, and tests the hot restarts that it adds.
 *
 * @module
 */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { existsSync, globSync } from "node:fs";
import { parse, stringify } from "yaml";
import { fetchOnce } from "../support/traffic/http_client.ts";
import { serverInfo } from "../support/envoy/admin.ts";
import { type AsEnvoy, startWithEnvoyCommandLine } from "../support/envoy/as_envoy.ts";
import { freeBaseId, removeSharedMemory } from "../support/envoy/base_ids.ts";
import { epochdCommand, runEpochd } from "../support/epochd.ts";
import { tempDir } from "../support/tempdir.ts";
import { until, within } from "../support/until.ts";
import { assertNoFailures, createFixture, makeAccessLogBootstrapEdit } from "./fixture.ts";

interface Case {
  readonly args: readonly string[];
  /** A pattern that the stderr of both programs must match. */
  readonly stderrPattern?: RegExp;
}

Deno.test("for command lines that do not serve, the drop-in has the same exit code and output as Envoy", async (test) => {
  await using directory = tempDir();
  const good = directory.write("good.yaml", "admin: {address: {pipe: {path: /tmp/epochd-never}}}\n");
  const bad = directory.write("bad.yaml", "no_such_field: 1\n");
  const cases: readonly Case[] = [
    { args: ["--version"] },
    { args: ["-c", good, "--help"] },
    { args: ["--hot-restart-version"], stderrPattern: /^11\.104$/m },
    { args: ["--mode", "validate", "-c", good] },
    { args: ["--mode", "validate", "-c", bad], stderrPattern: /no_such_field/ },
    { args: ["--mode init_only", "-c", good, "-l", "error", "--disable-hot-restart"] },
    { args: [], stderrPattern: /--config-path/ },
    { args: ["-c", directory.at("missing.yaml")], stderrPattern: /missing\.yaml/ },
    { args: ["-c", bad], stderrPattern: /no_such_field/ },
    { args: ["-c"], stderrPattern: /-c/ },
    { args: ["-c", good, "--config-path", good], stderrPattern: /config-path/ },
    { args: [`--config-path=${good}`], stderrPattern: /--config-path=/ },
    { args: ["-c", good, "more"], stderrPattern: /more/ },
    { args: ["-c", good, "--no-such-flag"], stderrPattern: /--no-such-flag/ },
    { args: ["-c", good, "--concurrency", "many"], stderrPattern: /--concurrency.*many/s },
    { args: ["-c", good, "--log-level", "loud"], stderrPattern: /loud/ },
  ];
  for (const { args, stderrPattern } of cases) {
    const line = args.join(" ").replaceAll(directory.path, "");
    await test.step(line === "" ? "no argument at all" : line, async () => {
      const baseId = freeBaseId();
      const own = args.includes("--disable-hot-restart") ? [] : ["--base-id", String(baseId)];
      const runToExit = async (program: "envoy" | "epochd") => {
        // Put --base-id first, or a trailing flag without a value would consume it.
        await using process = startWithEnvoyCommandLine({ program, args: [...own, ...args], baseId });
        const { code, signal } = await within(`the exit of ${program} ${line}`, process.exit);
        const stderr = process.log.lines.join("\n");
        if (stderrPattern !== undefined) assert.match(stderr, stderrPattern, program);
        return { code, signal, stdout: process.stdout(), saysSomething: stderr !== "" };
      };
      const [envoy, epochd] = await Promise.all([runToExit("envoy"), runToExit("epochd")]);
      assert.deepEqual(epochd, envoy);
    });
  }
});

Deno.test("a serving drop-in matches Envoy in access log, output files and signal handling", async (test) => {
  await using fixture = createFixture({ bootstrap: { change: makeAccessLogBootstrapEdit("stdout") } });
  for (const signal of ["SIGTERM", "SIGINT"] as const) {
    await test.step(signal, async () => {
      const seen = [];
      for (const program of ["envoy", "epochd"] as const) {
        const [baseId, files] = [freeBaseId(), fixture.directory.at(`${program}-${signal}`)];
        Deno.mkdirSync(files);
        const args = [
          ...["-c", fixture.bootstrapPath, "--base-id", String(baseId), "--concurrency", "1", "-l", "error"],
          ...["--base-id-path", `${files}/base-id`, "--admin-address-path", `${files}/admin`],
        ];
        await using process = startWithEnvoyCommandLine({ program, args, baseId });
        await process.untilServing(fixture.listener);
        await until("the request is logged", () => process.stdout().includes("request /direct"));
        await until("the admin address is written", () => Deno.readTextFileSync(`${files}/admin`) !== "");
        const [written, admin] = ["base-id", "admin"].map((name) => Deno.readTextFileSync(`${files}/${name}`));
        // Envoy exits on a signal without draining, so the drop-in must not wait for its default drain time either.
        process.signal(signal);
        const { code, signal: by } = await within("the process's exit", process.exit);
        seen.push({ code, by, ownId: written === String(baseId), admin, stderr: process.log.lines });
      }
      assert.deepEqual(seen[1], seen[0]);
      assert.deepEqual([seen[0]?.code, seen[0]?.ownId], [0, true]);
    });
  }
});

Deno.test("the drop-in hot restarts with --config-yaml, a dynamic base id and admin port 0", async () => {
  await using fixture = createFixture();
  const [adminPath, idPath] = [fixture.directory.at("admin"), fixture.directory.at("id")];
  const { admin: _, ...rest } = parse(Deno.readTextFileSync(fixture.bootstrapPath));
  const admin = { address: { socket_address: { address: "127.0.0.1", port_value: 0 } } };
  // Like Envoy Gateway, pass the bootstrap inline and put flag and value in a single argument.
  const args = [
    `--config-yaml ${stringify({ ...rest, admin })}`,
    ...["--use-dynamic-base-id", "--base-id-path", idPath, "--admin-address-path", adminPath],
    ...["--drain-time-s 1", "--drain-strategy immediate", "--cpuset-threads", "--service-zone", "here"],
  ];
  await using launched = startWithEnvoyCommandLine({ program: "epochd", args });
  await launched.log.waitFor("epoch_live");
  const address = await until("Envoy has written its admin address", () => Deno.readTextFileSync(adminPath));
  const traffic = fixture.startTraffic();
  launched.signal("SIGHUP");
  await launched.log.waitFor("handoff_done");
  assertNoFailures(await traffic.stop());
  assert.equal(Deno.readTextFileSync(adminPath), address);
  const info = await serverInfo({ port: Number(address.split(":").at(-1)) });
  assert.equal(info.epoch, 1);
  assert.match(Deno.readTextFileSync(idPath), /^\d+$/);
  assert.equal(await terminateAndGetExitCode(launched), 0);
});

Deno.test("with EPOCHD_BASE_ID the drop-in hot restarts despite --disable-hot-restart and a bootstrap without admin", async () => {
  await using fixture = createFixture();
  const { admin: _, ...rest } = parse(Deno.readTextFileSync(fixture.bootstrapPath));
  const path = fixture.directory.write("without.yaml", stringify(rest));
  const args = ["-c", path, "--disable-hot-restart", "--parent-shutdown-time-s", "3"];
  await using launched = startWithEnvoyCommandLine({
    program: "epochd",
    args,
    environment: { EPOCHD_BASE_ID: "auto" },
  });
  await launched.log.waitFor("epoch_live");
  await launched.log.waitFor("api_listening");
  const traffic = fixture.startTraffic();
  const restarted = await runEpochd(["restart", "--wait", "--api-socket", launched.apiSocket]);
  assert.equal(restarted.code, 0, restarted.stderr);
  assertNoFailures(await traffic.stop());
  assert.equal(await terminateAndGetExitCode(launched), 0);
});

Deno.test("with --disable-hot-restart and no base id, the drop-in prints a notice and execs Envoy", async () => {
  await using fixture = createFixture();
  const args = ["-c", fixture.bootstrapPath, "--disable-hot-restart", "-l", "error"];
  await using launched = startWithEnvoyCommandLine({ program: "epochd", args });
  await launched.untilServing(fixture.listener);
  assert.match(Deno.readTextFileSync(`/proc/${launched.pid}/comm`), /^envoy/);
  assert.match(launched.log.lines.join("\n"), /^epochd: --disable-hot-restart: .*EPOCHD_BASE_ID=auto/);
  assert.equal(await terminateAndGetExitCode(launched), 0);
});

Deno.test("a second drop-in on the same base id is refused and does not affect the first", async () => {
  await using fixture = createFixture();
  const [baseId, stateDir] = [freeBaseId(), fixture.directory.at("state")];
  const launch = (generation: string) =>
    startWithEnvoyCommandLine({
      program: "epochd",
      args: [
        ...["--config-yaml", Deno.readTextFileSync(fixture.editBootstrap({ generation })), "--base-id", String(baseId)],
        ...["--base-id-path", fixture.directory.at(`id-${generation}`), "--parent-shutdown-time-s", "2"],
      ],
      environment: { EPOCHD_STATE_DIR: stateDir },
    });
  const listBootstraps = () => globSync(["config-yaml*", "bootstrap/*"], { cwd: stateDir }).sort();
  Deno.mkdirSync(stateDir, { mode: 0o700 });
  const backdate = (path: string) => Deno.utimeSync(path, 0, 0);
  backdate(fixture.directory.write("state/config-yaml-killed.yaml", "left by a drop-in that was killed"));
  try {
    await using first = launch("a");
    await first.log.waitFor("epoch_live");
    const before = listBootstraps();
    assert.equal(before.length, 2, before.join());
    for (const name of before) backdate(`${stateDir}/${name}`);
    await using second = launch("b");
    assert.equal((await within("the second drop-in's exit", second.exit)).code, 1);
    assert.match(second.log.lines.join("\n"), /base_id_held/);
    assert.deepEqual(listBootstraps(), before);
    assert.equal(existsSync(fixture.directory.at("id-b")), false);
    first.signal("SIGHUP");
    await first.log.waitFor("handoff_done");
    assert.equal((await fetchOnce(fixture.listener, { path: "/direct" })).headers.get("x-generation"), "a");
    assert.equal(await terminateAndGetExitCode(first), 0);
    assert.deepEqual(globSync("config-yaml*", { cwd: stateDir }), []);
  } finally {
    removeSharedMemory(baseId);
  }
});

Deno.test("the drop-in does not run an envoy from the working directory, whatever PATH is", async () => {
  await using dir = tempDir();
  Deno.chmodSync(dir.write("envoy", "#!/bin/sh\necho planted\n"), 0o755);
  const [program, ...first] = epochdCommand();
  const { DENO_DIR = "" } = Deno.env.toObject();
  const paths: Record<string, string>[] = [{}, { PATH: "" }, { PATH: ":/nowhere" }, { PATH: "." }];
  for (const path of paths) {
    const options = { cwd: dir.path, clearEnv: true, env: { DENO_DIR, ...path } };
    const { stdout, stderr } = await new Deno.Command(program, { args: [...first, "envoy", "--version"], ...options })
      .output();
    // The output is a version string if Envoy is installed system-wide on this machine.
    assert.match(new TextDecoder().decode(Buffer.concat([stdout, stderr])), /^error: .* is not in PATH|version: /);
  }
});

async function terminateAndGetExitCode(launched: AsEnvoy): Promise<number> {
  launched.signal("SIGTERM");
  return (await within("the drop-in's exit", launched.exit)).code;
}
