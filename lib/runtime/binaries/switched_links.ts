import type { Refusal } from "../../core/model/refusal.ts";
import type { SupervisorFact } from "../../observe/log/supervisor_fact.ts";
import type { BinaryLinks } from "../service/ports.ts";
import type { BinaryStore, PendingSwitch } from "./binary_store.ts";
import { TaskQueue } from "../../base/task_queue.ts";

/**
 * Manages the binary store's links from a push or rollback until the core decides to keep or revert the new binary.
 * Writes are serialised.
 */
export class SwitchedLinks implements BinaryLinks {
  #trial: PendingSwitch | undefined;
  readonly #queue = new TaskQueue();
  #writes = 0;
  #isReserved = false;
  #revertReason: string | undefined;

  constructor(
    private readonly service: string,
    private readonly store: BinaryStore,
    private readonly log: (fact: SupervisorFact) => void,
  ) {}

  /** The switch that has been neither kept nor reverted yet. */
  get trial(): PendingSwitch | undefined {
    return this.#trial;
  }

  /**
   * The reason, if the links were reverted after `reserve()`. The caller's view of the serving binary is then out of
   * date.
   */
  get revertReason(): string | undefined {
    return this.#revertReason;
  }

  /**
   * Locks the binary store for one push or rollback, across all supervisors that share it. Resolves to an error message
   * on failure.
   */
  async reserve(): Promise<string | undefined> {
    this.#isReserved = true;
    this.#revertReason = undefined;
    await this.#queue.flush();
    return this.#trial === undefined ? await this.store.lock() : undefined;
  }

  release(): void {
    this.#isReserved = false;
    this.#unlockIfIdle();
  }

  /** Points the links at a binary, then calls `requestRestart`. Restores the links if that returns a refusal. */
  switchTo(digest: string | undefined, requestRestart: () => string | Refusal): Promise<string | Refusal> {
    return this.#write(async () => {
      const trial = await this.store.switchTo(digest);
      if ("detail" in trial) return trial;
      const before = this.#trial;
      // Set this first, because the core may keep or revert the switch before `requestRestart` returns.
      this.#trial = trial;
      const request = requestRestart();
      if (typeof request === "string") return request;
      this.#trial = before;
      await this.store.revertSwitch(trial);
      return request;
    });
  }

  commit(running: readonly string[]): Promise<void> {
    const trial = this.#trial;
    return this.#writeAndLogError(async () => {
      // A later push has already moved the links.
      if (trial === undefined || trial !== this.#trial) return undefined;
      this.#trial = undefined;
      const problem = await this.store.commitSwitch();
      if (problem === undefined) {
        this.log({ kind: "binary_proven", service: this.service, digest: this.#displayName(trial.digest) });
      }
      // Do not prune during a push, whose binary is stored but not linked yet.
      if (!this.#isReserved) await this.store.prune(running);
      return problem;
    });
  }

  revert(why: string, path: string | undefined, died?: string): Promise<void> {
    const trial = this.#trial;
    this.#revertReason = why;
    return this.#writeAndLogError(async () => {
      const isOpen = trial !== undefined && trial === this.#trial;
      if (isOpen) {
        this.#trial = undefined;
        // Another handoff has already started this binary.
        if (path === this.store.pathOf(trial.digest)) return await this.store.commitSwitch();
        const undone = await this.store.revertSwitch(trial);
        if (typeof undone === "string") return undone;
        // Another tool has moved the links since the switch.
        if (!undone) return undefined;
        const back = path === undefined ? trial.before.current : this.store.digestOf(path);
        const [from, to] = [this.#displayName(trial.digest), this.#displayName(back)];
        this.log({ kind: "binary_rolled_back", service: this.service, from, to, why });
      }
      // Another tool may have linked a newer binary since.
      const isNewer = !isOpen && died !== undefined &&
        (await this.store.readSymlinkTargets()).current !== this.store.digestOf(died);
      if (isNewer) return undefined;
      return path === undefined ? undefined : await this.store.lock() ?? await this.store.pointCurrentAt(path);
    });
  }

  /** Waits for pending writes, then releases the lock unless a switch is in progress. */
  async close(): Promise<void> {
    await this.#queue.flush();
    if (!this.#isReserved) this.store.unlock();
  }

  #displayName(digest: string | undefined): string {
    return digest ?? this.store.pathOf(undefined);
  }

  async #writeAndLogError(act: () => Promise<string | undefined>): Promise<void> {
    const problem = await this.#write(act).catch(String);
    if (problem !== undefined) this.log({ kind: "binary_store_failed", service: this.service, problem });
  }

  #write<T>(act: () => Promise<T>): Promise<T> {
    this.#writes++;
    return this.#queue.run(async () => {
      try {
        return await act();
      } finally {
        this.#writes--;
        this.#unlockIfIdle();
      }
    });
  }

  #unlockIfIdle(): void {
    if (!this.#isReserved && this.#writes === 0 && this.#trial === undefined) this.store.unlock();
  }
}
