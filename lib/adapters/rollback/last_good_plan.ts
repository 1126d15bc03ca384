/**
 * Records the last good bootstrap and binary in the journal, with the files whose content was rolled back, and chooses
 * what the next supervisor starts with.
 *
 * @module
 */

import { basename } from "node:path";
import { readAndHashFile } from "../../base/content.ts";
import { TaskQueue } from "../../base/task_queue.ts";
import type { RolledBackFiles } from "../../core/model/probation.ts";
import { chooseFirstBootstrap, type FirstStart } from "../../core/probation/first_start.ts";
import type { LastGood, LastGoodStore } from "../../runtime/service/ports.ts";
import type { SnapshotResult } from "../bootstrap/snapshots.ts";
import type { LastGoodBinary } from "./last_good_binary.ts";
import type { BinaryRecord, JournalStore, LastGoodRecord } from "../../runtime/journal/journal.ts";
import { digestOfSnapshot } from "../../core/model/epoch.ts";

const EMPTY_RECORD: LastGoodRecord = { rolledBack: {}, starts: 0 };

/** What decides which bootstrap and binary a supervisor starts with. */
export interface StartupOptions {
  readonly bootstrapPath: string;
  readonly envoyPath: string;
  /** Set if changes need a gate's approval. The first epoch then runs the last good bootstrap in any case. */
  readonly gate?: {
    /** Takes a snapshot of the last bootstrap that was rolled out to the whole fleet, if one is configured. */
    readonly snapshotFleetBootstrap?: () => Promise<SnapshotResult>;
    /** A container of a pod with two slots continues with the other container's bootstrap. */
    readonly hasSlots: boolean;
  };
  /** Whether this start counts as an attempt to run the chosen bootstrap and binary. */
  readonly isCounted: boolean;
}

/** What a supervisor starts with. */
export interface Startup {
  /** Only the files that still have their rolled-back content. */
  readonly rolledBack: RolledBackFiles;
  /** Absent if there is no reason not to start the configured bootstrap. */
  readonly first?: FirstStart;
  /** The snapshot of the last good bootstrap, if the first epoch runs a file with other content. */
  readonly differentLastGood?: string;
  /** Why the fleet's bootstrap could not be copied to the state directory. */
  readonly problem?: string;
  /** Why the first epoch runs a binary that was rolled back. */
  readonly binaryProblem?: string;
}

/** Reads and writes the `lastGood` record of a journal. */
export class LastGoodPlan implements LastGoodStore {
  readonly #queue = new TaskQueue();
  /** The snapshot that was chosen at startup, until the first epoch is LIVE. */
  #chosen: string | undefined;
  #startsBefore = 0;

  /** This container's rolled-back binary, with the digests of this process. */
  #rolledBackBinary: RolledBackFiles["binary"];

  /** @param slot The name of this container in a pod with two slots. */
  constructor(
    private readonly journal: JournalStore,
    private readonly binary: LastGoodBinary,
    private readonly slot = "default",
  ) {}

  /** Chooses the bootstrap and binary for the first epoch. */
  async loadAtStartup(options: StartupOptions): Promise<Startup> {
    const { lastGood: record = EMPTY_RECORD } = await this.journal.read();
    const startup = await this.#chooseBootstrap(record, options);
    const binaryProblem = await this.#restoreRolledBackBinary(record.binaries?.[this.slot], options);
    return { ...startup, rolledBack: this.#addRolledBackBinary(startup.rolledBack), binaryProblem };
  }

  /** Returns why the last good binary cannot replace a file that still has its rolled-back content. */
  async #restoreRolledBackBinary(
    record: BinaryRecord | undefined,
    { envoyPath, isCounted }: StartupOptions,
  ): Promise<string | undefined> {
    const digest = record && await this.binary.getDigestIfUnchanged(record.rolledBack.digest, envoyPath);
    if (record === undefined || digest === undefined) return undefined;
    const { rolledBack, lastGood: { digest: sha256, path }, starts } = record;
    if (isCounted) await this.#update({}, () => ({ ...record, starts: starts + 1 }));
    if (chooseFirstBootstrap({ own: sha256, starts }).from !== "own") return `the binary ${sha256} has failed to start`;
    const lastGood = await this.binary.find(sha256, path);
    if (lastGood === undefined) return `there is no usable copy of the binary ${sha256}`;
    this.#rolledBackBinary = { ...rolledBack, path: envoyPath, digest, lastGood };
    return undefined;
  }

  async #chooseBootstrap(record: LastGoodRecord, { bootstrapPath, gate, isCounted }: StartupOptions): Promise<Startup> {
    const { snapshot: own, starts, rolledBack: { bootstrap } } = record;
    const isRolledBack = bootstrap !== undefined && await hasDigest(bootstrapPath, bootstrap.digest);
    const rolledBack = isRolledBack ? { bootstrap } : {};
    const needsApproved = gate !== undefined && !(gate.hasSlots && own !== undefined);
    if (!isRolledBack && !needsApproved) {
      const isGood = own === undefined || await hasDigest(bootstrapPath, digestOfSnapshot(own));
      return { rolledBack, differentLastGood: isGood ? undefined : own };
    }
    const taken = needsApproved ? await gate.snapshotFleetBootstrap?.() : undefined;
    const fleet = taken?.kind === "taken" ? basename(taken.path) : undefined;
    const first = chooseFirstBootstrap({ own, fleet, starts });
    [this.#chosen, this.#startsBefore] = [first.snapshot, starts];
    if (isCounted && (own ?? fleet) !== undefined) await this.#update({ starts: starts + 1 });
    return { rolledBack, first, problem: taken?.kind === "failed" ? taken.problem : undefined };
  }

  /** Resets the counts of start attempts for the last good files that the first epoch runs. */
  async onEpochLive(snapshot: string): Promise<void> {
    const isChosen = this.#chosen === snapshot;
    this.#chosen = undefined;
    if (isChosen) await this.#update({ snapshot, starts: 0 });
    if (this.#rolledBackBinary !== undefined) await this.#update({}, (record) => record && { ...record, starts: 0 });
  }

  /** Does not count this start as a failure of the files, because it had another cause, such as a busy port. */
  async onTransientFailure(): Promise<void> {
    if (this.#chosen !== undefined) await this.#update({ starts: this.#startsBefore });
    if (this.#rolledBackBinary === undefined) return;
    await this.#update({}, (record) => record && { ...record, starts: Math.max(0, record.starts - 1) });
  }

  async save({ snapshot, binary: lastGood, rolledBack: { bootstrap, binary } }: LastGood): Promise<void> {
    this.#rolledBackBinary = binary && { ...binary, lastGood };
    const saveRecord = async () => {
      const record = binary && {
        rolledBack: { path: binary.path, refusal: binary.refusal, digest: await this.binary.getSha256(binary.digest) },
        lastGood: { path: lastGood.path, digest: await this.binary.getSha256(lastGood.digest) },
        starts: 0,
      };
      await this.#update({ snapshot, rolledBack: { bootstrap }, starts: 0 }, () => record);
    };
    await Promise.all([this.#queue.run(saveRecord), this.binary.saveCopy(binary && lastGood)]);
  }

  /** Waits for all writes. Resolves to the reason why the next supervisor would run a rolled-back binary, if any. */
  async flush(): Promise<string | undefined> {
    await this.#queue.flush();
    await this.journal.update((same) => same);
    return await this.binary.flush();
  }

  #addRolledBackBinary(files: RolledBackFiles): RolledBackFiles {
    return this.#rolledBackBinary === undefined ? files : { ...files, binary: this.#rolledBackBinary };
  }

  #update(patch: Partial<LastGoodRecord>, updateBinary = (record?: BinaryRecord) => record): Promise<void> {
    return this.journal.update(({ lastGood: record = EMPTY_RECORD, ...journal }) => {
      const binaries = { ...record.binaries, [this.slot]: updateBinary(record.binaries?.[this.slot]) };
      return { ...journal, lastGood: { ...record, ...patch, binaries } };
    });
  }
}

async function hasDigest(path: string, digest: string): Promise<boolean> {
  const content = await readAndHashFile(path);
  return content.kind === "read" && content.digest === digest;
}
