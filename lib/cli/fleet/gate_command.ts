/**
 * `epochd gate status|release`: shows or releases this node's fleet lock, through the supervisor.
 *
 * @module
 */

import type { Command } from "commander";
import { createApiClient } from "../../api/client/client.ts";
import type { ServiceStatus } from "../../core/status/status.ts";
import { formatDuration } from "../../observe/format.ts";
import { apiSocketOption, createClientWithAuditReason, getApiSocketPath, reasonOption } from "../options.ts";
import { exitCode } from "../exit_code.ts";
import { reportFailure } from "../output/failure.ts";
import { formatFleetLock } from "../output/status_text.ts";
import { createPainter, type Paint, type Terminal } from "../output/terminal.ts";
import { explainQueuedRestart } from "../output/waiting_text.ts";
import { chooseService } from "../choose_service.ts";

interface GateFlags {
  readonly service?: string;
  readonly reason?: string;
  readonly json?: true;
  readonly apiSocket?: string;
}

/** Registers the subcommands of `epochd gate`. */
export function addGateCommands(parent: Command, terminal: Terminal, setExitCode: (code: number) => void): void {
  parent.addHelpText("after", examples);
  parent.command("status").description("show this node's fleet lock and any hot restart that is waiting for approval")
    .option("--json", "print the result as JSON").addOption(apiSocketOption()).addHelpText("after", examples)
    .action(async (flags: GateFlags) => setExitCode(await printFleetLockStatus(flags, terminal)));
  parent.command("release").description(
    "release this node's fleet lock, even after a failed handoff, so that other nodes can proceed",
  )
    .option("--service <NAME>", "name of the service; required if there are several")
    .addOption(reasonOption()).option("--json", "print the result as JSON").addOption(apiSocketOption()).addHelpText(
      "after",
      examples,
    )
    .action(async (flags: GateFlags) => setExitCode(await releaseFleetLock(flags, terminal)));
}

async function printFleetLockStatus(flags: GateFlags, terminal: Terminal): Promise<number> {
  const response = await createApiClient(getApiSocketPath(flags)).status();
  if (response.kind !== "ok") return reportFailure(response, terminal, flags.json === true);
  const services = Object.entries(response.value.services);
  if (flags.json) {
    const shown = services.map(([service, { gate, waiting }]) => ({
      service,
      gate,
      waiting: waiting?.reason === "gate" ? waiting : undefined,
    }));
    terminal.out(`${JSON.stringify(shown)}\n`);
    return exitCode.ok;
  }
  const paint = createPainter(terminal.colour);
  for (const [name, service] of services) {
    terminal.out(`${paint("bold", name)}: ${formatFleetLockAndQueuedRestart(service, paint)}\n`);
  }
  return exitCode.ok;
}

function formatFleetLockAndQueuedRestart({ gate, waiting }: ServiceStatus, paint: Paint): string {
  if (gate === undefined) return "has no gate (--gate-url, --gate-approved)";
  const lockText = formatFleetLock(gate, paint);
  if (waiting?.reason !== "gate") return `${lockText}, no restart is waiting`;
  const { sources, forMs } = waiting;
  return `${lockText}\n  a restart triggered by ${sources.join(", ")} has waited ${formatDuration(forMs)}: ${
    explainQueuedRestart(waiting)
  }`;
}

async function releaseFleetLock(flags: GateFlags, terminal: Terminal): Promise<number> {
  const json = flags.json === true;
  const client = createClientWithAuditReason(flags);
  const chosen = await chooseService(client, { ...flags, json }, terminal);
  if (typeof chosen === "number") return chosen;
  const response = await client.releaseFleetLock(chosen.service);
  if (response.kind !== "ok") return reportFailure(response, terminal, json);
  terminal.out(json ? `${JSON.stringify(response.value)}\n` : `service ${chosen.service} holds no fleet lock\n`);
  return exitCode.ok;
}

const examples = `
Examples:
  epochd gate status                 show the lock and any waiting restart
  epochd gate release                let the next node proceed after you have investigated a failure
  epochd restart                     hot restart now, bypassing the gate

Exit codes: 0 success, 1 refused or no supervisor, 2 usage error.`;
