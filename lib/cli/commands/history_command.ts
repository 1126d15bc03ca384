/**
 * `epochd history`: lists the entries of the journal, from a running supervisor or a state directory.
 *
 * @module
 */

import { describeError } from "../../base/errors.ts";
import { createApiClient, type History } from "../../api/client/client.ts";
import { formatCount, formatDuration, sanitiseLine } from "../../observe/format.ts";
import { exitCode } from "../exit_code.ts";
import { reportFailure } from "../output/failure.ts";
import { formatTable } from "../output/table.ts";
import type { Terminal } from "../output/terminal.ts";
import { type HistoryRow, listHistory, type PastHandoff } from "../../runtime/journal/history.ts";
import { JournalFile } from "../../adapters/rollback/journal_file.ts";
import { formatExit } from "../../core/model/epoch.ts";

export interface HistoryOptions {
  readonly socket: string;
  readonly json: boolean;
  readonly kind: string;
  readonly service?: string;
  readonly last: number;
  /** Omit entries before this time, in Unix milliseconds. */
  readonly sinceMs?: number;
  /** Read the history from this directory instead of querying a supervisor. */
  readonly stateDir?: string;
}

/** Runs `epochd history` and resolves to the exit code. */
export async function historyCommand(options: HistoryOptions, terminal: Terminal): Promise<number> {
  const found = await readHistory(options, terminal);
  if (typeof found === "number") return found;
  const { service, last, sinceMs = 0 } = options;
  const past = found.entries.filter((row) => !("service" in row) || row.service === (service ?? row.service))
    .filter(({ at }) => Date.parse(at) >= sinceMs).slice(0, last);
  if (options.json) terminal.out(`${JSON.stringify(past)}\n`);
  else if (past.length === 0) terminal.out("no history yet\n");
  else for (const row of formatTable([TABLE_HEADER, ...past.map(toTableRow)])) terminal.out(`${row}\n`);
  return exitCode.ok;
}

async function readHistory(options: HistoryOptions, terminal: Terminal): Promise<History | number> {
  const { stateDir } = options;
  if (stateDir === undefined) {
    const response = await createApiClient(options.socket).history(options.kind);
    return response.kind === "ok" ? response.value : reportFailure(response, terminal, options.json);
  }
  try {
    if (!Deno.statSync(stateDir).isDirectory) throw new Error("is not a directory");
  } catch (error) {
    const why = error instanceof Deno.errors.NotFound ? "does not exist" : describeError(error);
    terminal.err(`error: read state directory ${stateDir}: ${why}\n`);
    return exitCode.refused;
  }
  return { entries: listHistory(await new JournalFile(stateDir).read(), options.kind) };
}

const TABLE_HEADER = ["ID", "TIME (UTC)", "WHAT", "OUTCOME", "BY", "WHO", "DETAILS"];

function toTableRow(row: HistoryRow): readonly string[] {
  const id = `${row.id}${row.kind === "revision" && row.state === "running" ? " *" : ""}`;
  return [id, row.at.slice(0, 19).replace("T", " "), ...describeRow(row).map((text) => sanitiseLine(text))];
}

/** Returns the columns from WHAT on. */
function describeRow(row: HistoryRow): readonly string[] {
  switch (row.kind) {
    case "revision":
      return ["revision", row.state.replace("_", " "), row.source, row.who, appendReason(row.why, row.reason)];
    case "refusal": {
      const { source, who, refusal, reason } = row;
      const what = source === "rollback" ? "rollback" : "configuration";
      return [what, "refused", source, who, appendReason(`${refusal.name}: ${refusal.detail}`, reason)];
    }
    case "handoff": {
      const { service, from, to, slot, outcome, source, peer, who = "", reason } = row;
      const what = `${service} ${from} -> ${to}${slot === undefined ? "" : ` (slot ${slot})`}`;
      return [
        what,
        row.isRolledBack ? "rolled back" : outcome.replace("_", " "),
        source,
        peer ?? who,
        appendReason(formatHandoffDetails(row), reason),
      ];
    }
    case "crash": {
      const then = row.action === undefined ? "while draining" : `then ${row.action.replaceAll("_", " ")}`;
      return [`${row.service} ${row.epoch}`, "crashed", "-", "-", `${formatExit(row.exit)}, ${then}`];
    }
    case "unknown":
      return ["earlier history", "unknown", "-", "-", row.problem];
  }
}

function appendReason(text: string, reason: string | undefined): string {
  return reason === undefined ? text : `${text} (reason: ${reason})`;
}

function formatHandoffDetails(entry: PastHandoff): string {
  const { refusal, liveMs, drainMs, fromVersion, envoyVersion } = entry;
  const parts = [
    ...(refusal === undefined ? [] : [`${refusal.name}: ${sanitiseLine(refusal.detail)}`]),
    ...(liveMs === undefined ? [] : [`LIVE after ${formatDuration(liveMs)}`]),
    ...(drainMs === undefined ? [] : [`drained ${formatDuration(drainMs)}`]),
    ...formatConnectionCounts(entry),
    ...formatVersionChange(fromVersion, envoyVersion),
  ];
  return parts.join(", ");
}

/** Describes how many connections a handoff drained, and how many were cut or are left. */
function formatConnectionCounts(
  { connectionsAtDrain: first, connectionsAtEnd: last, cutReason, outcome }: PastHandoff,
): readonly string[] {
  const drained = first === undefined ? [] : [`${formatCount(first, "connection")} drained`];
  if (cutReason !== undefined) return [...drained, `${last ?? "an unknown number"} cut (${cutReason})`];
  if (last === undefined) return drained;
  if (outcome !== "done") return [...drained, `${last} left`];
  // The predecessor has died, or another supervisor has terminated it.
  return [...drained, last === 0 ? "0 cut" : `${last} at the last poll`];
}

function formatVersionChange(from: string | undefined, to: string | undefined): readonly string[] {
  if (to === undefined) return [];
  return [from === undefined || from === to ? `Envoy ${to}` : `Envoy ${from} to ${to}`];
}
