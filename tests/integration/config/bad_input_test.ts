/**
 * Tests invalid input to `epochd run`. Each error must name the flag or field, the value and what was expected, and no
 * Envoy may start. The exit code is 2 for invalid settings and 3 for a failed preflight.
 *
 * @module
 */
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { freeBaseId, hasSharedMemory, listHotRestartSockets } from "../../support/envoy/base_ids.ts";
import { writeBootstrap } from "../../support/envoy/bootstrap.ts";
import { envoyPath } from "../../support/envoy/envoys.ts";
import { runEpochd } from "../../support/epochd.ts";
import { freePorts } from "../../support/ports.ts";
import { processesWithArgument } from "../../support/system/procfs.ts";
import { type TempDir, tempDir } from "../../support/tempdir.ts";

interface Case {
  readonly input: string;
  /** Overrides for a valid set of flags. `undefined` omits the flag. */
  readonly flags?: Readonly<Record<string, string | undefined>>;
  /** Arguments appended after the flags. */
  readonly extraArgs?: readonly string[];
  /** Creates files in the test directory before epochd starts. */
  readonly prepare?: (directory: TempDir) => unknown;
  readonly code: 2 | 3;
  /** Patterns that must all match stderr. */
  readonly stderrPatterns: readonly RegExp[];
}

/** `DIR` is replaced with the test's temporary directory. */
const CASES: readonly Case[] = [
  {
    input: "an unknown flag",
    extraArgs: ["--drain-tme", "10s"],
    code: 2,
    stderrPatterns: [/unknown option '--drain-tme'/, /Did you mean --drain-time\?/],
  },
  { input: "a positional argument", extraArgs: ["envoy.yaml"], code: 2, stderrPatterns: [/too many arguments/] },
  {
    input: "a flag without its value",
    extraArgs: ["--debounce"],
    code: 2,
    stderrPatterns: [/--debounce <DURATION>' argument missing/],
  },
  {
    input: "a repeated flag",
    extraArgs: ["--base-id", "5"],
    code: 2,
    stderrPatterns: [/--base-id <NUMBER>' argument '5' is invalid/, /was already given/],
  },
  {
    input: "--drain-time below one second",
    flags: { "--drain-time": "500ms" },
    code: 2,
    stderrPatterns: [/--drain-time 500ms: expected at least 1s \(Envoy takes this value in whole seconds\)/],
  },
  {
    input: "--drain-time of one and a half seconds",
    flags: { "--drain-time": "1500ms" },
    code: 2,
    stderrPatterns: [/--drain-time 1500ms: expected whole seconds/],
  },
  {
    input: "--drain-time without a unit",
    flags: { "--drain-time": "10" },
    code: 2,
    stderrPatterns: [/--drain-time 10: expected a duration such as 500ms, 10s or 1m30s/],
  },
  {
    input: "--drain-time below zero",
    extraArgs: ["--drain-time=-5s"],
    flags: { "--drain-time": undefined },
    code: 2,
    stderrPatterns: [/--drain-time -5s: expected a duration/],
  },
  {
    input: "a parent shutdown time equal to the drain time",
    flags: { "--drain-time": "10s", "--parent-shutdown-time": "10s" },
    code: 2,
    stderrPatterns: [/--parent-shutdown-time 10s: must be greater than --drain-time \(10s\)/],
  },
  {
    input: "a non-numeric base id",
    flags: { "--base-id": "one" },
    code: 2,
    stderrPatterns: [/--base-id one: expected a whole number/],
  },
  {
    input: "a base id below zero",
    flags: { "--base-id": "-1" },
    code: 2,
    stderrPatterns: [/--base-id -1: expected .*0/],
  },
  {
    input: "a base id that is too large for Envoy",
    flags: { "--base-id": "429496729" },
    code: 2,
    stderrPatterns: [/--base-id 429496729: expected .*429496728/],
  },
  {
    input: "a concurrency of zero",
    flags: { "--concurrency": "0" },
    code: 2,
    stderrPatterns: [/--concurrency 0: expected .*1/],
  },
  {
    input: "no bootstrap",
    flags: { "--envoy-config": undefined },
    code: 2,
    stderrPatterns: [/--envoy-config: missing \(Path of Envoy's bootstrap/],
  },
  {
    input: "a bootstrap that does not exist",
    flags: { "--envoy-config": "DIR/none.yaml" },
    code: 2,
    stderrPatterns: [/--envoy-config DIR\/none\.yaml: does not exist, expected Envoy's bootstrap file/],
  },
  {
    input: "a directory as bootstrap",
    flags: { "--envoy-config": "DIR" },
    code: 2,
    stderrPatterns: [/--envoy-config DIR: is a directory, expected Envoy's bootstrap file/],
  },
  {
    input: "an Envoy that does not exist",
    flags: { "--envoy-path": "DIR/none" },
    code: 2,
    stderrPatterns: [/--envoy-path DIR\/none: does not exist, expected Envoy's executable/],
  },
  {
    input: "an Envoy that is not on the PATH",
    flags: { "--envoy-path": "no-such-envoy" },
    code: 2,
    stderrPatterns: [/--envoy-path no-such-envoy: is not in PATH/],
  },
  {
    input: "an Envoy that is not executable",
    flags: { "--envoy-path": "DIR/envoy.txt" },
    prepare: (directory) => directory.write("envoy.txt", "not a program\n"),
    code: 2,
    stderrPatterns: [/--envoy-path DIR\/envoy\.txt: is not executable/],
  },
  {
    input: "--envoy-arg with a flag that epochd sets",
    extraArgs: ["--envoy-arg", "--base-id", "--envoy-arg", "7"],
    code: 2,
    stderrPatterns: [/--envoy-arg "--base-id 7": expected epochd's own --base-id/],
  },
  {
    input: "--envoy-arg with a flag that epochd sets, and no value",
    extraArgs: ["--envoy-arg", "--base-id"],
    code: 2,
    stderrPatterns: [/--envoy-arg --base-id: expected epochd's own --base-id/],
  },
  {
    input: "--envoy-arg in the form --flag=value",
    extraArgs: ["--envoy-arg=--foo=bar"],
    code: 2,
    stderrPatterns: [/--envoy-arg --foo=bar: expected flag and value as two items: --envoy-arg=--foo --envoy-arg=bar/],
  },
  {
    input: "--envoy-arg with a repeated flag",
    extraArgs: ["-l", "info", "--log-level", "debug"].flatMap((item) => ["--envoy-arg", item]),
    code: 2,
    stderrPatterns: [/--envoy-arg "--log-level debug": expected --log-level once: Envoy refuses a repeated flag/],
  },
  {
    input: "--envoy-arg that disables hot restart",
    extraArgs: ["--envoy-arg", "--disable-hot-restart"],
    code: 2,
    stderrPatterns: [/--envoy-arg --disable-hot-restart: expected no such flag: epochd requires hot restart/],
  },
  {
    input: "an unknown enum value",
    extraArgs: ["--on-crash", "retry"],
    code: 2,
    stderrPatterns: [/--on-crash retry: expected exit or restart/],
  },
  {
    input: "several errors, reported on separate lines",
    flags: { "--drain-time": "soon", "--concurrency": "many" },
    code: 2,
    stderrPatterns: [/^error: --drain-time soon: /m, /^error: --concurrency many: /m],
  },
  {
    input: "an epochd.yaml that does not exist",
    extraArgs: ["--config", "DIR/none.yaml"],
    code: 2,
    stderrPatterns: [/--config DIR\/none\.yaml: does not exist/],
  },
  {
    input: "an unknown field in epochd.yaml",
    extraArgs: ["--config", "DIR/epochd.yaml"],
    prepare: (directory) => directory.write("epochd.yaml", "services: {envoy: {drain_tme: 10s}}\n"),
    code: 2,
    stderrPatterns: [/DIR\/epochd\.yaml: services\.envoy\.drain_tme: unknown field, did you mean drain_time\?/],
  },
  {
    input: "a bad value in epochd.yaml",
    flags: { "--drain-time": undefined },
    extraArgs: ["--config", "DIR/epochd.yaml"],
    prepare: (directory) => directory.write("epochd.yaml", "services: {envoy: {drain_time: 500ms}}\n"),
    code: 2,
    stderrPatterns: [/DIR\/epochd\.yaml: services\.envoy\.drain_time 500ms: expected at least 1s/],
  },
  {
    input: "an epochd.yaml with a syntax error",
    extraArgs: ["--config", "DIR/epochd.yaml"],
    prepare: (directory) => directory.write("epochd.yaml", "services: {envoy: [\n"),
    code: 2,
    stderrPatterns: [/DIR\/epochd\.yaml: .*line 2/],
  },
  {
    input: "a state directory that is a file",
    flags: { "--state-dir": "DIR/state" },
    prepare: (directory) => directory.write("state", ""),
    code: 2,
    stderrPatterns: [/use state directory DIR\/state: is not a directory/],
  },
  {
    input: "a ready marker that is a directory",
    extraArgs: ["--ready-marker", "DIR/ready"],
    prepare: (directory) => Deno.mkdirSync(directory.at("ready")),
    code: 2,
    stderrPatterns: [/ready marker DIR\/ready: it is a directory/],
  },
  {
    input: "an API socket that cannot be created (reported on stderr despite --log-file)",
    flags: { "--api-socket": "DIR/file/api.sock", "--log-file": "DIR/epochd.log" },
    prepare: (directory) => directory.write("file", ""),
    code: 2,
    stderrPatterns: [
      /API socket DIR\/file\/api\.sock: cannot use DIR\/file: .*; --api-optional starts without the API/,
    ],
  },
  {
    input: "an API socket path that is a regular file",
    flags: { "--api-socket": "DIR/precious" },
    prepare: (directory) => directory.write("precious", "data"),
    code: 2,
    stderrPatterns: [/API socket DIR\/precious: DIR\/precious exists and is not a symlink created by epochd/],
  },
  {
    input: "an Envoy binary that is neither ELF nor a script",
    flags: { "--envoy-path": "DIR/envoy" },
    prepare: (directory) => Deno.chmodSync(directory.write("envoy", "no program, no script\n"), 0o755),
    code: 3,
    stderrPatterns: [/binary_not_elf: cannot run DIR\/envoy: /],
  },
  {
    input: "a bootstrap with a syntax error",
    prepare: (directory) => directory.write("envoy.yaml", "admin: {address: [\n"),
    code: 3,
    stderrPatterns: [/bootstrap_invalid: .*DIR\/envoy\.yaml/],
  },
  {
    input: "an empty bootstrap",
    prepare: (directory) => directory.write("envoy.yaml", ""),
    code: 3,
    stderrPatterns: [/bootstrap_invalid: .*DIR\/envoy\.yaml/],
  },
];

for (const { input, flags = {}, extraArgs = [], prepare = () => {}, code, stderrPatterns } of CASES) {
  Deno.test(`epochd run exits with ${code} and starts nothing given ${input}`, async () => {
    await using directory = tempDir();
    const baseId = freeBaseId();
    const [listenPort, adminPort] = freePorts(2) as [number, number];
    writeBootstrap(directory.at("envoy.yaml"), { listenPort, adminPort });
    prepare(directory);
    const all: Record<string, string | undefined> = {
      "--envoy-path": envoyPath(),
      "--envoy-config": "DIR/envoy.yaml",
      "--base-id": String(baseId),
      "--drain-time": "1s",
      "--parent-shutdown-time": "2s",
      "--state-dir": "DIR/run/state",
      "--api-socket": "DIR/run/api.sock",
      ...flags,
    };
    const given = Object.entries(all).flatMap(([flag, value]) => value === undefined ? [] : [flag, value]);
    const args = [...given, ...extraArgs].map((item) => item.replaceAll("DIR", directory.path));
    const ended = await runEpochd(["run", ...args]);
    const stderr = ended.stderr.replaceAll(directory.path, "DIR");
    assert.equal(ended.code, code, stderr);
    assert.equal(ended.stdout, "");
    for (const expected of stderrPatterns) assert.match(stderr, expected);
    assert.doesNotMatch(
      stderr,
      /\bat (file|async)\b|undefined|\[object/,
      "stderr must contain no stack trace or unformatted value",
    );
    assert.deepEqual(processesWithArgument("--base-id", String(baseId)), []);
    assert.deepEqual([hasSharedMemory(baseId), listHotRestartSockets(baseId)], [false, []]);
    if (code === 2) {
      assert.equal(existsSync(directory.at("run", "state", "bootstrap")), false, "no snapshot may be written");
    }
  });
}

Deno.test("a missing or unknown command exits with 2, and --help and --version exit with 0", async () => {
  const unknown = await runEpochd(["rum"]);
  assert.equal(unknown.code, 2);
  assert.match(unknown.stderr, /unknown command 'rum'[^]*Did you mean run\?/);
  const none = await runEpochd([]);
  assert.equal(none.code, 2);
  assert.match(none.stdout + none.stderr, /Usage: epochd/);
  const help = await runEpochd(["run", "--help"]);
  assert.deepEqual([help.code, help.stderr], [0, ""]);
  assert.match(help.stdout, /--envoy-config <FILE>[^]*required/);
  const version = await runEpochd(["--version"]);
  assert.deepEqual([version.code, version.stderr], [0, ""]);
  assert.match(version.stdout, /^epochd \d+\.\d+\.\d+ \(deno \S+\)\n$/);
});

Deno.test("epochd run exits with 3 and Envoy's reason if Envoy rejects the first bootstrap", async () => {
  await using directory = tempDir();
  const baseId = freeBaseId();
  const [listenPort, adminPort] = freePorts(2) as [number, number];
  const path = writeBootstrap(directory.at("envoy.yaml"), {
    listenPort,
    adminPort,
    change: (bootstrap) => bootstrap.no_such_field = 1,
  });
  const flags = ["--envoy-path", envoyPath(), "--envoy-config", path, "--base-id", String(baseId)];
  const places = ["--state-dir", directory.at("state"), "--api-socket", directory.at("api.sock")];
  const { code, stderr } = await runEpochd(["run", ...flags, ...places]);
  assert.equal(code, 3, stderr);
  assert.match(stderr, /"event":"preflight_refused".*"refusal":"bootstrap_invalid".*no_such_field/);
  assert.deepEqual(processesWithArgument("--base-id", String(baseId)), []);
});
