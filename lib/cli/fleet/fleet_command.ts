/**
 * `epochd fleet status|pause|resume|abort`. Reads and patches the EnvoyFleet through kubectl, so that every kubeconfig
 * and login method works. With --hosts, `status` queries the supervisors directly.
 *
 * @module
 */

import { type Command, Option } from "commander";
import { findExecutable } from "../../config/rules/paths.ts";
import { getErrorMessage } from "../../base/errors.ts";
import type { Member, NamedStatus } from "../../fleet/status.ts";
import { exitCode } from "../exit_code.ts";
import { formatFleets } from "../output/fleet_text.ts";
import { createPainter, type Terminal } from "../output/terminal.ts";
import { type HostsFlags, queryHosts } from "./hosts.ts";

interface KubeFlags {
  readonly context?: string;
  readonly namespace?: string;
}

interface StatusFlags extends KubeFlags, Partial<HostsFlags> {
  readonly json?: true;
}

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
  add("status", "show the state, Envoy version and bootstrap of each node").argument("[FLEET]")
    .addOption(
      new Option(
        "--hosts <FILE>",
        "query the supervisors listed in FILE, one HOST:PORT per line, instead of Kubernetes",
      ).conflicts("context"),
    )
    .option("--ca <FILE>", "with --hosts: CA bundle for verifying the supervisors (default: the system's CAs)")
    .option("--key <FILE>", "with --hosts: file that contains an API key with the read role")
    .option("--cert <FILE>", "with --hosts: client certificate with the read role, instead of --key")
    .option("--cert-key <FILE>", "private key for --cert")
    .option("--json", "print the result as JSON")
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
  let fleets: readonly NamedStatus[];
  const { hosts } = flags;
  const hostsOnlyFlag = (["ca", "key", "cert", "certKey"] as const).find((flag) => flags[flag] !== undefined);
  if (hosts !== undefined) {
    const result = await queryHosts({ ...flags, hosts });
    if ("problem" in result) return reportUsageError(result.problem, terminal);
    fleets = [{ name: hosts, status: { members: [...result.members] } }];
  } else if (hostsOnlyFlag !== undefined) {
    return reportUsageError(
      `--${hostsOnlyFlag === "certKey" ? "cert-key" : hostsOnlyFlag}: expected --hosts with it`,
      terminal,
    );
  } else {
    const got = await runKubectl([
      ...toKubectlFlags(flags),
      "get",
      "envoyfleets",
      ...(name === undefined ? [] : [name]),
      "-o",
      "json",
    ]);
    if ("problem" in got) return reportError(got.problem, terminal);
    const object = JSON.parse(got.text);
    // deno-lint-ignore no-explicit-any
    fleets = (object.items ?? [object]).map((one: any) => ({ name: one.metadata.name, status: one.status ?? {} }));
  }
  if (flags.json) terminal.out(`${JSON.stringify(fleets)}\n`);
  else {terminal.out(
      fleets.length === 0 ? "no EnvoyFleet found\n" : formatFleets(fleets, Date.now(), createPainter(terminal.colour)),
    );}
  const isHealthy = ({ status }: NamedStatus) =>
    status.phase !== "Stopped" && !(status.members ?? []).some(({ state }: Member) => state === "failed");
  return fleets.every(isHealthy) ? exitCode.ok : exitCode.refused;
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
    const { success, stdout, stderr } = await new Deno.Command(path, { args: [...args], stdin: "null" }).output();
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
  epochd fleet pause edge
  epochd fleet resume edge           after a failure, this retries the same change
  epochd fleet abort edge
  epochd fleet status --hosts hosts.txt --ca ca.crt --key read.key
  epochd fleet status --hosts hosts.txt --ca ca.crt --cert me.crt --cert-key me.key

Exit codes: 0 success, 1 refused, a fleet has stopped or a node has failed, 2 usage error.`;
