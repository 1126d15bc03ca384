/**
 * Records handoffs and crashes in the journal, and derives the rows of `epochd history` from it.
 *
 * @module
 */

import { isCleanExit } from "../../core/model/epoch.ts";
import type { HandoffRecord } from "../../observe/handoff_history/handoff_tracker.ts";
import type { RecordedFact } from "../../observe/record.ts";
import type { Revision } from "../rollback/revision.ts";
import { type Entry, type Journal, type JournalStore, listRevisions, putEntries } from "./journal.ts";

/** The kinds of rows that a user can select. */
export const HISTORY_KINDS = ["all", "handoff", "revision", "crash", "refusal"] as const;

/** A revision without its content, which can hold secrets. */
export interface PastRevision extends Pick<Revision, "kind" | "id" | "at" | "source" | "who" | "why" | "reason"> {
  readonly state: "running" | "replaced" | "rolled_back";
}

export type PastHandoff = Extract<Entry, { kind: "handoff" }> & { readonly isRolledBack?: true };

/** One row of the history. */
export type HistoryRow = Exclude<Entry, { kind: "revision" | "handoff" }> | PastRevision | PastHandoff;

/** Adds a handoff that has begun, or updates it. */
export function recordHandoff(store: JournalStore, handoff: HandoffRecord): Promise<void> {
  return store.update((journal) => {
    const id = journal.entries.find((entry) => isSameHandoff(entry, handoff))?.id;
    return putEntries(journal, { kind: "handoff", id, ...handoff });
  });
}

/** Adds the crash of a serving or draining Envoy, if that is what the fact reports. */
export function recordCrash(store: JournalStore, { service, wallMs, fact }: RecordedFact): void {
  const isDraining = fact.kind === "epoch_exited" && fact.role === "predecessor" && !isCleanExit(fact.exit);
  if (!isDraining && fact.kind !== "serving_epoch_died") return;
  const crash = {
    kind: "crash",
    at: new Date(wallMs).toISOString(),
    service,
    epoch: fact.epoch,
    exit: fact.exit,
  } as const;
  void store.update((journal) => putEntries(journal, { ...crash, action: "answer" in fact ? fact.answer : undefined }));
}

/**
 * Returns the rows of one kind, newest first. A gap in the journal is shown with every kind.
 *
 * @param open This supervisor's handoffs in progress. The supervisor of any other unfinished one may have died.
 */
export function listHistory(
  journal: Journal,
  kind: string,
  open: readonly HandoffRecord[] = [],
): readonly HistoryRow[] {
  const [running] = listRevisions(journal);
  const entries = journal.entries.map((entry): Entry =>
    entry.kind === "handoff" && entry.outcome === "in_progress"
      ? { ...entry, ...open.find((one) => isSameHandoff(entry, one)) ?? { outcome: "unknown" } }
      : entry
  );
  const undone = findUndoneHandoffs(entries);
  return entries.filter((entry) => kind === "all" || entry.kind === kind || entry.kind === "unknown")
    .map((entry): HistoryRow => {
      if (entry.kind === "handoff" && undone.has(entry)) return { ...entry, isRolledBack: true };
      if (entry.kind !== "revision") return entry;
      const { id, at, source, who, why, reason, rolledBack } = entry;
      const state = rolledBack !== undefined ? "rolled_back" : entry === running ? "running" : "replaced";
      return { kind: "revision", id, at, state, source, who, why, reason };
    });
}

/** Returns the handoffs that a rollback has undone: the one before it, and older ones back to the restored files. */
function findUndoneHandoffs(newestFirst: readonly Entry[]): ReadonlySet<Entry> {
  const undone = new Set<Entry>();
  const identify = ({ bootstrapDigest, binaryDigest }: HandoffRecord) => `${bootstrapDigest} ${binaryDigest}`;
  const commits = newestFirst.filter((one): one is PastHandoff => one.kind === "handoff" && one.liveMs !== undefined);
  for (const entry of newestFirst) {
    if (entry.kind !== "crash" && entry.kind !== "handoff") continue;
    const isRollback = entry.kind === "crash"
      ? entry.action === "rollback"
      : commits.includes(entry) && (entry.source === "rollback" || entry.source === "probation");
    if (!isRollback) continue;
    const older = commits.filter(({ id, service }) => id < entry.id && service === entry.service);
    const restored = entry.kind === "crash" ? 1 : older.findIndex((one) => identify(one) === identify(entry));
    // The files of the first start are in no handoff, so only the newest change is certain to be undone.
    const count = restored < 0 ? older.findLastIndex((one) => identify(one) === identify(older[0]!)) + 1 : restored;
    for (const one of older.slice(0, Math.max(1, count))) undone.add(one);
  }
  return undone;
}

function isSameHandoff(entry: Entry, { at, service, handoff }: HandoffRecord): boolean {
  return entry.kind === "handoff" && entry.at === at && entry.service === service && entry.handoff === handoff;
}
