import { join } from "node:path";
import { readText } from "../../base/content.ts";
import type { GateRecord, GateResponse } from "../../core/model/gate.ts";
import type { RolledBackFile } from "../../core/model/probation.ts";
import type { FleetGate } from "../../runtime/service/ports.ts";
import { describeError } from "../../base/errors.ts";
import { replaceFile } from "../../base/sync_directory.ts";
import { TaskQueue } from "../../base/task_queue.ts";

/** Decides whether this node may hot restart now: a FleetLock server or a file of approvals. */
export interface GateBackend {
  /** Whether an approval is a lock that must be released afterwards. */
  readonly usesLock: boolean;
  requestApproval(
    servingBootstrapDigest: string | undefined,
    rolledBack?: RolledBackFile,
  ): Promise<GateResponse>;
  releaseLock(): Promise<string | undefined>;
}

/**
 * Wraps a gate and persists its state in `gate.json` in the state directory. After a restart, epochd then knows whether
 * it may still hold the fleet lock.
 */
export class RecordedGate implements FleetGate {
  readonly #path: string;
  /** The fleet lock that this supervisor may hold. Another supervisor in the same state directory tracks its own. */
  #lock: GateRecord["lock"];
  #hasRequestedLock = false;
  readonly #queue = new TaskQueue();

  constructor(
    stateDir: string,
    private readonly backend: GateBackend,
  ) {
    this.#path = join(stateDir, "gate.json");
  }

  /** Loads the lock that the previous supervisor may have held. */
  async loadAtStartup(): Promise<GateRecord> {
    this.#lock = await readSavedLock(this.#path);
    return { lock: this.#lock, isByDigest: this.backend.usesLock ? undefined : true };
  }

  requestApproval(
    servingBootstrapDigest: string | undefined,
    rolledBack?: RolledBackFile,
  ): Promise<GateResponse> {
    return this.#queue.run(async () => {
      const { backend } = this;
      const isFirstRequest = backend.usesLock && this.#lock === undefined;
      if (isFirstRequest) {
        // Record the lock before requesting it: the server may grant it even if the response is lost.
        const problem = await this.#persistLockState({});
        if (problem !== undefined) return { kind: "away", problem };
      }
      this.#hasRequestedLock = true;
      const response = await backend.requestApproval(servingBootstrapDigest, rolledBack);
      // If the server denies the fleet lock, remove it from gate.json, unless an earlier request may already have been
      // granted.
      if (response.kind === "closed" && isFirstRequest) await this.#persistLockState(undefined);
      return response;
    });
  }

  releaseLock(): Promise<string | undefined> {
    return this.#queue.run(async () => {
      const problem = await this.backend.releaseLock();
      if (problem === undefined) await this.#persistLockState(undefined);
      return problem;
    });
  }

  recordFailure(reasonToKeepLock: string): Promise<void> {
    return this.#queue.run(async () => {
      await this.#persistLockState({ keptFor: reasonToKeepLock });
    });
  }

  /**
   * Releases the fleet lock at a clean shutdown, even if it was granted too late to be used. A lock that is kept after
   * a failure stays held.
   */
  async releaseLockAtShutdown(): Promise<void> {
    await this.#queue.flush();
    if (this.#hasRequestedLock && this.#lock !== undefined && this.#lock.keptFor === undefined) {
      await this.releaseLock();
    }
  }

  /** Writes gate.json atomically. Returns an error message, or undefined on success. */
  async #persistLockState(lock: GateRecord["lock"]): Promise<string | undefined> {
    const problem = await replaceFile(this.#path, `${JSON.stringify({ lock })}\n`)
      .then(() => undefined, (error) => `write ${this.#path}: ${describeError(error)}`);
    if (problem === undefined || lock === undefined) this.#lock = lock;
    return problem;
  }
}

/** Reads the lock from gate.json. Returns undefined if the file is missing or corrupt. */
async function readSavedLock(path: string): Promise<GateRecord["lock"]> {
  try {
    const { lock } = JSON.parse(await readText(path));
    if (typeof lock !== "object" || lock === null) return undefined;
    return typeof lock.keptFor === "string" ? { keptFor: lock.keptFor } : {};
  } catch {
    return undefined;
  }
}
