/**
 * Prints the summary of a test run: one row for each suite, the slowest files, the skipped tests, the flaky files and
 * the failures.
 *
 * @module
 */
import { type FileOutcome, isFlaky, MAX_FLAKY_FILES } from "./rerun.ts";
import type { Run, TestCase } from "./run.ts";
import type { TestFile } from "./suites.ts";

export interface Totals {
  readonly passed: number;
  readonly failed: number;
  readonly skipped: number;
}

const SLOWEST_FILES = 15;
/** Maximum length of the `--filter` value in a rerun command. It is enough to identify a test within its file. */
const FILTER_LENGTH = 60;
/**
 * Maximum length of an error in the summary. Errors are repeated there because CI may keep only the end of the output.
 */
const ERROR_LENGTH = 1_000;

/**
 * Prints the test summary and returns the totals. Each of `failedSteps` (static checks, preparation) counts as one
 * failure, and so does an excess of flaky files.
 */
export function printSummary(
  outcomes: readonly FileOutcome[],
  failedSteps: readonly string[],
  print: (line: string) => void,
): Totals {
  printRow(print, "suite", ["passed", "failed", "skipped", "seconds"]);
  for (const suite of new Set(outcomes.map(({ file }) => file.suite.name))) {
    const own = outcomes.filter(({ file }) => file.suite.name === suite);
    const seconds = (own.reduce((sum, file) => sum + file.durationMs, 0) / 1000).toFixed(1);
    printRow(print, suite, [
      countCases(own, "passed"),
      own.flatMap(listFailures).length,
      countCases(own, "skipped"),
      seconds,
    ]);
  }
  const slowest = outcomes.filter(({ durationMs }) => durationMs >= 1000).sort((a, b) => b.durationMs - a.durationMs);
  if (slowest.length > 1) {
    print("\nThe slowest files, in seconds:");
    for (const { file, durationMs } of slowest.slice(0, SLOWEST_FILES)) {
      print(`${(durationMs / 1000).toFixed(1).padStart(7)}  ${file.path}`);
    }
  }
  for (const { name } of filterCases(outcomes, "skipped")) print(`skipped: ${name}`);

  for (const outcome of outcomes) {
    if (outcome.firstRun === undefined) continue;
    const label = isFlaky(outcome) ? "FLAKY" : "FIRST RUN";
    for (const failure of listFailures(outcome.firstRun)) print(formatFailure(label, outcome.file, failure));
  }
  const flaky = outcomes.filter(isFlaky).map(({ file }) => file.path);
  const failures = [
    ...failedSteps.map((step) => `\nFAILED ${step}`),
    ...(flaky.length > MAX_FLAKY_FILES ? [`\nFAILED more than ${MAX_FLAKY_FILES} files are flaky`] : []),
    ...outcomes.flatMap((run) => listFailures(run).map((failure) => formatFailure("FAILED", run.file, failure))),
  ];
  for (const failure of failures) print(failure);
  if (flaky.length > 0) print(`\nflaky (failed, then passed alone): ${flaky.join(", ")}`);
  return { passed: countCases(outcomes, "passed"), failed: failures.length, skipped: countCases(outcomes, "skipped") };
}

const WHOLE_FILE_FAILURE = "the file failed to load, threw outside a test, or timed out";

interface Failure {
  /** Name of the test. Undefined if the whole file failed. */
  readonly name?: string;
  readonly error?: string;
}

function listFailures({ fileError, cases }: Run): readonly Failure[] {
  return fileError === undefined ? cases.filter(({ outcome }) => outcome === "failed") : [{ error: fileError }];
}

function formatFailure(label: string, { path, suite }: TestFile, { name, error }: Failure): string {
  const variables = Object.entries(suite.repeats?.environment ?? {}).map(([key, value]) => `${key}=${value} `).join("");
  return [
    `\n${label} ${path}: ${name ?? WHOLE_FILE_FAILURE}`,
    `  alone: ${variables}${formatRerunCommand(path, name)}`,
    ...(error ? [error.trim().slice(0, ERROR_LENGTH).replaceAll(/^/gm, "  | ")] : []),
  ].join("\n");
}

/**
 * Returns the command that reruns one test. Its filter is the longest part of the name that has no character special to
 * make, the shell or Deno.
 */
function formatRerunCommand(path: string, name: string | undefined): string {
  if (name === undefined) return `make test ARGS='${path}'`;
  const [test = name] = name.split(" > ");
  const [part = ""] = test.split(/['"`$\\/#]/).toSorted((a, b) => b.length - a.length);
  return `make test ARGS='${path} --filter "${part.slice(0, FILTER_LENGTH).trim()}"'`;
}

function filterCases(outcomes: readonly FileOutcome[], outcome: TestCase["outcome"]): readonly TestCase[] {
  return outcomes.flatMap(({ cases }) => cases).filter((one) => one.outcome === outcome);
}

function countCases(outcomes: readonly FileOutcome[], outcome: TestCase["outcome"]): number {
  return filterCases(outcomes, outcome).length;
}

function printRow(print: (line: string) => void, title: string, cells: readonly (string | number)[]): void {
  print(title.padEnd(16) + cells.map((cell) => String(cell).padStart(9)).join(""));
}
