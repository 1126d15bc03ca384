/**
 * `epochd reload` and `epochd rollback`.
 *
 * @module
 */

import type { Command } from "commander";
import { createApiClient } from "../../api/client/client.ts";
import { sanitiseLine, shortDigest } from "../../observe/format.ts";
import { apiSocketOption, createClientWithAuditReason, getApiSocketPath } from "../options.ts";
import { toBinarySwitchOptions } from "../binaries/binary_commands.ts";
import {
  addConfigChangeOptions,
  type ChangeFlags,
  printConfigChangeResult,
  toChangeRequest,
} from "../change_options.ts";
import { exitCode } from "../exit_code.ts";
import { reportFailure } from "../output/failure.ts";
import { formatTable } from "../output/table.ts";
import type { Terminal } from "../output/terminal.ts";

type SetExitCode = (code: number) => void;

/** Defines the flags and the action of `epochd reload`. */
export function defineReloadCommand(command: Command, terminal: Terminal, setExitCode: SetExitCode): void {
  addConfigChangeOptions(command, false).addOption(apiSocketOption()).addHelpText("after", reloadExamples)
    .action(async (flags: ChangeFlags) => {
      setExitCode(
        printConfigChangeResult(
          await createClientWithAuditReason(flags).reload(toChangeRequest(flags)),
          flags.json === true,
          terminal,
        ),
      );
    });
}

/** Defines the flags and the action of `epochd rollback`. */
export function defineRollbackCommand(command: Command, terminal: Terminal, setExitCode: SetExitCode): void {
  command.argument("[TO]", "ID or digest prefix of the configuration (default: the previous one)")
    .option("--list", "list the configurations available for rollback")
    .option("--binary", "roll back the Envoy binary instead of the configuration (see `epochd binaries`)")
    .option(
      "--to <DIGEST>",
      "with --binary: digest prefix of the binary, or installed for --envoy-path (default: the previous binary)",
    )
    .option("--drained", "with --binary: drain and restart instead of hot restarting, which closes all connections")
    .option("--service <NAME>", "with --binary: name of the service; required if there are several");
  addConfigChangeOptions(command, true).addOption(apiSocketOption()).addHelpText("after", rollbackExamples)
    .action(async (to: string | undefined, flags: ChangeFlags & RollbackFlags) => {
      const problem = checkRollbackFlags(to, flags);
      if (problem !== undefined) {
        terminal.err(`error: ${problem}\n`);
        return setExitCode(exitCode.usage);
      }
      if (flags.binary === true) {
        const { rollBackBinaryCommand } = await import("../binaries/push_command.ts");
        return setExitCode(await rollBackBinaryCommand({ ...toBinarySwitchOptions(flags), to: flags.to }, terminal));
      }
      if (flags.list === true) return setExitCode(await printConfigHistory(flags, terminal));
      setExitCode(
        printConfigChangeResult(
          await createClientWithAuditReason(flags).rollBackConfig(to, toChangeRequest(flags)),
          flags.json === true,
          terminal,
        ),
      );
    });
}

interface RollbackFlags {
  readonly list?: true;
  readonly binary?: true;
  readonly to?: string;
  readonly drained?: true;
  readonly service?: string;
}

/** Returns an error message if the arguments of `epochd rollback` conflict, or undefined. */
function checkRollbackFlags(to: string | undefined, flags: ChangeFlags & RollbackFlags): string | undefined {
  if (flags.binary !== true) {
    const alone = (["to", "service", "drained"] as const).find((name) => flags[name] !== undefined);
    return alone === undefined ? undefined : `--${alone}: requires --binary`;
  }
  if (to !== undefined) return `${to}: expected --to ${to} with --binary`;
  if (flags.list === true) return "--list: cannot be used with --binary; `epochd binaries` lists the binaries";
  if (flags.dryRun === true) return "--dry-run: cannot be used with --binary";
  return flags.persist === undefined ? undefined : "--persist: cannot be used with --binary";
}

async function printConfigHistory(flags: ChangeFlags, terminal: Terminal): Promise<number> {
  const response = await createApiClient(getApiSocketPath(flags)).history();
  if (response.kind !== "ok") return reportFailure(response, terminal, flags.json === true);
  if (flags.json === true) {
    terminal.out(`${JSON.stringify(response.value)}\n`);
    return exitCode.ok;
  }
  const rows = response.value.configurations.map(({ id, at, digest, who, source, why, reason, running }) => [
    running ? `${id} *` : String(id),
    at.slice(0, 19).replace("T", " "),
    shortDigest(digest),
    source,
    sanitiseLine(who),
    sanitiseLine(reason === undefined ? why : `${why} (${reason})`),
  ]);
  for (const line of formatTable([["ID", "ACCEPTED (UTC)", "DIGEST", "BY", "WHO", "CHANGES"], ...rows])) {
    terminal.out(`${line}\n`);
  }
  return exitCode.ok;
}

const reloadExamples = `
Examples:
  epochd reload                  reload epochd.yaml and hot restart every service, like SIGHUP
  epochd reload --wait
  epochd reload --dry-run        print what would change

Exit codes: 0 success, 1 refused or no supervisor, 2 usage error.`;

const rollbackExamples = `
Examples:
  epochd rollback --list
  epochd rollback                roll back to the previous configuration
  epochd rollback 12 --wait      roll back to ID 12 and wait until the new epochs are serving
  epochd rollback --binary --wait              roll back to the previous binary
  epochd rollback --binary --to 3f9c0a1b2c3d   roll back to a binary listed by \`epochd binaries\`

Exit codes: 0 success, 1 refused or no supervisor, 2 usage error.`;
