import type { ApiResult } from "../../api/client/client.ts";
import { getProblemName } from "../../http/problem_json.ts";
import { sanitiseLine } from "../../observe/format.ts";
import { exitCode } from "../exit_code.ts";
import type { Terminal } from "./terminal.ts";

type Failed = Exclude<ApiResult<never>, { kind: "ok" }>;

/**
 * Prints that the supervisor refused a request or is unreachable, and returns the exit code.
 *
 * @param json Also print the problem as JSON on stdout.
 * @param errorPrefix The attempted operation, used as a prefix of the message.
 */
export function reportFailure(failed: Failed, terminal: Terminal, json: boolean, errorPrefix?: string): number {
  const problem = failed.kind === "absent"
    ? { type: "urn:epochd:problem:supervisor_absent", title: "supervisor absent", detail: failed.why }
    : failed.problem;
  if (json) terminal.out(`${JSON.stringify(problem)}\n`);
  const text = failed.kind === "absent"
    ? `${failed.why}; is \`epochd run\` running, with the same --api-socket or EPOCHD_API_SOCKET?`
    : `refused (${getProblemName(failed.problem)}): ${failed.problem.detail}`;
  terminal.err(`error: ${errorPrefix === undefined ? "" : `${sanitiseLine(errorPrefix)}: `}${sanitiseLine(text)}\n`);
  return exitCode.refused;
}
