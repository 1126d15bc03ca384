import type { Client } from "../api/client/client.ts";
import { exitCode } from "./exit_code.ts";
import { reportFailure } from "./output/failure.ts";
import type { Terminal } from "./output/terminal.ts";

/**
 * Returns the service given with --service, or the only running service. Otherwise prints an error and returns the exit
 * code.
 */
export async function chooseService(
  client: Client,
  options: { readonly service?: string; readonly json: boolean },
  terminal: Terminal,
): Promise<{ readonly service: string } | number> {
  if (options.service !== undefined) return { service: options.service };
  const status = await client.status();
  if (status.kind !== "ok") return reportFailure(status, terminal, options.json);
  const services = Object.keys(status.value.services);
  if (services.length === 1) return { service: services[0]! };
  terminal.err(`error: several services are running, expected --service with one of: ${services.join(", ")}\n`);
  return exitCode.usage;
}
