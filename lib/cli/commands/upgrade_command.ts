/**
 * `epochd upgrade`: checks and stages the new binary, requests that the running supervisor start it, and follows the
 * takeover. The installed file is replaced only after the new supervisor is serving.
 *
 * @module
 */

import { resolve } from "node:path";
import type { Command } from "commander";
import { checkExecutableAndReadVersion, checkRelayOf } from "../../adapters/peers/epochd_check.ts";
import {
  discardStagedExecutable,
  installedPath,
  installStagedExecutable,
  isSameFile,
  previousExecutablePath,
  runningExecutable,
  stageExecutable,
} from "../../install/executable_upgrade.ts";
import { relayPathOf } from "../../install/relay_location.ts";
import { sanitiseLine } from "../../observe/format.ts";
import { apiSocketOption, createClientWithAuditReason, getApiSocketPath, reasonOption } from "../options.ts";
import { exitCode } from "../exit_code.ts";
import { reportFailure } from "../output/failure.ts";
import { type Progress, startProgressDisplay } from "../output/progress.ts";
import { createPainter, type Terminal } from "../output/terminal.ts";
import { pollUntilUpgradeEnds, type UpgradeResult } from "../output/upgrade_follow.ts";

interface Flags {
  readonly to: string;
  /** Whether the new binary replaces the installed epochd file after the upgrade. False if `--no-install` is given. */
  readonly install: boolean;
  readonly dryRun?: true;
  readonly reason?: string;
  readonly json?: true;
  readonly apiSocket?: string;
}

/** Defines the flags and the action of `epochd upgrade`. */
export function defineUpgradeCommand(command: Command, terminal: Terminal, setExitCode: (code: number) => void): void {
  command.requiredOption("--to <FILE>", "path of the new epochd binary")
    .option("--no-install", "do not replace the installed binary; the next start runs the old version")
    .option("--dry-run", "run all checks without starting the new epochd")
    .addOption(reasonOption())
    .option("--json", "print the result as JSON")
    .addOption(apiSocketOption())
    .addHelpText("after", upgradeExamples)
    .action(async (flags: Flags) => setExitCode(await upgradeEpochdCommand(flags, terminal)));
}

/** The installed epochd binary, and the staged copy that will replace it. */
interface StagedInstall {
  readonly installed: string;
  readonly staged: string;
}

/** Runs `epochd upgrade` and resolves to the exit code. */
async function upgradeEpochdCommand(flags: Flags, terminal: Terminal): Promise<number> {
  const json = flags.json === true;
  if (flags.to === "") {
    terminal.err("error: --to is empty, expected the path of an executable\n");
    return exitCode.usage;
  }
  const file = resolve(flags.to);
  const refuse = (name: string, detail: string) => {
    const problem = { type: `urn:epochd:problem:${name}`, title: name.replaceAll("_", " "), status: 409, detail };
    return reportFailure({ kind: "problem", problem: { ...problem, refusal: name } }, terminal, json);
  };
  const checked = await checkExecutableAndReadVersion(file);
  if (checked.kind === "refused") return refuse(checked.refusal.name, checked.refusal.detail);
  const client = createClientWithAuditReason(flags);
  const status = await client.status();
  if (status.kind !== "ok") return reportFailure(status, terminal, json);
  const { pid, version, executable = "" } = status.value;

  // Do not trust the executable path that the supervisor reports: its user controls the socket, and this command often
  // runs as root. The command only ever replaces its own executable, and refuses if the two paths differ.
  const reported = installedPath(String(executable));
  const installed = installedPath(runningExecutable());
  const skipsInstall = !flags.install || reported === "" || await isSameFile(file, reported);
  if (!skipsInstall && !await isSameFile(reported, installed)) {
    return refuse(
      "install_failed",
      `this command replaces only its own executable (${installed || "it runs from source"}), but the supervisor ` +
        `reports ${reported}: run the installed epochd, or add --no-install`,
    );
  }
  const mismatch = await checkRelayOf(file, relayPathOf(skipsInstall ? file : installed));
  if (mismatch?.kind === "refused") return refuse(mismatch.refusal.name, mismatch.refusal.detail);
  if (flags.dryRun === true) {
    const response = await client.upgrade(file, { dryRun: true });
    if (response.kind !== "ok") return reportFailure(response, terminal, json);
    const where = skipsInstall ? "no file would be replaced" : `${installed} would be replaced`;
    terminal.out(
      json
        ? `${JSON.stringify({ outcome: "possible", ...response.value })}\n`
        : `possible: epochd ${response.value.version} can take over from ${version} (pid ${pid}), ${where}\n`,
    );
    return exitCode.ok;
  }
  const progress = json ? undefined : startProgressDisplay(terminal);
  progress?.step(`${file} is epochd ${checked.version}, ${version} runs with pid ${pid}`, "copying");
  let staging: StagedInstall | undefined;
  if (!skipsInstall) {
    const staged = await stageExecutable(file, installed);
    if (typeof staged === "string") {
      progress?.end();
      return refuse("install_failed", `${staged}; use --no-install to upgrade without replacing the installed file`);
    }
    staging = { installed, staged: staged.path };
    progress?.step(`copied to ${staged.path}`, "checks");
  }
  const response = await client.upgrade(staging?.staged ?? file, { dryRun: false });
  if (response.kind !== "ok") {
    progress?.end();
    // If there was no response, the staged binary may be running, so keep it.
    if (response.kind === "problem" && staging !== undefined) await discardStagedExecutable(staging.staged);
    return reportFailure(response, terminal, json);
  }
  const newPid = response.value.pid ?? 0;
  progress?.step(`epochd ${response.value.version} started with pid ${newPid}`, "taking over");
  const ended = await pollUntilUpgradeEnds({ socket: getApiSocketPath(flags), oldPid: pid, newPid, progress });
  if (ended.kind === "failed") {
    progress?.end();
    if (staging !== undefined && !ended.isAlive) await discardStagedExecutable(staging.staged);
    return refuse("upgrade_failed", ended.detail);
  }
  return await installAndReport(
    { staging, from: { version, pid }, to: { version: response.value.version, pid: newPid } },
    {
      ended,
      progress,
      json,
      terminal,
    },
  );
}

interface CompletedUpgrade {
  readonly staging: StagedInstall | undefined;
  readonly from: { readonly version: string; readonly pid: number };
  readonly to: { readonly version: string; readonly pid: number };
}

async function installAndReport(
  { staging, from, to }: CompletedUpgrade,
  { progress, json, terminal }: {
    readonly ended: UpgradeResult;
    readonly progress: Progress | undefined;
    readonly json: boolean;
    readonly terminal: Terminal;
  },
): Promise<number> {
  const problem = staging === undefined ? undefined : await installStagedExecutable(staging.staged, staging.installed);
  if (staging !== undefined && problem === undefined) {
    progress?.step(
      `installed as ${staging.installed}, previous version saved as ${previousExecutablePath(staging.installed)}`,
      undefined,
    );
  }
  progress?.end();
  const files = staging === undefined || problem !== undefined
    ? {}
    : { installed: staging.installed, previous: previousExecutablePath(staging.installed) };
  if (json) {
    const outcome = problem === undefined ? "upgraded" : "not_installed";
    terminal.out(`${JSON.stringify({ outcome, from, to, ...files, detail: problem })}\n`);
  }
  if (problem !== undefined) {
    const text =
      `epochd ${to.version} is serving with pid ${to.pid}, but the next start will run ${from.version}: ${problem}`;
    terminal.err(`error: ${sanitiseLine(text)}\n`);
    return exitCode.refused;
  }
  if (!json) {
    const paint = createPainter(terminal.colour);
    const text =
      `epochd ${to.version} (pid ${to.pid}) is serving, ${from.version} (pid ${from.pid}) exits once its epochs have drained`;
    terminal.out(`${paint("green", "done")}: ${text}\n`);
  }
  return exitCode.ok;
}

const upgradeExamples = `
Examples:
  epochd upgrade --to ./epochd                          upgrade to this binary and install it
  epochd upgrade --to /usr/local/bin/epochd.previous    roll back to the previous version
  epochd upgrade --to ./epochd --dry-run

Run the installed epochd, not FILE: the command replaces its own executable.
The running supervisor starts FILE with the same arguments and hands over each service as between two pods, so every
service needs cross_pod. If the new supervisor fails, the old one keeps serving. Otherwise it exits once its
epochs have drained, which this command does not wait for.

Exit codes: 0 the new supervisor is serving, 1 refused or failed, 2 usage error.`;
