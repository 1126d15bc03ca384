/**
 * Options and output shared by the commands that change the configuration.
 *
 * @module
 */

import { type Command, InvalidArgumentError, Option } from "commander";
import type { ApiResult, ConfigChangeParams, ConfigChangeResponse } from "../api/client/client.ts";
import type { WaitFlagValue } from "../api/routes/outcome.ts";
import { formatConfigChange, hasUnknownProbation } from "./output/change_text.ts";
import { exitCode } from "./exit_code.ts";
import { reportFailure } from "./output/failure.ts";
import type { Terminal } from "./output/terminal.ts";
import { reasonOption } from "./options.ts";

export interface ChangeFlags {
  readonly wait?: boolean | WaitFlagValue;
  readonly dryRun?: true;
  readonly force?: true;
  readonly persist?: boolean;
  readonly reason?: string;
  readonly json?: true;
  readonly apiSocket?: string;
}

/** Adds --wait, --dry-run, --reason, --force, --json and optionally --persist to a command. */
export function addConfigChangeOptions(command: Command, withPersist: boolean): Command {
  addWaitOptions(command).option(
    "--dry-run",
    "run all checks and print what would change, without changing anything",
  );
  if (withPersist) {
    command.option("--persist", "write the change to epochd.yaml (default: the api.persist setting)")
      .option("--no-persist", "do not write the change to epochd.yaml");
  }
  return command.addOption(reasonOption()).option(
    "--force",
    "proceed even if the control plane is unreachable, Envoy rejects an xDS resource, or the new epoch lacks one; also skip the error check of the probation, and let reload apply a file that was rolled back",
  ).option(
    "--json",
    "print the result as JSON",
  );
}

/** Converts a command's flags into the parameters of a configuration change request. */
export function toChangeRequest({ wait, dryRun, force, persist }: ChangeFlags): ConfigChangeParams {
  return {
    wait: toWaitTarget(wait) ?? "accepted",
    dryRun: dryRun === true,
    force: force === true,
    persist,
  };
}

/** Prints the result of a configuration change and returns the exit code. */
export function printConfigChangeResult(
  response: ApiResult<ConfigChangeResponse>,
  json: boolean,
  terminal: Terminal,
): number {
  if (response.kind !== "ok") return reportFailure(response, terminal, json);
  terminal.out(json ? `${JSON.stringify(response.value)}\n` : formatConfigChange(response.value, terminal));
  return hasUnknownProbation(response.value) ? exitCode.refused : exitCode.ok;
}

/** Adds --wait, with `text` as its help, and --no-wait. */
export function addWaitOptions(
  command: Command,
  text =
    "wait until the new epoch is serving (live, the default), the old epoch has exited (drained), or the probation is over (probation)",
): Command {
  return command.addOption(new Option("--wait [UNTIL]", text).argParser(parseWaitTarget))
    .option("--no-wait", "return once the request is accepted; the exit code then says nothing about its result");
}

/** Returns what a command waits for, or undefined with --no-wait. */
export function toWaitTarget(wait: ChangeFlags["wait"] = true): WaitFlagValue | undefined {
  return wait === true ? "live" : wait || undefined;
}

function parseWaitTarget(value: string): WaitFlagValue {
  if (value === "live" || value === "drained" || value === "probation") return value;
  throw new InvalidArgumentError("Expected live, drained or probation.");
}
