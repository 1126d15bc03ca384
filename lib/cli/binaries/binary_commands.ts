/**
 * Command-line definitions of `epochd push` and `epochd binaries`.
 *
 * @module
 */

import type { Command } from "commander";
import type { WaitFlagValue } from "../../api/routes/outcome.ts";
import { apiSocketOption, getApiSocketPath, reasonOption } from "../options.ts";
import { addWaitOptions, toWaitTarget } from "../change_options.ts";
import type { SwitchCommandOptions } from "./push_command.ts";
import type { Terminal } from "../output/terminal.ts";

type SetExitCode = (code: number) => void;

interface SwitchFlags {
  readonly wait?: boolean | WaitFlagValue;
  readonly service?: string;
  readonly force?: true;
  readonly cold?: true;
  readonly reason?: string;
  readonly json?: true;
  readonly apiSocket?: string;
}

interface PushFlags extends SwitchFlags {
  readonly sha256?: string;
  readonly signature?: string;
}

/** Registers `epochd push` and `epochd binaries`. */
export function addBinaryCommands(program: Command, terminal: Terminal, setExitCode: SetExitCode): void {
  addWaitOptions(
    program.command("push").description("upload an Envoy binary and hot restart into it")
      .argument("<FILE>", "path of the Envoy binary, or - to read it from standard input")
      .option("--sha256 <HEX>", "expected SHA-256 of the binary (default: computed from FILE)")
      .option("--signature <FILE>", "minisign signature of the binary (default: FILE.minisig, if it exists)"),
  )
    .option("--service <NAME>", "name of the service; required if there are several")
    .option(
      "--force",
      "proceed even if this binary is already running, the control plane is unreachable, or the new epoch lacks a resource; also skip the error check of the probation",
    )
    .option(
      "--cold",
      "drain and stop Envoy, then start the new binary; for binaries that cannot hot restart from the running one",
    )
    .addOption(reasonOption())
    .option("--json", "print the result as JSON")
    .addOption(apiSocketOption())
    .addHelpText("after", pushExamples)
    .action(async (file: string, flags: PushFlags) => {
      const { pushBinaryCommand } = await import("./push_command.ts");
      const { sha256, signature } = flags;
      setExitCode(
        await pushBinaryCommand({
          ...toBinarySwitchOptions(flags),
          file,
          sha256,
          signature,
        }, terminal),
      );
    });
  program.command("binaries").description("list the stored Envoy binaries and show which one is running")
    .option("--service <NAME>", "name of the service; required if there are several")
    .option("--json", "print the result as JSON")
    .addOption(apiSocketOption())
    .addHelpText("after", binariesExamples)
    .action(async (flags: SwitchFlags) => {
      const { listBinariesCommand } = await import("./binaries_command.ts");
      const { socket, service, json } = toBinarySwitchOptions(flags);
      setExitCode(await listBinariesCommand({ socket, json, service }, terminal));
    });
}

function toBinarySwitchOptions(flags: SwitchFlags): SwitchCommandOptions {
  const { wait, service, force, cold, json, reason } = flags;
  return {
    socket: getApiSocketPath(flags),
    force: force === true,
    cold: cold === true,
    json: json === true,
    reason,
    service,
    wait: toWaitTarget(wait),
  };
}

const pushExamples = `
Examples:
  epochd push ./envoy-1.40.0
  epochd push ./envoy --signature ./envoy.minisig --wait=probation
  kubectl exec -i POD -c envoy -- epochd push - --sha256 HEX < envoy

The service must run with --binary-dir. With -, pass --sha256 to detect truncated input.
Exit codes: 0 success or already current, 1 refused or no supervisor, 2 usage error.`;

const binariesExamples = `
Examples:
  epochd binaries
  epochd binaries --service edge --json

Exit codes: 0 success, 1 refused or no supervisor, 2 usage error.`;
