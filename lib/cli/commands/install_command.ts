/**
 * `epochd install`: validates the options and prints the result. lib/install copies the files.
 *
 * @module
 */

import type { Command } from "commander";
import { announcePod } from "../../adapters/peers/announcement.ts";
import { describeError } from "../../base/errors.ts";
import { createAndChownHostDir, parseUidGid } from "../../install/host_dir.ts";
import { findExecutableDirectory, install } from "../../install/install.ts";
import { formatCount, sanitiseLine } from "../../observe/format.ts";
import { version } from "../../base/version.ts";
import { exitCode } from "../exit_code.ts";
import type { Terminal } from "../output/terminal.ts";

export interface InstallOptions {
  readonly to?: string;
  readonly hostDir?: readonly string[];
  readonly owner?: string;
  readonly announce?: string;
  readonly json?: true;
}

export const installExamples = `
Examples:
  epochd install --to /opt/epochd
  epochd install --host-dir /host/state --host-dir /host/shm --owner 65532:65532

Run the first in an init container to add epochd, its probe and their library to an unmodified Envoy image. Run the
second as root to create host directories that are owned by the pod's user.

Exit codes: 0 success, 1 failed (the --to directory is unchanged), 2 usage error.`;

/** Defines the flags of `epochd install`. */
export function addInstallOptions(command: Command): void {
  command
    .option("--to <DIR>", "directory into which epochd, its two helpers and their library are copied, all or nothing")
    .option("--host-dir <DIR>", "directory to create, accessible only to --owner (repeatable)", appendValue)
    .option("--owner <UID:GID>", "owner of the directories given with --host-dir")
    .option(
      "--announce <DIR>",
      "shared state directory in which to announce this pod, so that a deleted pod waits for it",
    )
    .option("--json", "print the result as JSON");
}

function appendValue(value: string, previous: readonly string[] | undefined): readonly string[] {
  return [...previous ?? [], value];
}

/** Runs `epochd install` and resolves to the exit code. */
export async function installCommand(options: InstallOptions, terminal: Terminal): Promise<number> {
  const { to, hostDir = [], announce, json = false } = options;
  const reportUsageError = (text: string) => {
    terminal.err(`error: ${sanitiseLine(text)}\n`);
    return exitCode.usage;
  };
  if (to === undefined && hostDir.length === 0) {
    return reportUsageError("install: nothing to do, expected --to DIR or --host-dir DIR");
  }
  if (to === "" || announce === "" || hostDir.includes("")) {
    return reportUsageError("install: the directory name is empty, expected a path");
  }
  const owner = parseUidGid(options.owner ?? "");
  if (hostDir.length > 0 && owner === undefined) {
    return reportUsageError(
      `--owner ${options.owner ?? "is missing"}: expected numbers such as 65532:65532, for --host-dir`,
    );
  }
  if (hostDir.length === 0 && options.owner !== undefined) {
    return reportUsageError("--owner: expected --host-dir DIR with it");
  }

  const fail = (problem: string) => {
    if (json) terminal.out(`${JSON.stringify({ type: "urn:epochd:problem:install_failed", detail: problem })}\n`);
    terminal.err(`error: ${sanitiseLine(problem)}\n`);
    return exitCode.refused;
  };
  const lines: string[] = [];
  const report: Record<string, unknown> = { version };
  if (announce !== undefined) {
    // Not an error: on a node's first pod the directory still belongs to root, and no other pod is waiting.
    const problem = await announcePod(announce).then(() => undefined, describeError);
    lines.push(problem === undefined ? `announced this pod in ${announce}` : `did not announce this pod: ${problem}`);
    report.announced = problem === undefined;
  }
  for (const path of hostDir) {
    const prepared = await createAndChownHostDir(path, owner!);
    if (prepared.kind === "failed") return fail(prepared.problem);
    lines.push(`${path} ${prepared.changed ? "now belongs" : "belongs"} to ${options.owner} only`);
    report.host_dirs = [...(report.host_dirs as unknown[] ?? []), { path, changed: prepared.changed }];
  }
  if (to !== undefined) {
    const source = await findExecutableDirectory();
    if (source === undefined) {
      return fail("install: this epochd runs from source, expected the executable that `make compile` builds");
    }
    const installation = await install(source, to);
    if (installation.kind === "failed") return fail(installation.problem);
    const changed = installation.files.filter(({ action }) => action !== "current");
    lines.push(
      changed.length === 0
        ? `epochd ${version} is already in ${to}`
        : `epochd ${version} is in ${to}: ${formatCount(changed.length, "file")} written, checksums verified`,
    );
    report.to = to;
    report.files = installation.files;
  }
  terminal.out(json ? `${JSON.stringify(report, undefined, 2)}\n` : `${sanitiseLine(lines.join("; "))}\n`);
  return exitCode.ok;
}
