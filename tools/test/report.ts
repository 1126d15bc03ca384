/**
 * Prints the summary of a test run: one row for each suite, the slowest files, the skipped tests and the failures.
 *
 * @module
 */
import type { Run, TestCase } from "./run.ts";

export interface Totals {
  readonly passed: number;
  readonly failed: number;
  readonly skipped: number;
}

export interface FileOutcome extends Run {
  readonly path: string;
  readonly suite: string;
  /** The environment variables that the suite sets. */
  readonly environment?: Readonly<Record<string, string>>;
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
 * failure.
 */
export function printSummary(
  outcomes: readonly FileOutcome[],
  failedSteps: readonly string[],
  print: (line: string) => void,
): Totals {
  printRow(print, "suite", ["passed", "failed", "skipped", "seconds"]);
  for (const suite of new Set(outcomes.map(({ suite }) => suite))) {
    const own = outcomes.filter((outcome) => outcome.suite === suite);
    const seconds = (own.reduce((sum, file) => sum + file.durationMs, 0) / 1000).toFixed(1);
    printRow(print, suite, [countCases(own, "passed"), listFailures(own).length, countCases(own, "skipped"), seconds]);
  }
  const slowest = outcomes.filter(({ durationMs }) => durationMs >= 1000).sort((a, b) => b.durationMs - a.durationMs);
  if (slowest.length > 1) {
    print("\nThe slowest files, in seconds:");
    for (const { path, durationMs } of slowest.slice(0, SLOWEST_FILES)) {
      print(`${(durationMs / 1000).toFixed(1).padStart(7)}  ${path}`);
    }
  }
  for (const { name } of filterCases(outcomes, "skipped")) print(`skipped: ${name}`);

  const failed = listFailures(outcomes);
  for (const step of failedSteps) print(`\nFAILED ${step}`);
  for (const { path, environment = {}, name, error } of failed) {
    const variables = Object.entries(environment).map(([key, value]) => `${key}=${value} `).join("");
    print(`\nFAILED ${path}: ${name ?? WHOLE_FILE_FAILURE}\n  alone: ${variables}${formatRerunCommand(path, name)}`);
    if (error !== undefined) print(error.trim().slice(0, ERROR_LENGTH).replaceAll(/^/gm, "  | "));
  }
  return {
    passed: countCases(outcomes, "passed"),
    failed: failed.length + failedSteps.length,
    skipped: countCases(outcomes, "skipped"),
  };
}

const WHOLE_FILE_FAILURE = "the file failed to load, threw outside a test, or timed out";

interface FailedTest {
  /** Path of the test file. */
  readonly path: string;
  readonly environment: FileOutcome["environment"];
  /** Name of the test. Undefined if the whole file failed. */
  readonly name?: string;
  readonly error?: string;
}

function listFailures(outcomes: readonly FileOutcome[]): readonly FailedTest[] {
  return [
    ...outcomes.filter(({ isBroken }) => isBroken).map(({ path, environment }) => ({ path, environment })),
    ...outcomes.flatMap(({ path, environment, cases }) =>
      cases.filter(({ outcome }) => outcome === "failed").map(({ name, error }) => ({ path, environment, name, error }))
    ),
  ];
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
