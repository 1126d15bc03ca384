/**
 * Tests that the commands, flags, settings and chart values in the user documentation still exist.
 *
 * @module
 */
import assert from "node:assert/strict";
import { globSync } from "node:fs";
import { join } from "node:path";
import { parse } from "yaml";
import valuesSchema from "../../../charts/epochd/values.schema.json" with { type: "json" };
import configSchema from "../../../docs/epochd.schema.json" with { type: "json" };
import { ALL_SETTINGS } from "../../../tools/generate/configuration.ts";
import { captureEpochdOutput, collectHelpTexts } from "../../../tools/help.ts";
import { projectDir } from "../../../tools/toolchain.ts";

/** The design pages are left out, because they also describe what has been removed. */
const PAGES = [
  "{README,SECURITY}.md",
  "docs/{guides,reference}/*.md",
  "docs/{glossary,limitations,benchmarks}.md",
];
/** Names of files, and names from Envoy, Helm and other programs, that look like epochd's. */
const FOREIGN_NAMES: readonly string[] = [
  ...["--allow-all", "--include-crds", "--skip-crds", "--no-hooks", "upgrade.crds"],
  ...["app_kubernetes_io_instance", "app_kubernetes_io_name"],
  ...["grpc_stats", "initial_metadata", "internal_address_config", "stats_flush_interval"],
  ...["disk_layer", "package_paths", "proto_descriptor", "session_ticket_keys", "symlink_root"],
  ...["envoy.reloadable_features.use_connection_event_drain", "api.sock", "epochd.previous", "in_net"],
];
const FLAG = /(?<![\w-])--[a-z][a-z0-9-]*/g;

const read = (path: string) => Deno.readTextFileSync(join(projectDir, path));
const helpTexts = new Map(await collectHelpTexts());
for (const [command, help] of helpTexts) {
  if (help.includes("--help-all")) {
    helpTexts.set(command, await captureEpochdOutput(...command.split(" ").slice(1), "--help-all"));
  }
}
/** Log events, refusals and Envoy's fields look like settings, so every word of the code outside comments is accepted. */
const knownNames = new Set([
  ...FOREIGN_NAMES,
  ...read("deploy/ansible/rollout.yaml").match(/\w+(?= \| default)/g)!,
  ...read("docs/reference/metrics.md").match(/(?<=^\| `)\w+/gm)!,
  ...ALL_SETTINGS.flatMap(({ key, flag }) => [key, `EPOCHD_${flag.toUpperCase().replaceAll("-", "_")}`]),
  ...[...helpTexts.values()].flatMap(listDefinedFlags),
  ...globSync("lib/**/*.ts", { cwd: projectDir }).flatMap((path) =>
    read(path).replaceAll(/^\s*(\/\/|\/?\*).*/gm, "").match(/--[a-z-]+|\w+/g) ?? []
  ),
]);

Deno.test("the documentation names no command, flag, setting or chart value that does not exist", () => {
  const unknown = globSync(PAGES, { cwd: projectDir })
    .flatMap((path) => findUnknownNames(read(path)).map((name) => `${path}: ${name}`));
  assert.deepEqual(unknown, []);
});

Deno.test("removed names are found in prose, in commands and in YAML examples", () => {
  const cases = {
    "Set `on_lost_admin: restart`.": "on_lost_admin",
    "Pass `--slots-dir DIR`.": "--slots-dir",
    "Set `EPOCHD_BINARY_TRIAL=5s`.": "EPOCHD_BINARY_TRIAL",
    "Run `epochd slots`.": "epochd slots",
    "    kubectl exec POD -- epochd status --wait": "epochd status --wait",
    "```console\n$ dist/epochd config rollback\n```": "epochd config rollback",
    "Set `operator.fleet.hold`.": "operator.fleet.hold",
    "```yaml\nservices: { edge: { rollback: true } }\n```": "services.edge.rollback",
  };
  for (const [markdown, name] of Object.entries(cases)) assert.deepEqual(findUnknownNames(markdown), [name]);
});

function findUnknownNames(markdown: string): readonly string[] {
  const capture = (text: string, pattern: RegExp) => Array.from(text.matchAll(pattern), ([, match]) => match!);
  const prose = markdown.replaceAll(/^```[^]*?^```/gm, "");
  const inline = capture(prose, /`([^`]+)`/g);
  const commands = [...inline, ...capture(prose, /^ {4,}(.*)/gm), ...capture(markdown, /^\$ (.*)/gm)];
  const words = inline.flatMap((code) => /^(--[a-z-]+|EPOCHD_\w+|[a-z]+(_[a-z]+)+)(?=$|[ :=])/.exec(code)?.[0] ?? []);
  const paths = [
    ...inline.flatMap((code) => /^\w+(\.\w+)+(?=$|[:=])/.exec(code)?.[0] ?? []),
    ...capture(markdown, /--set(?:-file)? ([\w.]+)=/g),
    ...capture(markdown, /^```yaml\n([^]*?)^```/gm).flatMap((yaml) => listPaths(parse(yaml))),
  ];
  return [
    ...commands.flatMap(findUnknownCommandWords),
    ...[...words, ...paths.filter(isUnknownPath)].filter((name) => !knownNames.has(name)),
  ];
}

/** Returns the unknown subcommand or flags of an epochd command line. */
function findUnknownCommandWords(line: string): readonly string[] {
  const [, rest] = /(?:^|\$ |\$\(|-- |dist\/)epochd ([a-z][^#|&)]*)/.exec(line) ?? [];
  if (rest === undefined || rest.startsWith("envoy")) return [];
  let command = "epochd";
  for (const word of rest.split(/\s+/)) {
    if (!/^[a-z]/.test(word) || !helpTexts.get(command)!.includes("\nCommands:")) break;
    command += ` ${word}`;
    if (!helpTexts.has(command)) return [command];
  }
  const defined = listDefinedFlags(helpTexts.get(command)!);
  return (rest.match(FLAG) ?? []).filter((flag) => !defined.includes(flag)).map((flag) => `${command} ${flag}`);
}

function listDefinedFlags(help: string): readonly string[] {
  return help.match(/^ {2}-.*?( {2}|$)|--no-[a-z-]+/gm)?.join(" ").match(FLAG) ?? [];
}

/** Returns the dotted path of each leaf of a YAML document. */
function listPaths(value: unknown, parents: readonly string[] = []): readonly string[] {
  if (typeof value !== "object" || value === null || Array.isArray(value)) return [parents.join(".")];
  return Object.entries(value).flatMap(([key, child]) => listPaths(child, [...parents, key]));
}

interface Schema {
  readonly type?: unknown;
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly additionalProperties?: Schema | boolean;
}

/** Whether a dotted path starts like a chart value or a field of epochd.yaml, but is neither. */
function isUnknownPath(path: string): boolean {
  const keys = path.split(".");
  const schemas = ([valuesSchema, configSchema] as Schema[]).filter(({ properties }) => keys[0]! in properties!);
  return schemas.length > 0 && !schemas.some((schema) => allowsPath(schema, keys));
}

function allowsPath(schema: Schema | boolean, [key, ...rest]: readonly string[]): boolean {
  if (typeof schema === "boolean") return schema;
  return key === undefined || allowsPath(schema.properties?.[key] ?? schema.additionalProperties ?? true, rest);
}
