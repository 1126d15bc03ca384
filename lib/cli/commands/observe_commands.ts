/**
 * Command-line definitions of the read-only commands `events`, `history`, `doctor` and `completions`.
 *
 * @module
 */

import { type Command, InvalidArgumentError, Option } from "commander";
import { apiSocketOption, getApiSocketPath, sinceOption } from "../options.ts";
import type { HistoryOptions } from "./history_command.ts";
import type { Terminal } from "../output/terminal.ts";
import { HISTORY_KINDS } from "../../runtime/journal/history.ts";

type SetExitCode = (code: number) => void;

interface Flags {
  readonly follow?: true;
  readonly service?: string;
  readonly last?: number;
  readonly since?: number;
  readonly kind: HistoryOptions["kind"];
  readonly stateDir?: string;
  readonly json?: true;
  readonly apiSocket?: string;
}

/**
 * Registers `events`, `history`, `doctor` and `completions`. Loads the doctor module only if that command is needed.
 */
export async function addReadOnlyCommands(
  program: Command,
  isCommandNeeded: (name: string) => boolean,
  terminal: Terminal,
  setExitCode: SetExitCode,
): Promise<void> {
  addEventsCommand(program, terminal, setExitCode);
  addHistoryCommand(program, terminal, setExitCode);
  const doctor = program.command("doctor").description("check for problems that would break the next hot restart");
  if (isCommandNeeded("doctor")) {
    const { defineDoctorCommand } = await import("./doctor_command.ts");
    defineDoctorCommand(doctor, terminal, setExitCode);
  }
  program.command("completions").description("print a shell completion script")
    .argument("<SHELL>", "bash, zsh or fish", validateShellName)
    .addHelpText("after", completionsExamples)
    .action(async (shell: "bash" | "zsh" | "fish") => {
      const { generateCompletions } = await import("../completions.ts");
      terminal.out(generateCompletions(program, shell));
      setExitCode(0);
    });
}

function addEventsCommand(program: Command, terminal: Terminal, setExitCode: SetExitCode): void {
  program.command("events").description("show past events, and new ones with --follow")
    .option("-f, --follow", "keep printing new events until interrupted or the supervisor exits")
    .option("--service <NAME>", "show only this service's events")
    .addOption(sinceOption())
    .addOption(createLastCountOption("maximum number of past events to show (default 50, or all with --since)"))
    .option("--json", "print JSON, one object per line")
    .addOption(apiSocketOption())
    .addHelpText("after", eventsExamples)
    .action(async (flags: Flags) => {
      const { eventsCommand } = await import("./events_command.ts");
      const { service, since, follow = false, json = false } = flags;
      setExitCode(
        await eventsCommand({
          socket: getApiSocketPath(flags),
          follow,
          json,
          last: flags.last ?? (since === undefined ? 50 : Infinity),
          sinceMs: since,
          service,
        }, terminal),
      );
    });
}

function addHistoryCommand(program: Command, terminal: Terminal, setExitCode: SetExitCode): void {
  program.command("history").description(
    "show recent handoffs and crashes, and the revisions that `epochd rollback` can restore",
  )
    .addOption(
      new Option("--kind <KIND>", "type of entry to show").choices(HISTORY_KINDS).default("all"),
    )
    .option("--service <NAME>", "show only this service's handoffs and crashes")
    .addOption(sinceOption())
    .addOption(createLastCountOption("maximum number of entries to show (default 30, or all with --since)"))
    .option("--state-dir <DIR>", "read the history from this state directory instead of a running supervisor")
    .option("--json", "print the result as JSON")
    .addOption(apiSocketOption())
    .addHelpText("after", historyExamples)
    .action(async (flags: Flags) => {
      const { historyCommand } = await import("./history_command.ts");
      const { service, since, kind, stateDir, json = false } = flags;
      const options: HistoryOptions = {
        socket: stateDir === undefined ? getApiSocketPath(flags) : "",
        json,
        kind,
        last: flags.last ?? (since === undefined ? 30 : Infinity),
        sinceMs: since,
        service,
        stateDir,
      };
      setExitCode(await historyCommand(options, terminal));
    });
}

function createLastCountOption(description: string): Option {
  return new Option("--last <NUMBER>", description).argParser(parseCount);
}

function parseCount(value: string): number {
  if (!/^\d{1,6}$/.test(value)) throw new InvalidArgumentError("Expected a whole number.");
  return Number(value);
}

function validateShellName(value: string): string {
  if (["bash", "zsh", "fish"].includes(value)) return value;
  throw new InvalidArgumentError("Expected bash, zsh or fish.");
}

const eventsExamples = `
Examples:
  epochd events                       show the last 50 events
  epochd events --follow --last 0     show only new events
  epochd events -f --service edge
  epochd events --since 10m
  epochd events --json | jq 'select(.level == "error")'

Exit codes: 0 success (also if the supervisor exits during --follow), 1 no supervisor, 2 usage error.`;

const historyExamples = `
Examples:
  epochd history
  epochd history --kind handoff --service edge --last 5
  epochd history --since 2026-05-01T08:00:00Z
  epochd history --state-dir /run/epochd/state      read the history without a supervisor
  epochd history --json

Exit codes: 0 success, 1 no supervisor or no such directory, 2 usage error.`;

const completionsExamples = `
Examples:
  epochd completions bash > /etc/bash_completion.d/epochd
  epochd completions zsh > "\${fpath[1]}/_epochd"
  epochd completions fish > ~/.config/fish/completions/epochd.fish`;
