import { deepStrictEqual, match, strictEqual } from "node:assert/strict";
import type { EpochFlags } from "../../../../lib/adapters/bootstrap/argv.ts";
import { EnvoyChecks } from "../../../../lib/adapters/preflight/checks.ts";
import type { Plan } from "../../../../lib/core/model/epoch.ts";
import { writeExecutableScript } from "../../../support/system/program.ts";
import { type TempDir, tempDir } from "../../../support/tempdir.ts";
import { until, within } from "../../../support/until.ts";

const flags: EpochFlags = { baseId: 7, concurrency: 1, drainTimeMs: 1000, parentShutdownTimeMs: 2000, userArgs: [] };
const neverAborted = new AbortController().signal;
/** On a busy machine the fake Envoy, a shell script, may need longer than the default timeout. */
const LONG_TIMEOUT = { versionTimeoutMs: 60_000 };

/**
 * Returns an Envoy launch plan whose binary is a shell script that appends its arguments to the file `runs` and then
 * runs `text`.
 */
function makeLaunchPlanForScript(dir: TempDir, text: string, digest = "d"): Plan {
  const binaryPath = writeExecutableScript(dir.at("envoy"), `#!/bin/sh\necho "$@" >> ${dir.at("runs")}\n${text}\n`);
  const admin = { kind: "tcp", host: "127.0.0.1", port: 1 } as const;
  return {
    flags: "",
    bootstrap: "b",
    binary: digest,
    bootstrapPath: dir.write("b.yaml", "{}"),
    binaryPath,
    admin,
  };
}

function countFakeEnvoyRuns(dir: TempDir): number {
  try {
    return Deno.readTextFileSync(dir.at("runs")).trimEnd().split("\n").length;
  } catch {
    return 0;
  }
}

Deno.test("--hot-restart-version runs once per binary, even for concurrent calls", async () => {
  await using dir = tempDir();
  const plan = makeLaunchPlanForScript(dir, "echo 11.104");
  const checks = new EnvoyChecks(LONG_TIMEOUT);
  const printed = { kind: "printed", version: "11.104" };
  deepStrictEqual(
    await Promise.all([
      checks.readHotRestartVersion(plan, neverAborted),
      checks.readHotRestartVersion(plan, neverAborted),
    ]),
    [
      printed,
      printed,
    ],
  );
  deepStrictEqual(await checks.readHotRestartVersion(plan, neverAborted), printed);
  strictEqual(Deno.readTextFileSync(dir.at("runs")), "--hot-restart-version\n");
  await checks.readHotRestartVersion({ ...plan, binary: "other" }, neverAborted);
  strictEqual(countFakeEnvoyRuns(dir), 2);
});

Deno.test("a warning before the hot restart version is ignored (Envoy 1.40.0 with incomplete cgroup v1)", async () => {
  await using dir = tempDir();
  const warning = "echo '[2026-01-01 00:00:00.000][67][warning][misc] files not accessible' >&2; echo 11.104 >&2";
  const printed = await new EnvoyChecks(LONG_TIMEOUT).readHotRestartVersion(
    makeLaunchPlanForScript(dir, warning),
    neverAborted,
  );
  deepStrictEqual(printed, { kind: "printed", version: "11.104" });
});

Deno.test("the hot restart version check refuses a binary that is not Envoy, fails or hangs", async () => {
  await using dir = tempDir();
  const checkVersion = async (text: string, digest: string, versionTimeoutMs = 30_000) => {
    const printed = await new EnvoyChecks({ versionTimeoutMs }).readHotRestartVersion(
      makeLaunchPlanForScript(dir, text, digest),
      neverAborted,
    );
    return printed.kind === "refused" ? `${printed.refusal.name}: ${printed.refusal.detail}` : printed.version;
  };
  match(
    await checkVersion("echo hello world", "1"),
    /^spawn_failed: .*exited with code 0 and printed hello world; is it Envoy/,
  );
  match(await checkVersion("echo broken >&2; exit 3", "2"), /^spawn_failed: .*exited with code 3 and printed broken/);
  match(await checkVersion("exit 0", "3"), /^spawn_failed: .*printed nothing/);
  match(
    await checkVersion("exec sleep 600", "4", 150),
    /^binary_hangs: run .* --hot-restart-version: did not exit within 150 ms$/,
  );
});

Deno.test("the hot restart version check waits while the binary is still open for writing", async () => {
  await using dir = tempDir();
  const plan = { ...makeLaunchPlanForScript(dir, ""), binaryPath: dir.at("copy") };
  Deno.copyFileSync(await Deno.realPath("/bin/echo"), plan.binaryPath);
  Deno.chmodSync(plan.binaryPath, 0o755);
  const writer = Deno.openSync(plan.binaryPath, { append: true });
  let ended = false;
  const pending = new EnvoyChecks(LONG_TIMEOUT).readHotRestartVersion(plan, neverAborted).finally(() => ended = true);
  await new Promise((resolve) => setTimeout(resolve, 120));
  strictEqual(ended, false);
  writer.close();
  deepStrictEqual(await pending, { kind: "printed", version: "--hot-restart-version" });
});

Deno.test("a failed check is not cached, because its cause may be outside the files", async () => {
  await using dir = tempDir();
  const plan = makeLaunchPlanForScript(
    dir,
    `[ -e ${dir.at("logs")} ] && echo 11.104 && exit\necho "error initializing configuration 'x': no logs" >&2; exit 1`,
  );
  const checks = new EnvoyChecks(LONG_TIMEOUT);
  const refusal = { name: "bootstrap_invalid", detail: "no logs" };
  deepStrictEqual(await checks.validate(plan, flags, "", neverAborted), { refusal, cached: false });
  strictEqual((await checks.readHotRestartVersion(plan, neverAborted)).kind, "refused");
  Deno.mkdirSync(dir.at("logs"));
  deepStrictEqual(await checks.validate(plan, flags, "", neverAborted), { refusal: undefined, cached: false });
  strictEqual((await checks.readHotRestartVersion(plan, neverAborted)).kind, "printed");
});

Deno.test("a passed validation is cached by bootstrap, flags, binary and referenced files", async () => {
  await using dir = tempDir();
  const plan = makeLaunchPlanForScript(dir, "exit 0");
  const checks = new EnvoyChecks();
  deepStrictEqual(await checks.validate(plan, flags, "", neverAborted), { refusal: undefined, cached: false });
  deepStrictEqual(await checks.validate(plan, flags, "", neverAborted), { refusal: undefined, cached: true });
  strictEqual(countFakeEnvoyRuns(dir), 1);
  match(Deno.readTextFileSync(dir.at("runs")), /^--mode validate -c \S+\/b\.yaml --base-id 7 /);
  for (
    const [other, otherFlags, files] of [
      [{ ...plan, bootstrap: "c" }, flags, ""],
      [{ ...plan, binary: "e" }, flags, ""],
      [plan, { ...flags, userArgs: ["--allow-unknown-fields"] }, ""],
      [plan, flags, "/etc/key.pem 1-2-3"],
    ] as const
  ) strictEqual((await checks.validate(other, otherFlags, files, neverAborted)).cached, false);
  strictEqual(countFakeEnvoyRuns(dir), 5);
});

Deno.test("at most 16 validations run concurrently", async () => {
  await using dir = tempDir();
  Deno.mkdirSync(dir.at("now"));
  const now = dir.at("now");
  const plan = makeLaunchPlanForScript(
    dir,
    `: > ${now}/$$; ls ${now} | wc -l >> ${dir.at("seen")}; sleep 0.02; rm ${now}/$$`,
  );
  const checks = new EnvoyChecks();
  const pending = Array.from(
    { length: 100 },
    (_, i) => checks.validate({ ...plan, bootstrap: `${i}` }, flags, "", neverAborted),
  );
  strictEqual((await Promise.all(pending)).filter(({ refusal }) => refusal === undefined).length, 100);
  const concurrency = Deno.readTextFileSync(dir.at("seen")).trim().split("\n").map(Number);
  strictEqual(concurrency.length, 100);
  strictEqual(Math.max(...concurrency) <= 16, true, `${Math.max(...concurrency)} ran concurrently`);
});

Deno.test("a validation that timed out or was killed is not cached", async () => {
  await using dir = tempDir();
  const checks = new EnvoyChecks({ validateTimeoutMs: 2_000 });
  const hangs = makeLaunchPlanForScript(dir, "exec sleep 600");
  const verdict = await checks.validate(hangs, flags, "", neverAborted);
  deepStrictEqual(verdict.refusal, {
    name: "binary_hangs",
    detail: `run ${hangs.binaryPath} --mode validate: did not exit within 2000 ms`,
  });
  const killed = await new EnvoyChecks().validate(makeLaunchPlanForScript(dir, "kill -9 $$"), flags, "", neverAborted);
  deepStrictEqual(killed.refusal?.name, "spawn_failed");
  match(killed.refusal?.detail ?? "", /killed by SIGKILL, possibly because memory ran out/);
  deepStrictEqual(await checks.validate(makeLaunchPlanForScript(dir, "exit 0"), flags, "", neverAborted), {
    refusal: undefined,
    cached: false,
  });
});

Deno.test("a crash during validation is not reported as an invalid bootstrap, and is not cached", async () => {
  await using dir = tempDir();
  const checks = new EnvoyChecks();
  const plan = makeLaunchPlanForScript(dir, `[ -e ${dir.at("fixed")} ] || kill -SEGV $$`);
  const { refusal } = await checks.validate(plan, flags, "", neverAborted);
  strictEqual(refusal?.name, "validation_crashed");
  match(refusal.detail, /--mode validate: Envoy crashed with SIGSEGV before it accepted or rejected the bootstrap$/);
  deepStrictEqual(await checks.printBootstrap(plan, flags, neverAborted), refusal);
  dir.write("fixed", "");
  deepStrictEqual(await checks.validate(plan, flags, "", neverAborted), { refusal: undefined, cached: false });
});

Deno.test("aborting a validation kills the process, and the next caller starts a new one", async () => {
  await using dir = tempDir();
  const checks = new EnvoyChecks();
  const plan = makeLaunchPlanForScript(dir, `[ -e ${dir.at("second")} ] || exec sleep 600`);
  const abort = new AbortController();
  const first = checks.validate(plan, flags, "", abort.signal);
  await until("the validation is running", () => countFakeEnvoyRuns(dir) === 1);
  dir.write("second", "");
  abort.abort();
  const second = checks.validate(plan, flags, "", neverAborted);
  strictEqual((await within("the first validation", first)).refusal?.name, "stopping");
  deepStrictEqual(await within("the second validation", second), { refusal: undefined, cached: false });
});

Deno.test("a shared validation continues if only one of its two callers aborts", async () => {
  await using dir = tempDir();
  const checks = new EnvoyChecks();
  const plan = makeLaunchPlanForScript(dir, `while ! [ -e ${dir.at("go")} ]; do sleep 0.02; done`);
  const abort = new AbortController();
  const pending = [checks.validate(plan, flags, "", abort.signal), checks.validate(plan, flags, "", neverAborted)];
  await until("the validation is running", () => countFakeEnvoyRuns(dir) === 1);
  abort.abort();
  dir.write("go", "");
  strictEqual((await within("the validation result", Promise.all(pending)))[1]?.refusal, undefined);
  strictEqual(countFakeEnvoyRuns(dir), 1);
});
