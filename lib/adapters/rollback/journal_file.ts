import { join } from "node:path";
import { readText } from "../../base/content.ts";
import { describeError } from "../../base/errors.ts";
import { replaceFile } from "../../base/sync_directory.ts";
import { TaskQueue } from "../../base/task_queue.ts";
import type { Journal, JournalStore } from "../../runtime/journal/journal.ts";
import { FileLock } from "../files/flock.ts";
import { randomBytes } from "node:crypto";
import * as z from "zod/mini";

const MAX_FILE_BYTES = 33_554_432;
const LOCK_TIMEOUT_MS = 2_000;
const RETRY_MS = 5_000;
/** The reserve has room for a copy of the journal and this much more, rounded up to a multiple of it. */
const RESERVE_STEP_BYTES = 32_768;

/** Checks the fields that a start, a rollback or the history depends on. */
function isJournal(value: unknown): value is Journal {
  const [text, count, fields] = [z.string(), z.int(), z.record(z.string(), z.unknown())];
  const refusal = z.object({ name: text, detail: text });
  const override: z.ZodMiniType = z.lazy(() =>
    z.union([
      z.object({ kind: z.literal("rollback"), accepted: text, use: text, refusal }),
      z.object({ kind: z.literal("push"), accepted: text, use: text, previous: z.optional(override) }),
    ])
  );
  const input = z.optional(
    z.object({ lastGood: z.optional(text), path: z.optional(text), override: z.optional(override) }),
  );
  const flags = text.check(z.refine(isEncodedFlags));
  const flagsInput = z.object({
    lastGood: z.optional(flags),
    override: z.optional(z.object({ kind: z.literal("rollback"), accepted: flags, use: flags, refusal })),
  });
  const entry = (kind: string, shape: z.core.$ZodShape) =>
    z.object({ kind: z.literal(kind), id: count, at: z.iso.datetime(), ...shape });
  return z.object({
    entries: z.array(z.discriminatedUnion("kind", [
      entry("handoff", { service: text, source: text, outcome: text }),
      entry("crash", { service: text, exit: fields }),
      entry("refusal", { source: text, who: text, refusal }),
      entry("unknown", { problem: text }),
      entry("revision", {
        source: text,
        who: text,
        why: text,
        rolledBack: z.optional(z.array(text)),
        written: z.object({
          services: z.record(text, fields),
          api: fields,
          metrics: fields,
          upgrade: fields,
          log: fields,
        }),
        services: z.record(text, z.object({ bootstrap: text, flags, binary: z.object({ sha256: text, path: text }) })),
      }),
    ])),
    plans: z.optional(z.object({
      bootstrap: input,
      slots: z.optional(
        z.record(
          text,
          z.object({ binary: input, flags: z.optional(flagsInput), servedFrom: z.optional(z.record(text, text)) }),
        ),
      ),
      starts: z.optional(count),
    })),
  }).safeParse(value).success;
}

function isEncodedFlags(text: string): boolean {
  const flags = z.object({ envoyArgs: z.array(z.string()), drainTimeMs: z.number(), parentShutdownTimeMs: z.number() });
  try {
    return flags.safeParse(JSON.parse(text)).success;
  } catch {
    return false;
  }
}

/**
 * Stores the journal in `journal.v2.json`, and replaces that atomically under `journal.lock`. It reads the file every time,
 * because other supervisors write it too. Use one instance for each directory, or they wait for each other's lock.
 *
 * A rollback must be recorded on a full disk too. `journal.reserve` occupies the space for that, and then becomes the
 * journal. Freeing the space instead would give it to whatever has filled the disk.
 */
export class JournalFile implements JournalStore {
  readonly #path: string;
  readonly #reservePath: string;
  readonly #lock: FileLock;
  readonly #queue = new TaskQueue();
  /** The newest journal that this process has read or made. `text` is absent while it could not be written. */
  #known: { readonly journal: Journal; readonly text?: string } | undefined;
  #reportedProblem: string | undefined;
  #retryTimer: number | undefined;
  /** True while a change is unsaved that decides what the next supervisor starts. */
  #mayUseReserve = false;

  /** @param onProblem Called when the file cannot be read or written, but not again for the same problem. */
  constructor(stateDir: string, private readonly onProblem: (problem: string) => void = () => {}) {
    this.#path = join(stateDir, "journal.v2.json");
    this.#reservePath = join(stateDir, "journal.reserve");
    this.#lock = new FileLock(join(stateDir, "journal.lock"));
  }

  read(): Promise<Journal> {
    return this.#queue.run(() => this.#read());
  }

  update(change: (journal: Journal) => Journal): Promise<void> {
    return this.#queue.run(async () => {
      // If the lock's holder hangs, write anyway: at worst its update is lost.
      await this.#lock.acquire(LOCK_TIMEOUT_MS).catch(() => false);
      try {
        const before = await this.#read();
        const journal = change(before);
        this.#mayUseReserve ||= JSON.stringify(before.plans) !== JSON.stringify(journal.plans);
        await this.#write(journal);
      } finally {
        this.#lock.release();
      }
    });
  }

  async #write(journal: Journal): Promise<void> {
    const text = `${JSON.stringify(journal)}\n`;
    if (text === this.#known?.text) return;
    clearTimeout(this.#retryTimer);
    try {
      await replaceFile(this.#path, text).catch((error) =>
        this.#mayUseReserve ? this.#writeIntoReserve(text).catch(() => Promise.reject(error)) : Promise.reject(error)
      );
      this.#known = { journal, text };
      [this.#reportedProblem, this.#mayUseReserve] = [undefined, false];
    } catch (error) {
      this.#known = { journal };
      this.#report(`write ${this.#path}: ${describeError(error)}`);
      Deno.unrefTimer(this.#retryTimer = Number(setTimeout(() => this.update((same) => same), RETRY_MS)));
    }
    // On a full disk this takes what is left, which is at least the space of the replaced journal.
    await this.#fillReserve(text.length).catch(() => {});
  }

  /** Overwrites the reserve in place, which needs no new blocks. */
  async #writeIntoReserve(text: string): Promise<void> {
    if (!(await Deno.lstat(this.#reservePath)).isFile) throw new Error("is not a regular file");
    using file = await Deno.open(this.#reservePath, { write: true });
    const bytes = new TextEncoder().encode(text);
    for (let done = 0; done < bytes.length;) done += await file.write(bytes.subarray(done));
    await file.truncate(bytes.length);
    await file.sync();
    await Deno.rename(this.#reservePath, this.#path);
  }

  async #fillReserve(journalBytes: number): Promise<void> {
    const { size, isFile } = await Deno.lstat(this.#reservePath).catch(() => ({ size: 0, isFile: true }));
    const missing = (Math.ceil(journalBytes / RESERVE_STEP_BYTES) + 1) * RESERVE_STEP_BYTES - size;
    // Zeros would take no space on a file system that compresses.
    if (isFile && missing > 0) {
      await Deno.writeFile(this.#reservePath, randomBytes(missing), { append: true, mode: 0o600 });
    }
  }

  async #read(): Promise<Journal> {
    if (this.#known !== undefined && this.#known.text === undefined) return this.#known.journal;
    try {
      const text = await readText(this.#path, MAX_FILE_BYTES);
      if (text !== "" && text === this.#known?.text) return this.#known.journal;
      const journal: unknown = JSON.parse(text);
      if (!isJournal(journal)) throw new SyntaxError();
      return (this.#known = { journal, text }).journal;
    } catch (error) {
      const known = this.#known?.journal;
      // The file no longer has this text, so the next update must not be skipped.
      if (known !== undefined) this.#known = { journal: known, text: "" };
      if (error instanceof Deno.errors.NotFound) return known ?? { entries: [] };
      const problem = `read ${this.#path}: ${error instanceof SyntaxError ? "it is corrupt" : describeError(error)}`;
      this.#report(problem);
      return known ?? { entries: [{ kind: "unknown", id: 1, at: new Date().toISOString(), problem }] };
    }
  }

  #report(problem: string): void {
    if (problem !== this.#reportedProblem) this.onProblem(this.#reportedProblem = problem);
  }
}
