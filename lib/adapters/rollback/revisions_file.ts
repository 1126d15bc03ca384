import { join } from "node:path";
import * as z from "zod";
import { readText } from "../../base/content.ts";
import { describeError } from "../../base/errors.ts";
import { replaceFile } from "../../base/sync_directory.ts";
import type { RevisionStore } from "../../runtime/rollback/ports.ts";
import { KEPT_REVISIONS, type Revision } from "../../runtime/rollback/revision.ts";
import { FileLock } from "../files/flock.ts";

const MAX_FILE_BYTES = 33_554_432;
const LOCK_TIMEOUT_MS = 2_000;

function buildRevisionSchema() {
  const fields = z.record(z.string(), z.unknown());
  const binary = z.object({ sha256: z.string(), path: z.string(), version: z.string().optional() });
  return z.object({
    id: z.int().positive(),
    // The range of a Date.
    wallMs: z.number().min(0).max(8.64e15),
    source: z.string(),
    who: z.string(),
    why: z.string(),
    reason: z.string().optional(),
    rolledBack: z.array(z.string()).optional(),
    document: fields,
    written: z.object({
      services: z.record(z.string(), fields),
      api: fields,
      metrics: fields,
      upgrade: fields,
      log: fields,
    }),
    services: z.record(z.string(), z.object({ snapshot: z.string(), binary, slot: z.enum(["a", "b"]).optional() })),
  });
}

/** Stores the revisions in `revisions.json`. Reads the file every time, because other supervisors write it too. */
export class RevisionsFile implements RevisionStore {
  readonly #path: string;
  readonly #lock: FileLock;
  /** The revisions whose write has failed. */
  #unsaved: readonly Revision[] | undefined;

  constructor(stateDir: string) {
    this.#path = join(stateDir, "revisions.json");
    this.#lock = new FileLock(join(stateDir, "revisions.lock"));
  }

  /** Skips damaged entries. A missing or corrupt file has no revisions. */
  async read(): Promise<readonly Revision[]> {
    if (this.#unsaved !== undefined) return this.#unsaved;
    try {
      const entries: unknown[] = JSON.parse(await readText(this.#path, MAX_FILE_BYTES));
      const schema = buildRevisionSchema();
      const isRevision = (entry: unknown): entry is Revision => schema.safeParse(entry, { jitless: true }).success;
      return entries.slice(0, KEPT_REVISIONS).filter(isRevision);
    } catch {
      return [];
    }
  }

  /** Calls must not overlap. */
  async update(change: (revisions: readonly Revision[]) => readonly Revision[]): Promise<string | undefined> {
    // If the lock's holder hangs, write anyway: at worst its update is lost.
    await this.#lock.acquire(LOCK_TIMEOUT_MS).catch(() => false);
    try {
      const before = await this.read();
      const revisions = change(before);
      if (revisions === before) return undefined;
      this.#unsaved = revisions;
      await replaceFile(this.#path, `${JSON.stringify(revisions)}\n`);
      return this.#unsaved = undefined;
    } catch (error) {
      return `write ${this.#path}: ${describeError(error)}`;
    } finally {
      this.#lock.release();
    }
  }
}
