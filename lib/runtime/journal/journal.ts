/**
 * The journal: everything that a state directory records about what has happened, and that the next supervisor needs.
 *
 * @module
 */

import type { Exit } from "../../core/model/epoch.ts";
import type { HandoffRecord } from "../../observe/handoff_history/handoff_tracker.ts";
import type { Revision } from "../rollback/revision.ts";
import type { Override } from "../../core/model/inputs.ts";

/** An entry without its ID. `at` is in ISO 8601. */
export type NewEntry =
  | HandoffRecord & { readonly kind: "handoff" }
  | Omit<Revision, "id">
  /** A serving or draining Envoy died. `action` is what epochd did about a serving one. */
  | {
    readonly kind: "crash";
    readonly at: string;
    readonly service: string;
    readonly epoch: number;
    readonly exit: Exit;
    readonly action?: string;
  }
  /** A change of the configuration, or a rollback, was refused. */
  | {
    readonly kind: "refusal";
    readonly at: string;
    readonly source: string;
    readonly who: string;
    readonly reason?: string;
    readonly refusal: { readonly name: string; readonly detail: string };
  }
  /** The journal could not be read, so nothing is known about the time before. */
  | { readonly kind: "unknown"; readonly at: string; readonly problem: string };

/** IDs increase with time, and are shared by all kinds of entries and by all supervisors of the state directory. */
export type Entry = NewEntry & { readonly id: number };

/** What is saved about one input. A binary is identified by its SHA-256. */
export interface InputRecord {
  readonly lastGood?: string;
  readonly override?: Override;
  /** The path in the settings at the time. */
  readonly path?: string;
}

/** The inputs that each container of a pod has for itself. */
export interface SlotRecord {
  readonly binary?: InputRecord;
  readonly flags?: InputRecord;
  /** By SHA-256: the path outside the store from which a binary has served. Its copy needs no signature. */
  readonly servedFrom?: Readonly<Record<string, string>>;
  /** The SHA-256 behind a digest that was derived from a file's stat. */
  readonly installed?: { readonly digest: string; readonly sha256: string };
}

/** The overrides and the last good plan of the directory's service. */
export interface PlanRecord {
  readonly bootstrap?: InputRecord;
  readonly slots?: Readonly<Record<string, SlotRecord>>;
  /** Under a gate: how many supervisors have started since an approved bootstrap was LIVE. */
  readonly starts?: number;
}

/** `plans` is no entry, because it must last however many entries follow. */
export interface Journal {
  /** Newest first. */
  readonly entries: readonly Entry[];
  readonly plans?: PlanRecord;
}

/** Holds the journal of one state directory. Its methods run in the order of the calls, and report their own errors. */
export interface JournalStore {
  read(): Promise<Journal>;
  /** Replaces the journal with the result of `change`. If that cannot be written, it is kept in memory. */
  update(change: (journal: Journal) => Journal): Promise<void>;
}

/** How many entries of each kind are kept. A flood of one kind does not displace the others. */
const KEPT_ENTRIES = { handoff: 200, revision: 20, crash: 20, refusal: 20, unknown: 1 } as const;

/** Returns the ID of the next entry. */
export function getNextId({ entries }: Journal): number {
  return (entries[0]?.id ?? 0) + 1;
}

/** Returns the revisions, newest first. */
export function listRevisions({ entries }: Journal): readonly Revision[] {
  return entries.filter((entry) => entry.kind === "revision");
}

/** Adds entries, or replaces those with the same ID. An entry without an ID gets the next one. */
export function putEntries(journal: Journal, ...changed: readonly (NewEntry & { readonly id?: number })[]): Journal {
  const byId = new Map(journal.entries.map((entry) => [entry.id, entry]));
  for (const { id = getNextId(journal), ...entry } of changed) byId.set(id, { id, ...entry });
  const counts: Record<Entry["kind"], number> = { ...KEPT_ENTRIES };
  const entries = [...byId.values()].sort((one, other) => other.id - one.id).filter(({ kind }) => counts[kind]-- > 0);
  return { ...journal, entries };
}
