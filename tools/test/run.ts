/**
 * Runs `deno test` on one file and reads the result of each test from its JUnit report.
 *
 * @module
 */
import { stripVTControlCharacters } from "node:util";
import { GO_BUILD_TIMEOUT_MS } from "../../tests/support/system/go.ts";
import { projectDir } from "../toolchain.ts";
import type { TestFile } from "./suites.ts";

/** Timeout for one test file. The slowest file takes ten minutes. */
const FILE_TIMEOUT_MS = 20 * 60_000;
/** The share of each property's cases that `make test` runs. */
const FIRST_PROPERTY_CASES = "0.15";

export interface TestCase {
  readonly name: string;
  readonly outcome: "passed" | "failed" | "skipped";
  /** The failure message, without the stack trace. */
  readonly error?: string;
}

export interface Run {
  readonly cases: readonly TestCase[];
  /**
   * Set if the whole file failed: it did not load, threw outside a test, or timed out. Holds Deno's output from its first
   * error on, or "" if the output went to the terminal.
   */
  readonly fileError?: string;
  readonly durationMs: number;
}

export interface RunOptions {
  readonly filter?: string;
  /** Receives the test file's output after its tests have finished. By default the output streams to the terminal. */
  readonly output?: (text: Uint8Array) => void;
}

/**
 * Runs a file, or its subset. A `filter` selects among all tests of the file, whether or not they are smoke tests.
 *
 * Tests start dist/epochd, unless they ask for the sources or EPOCHD_TEST_PROGRAM is `source`.
 */
export async function runDenoTest({ path, suite, subset }: TestFile, options: RunOptions = {}): Promise<Run> {
  const startMs = performance.now();
  const { output } = options;
  const nameParts = options.filter === undefined && subset?.kind === "smoke_tests" ? subset.nameParts : undefined;
  const filter = nameParts === undefined ? options.filter : buildFilter(nameParts);
  const junit = await Deno.makeTempFile({ prefix: "epochd-test-", suffix: ".xml" });
  try {
    const command = new Deno.Command(Deno.execPath(), {
      args: [
        ...["test", "--allow-all", "--no-check", `--junit-path=${junit}`],
        ...(filter === undefined ? [] : [`--filter=${filter}`]),
        path,
      ],
      cwd: projectDir,
      env: {
        EPOCHD_TEST_PROGRAM: "dist",
        ...(subset?.kind === "first_property_cases" && { EPOCHD_PROPERTY_RUNS: FIRST_PROPERTY_CASES }),
        ...Deno.env.toObject(),
        ...suite.repeats?.environment,
      },
      stdin: "null",
      stdout: output === undefined ? "inherit" : "piped",
      stderr: output === undefined ? "inherit" : "piped",
      signal: AbortSignal.timeout(FILE_TIMEOUT_MS + (suite.needs?.go ? GO_BUILD_TIMEOUT_MS : 0)),
    });
    const { isOk, error } = output === undefined
      ? { isOk: (await command.spawn().status).success, error: "" }
      : await runThenForwardOutput(command, output);
    const reported = parseJunitCases(await Deno.readTextFile(junit));
    const isBroken = !isOk && !reported.some(({ outcome }) => outcome === "failed");
    // Deno reports tests that `--filter` excludes as skipped, so drop them.
    const cases = nameParts !== undefined && !isBroken
      ? selectSmokeCases(reported, nameParts)
      : reported.filter(({ outcome }) => filter === undefined || outcome !== "skipped");
    return { cases, fileError: isBroken ? error : undefined, durationMs: performance.now() - startMs };
  } finally {
    await Deno.remove(junit).catch(() => {});
  }
}

/** Returns a `--filter` value that matches the names that contain any of the parts. */
function buildFilter(nameParts: readonly string[]): string {
  return `/(${nameParts.map((part) => part.replaceAll(/[\\^$.*+?()[\]{}|]/g, "\\$&")).join("|")})/`;
}

/** Returns the cases whose names contain any of the parts, and a failed case for each part that matches none. */
function selectSmokeCases(cases: readonly TestCase[], nameParts: readonly string[]): readonly TestCase[] {
  const error = "no test has this in its name, so update tests/smoke.ts";
  return [
    ...cases.filter(({ name }) => nameParts.some((part) => name.includes(part))),
    ...nameParts.filter((part) => !cases.some(({ name }) => name.includes(part)))
      .map((name): TestCase => ({ name, outcome: "failed", error })),
  ];
}

/** Whether the whole file or any of its tests failed. */
export function hasFailed({ fileError, cases }: Run): boolean {
  return fileError !== undefined || cases.some(({ outcome }) => outcome === "failed");
}

/** Returns the result for a file that was not started. It counts as one skipped test. */
export function skippedFileResult(name: string): Run {
  return { cases: [{ name, outcome: "skipped" }], durationMs: 0 };
}

/** Turns each skipped test into a failure, so that a missing tool cannot make a CI run pass. */
export function failSkippedTests(run: Run): Run {
  const error = "the test was skipped, which is a failure with CI=true";
  return {
    ...run,
    cases: run.cases.map((one) => one.outcome === "skipped" ? { ...one, outcome: "failed", error } : one),
  };
}

async function runThenForwardOutput(
  command: Deno.Command,
  output: (text: Uint8Array) => void,
): Promise<{ isOk: boolean; error: string }> {
  const { success, stdout, stderr } = await command.output();
  output(stdout);
  if (!success) output(stderr);
  const text = stripVTControlCharacters([stdout, stderr].map((bytes) => new TextDecoder().decode(bytes)).join(""));
  return { isOk: success, error: text.slice(Math.max(0, text.search(/^error: /m))) };
}

/**
 * Parses the test cases in a JUnit report. A test step is a separate case named `TEST > STEP`, and a file that failed
 * to load has no cases.
 */
function parseJunitCases(junit: string): readonly TestCase[] {
  return junit.split("<testcase ").slice(1).map((text): TestCase => {
    const isFailed = /<(failure|error)\b/.test(text);
    return {
      name: readAttribute(text, "name"),
      outcome: isFailed ? "failed" : text.includes("<skipped") ? "skipped" : "passed",
      ...(isFailed ? { error: readAttribute(text, "message") } : {}),
    };
  });
}

/** Returns the value of the first XML attribute with this name, or "" if there is none. */
function readAttribute(text: string, name: string): string {
  return unescapeXml(text.match(new RegExp(`\\b${name}="([^"]*)"`))?.[1] ?? "");
}

function unescapeXml(text: string): string {
  const entities: Record<string, string> = { amp: "&", lt: "<", gt: ">", quot: '"', apos: "'" };
  return text.replace(/&(amp|lt|gt|quot|apos);/g, (_, entity: string) => entities[entity]!);
}
