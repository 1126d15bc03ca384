import { type ApiResult, createApiClient } from "../../api/client/client.ts";
import type { SupervisorStatus } from "../../runtime/control.ts";
import { exitCode } from "../exit_code.ts";
import { reportFailure } from "../output/failure.ts";
import { sanitiseLine } from "../../observe/format.ts";
import { formatStatus } from "../output/status_text.ts";
import { toMonitoringCheck } from "../output/check_text.ts";
import { createPainter, type Terminal } from "../output/terminal.ts";

export interface StatusOptions {
  readonly socket: string;
  readonly json: boolean;
  readonly watch?: boolean;
  /** Print one line and exit like a Nagios plugin. */
  readonly check?: boolean;
}

/** Runs `epochd status` and resolves to the exit code. */
export async function statusCommand(options: StatusOptions, terminal: Terminal): Promise<number> {
  if (options.watch === true) return await (await import("../output/status_watch.ts")).watchStatus(options, terminal);
  const client = createApiClient(options.socket);
  const response = await client.status();
  if (options.check === true) return printMonitoringCheck(response, options, terminal);
  if (response.kind !== "ok") return reportFailure(response, terminal, options.json);
  // Runtime overrides come with the connection counts, for which Envoy must be asked.
  const detailed = Object.values(response.value.services).some(({ hasAdminLayer }) => hasAdminLayer)
    ? await client.status({ connections: true })
    : response;
  const status = detailed.kind === "ok" ? detailed.value : response.value;
  terminal.out(
    options.json
      ? `${JSON.stringify(status, undefined, 2)}\n`
      : formatStatus(status, Date.now(), createPainter(terminal.colour)),
  );
  return exitCode.ok;
}

/**
 * Prints the result of `status --check` and returns its exit code. Errors also go to stdout, where monitoring reads
 * them.
 */
function printMonitoringCheck(
  response: ApiResult<SupervisorStatus>,
  options: StatusOptions,
  terminal: Terminal,
): number {
  const { code, text } = response.kind === "ok" ? toMonitoringCheck(response.value) : {
    code: CHECK_FAILED,
    text: `CRITICAL: ${sanitiseLine(response.kind === "absent" ? response.why : response.problem.detail)}`,
  };
  const value = response.kind === "ok" ? response.value : undefined;
  terminal.out(options.json ? `${JSON.stringify({ code, text, status: value }, undefined, 2)}\n` : `${text}\n`);
  return code;
}

const CHECK_FAILED = 2;
