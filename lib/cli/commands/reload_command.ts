import type { Command } from "commander";
import { apiSocketOption, createClientWithAuditReason } from "../options.ts";
import {
  addConfigChangeOptions,
  type ChangeFlags,
  printConfigChangeResult,
  toChangeRequest,
} from "../change_options.ts";
import type { Terminal } from "../output/terminal.ts";
import { warnOfRolledBackFiles } from "../output/rolled_back_text.ts";

type SetExitCode = (code: number) => void;

/** Defines the flags and the action of `epochd reload`. */
export function defineReloadCommand(command: Command, terminal: Terminal, setExitCode: SetExitCode): void {
  addConfigChangeOptions(command, false).addOption(apiSocketOption()).addHelpText("after", reloadExamples)
    .action(async (flags: ChangeFlags) => {
      const client = createClientWithAuditReason(flags);
      const response = await client.reload(toChangeRequest(flags));
      if (response.kind === "ok" && !flags.force) await warnOfRolledBackFiles(client, terminal);
      setExitCode(printConfigChangeResult(response, flags.json === true, terminal));
    });
}

const reloadExamples = `
Examples:
  epochd reload                  reload epochd.yaml and hot restart every service, like SIGHUP
  epochd reload --dry-run        run the preflight and print what would change

Exit codes: 0 success, 1 refused or no supervisor, 2 usage error.`;
