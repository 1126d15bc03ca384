import { InvalidArgumentError, Option } from "commander";
import { type Client, connectTo } from "../api/client/client.ts";
import { socketOf } from "./options.ts";

export function reasonOption(): Option {
  return new Option("--reason <TEXT>", "reason to record in the audit log and the history").argParser(toReason);
}

/** Returns an API client for --api-socket that sends the --reason text with its requests. */
export function askerOf(flags: { readonly apiSocket?: string; readonly reason?: string }): Client {
  return connectTo(socketOf(flags), { reason: flags.reason });
}

const longest = 200;

function toReason(value: string): string {
  // deno-lint-ignore no-control-regex
  if (value.length > 0 && value.length <= longest && !/[\x00-\x1f\x7f]/.test(value)) return value;
  throw new InvalidArgumentError(`Expected 1 to ${longest} characters in one line.`);
}
