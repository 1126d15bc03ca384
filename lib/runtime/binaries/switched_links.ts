import type { Refusal } from "../../core/model/refusal.ts";
import type { SupervisorFact } from "../../observe/log/supervisor_fact.ts";
import type { BinarySymlinks } from "../service/ports.ts";
import type { BinaryStore, PendingSwitch } from "./binary_store.ts";
import { TaskQueue } from "../../base/task_queue.ts";

/**
 * Manages the binary store's `current` and `previous` symlinks, from a push or rollback of the Envoy binary until the
 * state machine decides to keep or revert the new binary. Writes are serialised.
 */
export class BinarySymlinkManager implements BinarySymlinks {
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

  /** The change of Envoy binary that has been neither made permanent nor rolled back yet. */
  get trial(): PendingSwitch | undefined {
    return this.#trial;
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
    return this.#trial === undefined ? await this.store.lock() : undefined;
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
      const trial = await this.store.switchTo(digest);
      if ("detail" in trial) return trial;
      const before = this.#trial;
      // Record the pending switch first, because the state machine may commit or revert it before `requestRestart`
      // returns.
      this.#trial = trial;
      const request = requestRestart();
      if (typeof request === "string") return request;
      this.#trial = before;
      await this.store.revertSwitch(trial);
      return request;
    });
  }

  commitBinarySwitch(binariesInUse: readonly string[]): Promise<void> {
    const trial = this.#trial;
    return this.#enqueueUpdateAndLogError(async () => {
      // Nothing to commit if no switch is pending, or if a later push has already repointed the symlinks.
      if (trial === undefined || trial !== this.#trial) return undefined;
      this.#trial = undefined;
      const problem = await this.store.commitSwitch();
      if (problem === undefined) {
        this.log({ kind: "binary_proven", service: this.service, digest: this.#formatBinaryName(trial.digest) });
      }
      // Do not delete unused binaries during a push. The new binary is already stored, but no symlink protects it yet.
      if (!this.#isReserved) await this.store.prune(binariesInUse);
      return problem;
    });
  }

  revertBinarySwitch(reason: string, servingPath: string | undefined, crashedBinaryPath?: string): Promise<void> {
    const trial = this.#trial;
    this.#revertReason = reason;
    return this.#enqueueUpdateAndLogError(async () => {
      const isOpen = trial !== undefined && trial === this.#trial;
      if (isOpen) {
        this.#trial = undefined;
        // Another hot restart has already started the new binary, so keep the switch instead of reverting it.
        if (servingPath === this.store.getBinaryPath(trial.digest)) return await this.store.commitSwitch();
        const undone = await this.store.revertSwitch(trial);
        if (typeof undone === "string") return undone;
        // An external tool has repointed the `current` symlink since the switch, so leave it alone.
        if (!undone) return undefined;
        const back = servingPath === undefined ? trial.before.current : this.store.getStoredDigest(servingPath);
        const [from, to] = [this.#formatBinaryName(trial.digest), this.#formatBinaryName(back)];
        this.log({ kind: "binary_rolled_back", service: this.service, from, to, why: reason });
      }
      // Leave the `current` symlink alone if it no longer points to the crashed binary. An external tool may have
      // pointed it at a newer one.
      const isNewer = !isOpen && crashedBinaryPath !== undefined &&
        (await this.store.readSymlinkTargets()).current !== this.store.getStoredDigest(crashedBinaryPath);
      if (isNewer) return undefined;
      return servingPath === undefined
        ? undefined
        : await this.store.lock() ?? await this.store.pointCurrentAt(servingPath);
    });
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
    if (!this.#isReserved && this.#writes === 0 && this.#trial === undefined) this.store.unlock();
  }
}
