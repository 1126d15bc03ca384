import assert from "node:assert/strict";
import { tempDir } from "../../support/tempdir.ts";
import { loadConfigErrors, loadValidConfig, writeEnvoyFiles } from "./load_helpers.ts";

Deno.test("loading epochd.yaml reports every invalid field with the file, the value and a suggestion", async () => {
  await using dir = tempDir();
  const { bootstrap, executable } = writeEnvoyFiles(dir);
  const file = dir.write(
    "epochd.yaml",
    `services:
  edge: {envoy_config: ${bootstrap}, envoy_path: ${executable}, drain_tim: 2s, drain_time: 10}
  core: {base_id: "1"}
api: {sockt: /x}
logs: {}
`,
  );
  const found = await loadConfigErrors({ config: file });
  assert.deepEqual(found.toSorted(), [
    `${file}: api.sockt: unknown field, did you mean socket?`,
    `${file}: logs: unknown field, did you mean log?`,
    `${file}: services.core.base_id 1: expected a whole number from 0 to 429496728`,
    `${file}: services.core.envoy_config: missing (Path of Envoy's bootstrap file, in YAML or JSON)`,
    `${file}: services.edge.drain_tim: unknown field, did you mean drain_time?`,
    `${file}: services.edge.drain_time 10: expected a duration such as 500ms, 10s or 1m30s`,
  ]);
});

Deno.test("a setting that the probation has replaced is an unknown field", async () => {
  await using dir = tempDir();
  for (const name of ["rollback", "binary_trial", "verdict_window", "verdict_max_error_ratio"]) {
    const file = dir.write("epochd.yaml", `services: {edge: {envoy_config: /envoy.yaml, ${name}: 30s}}`);
    const found = await loadConfigErrors({ config: file });
    assert.ok(found.some((line) => line.startsWith(`${file}: services.edge.${name}: unknown field`)), String(found));
  }
});

Deno.test("unparsable YAML is reported in one line, however many errors it has", async () => {
  await using dir = tempDir();
  const torn = dir.write("torn.yaml", "services: {\n  a: [\n  b: ]\n&\n");
  const [first, ...more] = await loadConfigErrors({ config: torn });
  assert.deepEqual(more, []);
  assert.match(first!, /torn\.yaml: .* at line \d+, column \d+ \(the first of \d+ errors\)$/);
  const deep = dir.write("deep.yaml", "[".repeat(20_000));
  assert.match((await loadConfigErrors({ config: deep })).join(), /deep\.yaml: is nested too deep/);
});

Deno.test("per-service flags are rejected if epochd.yaml has several services", async () => {
  await using dir = tempDir();
  const { bootstrap, executable } = writeEnvoyFiles(dir);
  const makeServiceYaml = (baseId: number) =>
    `{envoy_config: ${bootstrap}, envoy_path: ${executable}, base_id: ${baseId}}`;
  const file = dir.write("epochd.yaml", `services:\n  a: ${makeServiceYaml(1)}\n  b: ${makeServiceYaml(2)}\n`);
  assert.deepEqual(await loadConfigErrors({ config: file, "drain-time": "2s" }), [
    `--drain-time 2s: ${file} describes 2 services, expected services.NAME.drain_time there`,
  ]);
  const config = await loadValidConfig({ config: file, "log-format": "json" });
  assert.deepEqual(Object.keys(config.services), ["a", "b"]);
  assert.notEqual(config.services.a?.stateDir, config.services.b?.stateDir);
});

Deno.test("services are rejected if they share a base id, ready marker or state directory, or have an invalid name", async () => {
  await using dir = tempDir();
  const { bootstrap, executable } = writeEnvoyFiles(dir);
  const same = `{envoy_config: ${bootstrap}, envoy_path: ${executable}, ready_marker: /r, state_dir: /s}`;
  const file = dir.write("epochd.yaml", `services:\n  a: ${same}\n  b: ${same}\n  "B c": ${same}\n`);
  const found = await loadConfigErrors({ config: file });
  for (const field of ["base_id 0", "ready_marker /r", "state_dir /s"]) {
    assert.ok(
      found.includes(`${file}: services.b.${field}: service a already uses this value, expected a different one`),
      field,
    );
  }
  assert.ok(found.some((line) => line.startsWith(`${file}: services.B c: expected a name`)), found.join("\n"));
});

Deno.test("services that share a state or binary directory are rejected even if the paths are spelled differently", async () => {
  await using dir = tempDir();
  const { bootstrap, executable } = writeEnvoyFiles(dir);
  const makeServiceYaml = (id: number, more: string) =>
    `{envoy_config: ${bootstrap}, envoy_path: ${executable}, ready_marker: /r${id}, base_id: ${id}, ${more}}`;
  const a = makeServiceYaml(1, "binary_dir: /x/slots, state_dir: /s");
  const b = makeServiceYaml(2, "binary_dir: /x/y/../slots/, state_dir: /s/");
  const file = dir.write("epochd.yaml", `services:\n  a: ${a}\n  b: ${b}\n`);
  const found = await loadConfigErrors({ config: file });
  for (const field of ["binary_dir /x/y/../slots/", "state_dir /s/"]) {
    assert.ok(
      found.includes(`${file}: services.b.${field}: service a already uses this value, expected a different one`),
      field,
    );
  }
});

Deno.test("epochd.yaml is rejected if it is missing, a directory, not YAML, not a mapping or has no services", async () => {
  await using dir = tempDir();
  assert.deepEqual(await loadConfigErrors({ config: dir.at("none.yaml") }), [
    `--config ${dir.at("none.yaml")}: does not exist`,
  ]);
  assert.deepEqual(await loadConfigErrors({ config: dir.path }), [
    `--config ${dir.path}: is a directory, expected a file`,
  ]);
  const broken = dir.write("broken.yaml", "services: {a: [}\n");
  assert.match(
    (await loadConfigErrors({ config: broken }))[0] ?? "",
    /broken\.yaml: .* at line 1, column \d+ \(the first of 2 errors\)$/,
  );
  const twice = dir.write("twice.yaml", "log: {}\nlog: {}\n");
  assert.match(
    (await loadConfigErrors({ config: twice }))[0] ?? "",
    /twice\.yaml: duplicate key log at line 2/,
  );
  const list = dir.write("list.yaml", "- a\n");
  assert.deepEqual(await loadConfigErrors({ config: list }), [
    `--config ${list}: expected the sections services, api and log`,
  ]);
  const text = dir.write("services.yaml", "services: many\n");
  assert.deepEqual(await loadConfigErrors({ config: text }), [
    `${text}: services many: expected a mapping from service names to their settings`,
  ]);
  const nothing = dir.write("nothing.yaml", "# nothing\n");
  assert.deepEqual(await loadConfigErrors({ config: nothing }), [
    `${nothing}: services: no service is defined, expected at least one`,
  ]);
});

Deno.test("a YAML alias bomb is rejected", async () => {
  await using dir = tempDir();
  const names = Array.from("abcdefghij");
  const lines = names.map((name, at) =>
    `${name}: &${name} [${Array(9).fill(at === 0 ? "x" : `*${names[at - 1]}`).join(", ")}]`
  );
  const file = dir.write("bomb.yaml", `${lines.join("\n")}\n`);
  assert.match((await loadConfigErrors({ config: file }))[0] ?? "", /bomb\.yaml: .*alias/i);
});
