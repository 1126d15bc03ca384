/**
 * Runs the static checks and the tests, and ends with the line `N passed, N failed[, N skipped]`. The summary names each
 * failed test with the command that runs it alone. See test/rerun.ts for when a failed file is run again.
 *
 *     test.ts [GROUP | SUITE | FOLDER | FILE]... [--filter NAME] [--install-packages]
 *
 * With CI=true it installs missing Debian packages if it is root, and a skipped test counts as a failure. The exception is
 * an ordinary user's run of the default group, which has tests that need root.
 *
 * @module
 */
import { parseArgs } from "node:util";
import { describeError } from "../lib/base/errors.ts";
import { hasProgram, installKubernetesOrSkipReason } from "../tests/cluster/support/binaries.ts";
import { compile } from "./compile.ts";
import { ensureRelayExecutableBuilt } from "./native/relay.ts";
import { runPython } from "./run.ts";
import { runStaticChecks } from "./test/checks.ts";
import { printSummary } from "./test/report.ts";
import { findMissingPackages, installPackages, type Requirements } from "./test/requirements.ts";
import { type FileOutcome, rerunFailedFiles } from "./test/rerun.ts";
import { failSkippedTests, runDenoTest, skippedFileResult } from "./test/run.ts";
import {
  CHECK,
  findRequirements,
  isExclusive,
  isInDefaultGroup,
  selectTestFiles,
  SUITES,
  type TestFile,
} from "./test/suites.ts";
import { projectDir } from "./toolchain.ts";

const CORES = navigator.hardwareConcurrency;
/** A file with real processes keeps about two thirds of a core busy. More files would only make each one slower. */
const PARALLEL_FILES = Math.ceil(1.5 * CORES);
const IS_CI = Deno.env.get("CI") === "true";
const USAGE = `usage: make test ARGS='[GROUP | SUITE | FOLDER | FILE]... [--filter NAME] [--install-packages]'
groups: default (make test), system (make test-system), manual (all other suites)
suites: ${[CHECK, ...SUITES.map(({ name }) => name)].join(", ")}`;

interface TestSelection {
  readonly runsChecks: boolean;
  readonly files: readonly TestFile[];
  readonly filter: string | undefined;
  readonly mayInstallPackages: boolean;
}

if (import.meta.main) Deno.exit(await main(Deno.args));

async function main(args: readonly string[]): Promise<number> {
  Deno.chdir(projectDir);
  let plan: TestSelection;
  try {
    plan = parseTestSelection(args);
  } catch (error) {
    print(`${describeError(error)}\n${USAGE}`);
    return 2;
  }
  const startMs = performance.now();
  const { outcomes, failedSteps } = await runSelectedTests(plan);
  print("");
  const { passed, failed, skipped } = printSummary(outcomes, failedSteps, print);
  const isEmpty = passed + failed === 0 && plan.files.length > 0;
  if (isEmpty) print("no test was executed, which counts as a failure");
  print(`\ntook ${Math.round((performance.now() - startMs) / 1000)} s`);
  print(`${passed} passed, ${failed} failed${skipped > 0 ? `, ${skipped} skipped` : ""}`);
  return failed > 0 || isEmpty ? 1 : 0;
}

/**
 * Parses the command line into the checks and test files to run.
 *
 * @throws For an unknown flag, and for a target that selects no test file.
 */
function parseTestSelection(args: readonly string[]): TestSelection {
  const { values, positionals } = parseArgs({
    args: [...args],
    options: { "filter": { type: "string" }, "install-packages": { type: "boolean" } },
    allowPositionals: true,
  });
  const targets = positionals.length > 0 ? positionals : ["default"];
  return {
    runsChecks: targets.includes(CHECK) || targets.includes("default"),
    files: selectTestFiles(targets.filter((target) => target !== CHECK)),
    filter: values.filter,
    mayInstallPackages: (IS_CI && Deno.uid() === 0) || values["install-packages"] === true,
  };
}

async function runSelectedTests(
  plan: TestSelection,
): Promise<{ outcomes: readonly FileOutcome[]; failedSteps: readonly string[] }> {
  const { files } = plan;
  const inProcess = files.filter(({ suite }) => suite.isInProcess);
  const concurrent = files.filter((file) => !inProcess.includes(file) && !isExclusive(file));
  const onKubernetes = concurrent.filter(({ suite }) => suite.needs?.kubernetes);
  const others = concurrent.filter((file) => !onKubernetes.includes(file));
  const failedSteps: string[] = [];
  const step = (name: string, action: () => Promise<unknown>) =>
    action().catch((error) => void failedSteps.push(`${name}: ${describeError(error)}`));
  const needs = files.map(findRequirements);
  const missingPackages = await printRequirementsAndListMissingPackages(needs, plan.mayInstallPackages);

  // If this fails, the tests that need Kubernetes report it.
  if (needs.some(({ kubernetes }) => kubernetes)) await installKubernetesOrSkipReason();
  if (plan.mayInstallPackages && missingPackages.length > 0) {
    await step("install Debian packages", () => installPackages(missingPackages));
  }
  const prepared = Promise.all([
    needs.some(({ http3 }) => http3) && step("install aioquic", () => runPython("tools/setup.py", "--bench")),
    // An epochd that runs from source needs its own copy of epochd-relay.
    files.length > inProcess.length && step("compile", () => compile().then(ensureRelayExecutableBuilt)),
  ]);
  const [failedChecks, first] = await Promise.all([
    plan.runsChecks ? runStaticChecks(print) : [],
    runTestFiles(inProcess, CORES, plan),
    prepared,
  ]);
  const rest = await Promise.all([
    // Run the Kubernetes tests one at a time, because there is only one test cluster per machine.
    runTestFiles(onKubernetes, 1, plan),
    runTestFiles(others, PARALLEL_FILES, plan),
  ]);
  const last = await runTestFiles(files.filter(isExclusive), 1, plan);
  const outcomes = await rerunFailedFiles([...first, ...rest.flat(), ...last], (file) => {
    print(`\n${file.path} failed. Running it again, alone.`);
    return runOrSkipTestFile(file, plan);
  });
  const checks = failedChecks.map((name) => `${name}\n  alone: make test ARGS=${CHECK}`);
  return { outcomes, failedSteps: [...checks, ...failedSteps] };
}

/** Prints what the selected suites need and what this machine lacks. Returns the missing Debian packages. */
async function printRequirementsAndListMissingPackages(
  needs: readonly Requirements[],
  mayInstall: boolean,
): Promise<readonly string[]> {
  const packages = [...new Set(needs.flatMap(({ packages = [] }) => packages))].sort();
  const missing = await findMissingPackages(packages);
  const lines: string[] = [];
  if (needs.some(({ root }) => root)) lines.push(`root: ${Deno.uid() === 0 ? "ok" : "MISSING"}`);
  const check = async (program: string) => await hasProgram(program) ? "ok" : "MISSING";
  if (needs.some(({ go }) => go)) lines.push(`Go: ${await check("go")}`);
  if (needs.some(({ kubernetes }) => kubernetes)) lines.push(`micromamba: ${await check("micromamba")}`);
  if (packages.length > 0) {
    lines.push(
      `Debian packages (${packages.join(" ")}): ${missing.length === 0 ? "ok" : `MISSING ${missing.join(" ")}`}`,
    );
  }
  if (lines.length === 0) return [];
  print(`These tests need:\n${lines.map((line) => `  ${line}`).join("\n")}`);
  if (missing.length > 0) {
    print(
      mayInstall
        ? "Installing the missing packages."
        : "To install the missing packages, add --install-packages to ARGS.",
    );
  }
  print(`A test with a missing requirement ${IS_CI ? "fails, because CI=true" : "is skipped"}.\n`);
  return missing;
}

/**
 * Runs each file in its own process, `parallel` at a time. The threads of `deno test --parallel` would share the umask,
 * the environment, signals and descriptors, so one test could fail another.
 */
async function runTestFiles(
  files: readonly TestFile[],
  parallel: number,
  plan: TestSelection,
): Promise<readonly FileOutcome[]> {
  const outcomes: FileOutcome[] = [];
  const queue = files.entries();
  const work = async () => {
    for (const [index, file] of queue) outcomes[index] = await runOrSkipTestFile(file, plan);
  };
  await Promise.all(Array.from({ length: parallel }, work));
  return outcomes;
}

async function runOrSkipTestFile(file: TestFile, { files, filter }: TestSelection): Promise<FileOutcome> {
  const run = file.suite.needs?.root && Deno.uid() !== 0
    ? skippedFileResult(`${file.path} (needs root)`)
    : await runDenoTest(file, { filter, output: files.length === 1 ? undefined : writeOutput });
  // `make test` must also pass as an ordinary user, and some of its tests need root.
  const maySkip = !IS_CI || (Deno.uid() !== 0 && isInDefaultGroup(file));
  return { file, ...(maySkip ? run : failSkippedTests(run)) };
}

function print(line: string): void {
  writeOutput(new TextEncoder().encode(`${line}\n`));
}

function writeOutput(text: Uint8Array): void {
  for (let sent = 0; sent < text.length;) sent += Deno.stdout.writeSync(text.subarray(sent));
}
