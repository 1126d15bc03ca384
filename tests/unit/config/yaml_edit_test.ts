import assert from "node:assert/strict";
import { editYaml } from "../../../lib/config/file/yaml_edit.ts";

const text = `# two services
services:
  edge:   # the edge
    drain_time: 2s # short
    envoy_args: [--log-level, debug]

  # the core
  core:
    "drain_time": '2s'
    envoy_args:
    - -l
    - info
log:
  level: info`;

function applyEdit(dottedKey: string, value?: unknown, yaml = text): string {
  const result = editYaml(yaml, [{ dottedKey: dottedKey.split("."), value }]);
  assert.ok("text" in result, JSON.stringify(result));
  return result.text;
}

Deno.test("a YAML edit replaces a value and preserves every other byte", () => {
  assert.equal(applyEdit("services.edge.drain_time", "3s"), text.replace("2s # short", "3s # short"));
  assert.equal(applyEdit("services.core.drain_time", "3s"), text.replace("'2s'", "3s"));
  assert.equal(applyEdit("log.level", "debug"), text.replace(/info$/, "debug"));
});

Deno.test("a YAML edit appends a new key to its mapping and preserves every other byte", () => {
  assert.equal(applyEdit("services.edge.watchdog", "5s"), text.replace("debug]\n", "debug]\n    watchdog: 5s\n"));
  assert.equal(applyEdit("services.core.watchdog", "5s"), text.replace("- info\n", "- info\n    watchdog: 5s\n"));
  assert.equal(applyEdit("log.format", "json"), `${text}\n  format: json\n`);
  assert.equal(applyEdit("services.new", { base_id: 3 }), text.replace("- info\n", "- info\n  new:\n    base_id: 3\n"));
  assert.equal(applyEdit("services.edge.x", ["a: b", "c"]), text.replace("debug]\n", 'debug]\n    x: ["a: b", "c"]\n'));
});

Deno.test("a YAML edit removes a key's line, or all lines of a service", () => {
  assert.equal(applyEdit("services.edge.drain_time"), text.replace("    drain_time: 2s # short\n", ""));
  const core = text.slice(text.indexOf("  core:"), text.indexOf("log:"));
  assert.equal(applyEdit("services.core"), text.replace(core, ""));
});

Deno.test("a YAML edit creates a section that is missing, empty or null", () => {
  for (const from of ["services: {}\n", "services: {}\nlog:\n", "services: {}\nlog: {}\n", ""]) {
    assert.match(applyEdit("log.level", "warn", from), /log:\n? *\{? ?level: warn/);
  }
});

Deno.test("a YAML edit keeps comments when it replaces a list", () => {
  const result = applyEdit("services.core.envoy_args", ["--x", "y"]);
  for (const comment of ["# two services", "# the edge", "# short", "# the core"]) {
    assert.ok(result.includes(comment), comment);
  }
  assert.match(result, /envoy_args:\n {4}- --x\n {4}- "?y"?\n/);
});

Deno.test("a YAML edit returns an error for invalid YAML", () => {
  assert.ok("why" in editYaml("a: [", [{ dottedKey: ["a"], value: 1 }]));
});
