/**
 * `epochd terminate`: terminates a draining epoch before its deadline.
 *
 * @module
 */

import { type Command, InvalidArgumentError } from "commander";
import { createApiClient } from "../../api/client/client.ts";
import { epochPattern } from "../../api/operations/operation_parts.ts";
import { apiSocketOption, getApiSocketPath, reasonOption } from "../options.ts";
import { chooseService } from "../choose_service.ts";
import { exitCode } from "../exit_code.ts";
import { reportFailure } from "../output/failure.ts";
import type { Terminal } from "../output/terminal.ts";

interface TerminateFlags {
  readonly service?: string;
  readonly reason?: string;
  readonly json?: true;
  readonly apiSocket?: string;
}

/** Defines the flags and the action of `epochd terminate`. */
export function defineTerminateCommand(
  command: Command,
  terminal: Terminal,
  setExitCode: (code: number) => void,
): void {
  command.argument("<EPOCH>", "number of the draining epoch, as shown by epochd status", parseEpoch)
    .option("--service <NAME>", "name of the service; required if there are several")
    .addOption(reasonOption())
    .option("--json", "print the result as JSON")
    .addOption(apiSocketOption())
    .addHelpText("after", terminateExamples)
    .action(async (epoch: number, flags: TerminateFlags) => setExitCode(await terminateEpoch(epoch, flags, terminal)));
}

function parseEpoch(value: string): number {
  if (epochPattern.test(value)) return Number(value);
  throw new InvalidArgumentError("Expected an epoch number, such as 3.");
}

async function terminateEpoch(epoch: number, flags: TerminateFlags, terminal: Terminal): Promise<number> {
  const json = flags.json === true;
  const client = createApiClient(getApiSocketPath(flags), { reason: flags.reason });
  const chosen = await chooseService(client, { ...flags, json }, terminal);
  if (typeof chosen === "number") return chosen;
  const response = await client.terminateEpoch(chosen.service, epoch);
  if (response.kind !== "ok") return reportFailure(response, terminal, json);
  const { service } = response.value;
  terminal.out(json ? `${JSON.stringify(response.value)}\n` : `service ${service}: terminating epoch ${epoch}\n`);
  return exitCode.ok;
}

const terminateExamples = `
After a hot restart, the old epoch drains until it is empty or parent_shutdown_time has passed. To end it earlier:
  epochd status                   list the draining epochs and their connections
  epochd terminate 3              terminate epoch 3, which closes its connections
The epoch may belong to another pod or slot. An epoch that shares UDP sockets with its successor cannot be terminated.

Exit codes: 0 terminating; 1 the epoch is not draining, it cannot be terminated, or no supervisor; 2 usage error.`;
