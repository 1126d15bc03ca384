/**
 * `epochd takeover`: makes this container (slot) take over serving from the pod's other epochd container.
 *
 * @module
 */

import type { Command } from "commander";
import { createApiClient } from "../../api/client/client.ts";
import type { WaitFlagValue } from "../../api/routes/outcome.ts";
import { apiSocketOption, getApiSocketPath, reasonOption } from "../options.ts";
import { addWaitOptions, toWaitTarget } from "../change_options.ts";
import { chooseService } from "../choose_service.ts";
import { exitCode } from "../exit_code.ts";
import { reportFailure } from "../output/failure.ts";
import { waitForRestarts } from "../output/request_progress.ts";
import type { Terminal } from "../output/terminal.ts";

interface TakeoverFlags {
  readonly wait?: boolean | WaitFlagValue;
  readonly service?: string;
  readonly force?: true;
  readonly cold?: true;
  readonly reason?: string;
  readonly json?: true;
  readonly apiSocket?: string;
}

/** Defines the flags and the action of `epochd takeover`. */
export function defineTakeoverCommand(command: Command, terminal: Terminal, setExitCode: (code: number) => void): void {
  const until = "wait until this slot is serving (live, the default) or the other slot's epoch has exited (drained)";
  addWaitOptions(command, until)
    .option("--service <NAME>", "name of the service; required if there are several")
    .option(
      "--force",
      "proceed even if the control plane is unreachable, Envoy rejects an xDS resource, or the new epoch lacks one; also skip the error check of the probation",
    )
    .option(
      "--cold",
      "drain and stop the other slot's Envoy, then start this one, instead of hot restarting; closes all connections",
    )
    .addOption(reasonOption())
    .option("--json", "print the result as JSON")
    .addOption(apiSocketOption())
    .addHelpText("after", takeoverExamples)
    .action(async (flags: TakeoverFlags) => setExitCode(await takeOverFromOtherContainer(flags, terminal)));
}

async function takeOverFromOtherContainer(flags: TakeoverFlags, terminal: Terminal): Promise<number> {
  const socket = getApiSocketPath(flags);
  const json = flags.json === true;
  const client = createApiClient(socket, { reason: flags.reason });
  const service = await chooseService(client, { ...flags, json }, terminal);
  if (typeof service === "number") return service;
  // Subscribe before sending the request, so that no event is missed.
  const events = await client.events();
  if (events.kind !== "ok") return reportFailure(events, terminal, json);
  try {
    const cold = flags.cold === true;
    const restartRequest = { wait: "accepted", force: flags.force === true, takeover: true, cold } as const;
    const response = await client.restart(service.service, restartRequest);
    if (response.kind === "problem" && response.problem.refusal === "unchanged") {
      const { detail } = response.problem;
      terminal.out(json ? `${JSON.stringify({ ...service, outcome: "unchanged", detail })}\n` : `${detail}\n`);
      return exitCode.ok;
    }
    if (response.kind !== "ok") return reportFailure(response, terminal, json);
    const { request } = response.value;
    const wait = toWaitTarget(flags.wait);
    if (wait === undefined) {
      terminal.out(
        json ? `${JSON.stringify(response.value)}\n` : `accepted: service ${service.service}, request ${request}\n`,
      );
      return exitCode.ok;
    }
    const how = { socket, json, events: events.value, cold };
    return await waitForRestarts([{ ...service, request }], wait, how, terminal);
  } finally {
    events.value.close();
  }
}

const takeoverExamples = `
Examples, run in the container of the slot that should serve:
  epochd takeover                 take over, and wait until this slot is serving
  epochd takeover --wait=drained  wait until the other slot's epoch has exited
  epochd takeover --cold       take over from an Envoy with an incompatible hot restart version

Exit codes: 0 success or already serving, 1 refused or no supervisor, 2 usage error.`;
