import type { Client } from "../../api/client/client.ts";
import { HOW_TO_REAPPLY, sanitiseLine } from "../../observe/format.ts";
import type { Terminal } from "./terminal.ts";
import type { SupervisorStatus } from "../../runtime/control.ts";

/** Warns of each file that a restart does not apply, because its content was rolled back. */
export async function warnOfRolledBackFiles(
  client: Client,
  terminal: Terminal,
  only?: readonly string[],
): Promise<void> {
  const status = await client.status();
  if (status.kind !== "ok") return;
  for (const path of listRolledBackFiles(status.value, only)) {
    terminal.err(`warning: ${sanitiseLine(path)} was rolled back, and is not applied; ${HOW_TO_REAPPLY}\n`);
  }
}

/** Lists the rolled-back files of all services, or of `only` these. */
export function listRolledBackFiles(
  { services }: SupervisorStatus,
  only?: readonly string[],
): readonly string[] {
  const paths = Object.entries(services).filter(([name]) => only?.includes(name) ?? true)
    .flatMap(([, { refused }]) => refused.flatMap(({ rolledBackFile }) => rolledBackFile ?? []));
  return [...new Set(paths)];
}
