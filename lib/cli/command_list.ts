import { type Command, Option } from "commander";
import { apiSocketOption, getApiSocketPath, reasonOption } from "./options.ts";
import { addBinaryCommands } from "./binaries/binary_commands.ts";
import type { WaitFlagValue } from "../api/routes/outcome.ts";
import { addWaitOptions, toWaitTarget } from "./change_options.ts";
import type { InstallOptions } from "./commands/install_command.ts";
import { addReadOnlyCommands } from "./commands/observe_commands.ts";
import type { Terminal } from "./output/terminal.ts";

/**
 * Registers every command except `run` and `validate`.
 *
 * @param isCommandNeeded Returns whether the named command is needed. The modules of the others are not loaded.
 * @param setExitCode Receives the exit code of the command that ran.
 */
export async function addCommands(
  program: Command,
  isCommandNeeded: (name: string) => boolean,
  terminal: Terminal,
  setExitCode: (code: number) => void,
): Promise<void> {
  program.command("envoy").description("run as a drop-in replacement for the Envoy binary, with Envoy's flags")
    .helpOption(false);

  const install = program.command("install").description("copy epochd into a directory of a container or a node");
  if (isCommandNeeded("install")) {
    const { addInstallOptions, installCommand, installExamples } = await import("./commands/install_command.ts");
    addInstallOptions(install);
    install.addHelpText("after", installExamples)
      .action(async (options: InstallOptions) => setExitCode(await installCommand(options, terminal)));
  }

  program.command("status").description("show the services and their epochs")
    .option(
      "--watch",
      "update continuously, including connections and recent handoffs; prints one line per change if stdout is not a terminal",
    )
    .addOption(
      new Option("--check", "print one line and exit with 0, 1 or 2, like a Nagios plugin").conflicts("watch"),
    )
    .option("--json", "print the result as JSON")
    .addOption(apiSocketOption())
    .addHelpText("after", statusExamples)
    .action(async (options: { json?: true; watch?: true; check?: true; apiSocket?: string }) => {
      const { statusCommand } = await import("./commands/status_command.ts");
      const { json = false, watch = false, check = false } = options;
      setExitCode(await statusCommand({ socket: getApiSocketPath(options), json, watch, check }, terminal));
    });

  addWaitOptions(program.command("restart").description("hot restart Envoy"))
    .option("--service <NAME>", "name of the service; required if there are several")
    .addOption(new Option("--all", "restart all services in parallel").conflicts("service"))
    .option(
      "--force",
      "proceed even if the control plane is unreachable, Envoy rejects an xDS resource, or the new epoch lacks one; also apply a file that was rolled back, and skip the error check of the probation",
    )
    .option(
      "--cold",
      "drain and stop Envoy, then start it again, instead of hot restarting; first prints how many connections this closes",
    )
    .option("--dry-run", "run the preflight and print which connections would be cut, without restarting")
    .addOption(reasonOption())
    .option("--json", "print the result as JSON")
    .addOption(apiSocketOption())
    .addHelpText("after", restartExamples)
    .action(async (options: RestartFlags) => {
      const { restartCommand } = await import("./commands/restart_command.ts");
      setExitCode(
        await restartCommand({
          socket: getApiSocketPath(options),
          force: options.force === true,
          cold: options.cold === true,
          dryRun: options.dryRun === true,
          json: options.json === true,
          all: options.all === true,
          reason: options.reason,
          service: options.service,
          wait: toWaitTarget(options.wait),
        }, terminal),
      );
    });

  const takeover = program.command("takeover").description("make this slot take over from the pod's other slot");
  if (isCommandNeeded("takeover")) {
    (await import("./commands/takeover_command.ts")).defineTakeoverCommand(takeover, terminal, setExitCode);
  }

  const terminate = program.command("terminate").description("terminate a draining epoch and close its connections");
  if (isCommandNeeded("terminate")) {
    (await import("./commands/terminate_command.ts")).defineTerminateCommand(terminate, terminal, setExitCode);
  }

  const reload = program.command("reload").description("reload epochd.yaml and hot restart every service");
  if (isCommandNeeded("reload")) {
    (await import("./commands/reload_command.ts")).defineReloadCommand(reload, terminal, setExitCode);
  }

  const rollback = program.command("rollback").description("undo the last change, or restore an entry of the history");
  if (isCommandNeeded("rollback")) {
    (await import("./commands/rollback_command.ts")).defineRollbackCommand(rollback, terminal, setExitCode);
  }

  addBinaryCommands(program, terminal, setExitCode);

  const upgrade = program.command("upgrade").description("replace the running epochd with another epochd binary");
  if (isCommandNeeded("upgrade")) {
    (await import("./commands/upgrade_command.ts")).defineUpgradeCommand(upgrade, terminal, setExitCode);
  }

  const config = program.command("config").description("show, change, compare or validate the configuration");
  if (isCommandNeeded("config")) {
    (await import("./commands/config_commands.ts")).addConfigCommands(config, terminal, setExitCode);
  }

  const version = program.command("version").description(
    "print epochd's version, commit, Deno version and architecture",
  );
  if (isCommandNeeded("version")) {
    (await import("./commands/version_command.ts")).defineVersionCommand(version, terminal, setExitCode);
  }

  const fleet = program.command("fleet").description(
    "show the nodes of a fleet, or pause, resume or abort its rollout",
  );
  if (isCommandNeeded("fleet")) {
    (await import("./fleet/fleet_command.ts")).addFleetCommands(fleet, terminal, setExitCode);
  }
  const checkPods = program.command("check-pods").description("check that Kubernetes pods serve a bootstrap");
  if (isCommandNeeded("check-pods")) {
    (await import("./pods/check_pods_command.ts")).defineCheckPodsCommand(checkPods, terminal, setExitCode);
  }

  const key = program.command("key").description("create, list or revoke keys for the TCP API");
  if (isCommandNeeded("key")) (await import("./commands/key_command.ts")).addKeyCommands(key, terminal, setExitCode);

  await addReadOnlyCommands(program, isCommandNeeded, terminal, setExitCode);
}

interface RestartFlags {
  readonly wait?: boolean | WaitFlagValue;
  readonly service?: string;
  readonly all?: true;
  readonly reason?: string;
  readonly force?: true;
  readonly cold?: true;
  readonly dryRun?: true;
  readonly json?: true;
  readonly apiSocket?: string;
}

const statusExamples = `
Examples:
  epochd status
  epochd status --watch
  epochd status --json --api-socket /run/epochd/api.sock
  epochd status --check           print OK, WARNING or CRITICAL for Nagios-compatible monitoring

Exit codes: 0 success, 1 no supervisor, 2 usage error.
With --check: 0 all services are ready, 1 ready with a warning (such as a refused change), 2 a service is not ready or
no supervisor is running.`;

const restartExamples = `
Examples:
  epochd restart                  hot restart, and wait until the new epoch is serving
  epochd restart --dry-run        check that it would work
  epochd restart --wait=drained   wait until the old epoch has exited, which can take parent_shutdown_time
  epochd restart --wait=probation wait until the new epoch's probation is over
  epochd restart --service edge --json
  epochd restart --all            restart every service and wait until all new epochs are serving
  epochd restart --cold --dry-run    print how many connections a cold restart would close

Exit codes: 0 success, 1 refused, a probation that did not pass or no supervisor, 2 usage error.`;
