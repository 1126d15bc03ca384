import { basename, join } from "node:path";
import { readText } from "../../base/content.ts";
import { chooseFirstBootstrap, type FirstStart } from "../../core/gate/first_start.ts";
import type { GateRecord, GateResponse } from "../../core/model/gate.ts";
import type { RefusedBootstrap } from "../../core/model/refusal.ts";
import type { FleetGate } from "../../runtime/service/ports.ts";
import { describeError } from "../../base/errors.ts";
import { replaceFile } from "../../base/sync_directory.ts";
import type { SnapshotResult } from "../envoy/snapshots.ts";
import { TaskQueue } from "../../base/task_queue.ts";

/** Decides whether this node may hot restart now: a FleetLock server or a file of approvals. */
export interface GateBackend {
  /** Whether an approval is a lock that must be released afterwards. */
  readonly usesLock: boolean;
  requestApproval(
    servingBootstrapDigest: string | undefined,
    refused?: readonly RefusedBootstrap[],
  ): Promise<GateResponse>;
  releaseLock(): Promise<string | undefined>;
}

interface GateFileContent extends GateRecord {
  /** How many times epochd has started since an epoch with the last approved bootstrap was LIVE. */
  readonly starts?: number;
}

/** The saved state of rollout approvals (fleet lock, last approved bootstrap) that a supervisor loads at startup. */
export interface InitialGateState {
  readonly record: GateRecord;
  /**
   * Which bootstrap to start with. Absent if the pod has two alternating epochd containers and has already served: this
   * container then continues with the other one's bootstrap.
   */
  readonly first?: FirstStart;
  /**
   * The error message, if the bootstrap that was last rolled out to all nodes could not be copied to the state
   * directory.
   */
  readonly problem?: string;
}

/**
 * Wraps a gate and persists its state in `gate.json` in the state directory. After a restart, epochd then knows whether
 * it may still hold the fleet lock, and which bootstrap was last approved.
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
    /** Takes a snapshot of the last bootstrap that was rolled out to the whole fleet. */
    private readonly snapshotFleetBootstrap?: () => Promise<SnapshotResult>,
  ) {
    this.#path = join(stateDir, "gate.json");
  }

  /**
   * Loads the saved approval state from gate.json and chooses the bootstrap for the first Envoy. With
   * `isCounted`, it increments the persisted number of attempts to start that bootstrap.
   */
  async loadAtStartup(isInTwoContainerPod = false, { isCounted = true } = {}): Promise<InitialGateState> {
    const { lock, approved: own, starts = 0 } = await readGateFile(this.#path);
    this.#lock = lock;
    const isByDigest = this.backend.usesLock ? {} : { isByDigest: true } as const;
    if (own !== undefined && isInTwoContainerPod) return { record: { lock, ...isByDigest } };
    const taken = await this.snapshotFleetBootstrap?.();
    const fleet = taken?.kind === "taken" ? basename(taken.path) : undefined;
    const first = chooseFirstBootstrap({ own, fleet, starts });
    if (isCounted && (own !== undefined || fleet !== undefined)) await this.#mergeIntoGateFile({ starts: starts + 1 });
    return {
      record: { lock, ...isByDigest, ...(first.snapshot === undefined ? {} : { approved: first.snapshot }) },
      first,
      ...(taken?.kind === "failed" ? { problem: taken.problem } : {}),
    };
  }

  requestApproval(
    servingBootstrapDigest: string | undefined,
    refused?: readonly RefusedBootstrap[],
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
      const response = await backend.requestApproval(servingBootstrapDigest, refused);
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

  recordApproved(bootstrapSnapshot: string): Promise<void> {
    return this.#queue.run(async () => {
      await this.#mergeIntoGateFile({ approved: bootstrapSnapshot, starts: 0 });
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

  async #persistLockState(lock: GateRecord["lock"]): Promise<string | undefined> {
    const problem = await this.#mergeIntoGateFile({ lock });
    if (problem === undefined || lock === undefined) this.#lock = lock;
    return problem;
  }

  /** Merges `patch` into gate.json atomically. Returns an error message, or undefined on success. */
  async #mergeIntoGateFile(patch: GateFileContent): Promise<string | undefined> {
    try {
      await replaceFile(this.#path, `${JSON.stringify({ ...await readGateFile(this.#path), ...patch })}\n`);
      return undefined;
    } catch (error) {
      return `write ${this.#path}: ${describeError(error)}`;
    }
  }
}

/** Reads gate.json. Returns an empty record if the file is missing or corrupt. */
async function readGateFile(path: string): Promise<GateFileContent> {
  try {
    const { lock, approved, starts } = JSON.parse(await readText(path));
    const keptFor = lock?.keptFor;
    const hasLock = typeof lock === "object" && lock !== null;
    return {
      ...(hasLock ? { lock: typeof keptFor === "string" ? { keptFor } : {} } : {}),
      ...(typeof approved === "string" ? { approved } : {}),
      ...(typeof starts === "number" ? { starts } : {}),
    };
  } catch {
    return {};
  }
}
