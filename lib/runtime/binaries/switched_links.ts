import type { Refusal } from "../../core/model/refusal.ts";
import type { SupervisorFact } from "../../observe/log/supervisor_fact.ts";
import type { BinarySymlinks } from "../service/ports.ts";
import { type BinaryStore, getEarlierSwitch, type PendingSwitch, type SymlinkTargets } from "./binary_store.ts";
import { TaskQueue } from "../../base/task_queue.ts";

/**
 * Manages the binary store's `current` and `previous` symlinks, from a push or rollback of the Envoy binary until the
 * state machine decides to keep or revert the new binary. Writes are serialised.
 */
export class BinarySymlinkManager implements BinarySymlinks {
  #pending: PendingSwitch | undefined;
  readonly #queue = new TaskQueue();
  #writes = 0;
  #isReserved = false;
  #revertReason: string | undefined;

  constructor(
    private readonly service: string,
    private readonly store: BinaryStore,
    private readonly log: (fact: SupervisorFact) => void,
  ) {}

  /** The change of Envoy binary that has been neither made permanent nor rolled back yet. */
  get pending(): PendingSwitch | undefined {
    return this.#pending;
  }

  get hasPendingSwitch(): boolean {
    return this.#pending !== undefined;
  }

  /**
   * Why the binary store's symlinks were rolled back since `lockStore()`, or undefined if they were not. After such a
   * rollback, the push or rollback that holds the lock has a stale view of which binary is serving.
   */
  get revertReason(): string | undefined {
    return this.#revertReason;
  }

  /**
   * Locks the binary store for one push or rollback, across all supervisors that share it. Resolves to an error message
   * on failure.
   */
  async lockStore(): Promise<string | undefined> {
    this.#isReserved = true;
    this.#revertReason = undefined;
    await this.#queue.flush();
    return this.#pending === undefined ? await this.store.lock() : undefined;
  }

  releaseStoreLockOnceIdle(): void {
    this.#isReserved = false;
    this.#unlockStoreIfIdle();
  }

  /**
   * Points the store's `current` symlink at an Envoy binary, then calls `requestRestart`. Restores the symlinks if the
   * restart is refused.
   */
  repointSymlinksAndRequestRestart(
    digest: string | undefined,
    requestRestart: () => string | Refusal,
  ): Promise<string | Refusal> {
    return this.#enqueueSymlinkUpdate(async () => {
      const pending = await this.store.switchTo(digest);
      if ("detail" in pending) return pending;
      const before = this.#pending;
      // Record the pending switch first, because the state machine may commit or revert it before `requestRestart`
      // returns.
      this.#pending = pending;
      const request = requestRestart();
      if (typeof request === "string") return request;
      this.#pending = before;
      await this.store.revertSwitch(pending);
      return request;
    });
  }

  commitBinarySwitch(binariesInUse: readonly string[]): Promise<void> {
    const pending = this.#pending;
    return this.#enqueueUpdateAndLogError(async () => {
      // Nothing to commit if no switch is pending, or if a later push has already repointed the symlinks.
      if (pending === undefined || pending !== this.#pending) return undefined;
      this.#pending = undefined;
      const problem = await this.store.commitSwitch();
      if (problem === undefined) {
        this.log({ kind: "binary_kept", service: this.service, digest: this.#formatBinaryName(pending.digest) });
      }
      // Do not delete unused binaries during a push. The new binary is already stored, but no symlink protects it yet.
      if (!this.#isReserved) await this.store.prune(binariesInUse);
      return problem;
    });
  }

  revertBinarySwitch(reason: string, servingPath: string | undefined, failedPath?: string): Promise<void> {
    this.#revertReason = reason;
    return this.#enqueueUpdateAndLogError(async () => {
      if (this.#pending !== undefined) {
        const reverted = await this.#revertPendingSwitches(reason, servingPath);
        if (reverted !== true) return reverted || undefined;
      } else if (failedPath !== undefined) {
        // An external tool may have pointed the `current` symlink at a newer binary than the one that has failed.
        const { current } = await this.store.readSymlinkTargets();
        if (current !== this.store.getStoredDigest(failedPath)) return undefined;
      }
      return servingPath === undefined
        ? undefined
        : await this.store.lock() ?? await this.store.pointCurrentAt(servingPath);
    });
  }

  /**
   * Reverts the pending switches, newest first. One whose binary serves stays pending until its probation is over.
   * Resolves like `BinaryStore.revertSwitch`.
   */
  async #revertPendingSwitches(why: string, servingPath: string | undefined): Promise<boolean | string> {
    const newest = this.#pending;
    let restored: SymlinkTargets | undefined;
    while (this.#pending !== undefined && this.store.getBinaryPath(this.#pending.digest) !== servingPath) {
      const pending = this.#pending;
      const reverted = await this.store.revertSwitch(pending);
      this.#pending = reverted === true ? getEarlierSwitch(pending) : undefined;
      if (reverted !== true) return reverted;
      restored = pending.before;
    }
    if (restored === undefined) return true;
    const target = servingPath === undefined ? restored.current : this.store.getStoredDigest(servingPath);
    const [from, to] = [this.#formatBinaryName(newest?.digest), this.#formatBinaryName(target)];
    this.log({ kind: "binary_rolled_back", service: this.service, from, to, why });
    return true;
  }

  /**
   * Waits for pending symlink updates, then releases the binary store's lock unless a push or rollback is in progress.
   */
  async flushWritesAndUnlock(): Promise<void> {
    await this.#queue.flush();
    if (!this.#isReserved) this.store.unlock();
  }

  #formatBinaryName(digest: string | undefined): string {
    return digest ?? this.store.getBinaryPath(undefined);
  }

  async #enqueueUpdateAndLogError(updateSymlinks: () => Promise<string | undefined>): Promise<void> {
    const problem = await this.#enqueueSymlinkUpdate(updateSymlinks).catch(String);
    if (problem !== undefined) this.log({ kind: "binary_store_failed", service: this.service, problem });
  }

  #enqueueSymlinkUpdate<T>(updateSymlinks: () => Promise<T>): Promise<T> {
    this.#writes++;
    return this.#queue.run(async () => {
      try {
        return await updateSymlinks();
      } finally {
        this.#writes--;
        this.#unlockStoreIfIdle();
      }
    });
  }

  #unlockStoreIfIdle(): void {
    if (!this.#isReserved && this.#writes === 0 && this.#pending === undefined) this.store.unlock();
  }
}
