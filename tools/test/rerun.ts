/**
 * The rule of `make test` for flaky files: a failed file that starts real processes is run once more, alone.
 *
 * @module
 */
import { hasFailed, type Run } from "./run.ts";
import { isInDefaultGroup, type TestFile } from "./suites.ts";

/** A run with more flaky files than this fails. */
export const MAX_FLAKY_FILES = 2;

/** The result of a file's last run. */
export interface FileOutcome extends Run {
  readonly file: TestFile;
  /** The failed first run, if the file was run again. */
  readonly firstRun?: Run;
}

/**
 * Reruns the failed files that start processes, one at a time, and returns `outcomes` with the new results.
 *
 * Nothing is rerun if any file is outside `make test`, so that `make test-system` and a release's run of all suites
 * tolerate no flaky file. Only one file more than {@link MAX_FLAKY_FILES} is rerun: the run has then failed anyway, and
 * a bug that fails every file should not run them all again.
 */
export async function rerunFailedFiles(
  outcomes: readonly FileOutcome[],
  runFile: (file: TestFile) => Promise<FileOutcome>,
): Promise<readonly FileOutcome[]> {
  if (!outcomes.every(({ file }) => isInDefaultGroup(file))) return outcomes;
  const failed = outcomes.filter((outcome) => hasFailed(outcome) && !outcome.file.suite.isInProcess);
  const results = [...outcomes];
  for (const firstRun of failed.slice(0, MAX_FLAKY_FILES + 1)) {
    results[outcomes.indexOf(firstRun)] = { ...await runFile(firstRun.file), firstRun };
  }
  return results;
}

/** Whether the file failed, and then passed when it ran alone. */
export function isFlaky(outcome: FileOutcome): boolean {
  return outcome.firstRun !== undefined && !hasFailed(outcome);
}
