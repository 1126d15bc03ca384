import assert from "node:assert/strict";
import { main } from "../../../lib/app/main.ts";
import { runFlags } from "../../../lib/config/fields/flags.ts";
import { version } from "../../../lib/base/version.ts";
import { tempDir } from "../../support/tempdir.ts";
import { FakeTerminal } from "./fake_terminal.ts";

async function runCli(...args: readonly string[]) {
  const terminal = new FakeTerminal();
  const code = await main(args, terminal);
  return { code, stdout: terminal.stdout, stderr: terminal.stderr };
}

Deno.test("epochd --version prints the epochd and Deno versions", async () => {
  const { code, stdout, stderr } = await runCli("--version");
  assert.deepEqual([code, stderr], [0, ""]);
  assert.equal(stdout, `epochd ${version} (deno ${Deno.version.deno})\n`);
});

Deno.test("epochd version --json prints the version, commit, Deno version and CPU architecture", async () => {
  const { code, stdout } = await runCli("version", "--json");
  const expected = {
    version,
    commit: "source",
    deno: Deno.version.deno,
    runtime: "source",
    bundler: Deno.version.deno,
    relay: "source",
    processor: Deno.build.arch,
  };
  assert.deepEqual([code, JSON.parse(stdout)], [0, expected]);
  const text = (await runCli("version")).stdout;
  assert.match(text, new RegExp(`^epochd ${RegExp.escape(version)}\ncommit: source\n`));
});

Deno.test("epochd --help and the help of every command show examples and exit 0", async () => {
  for (const args of [["--help"], ["run", "--help"], ["status", "--help"], ["restart", "-h"], ["help", "run"]]) {
    const { code, stdout, stderr } = await runCli(...args);
    assert.deepEqual([code, stderr], [0, ""], args.join(" "));
    assert.match(stdout, /^Usage: epochd/);
    assert.match(stdout, /\nExamples:\n {2}epochd /);
  }
});

Deno.test("epochd run --help shows only a dozen common flags and points to --help-all", async () => {
  const { stdout } = await runCli("run", "--help");
  const flags = [...stdout.matchAll(/^ {2}(?:-c, )?(--[a-z-]+)/gm)].map(([, flag]) => flag);
  assert.deepEqual(flags.slice(0, 3), ["--config", "--envoy-path", "--envoy-config"]);
  assert.deepEqual(flags.slice(12), ["--help-all"]);
  assert.ok(stdout.split("\n").length <= 45, stdout);
});

Deno.test("epochd run --help-all lists each flag under its subject", async () => {
  const { code, stdout, stderr } = await runCli("run", "--help-all");
  assert.deepEqual([code, stderr], [0, ""]);
  const sections = stdout.split("\n\n");
  for (const { field: { flag, group } } of runFlags) {
    const section = sections.find((text) => text.replace("-c, ", "").includes(`\n  --${flag} `));
    assert.equal(section?.split("\n")[0], `${group}:`, flag);
  }
});

Deno.test("epochd run suggests a misspelled flag that --help does not show", async () => {
  assert.match((await runCli("run", "--gate-aproved", "x")).stderr, /Did you mean --gate-approved\?/);
});

Deno.test("epochd run --help-all shows every flag of the schema with its default", async () => {
  const { stdout } = await runCli("run", "--help-all");
  const text = stdout.replaceAll(/\s+/g, " ");
  for (const { field } of runFlags) {
    assert.ok(text.includes(`--${field.flag} `), field.flag);
    if (field.default !== undefined) assert.ok(text.includes(`default ${field.default}`), field.flag);
  }
});

Deno.test("epochd run --help-all shows the values of --rollback-on and the syntax of --crash-budget", async () => {
  const text = (await runCli("run", "--help-all")).stdout.replaceAll(/\s+/g, " ");
  assert.match(text, /--rollback-on <POLICY> [^<]*\(never \| crash \| errors; default never\)/);
  assert.match(text, /--crash-budget <BUDGET> [^:]*: `N in DURATION` \(default 5 in 10m\)/);
});

Deno.test("a usage error exits 2 with a hint on stderr and nothing on stdout", async () => {
  const cases: readonly (readonly [readonly string[], RegExp])[] = [
    [[], /^Usage: epochd/],
    [["rnu"], /unknown command 'rnu'[^]*Did you mean run\?/],
    [["run", "--drain-tim", "5s"], /unknown option '--drain-tim'[^]*Did you mean --drain-time\?/],
    [["run", "--drain-time"], /option '--drain-time <DURATION>' argument missing/],
    [["run", "--drain-time", "5s", "--drain-time", "6s"], /already given with the value 5s/],
    [["run", "extra"], /too many arguments/],
    [["status", "--jsn"], /Did you mean --json\?/],
    [["terminate"], /missing required argument 'EPOCH'/],
    [["terminate", "1.5"], /Expected an epoch number/],
    [["restart", "--wait=soon"], /Expected live, drained or probation/],
    [["restart", "--wait=verdict"], /Expected live, drained or probation/],
    [["run", "--rollback", "off"], /unknown option '--rollback'[^]*Did you mean --rollback-on\?/],
    [["run", "--binary-trial", "5m"], /unknown option '--binary-trial'/],
    [["run", "--verdict-window", "1m"], /unknown option '--verdict-window'/],
    [["restart", "--all", "--service", "edge"], /'--all' cannot be used with option '--service <NAME>'/],
    [["status", "--check", "--watch"], /'--check' cannot be used with option '--watch'/],
    [["events", "--since", "yesterday"], /Expected a duration \(500ms, 10s or 1m30s\), or a time with its zone/],
    [["history", "--since", "2026-05-01T08:00:00"], /or a time with its zone \(2026-05-01T08:00:00Z\)/],
  ];
  for (const [args, hint] of cases) {
    const { code, stdout, stderr } = await runCli(...args);
    assert.equal(code, 2, args.join(" "));
    assert.equal(stdout, "");
    assert.match(stderr, hint);
  }
});

Deno.test("epochd run exits 2 and prints one line per invalid flag, with its value and what is expected", async () => {
  await using dir = tempDir();
  const bootstrap = dir.write("envoy.yaml", "{}");
  const { code, stdout, stderr } = await runCli(
    ...["run", "--envoy-config", bootstrap, "--envoy-path", dir.path, "--drain-time", "500ms", "--base-id=x"],
  );
  assert.deepEqual([code, stdout], [2, ""]);
  assert.deepEqual(stderr.trimEnd().split("\n"), [
    "error: --base-id x: expected a whole number from 0 to 429496728",
    "error: --drain-time 500ms: expected at least 1s (Envoy takes this value in whole seconds)",
  ]);
});

Deno.test("--envoy-arg accepts values that start with dashes and rejects the flags that epochd manages", async () => {
  await using dir = tempDir();
  const bootstrap = dir.write("envoy.yaml", "{}");
  const given = ["run", "--envoy-config", bootstrap, "--envoy-path", bootstrap];
  const own = await runCli(...given, "--envoy-arg", "--base-id", "--envoy-arg", "3");
  assert.equal(own.code, 2);
  assert.match(own.stderr, /error: --envoy-arg "--base-id 3": expected .*--base-id/);
  const joined = await runCli(...given, "--envoy-arg=--foo=bar");
  assert.match(joined.stderr, /error: --envoy-arg --foo=bar: expected /);
  const fine = await runCli(...given, "--envoy-arg", "--log-level", "--envoy-arg", "debug");
  assert.doesNotMatch(fine.stderr, /--envoy-arg/);
  assert.match(fine.stderr, /is not executable/);
});

Deno.test("epochd run accepts both the --flag and --no-flag forms of boolean flags", async () => {
  const given = ["run", "--envoy-config", "/none", "--no-watch-config", "--watch-binary"];
  const { code, stderr } = await runCli(...given);
  assert.equal(code, 2);
  assert.doesNotMatch(stderr, /watch/);
});

Deno.test("--api-socket takes precedence over EPOCHD_API_SOCKET", async () => {
  await using dir = tempDir();
  Deno.env.set("EPOCHD_API_SOCKET", dir.at("environment.sock"));
  try {
    const { code, stderr } = await runCli("status");
    assert.equal(code, 1);
    assert.match(stderr, /environment\.sock does not exist; is `epochd run` running/);
    assert.match((await runCli("restart", "--api-socket", dir.at("flag.sock"))).stderr, /flag\.sock does not exist/);
  } finally {
    Deno.env.delete("EPOCHD_API_SOCKET");
  }
});

Deno.test("every command that changes the running state accepts --reason", async () => {
  for (const command of [["restart"], ["reload"], ["rollback"], ["push"], ["upgrade"], ["config", "set"]]) {
    assert.match((await runCli(...command, "--help")).stdout, /--reason <TEXT>/, command.join(" "));
  }
});
