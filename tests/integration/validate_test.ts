/**
 * Tests `epochd validate` with a real Envoy.
 *
 * @module
 */
import assert from "node:assert/strict";
import { existsSync, readdirSync } from "node:fs";
import { bootstrap, bootstrapText, writeBootstrap } from "../support/envoy/bootstrap.ts";
import { envoyPath } from "../support/envoy/envoys.ts";
import { runEpochd } from "../support/epochd.ts";
import { tempDir } from "../support/tempdir.ts";
import { writeExecutableScript } from "../support/system/program.ts";
import { until } from "../support/until.ts";
import { makeAccessLogBootstrapEdit } from "./fixture.ts";

const validate = (bootstrap: string, ...flags: string[]) =>
  runEpochd(["validate", "--envoy-path", envoyPath(), "--envoy-config", bootstrap, ...flags]);

Deno.test("validate accepts a bootstrap whose port is in use, and creates no state directory", async () => {
  await using directory = tempDir();
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const path = writeBootstrap(directory.at("envoy.yaml"), { listenPort: listener.addr.port });
  const { code, stdout, stderr } = await validate(path, "--state-dir", directory.at("state"));
  assert.deepEqual([code, stderr], [0, ""]);
  assert.match(stdout, /envoy\.yaml: bootstrap [0-9a-f]{12} is valid for \S+\n$/);
  assert.equal(existsSync(directory.at("state")), false);
});

Deno.test("validate prints Envoy's reason, and passes the configured arguments to Envoy", async () => {
  await using directory = tempDir();
  const path = writeBootstrap(directory.at("envoy.yaml"), { listenPort: 1, change: (it) => it.no_such_field = 1 });
  const { code, stdout, stderr } = await validate(path);
  assert.deepEqual([code, stdout], [1, ""]);
  assert.match(stderr, /^\S+envoy\.yaml: refused \(bootstrap_invalid\): .*no_such_field.*\n$/);
  const config = directory.write("epochd.yaml", "services: { edge: { envoy_args: [--allow-unknown-static-fields] } }");
  const allowed = await validate(path, "--config", config, "--json");
  assert.deepEqual([allowed.code, JSON.parse(allowed.stdout).services.edge.outcome], [0, "valid"]);
});

Deno.test("validate reports a crash of Envoy as validation_crashed", async () => {
  await using directory = tempDir();
  const envoy = directory.write("envoy", '#!/bin/sh\n[ "$1" = --mode ] && kill -SEGV $$\necho 11.104\n');
  Deno.chmodSync(envoy, 0o755);
  const path = writeBootstrap(directory.at("envoy.yaml"), { listenPort: 1 });
  const { code, stdout } = await runEpochd(["validate", "--envoy-path", envoy, "--envoy-config", path, "--json"]);
  const { ok, services } = JSON.parse(stdout);
  assert.deepEqual([code, ok, services.envoy.refusal], [1, false, "validation_crashed"]);
});

Deno.test("validate reads each format under a temporary name, unless epochd.yaml has that name", async () => {
  await using directory = tempDir();
  const yaml = bootstrapText({ listenPort: 1 });
  const cases = [
    ["source", yaml, ".yaml"],
    ["envoy.yaml20261231-412-1x9k2b", yaml, ".yaml"],
    ["tmp.pb3Xk9aQ2z", yaml, ".yaml"],
    ["tmp.a1", bootstrapText({ listenPort: 1 }, ".json"), undefined],
    ["tmp.a2", 'node {\n  id: "a"\n}\n', ".pb_text"],
    ["tmp.a3", "\n\x03\n\x01a", ".pb"],
  ] as const;
  for (const [name, text, extension] of cases) {
    const { code, stdout } = await validate(directory.write(name, text), "--json");
    assert.deepEqual([code, JSON.parse(stdout).services.envoy.extension], [0, extension], stdout);
  }
  assert.equal((await validate(directory.write("envoy.json20261231-412-1x9k2b", yaml))).code, 1);
  const config = directory.write("epochd.yaml", `services: { edge: { envoy_config: ${directory.at("source")} } }`);
  assert.equal((await runEpochd(["validate", "--envoy-path", envoyPath(), "--config", config])).code, 1);
});

Deno.test("validate removes the log files that it has created, and no other", async () => {
  await using directory = tempDir();
  directory.write("logs/old", "");
  const logTo = (name: string) =>
    bootstrap({ listenPort: 1, change: makeAccessLogBootstrapEdit({ path: directory.at("logs", name) }) });
  const [listener] = logTo("lds").static_resources.listeners;
  const resources = [{ "@type": "type.googleapis.com/envoy.config.listener.v3.Listener", ...listener }];
  const lds_config = { path_config_source: { path: directory.write("lds.json", JSON.stringify({ resources })) } };
  const cluster_manager = { outlier_detection: { event_log_path: directory.at("logs/outliers") } };
  const cases = [
    [JSON.stringify(logTo("old")), 0],
    [JSON.stringify({ ...logTo("access"), cluster_manager }), 0],
    [JSON.stringify({ ...logTo(""), static_resources: {}, dynamic_resources: { lds_config } }), 0],
    [JSON.stringify(logTo("unparsed")).replace(/\}$/, ",}"), 0],
    [JSON.stringify({ static_resources: { listeners: [listener, { ...listener, name: "same port" }] } }), 1],
  ] as const;
  for (const [text, expected] of cases) {
    const { code, stderr } = await validate(directory.write("envoy.json", text));
    assert.deepEqual([code, readdirSync(directory.at("logs"))], [expected, ["old"]], stderr);
  }
});

Deno.test("validate keeps a new log file that another process has opened", async () => {
  await using directory = tempDir();
  const [log, opened] = [directory.at("access.log"), directory.at("opened")];
  const script = `"${envoyPath()}" "$@" || exit\nwhile [ "$1" = --mode -a ! -e ${opened} ]; do sleep 0.1; done`;
  const envoy = writeExecutableScript(directory.at("envoy"), `#!/bin/sh\n${script}\n`);
  const change = makeAccessLogBootstrapEdit({ path: log });
  const path = writeBootstrap(directory.at("envoy.yaml"), { listenPort: 1, change });
  const result = runEpochd(["validate", "--envoy-path", envoy, "--envoy-config", path]);
  using _ = await until("Envoy has created its log", () => Deno.openSync(log, { append: true }));
  directory.write("opened", "");
  assert.deepEqual([(await result).code, existsSync(log)], [0, true]);
});

Deno.test("validate exits with 2 if the bootstrap does not exist", async () => {
  const { code, stderr } = await validate("/nonexistent/envoy.yaml");
  assert.equal(code, 2);
  assert.match(stderr, /^error: --envoy-config .*does not exist, expected Envoy's bootstrap file\n$/);
});
