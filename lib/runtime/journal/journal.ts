/**
 * The journal: everything that a state directory records about what has happened, and that the next supervisor needs.
 *
 * @module
 */

import type { Sections } from "../../config/load.ts";
import type { Exit } from "../../core/model/epoch.ts";
import type { BinaryReference, RolledBackFile, RolledBackFiles } from "../../core/model/probation.ts";
import type { HandoffRecord } from "../../observe/handoff_history/handoff_tracker.ts";
import type { Revision } from "../rollback/revision.ts";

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

/** A rolled-back binary, and the one that runs instead. The digests are SHA-256 hashes. */
export interface BinaryRecord {
  readonly rolledBack: RolledBackFile;
  readonly lastGood: BinaryReference;
  /** How many supervisors have started since an epoch with the last good binary was LIVE. */
  readonly starts: number;
}

/** The last good plan of the directory's service, and the files whose content it replaces. */
export interface LastGoodRecord {
  /** The file name of the bootstrap's snapshot. */
  readonly snapshot?: string;
  readonly rolledBack: Pick<RolledBackFiles, "bootstrap">;
  /** How many supervisors have started since an epoch with that snapshot was LIVE. */
  readonly starts: number;
  /** By slot, because each container of a pod has its own binary. */
  readonly binaries?: Readonly<Record<string, BinaryRecord | undefined>>;
}

/** Who wrote one content of epochd.yaml, or what runs instead of it. */
export interface FileRecord {
  /** The SHA-256 of that content. The record means nothing once the file has another. */
  readonly digest: string;
  readonly isWrittenByEpochd?: true;
  /** The document that replaces the content, if that was rolled back. */
  readonly replacement?: Sections;
}

/** The two records are no entries, because they must last however many entries follow. */
export interface Journal {
  /** Newest first. */
  readonly entries: readonly Entry[];
  readonly lastGood?: LastGoodRecord;
  readonly configFile?: FileRecord;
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
