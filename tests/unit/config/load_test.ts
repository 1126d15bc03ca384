import assert from "node:assert/strict";
import { findMisspelledEnvVars, flagToEnvVarName, runFlags } from "../../../lib/config/fields/flags.ts";
import { tempDir } from "../../support/tempdir.ts";
import { loadConfigErrors, loadValidConfig, withEnvoyFlags, writeEnvoyFiles } from "./load_helpers.ts";

Deno.test("flags alone configure one service without an epochd.yaml", async () => {
  await using dir = tempDir();
  const config = await loadValidConfig(
    withEnvoyFlags(dir, { "drain-time": "2s", "base-id": "7", "watch-config": false }),
  );
  assert.deepEqual(Object.keys(config.services), ["envoy"]);
  assert.equal(config.services.envoy?.drainTimeMs, 2_000);
  assert.equal(config.services.envoy?.baseId, 7);
  assert.equal(config.services.envoy?.watchConfig, false);
  assert.equal(config.configPath, undefined);
});

Deno.test("flags override epochd.yaml and leave its other values in effect", async () => {
  await using dir = tempDir();
  const { bootstrap, executable } = writeEnvoyFiles(dir);
  const file = dir.write(
    "epochd.yaml",
    `services:
  edge: {envoy_config: ${bootstrap}, envoy_path: ${executable}, drain_time: 2s, base_id: 4}
api: {socket: /run/a.sock}
log: {level: warn, format: json}
`,
  );
  const config = await loadValidConfig({ config: file, "drain-time": "3s", "log-level": "debug" });
  assert.equal(config.services.edge?.drainTimeMs, 3_000);
  assert.equal(config.services.edge?.baseId, 4);
  assert.deepEqual(config.log, { level: "debug", format: "json" });
  assert.equal(config.apiSocket, "/run/a.sock");
  assert.equal(config.configPath, file);
});

Deno.test("flags define the service if epochd.yaml has none", async () => {
  await using dir = tempDir();
  const file = dir.write("epochd.yaml", "log: {level: error}\n");
  const config = await loadValidConfig(withEnvoyFlags(dir, { config: file }));
  assert.deepEqual(Object.keys(config.services), ["envoy"]);
  assert.equal(config.log.level, "error");
});

Deno.test("the API socket comes from the flag, the environment, epochd.yaml or the default, in that order", async () => {
  await using dir = tempDir();
  const file = dir.write("epochd.yaml", "api: {socket: /file.sock}\n");
  const environment = { EPOCHD_API_SOCKET: "/environment.sock" };
  const flags = withEnvoyFlags(dir);
  assert.equal(
    (await loadValidConfig({ ...flags, config: file, "api-socket": "/flag.sock" }, environment)).apiSocket,
    "/flag.sock",
  );
  assert.equal((await loadValidConfig({ ...flags, config: file }, environment)).apiSocket, "/environment.sock");
  assert.equal((await loadValidConfig({ ...flags, config: file })).apiSocket, "/file.sock");
  assert.equal((await loadValidConfig(flags, { EPOCHD_API_SOCKET: "" })).apiSocket, "/run/epochd/api.sock");
});

Deno.test("environment variables override epochd.yaml, and flags override both", async () => {
  await using dir = tempDir();
  const { bootstrap, executable } = writeEnvoyFiles(dir);
  const file = dir.write("epochd.yaml", "services: {edge: {drain_time: 2s, debounce: 1s}}\nlog: {level: warn}\n");
  const config = await loadValidConfig({ "drain-time": "4s" }, {
    EPOCHD_CONFIG: file,
    EPOCHD_ENVOY_CONFIG: bootstrap,
    EPOCHD_ENVOY_PATH: executable,
    EPOCHD_ENVOY_ARG: "--log-level\nerror\n",
    EPOCHD_BASE_ID: "7",
    EPOCHD_WATCH_CONFIG: "false",
    EPOCHD_DRAIN_TIME: "3s",
    EPOCHD_LOG_LEVEL: "error",
  });
  const { envoyArgs, baseId, watchConfig, drainTimeMs, debounceMs } = config.services.edge!;
  assert.deepEqual(
    { envoyArgs, baseId, watchConfig, drainTimeMs, debounceMs, level: config.log.level },
    {
      envoyArgs: ["--log-level", "error"],
      baseId: 7,
      watchConfig: false,
      drainTimeMs: 4_000,
      debounceMs: 1_000,
      level: "error",
    },
  );
});

Deno.test("an invalid environment variable is reported by its own name", async () => {
  await using dir = tempDir();
  const wrong = { EPOCHD_DRAIN_TIME: "soon", EPOCHD_WATCH_CONFIG: "1", EPOCHD_CONCURRENCY: "x" };
  assert.deepEqual(await loadConfigErrors(withEnvoyFlags(dir), wrong), [
    "EPOCHD_CONCURRENCY x: expected a whole number from 1 to 4096",
    "EPOCHD_DRAIN_TIME soon: expected a duration such as 500ms, 10s or 1m30s",
    "EPOCHD_WATCH_CONFIG 1: expected true or false",
  ]);
  assert.deepEqual(await loadConfigErrors(withEnvoyFlags(dir), { EPOCHD_DRIAN_TIME: "3s" }), [
    "EPOCHD_DRIAN_TIME: no such setting, did you mean EPOCHD_DRAIN_TIME?",
  ]);
});

Deno.test("EPOCHD_* variables used internally, by tests or by Kubernetes are not reported as typos", () => {
  const others = [
    ...["EPOCHD_SUCCEEDS", "EPOCHD_SUPERVISOR", "EPOCHD_COMMIT"],
    ...["EPOCHD_TEST_PROGRAM", "EPOCHD_TEST_LOGS", "EPOCHD_PROPERTY_RUNS", "EPOCHD_FUZZ_RUNS", "EPOCHD_CHAOS_SEED"],
    ...["EPOCHD_SERVICE_HOST", "EPOCHD_SERVICE_PORT", "EPOCHD_PORT", "EPOCHD_PORT_80_TCP", "EPOCHD_API_PORT"],
  ];
  assert.deepEqual(findMisspelledEnvVars(Object.fromEntries(others.map((name) => [name, "x"]))), []);
  const settings = runFlags.map(({ field }) => flagToEnvVarName(field.flag));
  assert.deepEqual(settings.filter((name) => others.includes(name)), []);
  assert.equal(new Set(settings).size, settings.length);
});

Deno.test("an API socket path that is too long for a unix socket is rejected", async () => {
  await using dir = tempDir();
  const path = `/${"d".repeat(107)}/api.sock`;
  const [flag] = await loadConfigErrors(withEnvoyFlags(dir, { "api-socket": path }));
  assert.match(flag ?? "", /^--api-socket \/d+.*: too long for a unix socket by \d+ bytes/);
  const [environment] = await loadConfigErrors(withEnvoyFlags(dir), { EPOCHD_API_SOCKET: path });
  assert.match(environment ?? "", /^EPOCHD_API_SOCKET /);
});

Deno.test("an Envoy path without a directory is resolved through PATH", async () => {
  await using dir = tempDir();
  const { bootstrap, executable } = writeEnvoyFiles(dir);
  const environment = { PATH: `/nowhere:${dir.at("bin")}` };
  assert.equal(
    (await loadValidConfig({ "envoy-config": bootstrap }, environment)).services.envoy?.envoyPath,
    executable,
  );
  assert.deepEqual(await loadConfigErrors({ "envoy-config": bootstrap }, { PATH: "/nowhere" }), [
    "--envoy-path envoy: is not in PATH, expected Envoy's executable",
  ]);
});

Deno.test("all invalid flags are reported together, each with its value and what is expected", async () => {
  await using dir = tempDir();
  const wrong = withEnvoyFlags(dir, {
    "drain-time": "500ms",
    "parent-shutdown-time": "1500ms",
    "base-id": "-1",
    concurrency: "many",
    debounce: "6s",
    watchdog: "0",
    jitter: "10",
    "on-crash": "die",
    "max-draining-epochs": "0",
    "crash-budget": "5",
    probation: "500ms",
    "rollback-on": "always",
    "max-error-increase": "2",
    "log-level": "loud",
  });
  assert.deepEqual(await loadConfigErrors(wrong), [
    "--base-id -1: expected a whole number from 0 to 429496728",
    "--concurrency many: expected a whole number from 1 to 4096",
    "--drain-time 500ms: expected at least 1s (Envoy takes this value in whole seconds)",
    "--parent-shutdown-time 1500ms: expected whole seconds, as Envoy requires",
    "--max-draining-epochs 0: expected a whole number from 1 to 100",
    "--debounce 6s: expected at most 5s (a change is never delayed for longer)",
    "--jitter 10: expected a duration such as 500ms, 10s or 1m30s",
    "--watchdog 0: expected at least 100ms",
    "--on-crash die: expected exit or restart",
    "--crash-budget 5: expected a number of restarts and a time, such as `5 in 10m`",
    "--probation 500ms: expected at least 1s",
    "--rollback-on always: expected never, crash or errors",
    "--max-error-increase 2: expected a percentage such as 2% or 0.5%",
    "--log-level loud: expected debug, info, warn or error",
  ]);
});

Deno.test("--parent-shutdown-time must be greater than --drain-time", async () => {
  await using dir = tempDir();
  for (const shutdown of ["10s", "9s"]) {
    assert.deepEqual(
      await loadConfigErrors(withEnvoyFlags(dir, { "drain-time": "10s", "parent-shutdown-time": shutdown })),
      [
        `--parent-shutdown-time ${shutdown}: must be greater than --drain-time (10s), or the old epoch is terminated before it has drained`,
      ],
    );
  }
});

Deno.test("an --envoy-config that is unset, nonexistent or a directory is rejected", async () => {
  await using dir = tempDir();
  const { executable } = writeEnvoyFiles(dir);
  const flags = { "envoy-path": executable };
  assert.deepEqual(await loadConfigErrors(flags), [
    "--envoy-config: missing (Path of Envoy's bootstrap file, in YAML or JSON)",
  ]);
  for (
    const [path, wrong] of [[dir.at("none.yaml"), "does not exist"], [dir.path, "is a directory"]] as const
  ) {
    assert.deepEqual(await loadConfigErrors({ ...flags, "envoy-config": path }), [
      `--envoy-config ${path}: ${wrong}, expected Envoy's bootstrap file`,
    ]);
  }
});

Deno.test("an --envoy-path that is nonexistent, a directory or not executable is rejected", async () => {
  await using dir = tempDir();
  const { bootstrap } = writeEnvoyFiles(dir);
  const cases = [
    [dir.at("none"), "does not exist"],
    [dir.path, "is a directory"],
    [bootstrap, "is not executable"],
  ] as const;
  for (const [path, wrong] of cases) {
    assert.deepEqual(await loadConfigErrors({ "envoy-config": bootstrap, "envoy-path": path }), [
      `--envoy-path ${path}: ${wrong}, expected Envoy's executable`,
    ]);
  }
});

Deno.test("--envoy-arg rejects flags that epochd manages and the --flag=value form", async () => {
  await using dir = tempDir();
  const [reserved] = await loadConfigErrors(withEnvoyFlags(dir, { "envoy-arg": ["--base-id", "3"] }));
  assert.match(reserved ?? "", /^--envoy-arg "--base-id 3": expected .*--base-id/);
  const [joined] = await loadConfigErrors(withEnvoyFlags(dir, { "envoy-arg": ["--foo=bar"] }));
  assert.match(joined ?? "", /^--envoy-arg --foo=bar: expected .*--envoy-arg=--foo --envoy-arg=bar/);
  const config = await loadValidConfig(
    withEnvoyFlags(dir, { "envoy-arg": ["--component-log-level", "upstream:debug"] }),
  );
  assert.deepEqual(config.services.envoy?.envoyArgs, ["--component-log-level", "upstream:debug"]);
});

Deno.test("a gate setting that could have no effect is rejected", async () => {
  await using dir = tempDir();
  const unwatched = await loadConfigErrors(
    withEnvoyFlags(dir, { "gate-approved": "/run/approved", "watch-config": false }),
  );
  assert.deepEqual(unwatched, [
    "--gate-approved /run/approved: approves changes of the watched bootstrap, expected --watch-config to be on",
  ]);
  const alone = await loadConfigErrors(withEnvoyFlags(dir, { "gate-bootstrap": "/run/fleets.yaml" }));
  assert.deepEqual(alone, [
    "--gate-bootstrap /run/fleets.yaml: requires a gate, expected --gate-approved",
  ]);
});
