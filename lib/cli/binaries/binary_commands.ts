// Owns: the commands about executables - push, binaries, rollback --binary - as the command line has them. Must not: hold their work.

import type { Command } from "commander";
import type { Waited } from "../../api/routes/outcome.ts";
import { apiSocketOption, socketOf } from "../api_socket_option.ts";
import { waitOption } from "../change_options.ts";
import { reasonOption } from "../reason_option.ts";
import type { SwitchCommandOptions } from "./push_command.ts";
import type { Terminal } from "../output/terminal.ts";

type End = (code: number) => void;

export interface SwitchFlags {
  readonly wait?: true | Waited;
  readonly service?: string;
  readonly force?: true;
  readonly drained?: true;
  readonly reason?: string;
  readonly json?: true;
  readonly apiSocket?: string;
}

interface PushFlags extends SwitchFlags {
  readonly sha256?: string;
  readonly signature?: string;
}

export function addBinaryCommands(program: Command, terminal: Terminal, end: End): void {
  program.command("push").description("send a service another Envoy executable and hot restart into it")
    .argument("<FILE>", "Envoy's executable; - reads it from standard input")
    .option("--sha256 <HEX>", "its expected digest (default: computed from FILE)")
    .option("--signature <FILE>", "its minisign signature (default: FILE.minisig, if it exists)")
    .addOption(waitOption())
    .option("--service <NAME>", "the service, if there are several")
    .option("--force", "even if it already runs, or the serving epoch's control plane is down")
    .option(
      "--drained",
      "no handoff, for an Envoy that can't take over: drain the serving epoch, end it, start the new one",
    )
    .addOption(reasonOption())
    .option("--json", "print JSON")
    .addOption(apiSocketOption())
    .addHelpText("after", pushExamples)
    .action(async (file: string, flags: PushFlags) => {
      const { pushCommand } = await import("./push_command.ts");
      const { sha256, signature } = flags;
      end(
        await pushCommand({
          ...toSwitchOptions(flags),
          file,
          ...(sha256 === undefined ? {} : { sha256 }),
          ...(signature === undefined ? {} : { signature }),
        }, terminal),
      );
    });
  program.command("binaries").description("show the executables that were pushed, and which of them runs")
    .option("--service <NAME>", "the service, if there are several")
    .option("--json", "print JSON")
    .addOption(apiSocketOption())
    .addHelpText("after", binariesExamples)
    .action(async (flags: SwitchFlags) => {
      const { binariesCommand } = await import("./binaries_command.ts");
      const { socket, service, json } = toSwitchOptions(flags);
      end(await binariesCommand({ socket, json, ...(service === undefined ? {} : { service }) }, terminal));
    });
}

export function toSwitchOptions(flags: SwitchFlags): SwitchCommandOptions {
  const { wait, service, force, drained, json, reason } = flags;
  return {
    socket: socketOf(flags),
    force: force === true,
    drained: drained === true,
    json: json === true,
    ...(reason === undefined ? {} : { reason }),
    ...(service === undefined ? {} : { service }),
    ...(wait === undefined ? {} : { wait: wait === true ? "drained" : wait }),
  };
}

const pushExamples = `
Examples:
  epochd push ./envoy-1.40.0 --wait
  epochd push ./envoy --signature ./envoy.minisig --wait=live
  kubectl exec -i POD -c envoy -- epochd push - --sha256 HEX --wait < envoy

The service must run with --binary-dir. Give --sha256 with -: a stream that breaks looks like the file's end.
Exit codes: 0 done, or current already; 1 refused or no supervisor; 2 usage.`;

const binariesExamples = `
Examples:
  epochd binaries
  epochd binaries --service edge --json

Exit codes: 0 shown, 1 refused or no supervisor, 2 usage.`;
