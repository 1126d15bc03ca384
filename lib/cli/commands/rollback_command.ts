import { type Command, InvalidArgumentError } from "commander";
import type { RollbackResponse } from "../../api/client/client.ts";
import { sanitiseLine } from "../../observe/format.ts";
import { formatDifference, type ServiceDifference } from "../../runtime/rollback/revision.ts";
import { TARGET_EXPECTED, TARGET_PATTERN } from "../../runtime/rollback/target.ts";
import { addConfigChangeOptions, type ChangeFlags, toChangeRequest } from "../change_options.ts";
import { exitCode } from "../exit_code.ts";
import { apiSocketOption, createClientWithAuditReason } from "../options.ts";
import { formatChangeLines } from "../output/change_text.ts";
import { reportFailure } from "../output/failure.ts";
import { createPainter, type Paint, type Terminal } from "../output/terminal.ts";

interface RollbackFlags extends ChangeFlags {
  readonly to?: string;
  readonly service?: string;
  readonly cold?: true;
}

/** Defines the flags and the action of `epochd rollback`. */
export function defineRollbackCommand(command: Command, terminal: Terminal, setExitCode: (code: number) => void): void {
  command.option("--to <ID>", `what to restore: ${TARGET_EXPECTED} (default: undo the last change)`, parseTarget)
    .option("--service <NAME>", "roll back only this service")
    .option("--cold", "drain and restart instead of hot restarting, which closes all connections");
  addConfigChangeOptions(command, false).addOption(apiSocketOption()).addHelpText("after", examples)
    .action(async (flags: RollbackFlags) => {
      const { to, service, cold = false, json = false } = flags;
      const params = { ...toChangeRequest(flags), to, service, cold };
      const response = await createClientWithAuditReason(flags).rollBack(params);
      if (response.kind !== "ok") return setExitCode(reportFailure(response, terminal, json));
      const paint = createPainter(terminal.colour);
      terminal.out(`${json ? JSON.stringify(response.value) : formatRollback(response.value, flags, paint)}\n`);
      setExitCode(exitCode.ok);
    });
}

function parseTarget(value: string): string {
  if (new RegExp(TARGET_PATTERN).test(value)) return value;
  throw new InvalidArgumentError(`Expected ${TARGET_EXPECTED}.`);
}

function formatRollback(result: RollbackResponse, { to, wait, cold }: RollbackFlags, paint: Paint): string {
  const { dryRun, verdict, revision, differences, cancelled } = result;
  const target = revision === undefined ? `binary ${to}` : `revision ${revision}`;
  if (verdict === "unchanged") return `${paint("green", "nothing to do")}: ${target} is already running`;
  const isDone = wait !== false || verdict === "dynamic";
  const head = dryRun
    ? `${paint("yellow", "would roll back")} to ${target}, nothing was changed`
    : `${paint("green", isDone ? "rolled back" : "rolling back")} to ${target}`;
  const entries = Object.entries(differences);
  return [
    head,
    ...entries.flatMap(([service, difference]) =>
      formatDifference(difference, "->").map((text) => sanitiseLine(`  ${service}: ${text}`))
    ),
    ...formatChangeLines(result, cold),
    ...cancelled.map((service) => `  ${service} keeps its epoch: the change had not served yet`),
    ...entries.flatMap(([service, { bootstrap }]) => formatDiff(service, bootstrap, paint)),
  ].join("\n");
}

function formatDiff(service: string, bootstrap: ServiceDifference["bootstrap"], paint: Paint): readonly string[] {
  if (bootstrap?.whyNoDiff !== undefined) return [`  no diff of the bootstrap of ${service}: ${bootstrap.whyNoDiff}`];
  if (bootstrap?.diff === undefined) return [];
  const lines = bootstrap.diff.trimEnd().split("\n").map(sanitiseLine).map((line) =>
    line.startsWith("+") ? paint("green", line) : line.startsWith("-") ? paint("red", line) : line
  );
  return ["", `bootstrap of ${service}:`, ...lines];
}

const examples = `
Examples:
  epochd rollback --dry-run           print what the last change was, with a diff of the bootstrap
  epochd rollback                     undo it; a second rollback undoes the change before it
  epochd rollback --to 12             restore the entry with ID 12 in \`epochd history\`
  epochd rollback --to 3f9c0a1b2c3d   switch to a binary listed by \`epochd binaries\`

It restores the bootstrap, the binary and Envoy's flags, and writes no file. What was rolled back is applied again when
it changes, or when you run \`epochd restart --force\`.
Exit codes: 0 success, 1 refused or no supervisor, 2 usage error.`;
