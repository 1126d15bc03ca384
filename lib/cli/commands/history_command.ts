/**
 * `epochd history`: lists past handoffs and revisions, from a running supervisor or a state directory.
 *
 * @module
 */

import { describeError } from "../../base/errors.ts";
import { createApiClient, type History, type PastRefusal } from "../../api/client/client.ts";
import { HandoffHistoryFile } from "../../observe/handoff_history/history_file.ts";
import { formatCount, formatDuration, sanitiseLine } from "../../observe/format.ts";
import { exitCode } from "../exit_code.ts";
import { reportFailure } from "../output/failure.ts";
import { formatTable } from "../output/table.ts";
import type { Terminal } from "../output/terminal.ts";
import { RevisionsFile } from "../../adapters/rollback/revisions_file.ts";
import {
  type PastHandoff,
  type PastRevision,
  toPastHandoffs,
  toPastRevisions,
} from "../../runtime/rollback/history_entries.ts";

export const historyKinds = ["all", "handoff", "revision"] as const;

export interface HistoryOptions {
  readonly socket: string;
  readonly json: boolean;
  readonly kind: typeof historyKinds[number];
  readonly service?: string;
  readonly last: number;
  /** Omit entries before this time, in Unix milliseconds. */
  readonly sinceMs?: number;
  /** Read the history from this directory instead of querying a supervisor. */
  readonly stateDir?: string;
}

type HistoryItem = PastHandoff | PastRevision | PastRefusal;

/** Runs `epochd history` and resolves to the exit code. */
export async function historyCommand(options: HistoryOptions, terminal: Terminal): Promise<number> {
  const found = await readHistory(options, terminal);
  if (typeof found === "number") return found;
  const past = filterAndSortHistory(found, options);
  if (options.json) terminal.out(`${JSON.stringify(past)}\n`);
  else if (past.length === 0) terminal.out("no history yet\n");
  else for (const row of formatTable([TABLE_HEADER, ...past.map(toTableRow)])) terminal.out(`${row}\n`);
  return exitCode.ok;
}

async function readHistory(options: HistoryOptions, terminal: Terminal): Promise<History | number> {
  const { stateDir } = options;
  if (stateDir === undefined) {
    const response = await createApiClient(options.socket).history();
    return response.kind === "ok" ? response.value : reportFailure(response, terminal, options.json);
  }
  try {
    if (!Deno.statSync(stateDir).isDirectory) throw new Error("is not a directory");
  } catch (error) {
    const why = error instanceof Deno.errors.NotFound ? "does not exist" : describeError(error);
    terminal.err(`error: read state directory ${stateDir}: ${why}\n`);
    return exitCode.refused;
  }
  const file = new HandoffHistoryFile({ directory: stateDir, onError: () => {} });
  const entries = await file.readNewestEntries(options.last);
  const revisions = await new RevisionsFile(stateDir).read();
  return { handoffs: toPastHandoffs(entries, revisions), revisions: toPastRevisions(revisions), refusals: [] };
}

/** Filters handoffs, revisions and refusals and merges them into one list, newest first. */
function filterAndSortHistory(
  { handoffs, revisions, refusals }: History,
  options: HistoryOptions,
): readonly HistoryItem[] {
  const { kind, service, last, sinceMs = 0 } = options;
  const all: readonly HistoryItem[] = [
    ...(kind === "revision" ? [] : handoffs.filter((entry) => service === undefined || entry.service === service)),
    ...(kind === "handoff" ? [] : [...revisions, ...refusals]),
  ];
  return all.filter((past) => Date.parse(getTimestamp(past)) >= sinceMs).toSorted((a, b) =>
    getTimestamp(b).localeCompare(getTimestamp(a))
  )
    .slice(0, last);
}

function getTimestamp(past: HistoryItem): string {
  return past.kind === "handoff" ? past.beganAt : past.at;
}

const TABLE_HEADER = ["ID", "TIME (UTC)", "WHAT", "OUTCOME", "BY", "WHO", "DETAILS"];

function toTableRow(past: HistoryItem): readonly string[] {
  const time = getTimestamp(past).slice(0, 19).replace("T", " ");
  if (past.kind === "revision") {
    const { id, source, who, why, reason, state } = past;
    return [
      `${id}${state === "running" ? " *" : ""}`,
      time,
      "revision",
      state.replace("_", " "),
      source,
      sanitiseLine(who),
      sanitiseLine(appendReason(why, reason)),
    ];
  }
  if (past.kind === "refusal") {
    const { source, who, refusal } = past;
    return [
      "-",
      time,
      source === "rollback" ? "rollback" : "configuration",
      "refused",
      source,
      sanitiseLine(who),
      sanitiseLine(appendReason(`${refusal.name}: ${refusal.detail}`, past.reason)),
    ];
  }
  const { service, from, to, slot, outcome, source, peer, who = "" } = past;
  return [
    String(past.revision ?? "-"),
    time,
    `${service} ${from} -> ${to}${slot === undefined ? "" : ` (slot ${slot})`}`,
    outcome.replace("_", " "),
    source,
    sanitiseLine(peer ?? who),
    sanitiseLine(appendReason(formatHandoffDetails(past), past.reason)),
  ];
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
