import { Command, CommanderError } from "commander";
import { runtime, version } from "../base/version.ts";
import { exitCode } from "../cli/exit_code.ts";
import { createStdioTerminal, OutputError, type Terminal } from "../cli/output/terminal.ts";

/** Parses the command line and runs the command. Resolves to the exit code, and rejects only on a bug. */
export async function main(args: readonly string[], terminal: Terminal = createStdioTerminal()): Promise<number> {
  // `epochd envoy` takes Envoy's flags, including --help and --version, so it bypasses the parser.
  if (args[0] === "envoy") {
    return await (await import("./drop_in/envoy_command.ts")).runAsEnvoyDropIn(args.slice(1), terminal);
  }
  let code: number = exitCode.ok;
  const program = new Command("epochd")
    .description("epochd hot-restarts Envoy when its bootstrap, flags, binary or supervisor changes.")
    .version(`epochd ${version} (${runtime})`, "--version", "print the version and exit")
    .helpOption("-h, --help", "print help and exit")
    .exitOverride()
    .configureOutput({
      writeOut: (text) => terminal.out(text),
      writeErr: (text) => terminal.err(text),
      getOutHelpWidth: () => 120,
      getErrHelpWidth: () => 120,
      getOutHasColors: () => terminal.colour,
      getErrHasColors: () => false,
    })
    .addHelpText("after", programExamples);
  const setExitCode = (value: number) => void (code = value);

  // Load only the requested command's module, except for `completions`, which needs all of them.
  const wants = (name: string) => args.includes(name) || args[0] === "completions";

  const run = program.command("run").description("run and supervise Envoy in the foreground");
  // Load the settings schema only for `run`, so that the other commands start faster.
  if (wants("run")) {
    const { addRunOptions } = await import("../cli/run_options.ts");
    const { loadConfigAndRunSupervisor, runExamples } = await import("./run_command.ts");
    addRunOptions(run);
    run.addHelpText("after", runExamples).action(async () =>
      setExitCode(await loadConfigAndRunSupervisor(run, terminal))
    );
  }

  const validate = program.command("validate").description("check a bootstrap with Envoy, without starting it");
  if (wants("validate")) (await import("./validate_command.ts")).defineValidateCommand(validate, terminal, setExitCode);

  // `run` does not load the other commands' code.
  if (args[0] !== "run") {
    await (await import("../cli/command_list.ts")).addCommands(program, wants, terminal, setExitCode);
  }

  try {
    await program.parseAsync([...args], { from: "user" });
    return code;
  } catch (error) {
    if (error instanceof OutputError) {
      terminal.err(`error: write the output: ${error.message}\n`);
      return exitCode.refused;
    }
    if (!(error instanceof CommanderError)) {
      if (!(error instanceof (await import("../cli/options.ts")).AmbiguousSupervisorError)) throw error;
      terminal.err(`error: ${error.message}\n`);
      return exitCode.usage;
    }
    if (error.exitCode === 0) return exitCode.ok;
    if (error.code !== "commander.help") terminal.err("run epochd --help or epochd COMMAND --help for usage\n");
    return exitCode.usage;
  }
}

const programExamples = `
Examples:
  epochd run --envoy-config envoy.yaml
  epochd envoy -c envoy.yaml
  epochd status
  epochd restart`;
