import { type Client, createApiClient, type EventStream, type RestartResponse } from "../../api/client/client.ts";
import type { WaitFlagValue } from "../../api/routes/outcome.ts";
import { formatCount, formatDuration } from "../../observe/format.ts";
import { chooseService } from "../choose_service.ts";
import { exitCode } from "../exit_code.ts";
import { reportFailure } from "../output/failure.ts";
import { type AcceptedRequest, waitForRestarts } from "../output/request_progress.ts";
import type { Terminal } from "../output/terminal.ts";
import { explainQueuedRestart } from "../output/waiting_text.ts";
import { warnOfRolledBackFiles } from "../output/rolled_back_text.ts";

export interface RestartOptions {
  /** The text of --reason, for the audit log. */
  readonly reason?: string;
  readonly socket: string;
  /** The service to restart. May be omitted if there is only one. */
  readonly service?: string;
  /** Restart all services in parallel. */
  readonly all?: boolean;
  readonly wait?: WaitFlagValue;
  readonly force: boolean;
  /** Drain and restart instead of hot restarting, which closes all connections. */
  readonly cold: boolean;
  /** Only run the preflight, and print which connections the restart would cut. */
  readonly dryRun: boolean;
  readonly json: boolean;
}

/** Runs `epochd restart`, which requests a new epoch and follows it. Resolves to the exit code. */
export async function restartCommand(options: RestartOptions, terminal: Terminal): Promise<number> {
  const client = createApiClient(options.socket, { reason: options.reason });
  const services = await selectServices(client, options, terminal);
  if (typeof services === "number") return services;
  if (!options.force) await warnOfRolledBackFiles(client, terminal, services);
  if (options.cold || options.dryRun) {
    for (const service of services) {
      const refused = await printRestartImpact(client, service, options, terminal);
      if (refused !== undefined) return refused;
    }
    if (options.dryRun) return exitCode.ok;
  }
  if (options.wait === undefined) return await requestRestarts(client, services, options, terminal);
  // Subscribe before sending the request, so that no event is missed.
  const events = await client.events();
  if (events.kind !== "ok") return reportFailure(events, terminal, options.json);
  try {
    return await requestRestartsAndWait(client, services, options.wait, options, events.value, terminal);
  } finally {
    events.value.close();
  }
}

async function selectServices(
  client: Client,
  options: RestartOptions,
  terminal: Terminal,
): Promise<readonly string[] | number> {
  if (options.all !== true) {
    const chosen = await chooseService(client, options, terminal);
    return typeof chosen === "number" ? chosen : [chosen.service];
  }
  const status = await client.status();
  if (status.kind !== "ok") return reportFailure(status, terminal, options.json);
  return Object.keys(status.value.services);
}

/** Runs the preflight and prints which connections a restart would cut. Returns an exit code after a failure. */
export async function printRestartImpact(
  client: Client,
  service: string,
  options: Pick<RestartOptions, "json" | "force" | "cold"> & { readonly dryRun?: boolean },
  terminal: Terminal,
): Promise<number | undefined> {
  const plan = await client.previewRestart(service, options);
  // The restart reports its own refusal, and a push may bring the binary that this preflight has missed.
  if (plan.kind === "problem" && plan.problem.refusal !== undefined && !options.dryRun) return undefined;
  if (plan.kind !== "ok") return reportFailure(plan, terminal, options.json);
  if (options.json) {
    if (options.dryRun) terminal.out(`${JSON.stringify(plan.value)}\n`);
    return undefined;
  }
  const { connections, drainTimeMs, cuts } = plan.value;
  if (!options.cold) {
    terminal.out(`a hot restart of ${service} passes its preflight${cuts ? `, and would cut ${cuts}` : ""}\n`);
    return undefined;
  }
  const held = connections === undefined ? "an unknown number of connections" : formatCount(connections, "connection");
  const given = drainTimeMs === undefined ? "the drain time" : formatDuration(drainTimeMs);
  terminal.out(
    `a cold restart of ${service} closes ${held} after draining for ${given}; new connections are refused until the new Envoy is LIVE\n`,
  );
  return undefined;
}

async function requestRestarts(
  client: Client,
  services: readonly string[],
  options: RestartOptions,
  terminal: Terminal,
): Promise<number> {
  let code: number = exitCode.ok;
  for (const service of services) {
    const response = await client.restart(service, toRestartRequest(options));
    if (response.kind !== "ok") code = reportFailure(response, terminal, options.json);
    else if (options.json) terminal.out(`${JSON.stringify(response.value)}\n`);
    else terminal.out(formatAccepted(response.value));
  }
  return code;
}

function toRestartRequest({ force, cold }: RestartOptions) {
  return { wait: "accepted", force, cold } as const;
}

function formatAccepted({ service, request, waiting }: RestartResponse): string {
  const what = `service ${service}, request ${request}`;
  return waiting === undefined ? `accepted: ${what}\n` : `queued: ${what}: ${explainQueuedRestart(waiting)}\n`;
}

async function requestRestartsAndWait(
  client: Client,
  services: readonly string[],
  wait: WaitFlagValue,
  options: RestartOptions,
  events: EventStream,
  terminal: Terminal,
): Promise<number> {
  let code: number = exitCode.ok;
  const accepted: AcceptedRequest[] = [];
  for (const service of services) {
    const response = await client.restart(service, toRestartRequest(options));
    if (response.kind === "ok") accepted.push({ service, request: response.value.request });
    else code = reportFailure(response, terminal, options.json);
  }
  return Math.max(code, await waitForRestarts(accepted, wait, { ...options, events }, terminal));
}
