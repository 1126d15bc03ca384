/**
 * `epochd doctor`: checks the running supervisor's services, or a configuration given by the flags of `run`.
 *
 * @module
 */

import type { Command } from "commander";
import { dropPrivilegesTo, findUserControllingSocketPath } from "../../adapters/files/socket_owner.ts";
import { EnvoyAdmin, parseServerInfo } from "../../adapters/envoy/admin.ts";
import { createApiClient } from "../../api/client/client.ts";
import { parseListenAddress } from "../../settings/address.ts";
import type { ServiceConfig } from "../../settings/service_config.ts";
import { EpochDirectories } from "../../adapters/relay/epoch_directories.ts";
import { BLOCKED_STATUS, RestrictedAdminIdentity } from "../../adapters/envoy/restricted_admin.ts";
import { SharedMemory } from "../../adapters/envoy/shared_memory.ts";
import type { AdminAddress } from "../../core/model/epoch.ts";
import { resolve } from "node:path";
import { type Sections, validateConfigSections } from "../../config/load.ts";
import { formatProblem, type Problem } from "../../config/rules/problem.ts";
import type { RunConfig } from "../../config/run_config.ts";
import type { ServiceStatus } from "../../core/status/status.ts";
import { runDoctorChecks } from "../../doctor/run_checks.ts";
import type { CheckedService, Finding, ServingEnvoy } from "../../doctor/check.ts";
import { sanitiseLine } from "../../observe/format.ts";
import type { SupervisorStatus } from "../../runtime/control.ts";
import { getApiSocketPath } from "../options.ts";
import { exitCode } from "../exit_code.ts";
import { reportFailure } from "../output/failure.ts";
import { addRunOptions, getFlagValues, loadConfigFromFlags } from "../run_options.ts";
import { type Colour, createPainter, type Terminal } from "../output/terminal.ts";
import { listRolledBackFiles } from "../output/rolled_back_text.ts";

interface Flags {
  readonly service?: string;
  readonly json?: true;
  readonly apiSocket?: string;
}

/**
 * Flags that do not describe a service. With any other flag, doctor checks the given configuration instead of the running
 * supervisor. `--no-watch-epochd-yaml` is listed because it has the value true even if it was not given.
 */
const NON_SERVICE_FLAGS = new Set(["service", "json", "api-socket", "watch-epochd-yaml"]);

/** Defines the flags and the action of `epochd doctor`. */
export function defineDoctorCommand(command: Command, terminal: Terminal, setExitCode: (code: number) => void): void {
  command.option("--service <NAME>", "check only this service").option("--json", "print the result as JSON");
  addRunOptions(command);
  command.addHelpText("after", examples)
    .action(async () => setExitCode(await doctorCommand(command, command.opts<Flags>(), terminal)));
}

interface ServiceFindings {
  readonly service: string;
  readonly findings: readonly Finding[];
}

async function doctorCommand(command: Command, flags: Flags, terminal: Terminal): Promise<number> {
  const given = await loadConfigToCheck(command, flags, terminal);
  if (typeof given === "number") return given;
  const { config, problems, status } = given;
  const names = Object.keys(config?.services ?? {});
  if (flags.service !== undefined && config !== undefined && !names.includes(flags.service)) {
    terminal.err(`error: no service ${flags.service}, expected one of: ${names.join(", ")}\n`);
    return exitCode.usage;
  }
  const examined: ServiceFindings[] = [];
  for (const name of names) {
    if (flags.service !== undefined && name !== flags.service) continue;
    examined.push({
      service: name,
      findings: await runDoctorChecks(await collectServiceCheckInputs(name, config!, status)),
    });
  }
  const configFindings: Finding[] = problems.map((problem) => ({
    check: "configuration",
    verdict: "fail",
    found: formatProblem(problem),
    todo: "fix the configuration: `epochd run` would not start with it",
  }));
  const refused = status?.config?.refused;
  if (refused !== undefined) {
    configFindings.push({
      check: "configuration",
      verdict: "fail",
      found: `epochd.yaml was not applied (${refused.name}): ${refused.detail}`,
      todo: "fix or revert the file: until then, reloads and upgrades are refused",
    });
  }
  const all = [...configFindings, ...examined.flatMap(({ findings }) => findings)];
  const fails = all.some(({ verdict }) => verdict === "fail");
  if (flags.json === true) {
    const supervisor = status && { pid: status.pid, version: status.version };
    terminal.out(
      `${
        JSON.stringify({ ok: !fails, supervisor, configuration: configFindings, services: examined }, undefined, 2)
      }\n`,
    );
  } else terminal.out(formatFindings(configFindings, examined, status, terminal));
  return fails ? exitCode.refused : exitCode.ok;
}

interface ConfigToCheck {
  /** Undefined if the configuration is invalid. */
  readonly config?: RunConfig;
  readonly problems: readonly Problem[];
  readonly status?: SupervisorStatus;
}

async function loadConfigToCheck(command: Command, flags: Flags, terminal: Terminal): Promise<ConfigToCheck | number> {
  const values = Object.fromEntries(
    Object.entries(getFlagValues(command)).filter(([name]) => !NON_SERVICE_FLAGS.has(name)),
  );
  if (Object.keys(values).length > 0) {
    const { loaded } = await loadConfigFromFlags(values, Deno.env.toObject());
    return loaded.kind === "loaded" ? { config: loaded.config, problems: [] } : { problems: loaded.problems };
  }
  const socket = getApiSocketPath(flags);
  const socketOwner = findUserControllingSocketPath(socket);
  const client = createApiClient(socket);
  const [status, config] = [await client.status(), await client.config()];
  if (status.kind !== "ok") {
    const code = reportFailure(status, terminal, flags.json === true);
    terminal.err("to check without a running supervisor, pass doctor the flags of `epochd run`\n");
    return code;
  }
  if (config.kind !== "ok") return reportFailure(config, terminal, flags.json === true);
  // Drop privileges first: the supervisor's settings determine which files the checks read, write and execute.
  const untrusted = dropPrivilegesTo(socketOwner, status.value.pid);
  if (untrusted !== undefined) {
    const detail = `${untrusted}: run doctor as the supervisor's user, or give it the flags of \`epochd run\``;
    const problem = { type: "urn:epochd:problem:socket_untrusted", title: "socket untrusted", status: 403, detail };
    return reportFailure({ kind: "problem", problem }, terminal, flags.json === true);
  }
  const checked = validateConfigSections(config.value as unknown as Sections, {
    flags: [],
    searchPath: Deno.env.get("PATH") ?? "",
  });
  if (checked.kind === "refused") return { problems: checked.problems, status: status.value };
  return { config: checked.config, problems: [], status: status.value };
}

async function collectServiceCheckInputs(
  name: string,
  config: RunConfig,
  status: SupervisorStatus | undefined,
): Promise<CheckedService> {
  const running = status?.services[name];
  const serving = running === undefined ? undefined : await queryServingEpoch(running, config.services[name]!);
  return {
    service: name,
    config: config.services[name]!,
    inPod: Deno.env.get("KUBERNETES_SERVICE_HOST") !== undefined,
    root: "",
    supervisor: running && { ...running, pid: status!.pid, rolledBackFiles: listRolledBackFiles(status!, [name]) },
    serving,
  };
}

async function queryServingEpoch(
  { epochs }: ServiceStatus,
  { baseId, stateDir }: ServiceConfig,
): Promise<ServingEnvoy | undefined> {
  const newest = epochs.find(({ role }) => role === "newest");
  if (newest?.pid === undefined) return undefined;
  const { pid, epoch } = newest;
  const admin = await parseAdminAddress(newest.admin, pid);
  const client = new EnvoyAdmin({ restricted: new RestrictedAdminIdentity(new SharedMemory(baseId)) });
  const running = new EpochDirectories(stateDir, baseId).listRunning().find(({ number }) => number === epoch);
  const response = await client.queryIdentity(running?.admin ?? admin, pid);
  const identity = response.kind === "answered" ? response.identity : undefined;
  // Without the pid, because the client would reuse a 403 from the private socket.
  const result = await client.request(admin, undefined, "GET", "/server_info");
  const serving = { pid, epoch, admin, privateAdmin: running?.admin, identity };
  if (result.kind === "none") return serving;
  const epochAtAdmin = result.status === BLOCKED_STATUS ? "blocked" : parseServerInfo(result.body)?.epoch;
  return { ...serving, epochAtAdmin };
}

/** Parses the admin address in a status. A relative socket path is resolved from the directory that Envoy runs in. */
async function parseAdminAddress(text: string, pid: number): Promise<AdminAddress> {
  const tcp = text.startsWith("unix:") ? undefined : parseListenAddress(text);
  const path = text.slice("unix:".length);
  if (tcp !== undefined || /^[/@]/.test(path)) return tcp ?? { kind: "unix", path };
  return { kind: "unix", path: resolve(await Deno.readLink(`/proc/${pid}/cwd`).catch(() => "."), path) };
}

const colours: Readonly<Record<Finding["verdict"], Colour>> = {
  ok: "green",
  warn: "yellow",
  fail: "red",
  unknown: "dim",
};

function formatFindings(
  configFindings: readonly Finding[],
  examined: readonly ServiceFindings[],
  status: SupervisorStatus | undefined,
  terminal: Terminal,
): string {
  const paint = createPainter(terminal.colour);
  const of = status === undefined
    ? "checking the given flags and file, not a running supervisor"
    : `supervisor ${status.version}, pid ${status.pid}`;
  const line = ({ check, verdict, found, todo }: Finding) => {
    const mark = paint(colours[verdict], (verdict === "unknown" ? "?" : verdict).padEnd(4));
    const text = `  ${mark}  ${check.replaceAll("_", " ").padEnd(19)}  ${sanitiseLine(found)}`;
    return todo === undefined ? text : `${text}\n${" ".repeat(29)}${paint("bold", "->")} ${sanitiseLine(todo)}`;
  };
  const all = [...configFindings, ...examined.flatMap(({ findings }) => findings)];
  const count = (verdict: Finding["verdict"]) => all.filter((finding) => finding.verdict === verdict).length;
  const unknown = count("unknown") === 0 ? "" : `, ${count("unknown")} unknown`;
  return [
    `${paint("bold", "epochd doctor")}: ${of}`,
    ...configFindings.map(line),
    ...examined.flatMap(({ service, findings }) => ["", paint("bold", service), ...findings.map(line)]),
    "",
    `${count("ok")} passed, ${count("warn")} warnings, ${count("fail")} failed${unknown}`,
    "",
  ].join("\n");
}

const examples = `
Examples:
  epochd doctor                                    check the running supervisor's services
  epochd doctor --json | jq '.services[].findings[] | select(.verdict != "ok")'
  epochd doctor --envoy-config envoy.yaml --base-id 1      check these flags of \`epochd run\`
  epochd doctor --config epochd.yaml

Exit codes: 0 no check failed, 1 a check failed or no supervisor, 2 usage error.`;
