/**
 * `epochd fleet status|pause|resume|abort`. Reads and patches the EnvoyFleet through kubectl, so that every kubeconfig
 * and login method works.
 *
 * @module
 */

import { type Command, InvalidArgumentError } from "commander";
import { durationExamples, parseDurationMs } from "../../base/duration.ts";
import { findExecutable } from "../../config/rules/paths.ts";
import { getErrorMessage } from "../../base/errors.ts";
import { describeOperatorProblem, LEASE_LABEL } from "../../fleet/operator_lease.ts";
import { type Member, type NamedStatus, toNamedStatus } from "../../fleet/status.ts";
import { formatDuration, sanitiseLine } from "../../observe/format.ts";
import { exitCode } from "../exit_code.ts";
import { formatFleets } from "../output/fleet_text.ts";
import { createPainter, type Terminal } from "../output/terminal.ts";
import { type FleetReadResult, watchFleet } from "./watch.ts";

interface KubeFlags {
  readonly context?: string;
  readonly namespace?: string;
}

interface StatusFlags extends KubeFlags {
  readonly json?: true;
  readonly watch?: true;
  /** In milliseconds. */
  readonly timeout?: number;
}

const DEFAULT_WATCH_TIMEOUT_MS = 30 * 60_000;
const KUBECTL_TIMEOUT_MS = 60_000;

/** The patch to the EnvoyFleet's spec for each subcommand. `resumedAt` makes the operator ignore earlier failures. */
const SPEC_PATCHES = {
  pause: () => ({ paused: true }),
  abort: () => ({ abort: true, undo: false }),
  resume: () => ({ paused: false, abort: false, undo: false, resumedAt: `${new Date().toISOString().slice(0, 19)}Z` }),
} as const;

/** Registers the subcommands of `epochd fleet`. */
export function addFleetCommands(parent: Command, terminal: Terminal, setExitCode: (code: number) => void): void {
  parent.addHelpText("after", examples);
  const add = (name: string, description: string) =>
    parent.command(name).description(description)
      .option("--context <NAME>", "kubeconfig context to use").option(
        "-n, --namespace <NAME>",
        "namespace of the EnvoyFleet",
      )
      .addHelpText("after", examples);
  add("status", "show each node's current and target version, what failed, and how to resolve it").argument("[FLEET]")
    .option("--json", "print the result as JSON")
    .option("--watch", "wait until FLEET is Ready (exit code 0) or Stalled (1)")
    .option("--timeout <DURATION>", "with --watch: exit with 1 after this time (default: 30m)", parseTimeout)
    .action(async (fleet: string | undefined, flags: StatusFlags) =>
      setExitCode(await printFleetStatus(fleet, flags, terminal))
    );
  const descriptions = {
    pause: "start no more nodes; nodes in progress finish",
    resume: "continue the rollout after a pause, an abort or a failure",
    abort: "start no more nodes, and roll back the nodes in progress",
  };
  for (const name of ["pause", "resume", "abort"] as const) {
    add(name, descriptions[name]).argument("<FLEET>")
      .action(async (fleet: string, flags: KubeFlags) => setExitCode(await patchFleet(name, fleet, flags, terminal)));
  }
}

async function printFleetStatus(name: string | undefined, flags: StatusFlags, terminal: Terminal): Promise<number> {
  if (flags.timeout !== undefined && !flags.watch) {
    return reportUsageError("--timeout: expected --watch with it", terminal);
  }
  if (flags.watch) return await watchFleetStatus(name, flags, terminal);
  const query = ["get", "envoyfleets", ...(name === undefined ? [] : [name]), "-o", "json"];
  const got = await runKubectl([...toKubectlFlags(flags), ...query]);
  if ("problem" in got) return reportError(got.problem, terminal);
  const object = JSON.parse(got.text);
  const fleets: readonly NamedStatus[] = (object.items ?? [object]).map(toNamedStatus);
  if (fleets.length > 0) await warnIfNoOperatorRuns(flags, terminal);
  if (flags.json) terminal.out(`${JSON.stringify(fleets)}\n`);
  else if (fleets.length === 0) terminal.out("no EnvoyFleet found\n");
  else terminal.out(formatFleets(fleets, Date.now(), createPainter(terminal.colour)));
  const isHealthy = ({ status }: NamedStatus) =>
    status.phase !== "Stopped" && !(status.members ?? []).some(({ state }: Member) => state === "failed");
  return fleets.every(isHealthy) ? exitCode.ok : exitCode.refused;
}

async function warnIfNoOperatorRuns(flags: KubeFlags, terminal: Terminal): Promise<void> {
  const query = ["get", "leases.coordination.k8s.io", "-l", LEASE_LABEL, "-o", "json", "--request-timeout=10s"];
  const problem = describeOperatorProblem(await runKubectl([...toKubectlFlags(flags), ...query]), Date.now());
  if (problem !== undefined) terminal.err(`warning: ${sanitiseLine(problem)}\n`);
}

async function watchFleetStatus(name: string | undefined, flags: StatusFlags, terminal: Terminal): Promise<number> {
  if (name === undefined) return reportUsageError("--watch: expected the name of an EnvoyFleet", terminal);
  await warnIfNoOperatorRuns(flags, terminal);
  const read = async (): Promise<FleetReadResult> => {
    const got = await runKubectl([...toKubectlFlags(flags), "get", "envoyfleet", name, "-o", "json"]);
    return "problem" in got ? got : { fleet: JSON.parse(got.text) };
  };
  const { timeout = DEFAULT_WATCH_TIMEOUT_MS } = flags;
  const result = await watchFleet(read, timeout, (line) => terminal.err(`${name}: ${sanitiseLine(line)}\n`));
  if (result.kind === "unreadable") return reportError(result.message, terminal);
  const fleets = [toNamedStatus(result.fleet)];
  terminal.out(
    flags.json ? `${JSON.stringify(fleets)}\n` : formatFleets(fleets, Date.now(), createPainter(terminal.colour)),
  );
  if (result.kind === "ready") return exitCode.ok;
  const state = result.kind === "stalled" ? "is stalled" : `is not Ready after ${formatDuration(timeout)}`;
  return reportError(sanitiseLine(`${name} ${state}: ${result.reason}: ${result.message}`), terminal);
}

function parseTimeout(value: string): number {
  const ms = parseDurationMs(value);
  if (ms === undefined) throw new InvalidArgumentError(`Expected a duration (${durationExamples}).`);
  return ms;
}

async function patchFleet(
  name: keyof typeof SPEC_PATCHES,
  fleet: string,
  flags: KubeFlags,
  terminal: Terminal,
): Promise<number> {
  const patch = JSON.stringify({ spec: SPEC_PATCHES[name]() });
  const done = await runKubectl([...toKubectlFlags(flags), "patch", "envoyfleet", fleet, "--type=merge", "-p", patch]);
  if ("problem" in done) return reportError(done.problem, terminal);
  terminal.out(`${fleet}: ${name} requested; run epochd fleet status ${fleet} to see the result\n`);
  return exitCode.ok;
}

function toKubectlFlags({ context, namespace }: KubeFlags): readonly string[] {
  return [
    ...(context === undefined ? [] : ["--context", context]),
    ...(namespace === undefined ? [] : ["--namespace", namespace]),
  ];
}

async function runKubectl(args: readonly string[]): Promise<{ readonly text: string } | { readonly problem: string }> {
  const path = findExecutable("kubectl", Deno.env.get("PATH") ?? "");
  if (path === undefined) return { problem: "kubectl is not installed: expected it in PATH" };
  try {
    const signal = AbortSignal.timeout(KUBECTL_TIMEOUT_MS);
    const { success, stdout, stderr } = await new Deno.Command(path, { args: [...args], stdin: "null", signal })
      .output();
    if (!success && signal.aborted) {
      return { problem: `kubectl: timed out after ${formatDuration(KUBECTL_TIMEOUT_MS)}` };
    }
    const text = new TextDecoder().decode(success ? stdout : stderr);
    return success ? { text } : { problem: `kubectl: ${text.trim()}` };
  } catch (error) {
    return { problem: `kubectl: ${getErrorMessage(error)}` };
  }
}

function reportUsageError(problem: string, terminal: Terminal): number {
  terminal.err(`error: ${problem}\n`);
  return exitCode.usage;
}

function reportError(problem: string, terminal: Terminal): number {
  terminal.err(`error: ${problem}\n`);
  return exitCode.refused;
}

const examples = `
Examples:
  epochd fleet status
  epochd fleet status edge -n edge --context production
  epochd fleet status edge --watch --timeout 10m
  epochd fleet pause edge
  epochd fleet resume edge           after a failure, this retries the same change
  epochd fleet abort edge

Exit codes: 0 success, 1 refused, a fleet has stopped, a node has failed or --watch has timed out, 2 usage error.`;
