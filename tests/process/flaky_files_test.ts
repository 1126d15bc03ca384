/**
 * Tests how `make test` selects smoke tests and reruns flaky files, with real test files.
 *
 * @module
 */
import assert from "node:assert/strict";
import { printSummary } from "../../tools/test/report.ts";
import { rerunFailedFiles } from "../../tools/test/rerun.ts";
import { runDenoTest } from "../../tools/test/run.ts";
import { type Subset, SUITES, type TestFile } from "../../tools/test/suites.ts";
import { tempDir } from "../support/tempdir.ts";

interface Sample {
  readonly suite: string;
  readonly subset?: Subset;
  /** The number of runs that fail before the file passes. */
  readonly failures: number;
  readonly throwsOnLoad?: true;
}

const FLAKY: Sample = { suite: "integration", subset: { kind: "smoke_tests", nameParts: ["sample"] }, failures: 1 };

/** Runs one file for each sample as the runner does. Returns the totals, the summary and how often each file ran. */
async function runSamples(...samples: readonly Sample[]) {
  await using directory = tempDir();
  const files = samples.map(({ suite, subset, failures, throwsOnLoad }, index): TestFile => {
    const counter = JSON.stringify(directory.write(`${index}.runs`, ""));
    const body = `Deno.writeTextFileSync(${counter}, ".", { append: true });
      const run = Deno.statSync(${counter}).size;
      if (run <= ${failures}) throw new Error("broke in run " + run);`;
    const source = throwsOnLoad ? `${body} Deno.test("sample", () => {});` : `Deno.test("sample", () => { ${body} });`;
    const path = directory.write(`${index}_test.js`, source);
    return { path, suite: SUITES.find(({ name }) => name === suite)!, subset };
  });
  const runFile = async (file: TestFile) => ({ file, ...await runDenoTest(file, { output: () => {} }) });
  const outcomes = await rerunFailedFiles(await Promise.all(files.map(runFile)), runFile);
  const lines: string[] = [];
  const { passed, failed } = printSummary(outcomes, [], (line) => lines.push(line));
  const runs = samples.map((_, index) => Deno.statSync(directory.at(`${index}.runs`)).size);
  return { totals: { passed, failed, runs }, summary: lines.join("\n") };
}

Deno.test("two files that pass when rerun are listed as flaky with their first errors, and fail nothing", async () => {
  const { totals, summary } = await runSamples(FLAKY, { ...FLAKY, failures: 0 }, { ...FLAKY, throwsOnLoad: true });
  assert.deepEqual(totals, { passed: 3, failed: 0, runs: [2, 1, 2] });
  assert.match(summary, /^FLAKY \S+0_test.js: sample\n.*\n {2}\| .*broke in run 1$/m);
  assert.match(summary, /^FLAKY \S+2_test.js: .*\n.*\n {2}\| .*broke in run 1$/m);
  assert.match(summary, /\nflaky .*: \S+0_test.js, \S+2_test.js$/);
});

Deno.test("a second failure fails the run, and both errors are shown", async () => {
  const { totals, summary } = await runSamples({ ...FLAKY, failures: 2 });
  assert.deepEqual(totals, { passed: 0, failed: 1, runs: [2] });
  assert.match(summary, /^FIRST RUN [^]*broke in run 1[^]*^FAILED [^]*broke in run 2/m);
  assert.doesNotMatch(summary, /flaky/i);
});

Deno.test("a third flaky file fails the run, and a fourth is not rerun", async () => {
  const { totals, summary } = await runSamples(FLAKY, FLAKY, FLAKY, FLAKY);
  assert.deepEqual(totals, { passed: 3, failed: 2, runs: [2, 2, 2, 1] });
  assert.match(summary, /^FAILED more than 2 files are flaky$/m);
});

Deno.test("a test without processes is not rerun", async () => {
  const { totals } = await runSamples(
    { suite: "unit", failures: 1 },
    { suite: "transcripts", failures: 1 },
    { suite: "property", subset: { kind: "first_property_cases" }, failures: 1 },
  );
  assert.deepEqual(totals, { passed: 0, failed: 3, runs: [1, 1, 1] });
});

Deno.test("a run that includes a system suite reruns nothing", async () => {
  const { totals } = await runSamples(FLAKY, { suite: "integration", failures: 1 });
  assert.deepEqual(totals, { passed: 0, failed: 2, runs: [1, 1] });
});

Deno.test("only the listed smoke tests of a file run, and a listed name that matches no test fails", async () => {
  await using directory = tempDir();
  const path = directory.write(
    "smoke_test.js",
    `Deno.test("exits (code 1.0)", () => {});
    Deno.test("exits code 100", () => { throw new Error("not listed"); });
    Deno.test("needs /proc", { ignore: true }, () => {});`,
  );
  const subset: Subset = { kind: "smoke_tests", nameParts: ["(code 1.0)", "needs /proc", "renamed"] };
  const { cases } = await runDenoTest({ path, suite: SUITES[0]!, subset }, { output: () => {} });
  assert.deepEqual(
    cases.map(({ name, outcome }) => [name, outcome]),
    [["exits (code 1.0)", "passed"], ["needs /proc", "skipped"], ["renamed", "failed"]],
  );
});
