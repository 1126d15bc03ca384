/**
 * `epochd drain`: terminates the draining epoch early.
 *
 * @module
 */

import type { Command } from "commander";
import { createApiClient } from "../../api/client/client.ts";
import { apiSocketOption, getApiSocketPath, reasonOption } from "../options.ts";
import { chooseService } from "../choose_service.ts";
import { exitCode } from "../exit_code.ts";
import { reportFailure } from "../output/failure.ts";
import type { Terminal } from "../output/terminal.ts";

interface DrainFlags {
  readonly finish?: true;
  readonly service?: string;
  readonly reason?: string;
  readonly json?: true;
  readonly apiSocket?: string;
}

/** Defines the flags and the action of `epochd drain`. */
export function defineDrainCommand(command: Command, terminal: Terminal, setExitCode: (code: number) => void): void {
  command.requiredOption("--finish", "terminate the draining epoch now and close its remaining connections")
    .option("--service <NAME>", "name of the service; required if there are several")
    .addOption(reasonOption())
    .option("--json", "print the result as JSON")
    .addOption(apiSocketOption())
    .addHelpText("after", drainExamples)
    .action(async (flags: DrainFlags) => setExitCode(await terminateDrainingEpoch(flags, terminal)));
}

async function terminateDrainingEpoch(flags: DrainFlags, terminal: Terminal): Promise<number> {
  const json = flags.json === true;
  const client = createApiClient(getApiSocketPath(flags), { reason: flags.reason });
  const chosen = await chooseService(client, { ...flags, json }, terminal);
  if (typeof chosen === "number") return chosen;
  const response = await client.finishDrain(chosen.service);
  if (response.kind !== "ok") return reportFailure(response, terminal, json);
  const { service, epoch } = response.value;
  terminal.out(json ? `${JSON.stringify(response.value)}\n` : `service ${service}: terminating epoch ${epoch}\n`);
  return exitCode.ok;
}

const drainExamples = `
After a hot restart, the old epoch drains until parent_shutdown_time, and the next hot restart waits for it to exit:
  epochd status                   show the draining epoch and its remaining time
  epochd drain --finish           terminate it now
After a handoff between pods or slots, run this command in the one that took over.

Exit codes: 0 terminating; 1 no epoch is draining, it cannot be terminated now, or no supervisor; 2 usage error.`;
