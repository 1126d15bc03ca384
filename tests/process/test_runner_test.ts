/**
 * Tests the runner behind `make test`, as a process.
 *
 * @module
 */
import assert from "node:assert/strict";
import { projectDir } from "../../tools/toolchain.ts";
import { writeExecutableScript } from "../support/system/program.ts";
import { tempDir } from "../support/tempdir.ts";

/** Runs tools/test.ts with a PATH on which every Go build and apt-get call fails and dpkg lists no package. */
async function runTestRunnerWithBrokenTools(ci: "true" | "", ...args: string[]) {
  await using bin = tempDir();
  const log = bin.write("apt-get.log", "");
  writeExecutableScript(bin.at("go"), "#!/bin/sh\necho 'the build broke' >&2\nexit 1\n");
  writeExecutableScript(bin.at("openssl"), "#!/bin/sh\n");
  writeExecutableScript(bin.at("dpkg-query"), "#!/bin/sh\nexit 1\n");
  writeExecutableScript(bin.at("apt-get"), `#!/bin/sh\necho "$@" >> ${log}\necho 'no network' >&2\nexit 100\n`);
  const { code, stdout } = await new Deno.Command(Deno.execPath(), {
    args: ["run", "--allow-all", "--quiet", `${projectDir}/tools/test.ts`, ...args],
    env: { CI: ci, PATH: `${bin.path}:${Deno.env.get("PATH")}` },
  }).output();
  return { code, stdout: new TextDecoder().decode(stdout), calledAptGet: Deno.readTextFileSync(log) !== "" };
}

const PASSING_FILE = "tests/unit/base/build_test.ts";

Deno.test("a tool that fails to build skips its tests, but fails them with CI=true", async () => {
  const local = await runTestRunnerWithBrokenTools("", PASSING_FILE, "control_plane");
  assert.match(local.stdout, /\n\d+ passed, 0 failed, \d+ skipped\n$/);
  assert.equal(local.code, 0);
  const ci = await runTestRunnerWithBrokenTools("true", PASSING_FILE, "control_plane");
  assert.match(ci.stdout, /FAILED tests\/control_plane\/.*the build broke/);
  assert.match(ci.stdout, /\n\d+ passed, [1-9]\d* failed\n$/);
  assert.equal(ci.code, 1);
});

Deno.test("Debian packages are installed only with --install-packages or by root with CI=true, and a failure fails the run", async () => {
  // The filter selects no test: only the preparation matters here.
  const args = ["tests/peers/promtool_test.ts", "--filter", "no such test"];
  const plain = await runTestRunnerWithBrokenTools("", ...args);
  assert.match(plain.stdout, /MISSING .*chromium .*\n.*--install-packages/);
  assert.equal(plain.calledAptGet, false);
  assert.equal((await runTestRunnerWithBrokenTools("true", ...args)).calledAptGet, Deno.uid() === 0);
  const { stdout } = await runTestRunnerWithBrokenTools("", ...args, "--install-packages");
  assert.match(stdout, /FAILED install Debian packages: apt-get .*\nno network[^]*\n0 passed, 1 failed\n$/);
});

Deno.test("an unknown target or flag exits with 2 and is named", async () => {
  for (const bad of ["no-such-suite", "charts", "--no-such-flag"]) {
    const { code, stdout } = await runTestRunnerWithBrokenTools("", bad);
    assert.equal(code, 2);
    assert.ok(stdout.split("\n")[0]!.includes(bad), stdout);
  }
});
