import { join } from "node:path";
import type { AdminAddress } from "../../core/model/epoch.ts";
import type { Owner, PeerObservation, PeerQuery, Published } from "../../core/model/peer_observation.ts";
import type { Admin, PodState } from "../../runtime/service/ports.ts";
import { FileLock } from "../files/flock.ts";
import { readAnnouncementTimeMs, withdrawAnnouncement } from "./announcement.ts";
import { HeartbeatFile } from "./heartbeat.ts";
import { OwnerFile } from "./owner_file.ts";
import type { ObservedEpoch } from "../../core/model/draining.ts";
import { EpochDirectories } from "../relay/epoch_directories.ts";
import { describeError } from "../../base/errors.ts";
import { resolveWithin } from "../../base/resolve_within.ts";
import { TaskQueue } from "../../base/task_queue.ts";

/**
 * Timeout for acquiring takeover.lock. The pod's other epochd container holds it briefly to test whether it is free,
 * which can be slow on a busy machine.
 */
const TAKEOVER_LOCK_TIMEOUT_MS = 5_000;
/**
 * Timeout for probing a lock. A free lock is normally granted in under a millisecond. On a busy machine it can take
 * longer (Deno 2.6.10), and the lock is then reported as held.
 */
const PROBE_TIMEOUT_MS = 50;
/**
 * Longer timeout for testing whether takeover.lock is held. A held lock is a request to stop the serving Envoy, so a
 * false positive is costly. Not needed on runtimes that have `tryLock`.
 */
const TAKEOVER_PROBE_TIMEOUT_MS = 1_000;
/**
 * How long releasing handoff.lock waits for pending state file writes. The limit keeps a hung disk from holding the
 * lock.
 */
const PUBLISH_TIMEOUT_MS = 10_000;
/** How long a heartbeat waits for the ready marker to be written. The marker may be on another disk, which may hang. */
const MARKER_TIMEOUT_MS = 500;

/**
 * Maximum number of replaced pods that owner.json remembers, so that a restarted old pod does not take over again. This
 * covers one or two rollouts.
 */
const PREDECESSORS_KEPT = 8;

export interface SharedPodStateOptions {
  readonly stateDir: string;
  readonly baseId: number;
  readonly admin: Pick<Admin, "queryIdentity">;
  /** Lists the running Envoys. `reportedEpoch` helps to number those that epochd did not start. */
  readonly listEpochs: (reportedEpoch?: number) => readonly ObservedEpoch[];
  /**
   * Returns the fields of owner.json that describe this supervisor. Epoch, readiness and Envoy version are added by
   * `writeHeartbeatAndOwner`.
   */
  readonly self: () => Omit<
    Owner,
    "epoch" | "ready" | "isStopping" | "admin" | "envoyVersion" | "proof" | "xds" | "slot" | "succeeds"
  >;
  readonly wallMs?: () => number;
}

/** Coordinates supervisors that share a state directory, through the heartbeat file, owner.json and two lock files. */
export class SharedPodState implements PodState {
  readonly #heartbeat: HeartbeatFile;
  readonly #owner: OwnerFile;
  readonly #handoff: FileLock;
  /**
   * By locking and writing to takeover.lock, one epochd container of a pod requests that the other stop its Envoy. The
   * kernel releases the lock if the requester dies, which withdraws the request.
   */
  readonly #takeover: FileLock;
  readonly #isHandoffInProgress: () => Promise<boolean>;
  readonly #isTakeoverRequested: () => Promise<boolean>;
  readonly #wallMs: () => number;
  /** The earlier pods whose Envoys this supervisor has replaced, newest first. Set when owner.json is first written. */
  #succeeds: readonly string[] | undefined;
  #hasHeldLock = false;
  readonly #publishQueue = new TaskQueue();
  #releasing: Promise<unknown> = Promise.resolve();

  constructor(private readonly options: SharedPodStateOptions) {
    this.#heartbeat = new HeartbeatFile(options.stateDir);
    this.#owner = new OwnerFile(options.stateDir);
    this.#handoff = new FileLock(join(options.stateDir, "handoff.lock"));
    this.#takeover = new FileLock(join(options.stateDir, "takeover.lock"));
    this.#isHandoffInProgress = createLockProbe(this.#handoff);
    const { path } = this.#takeover;
    const isTakeoverLocked = createLockProbe(
      this.#takeover,
      this.#takeover.canTryLock ? 0 : TAKEOVER_PROBE_TIMEOUT_MS,
      () => Deno.truncate(path),
    );
    this.#isTakeoverRequested = async () => await isNonEmptyFile(path) && await isTakeoverLocked();
    this.#wallMs = options.wallMs ?? Date.now;
  }

  async observePeers({ admin, queryOwnerAdmin, probeLock, probeTakeover }: PeerQuery): Promise<PeerObservation> {
    const { listEpochs, self, baseId, stateDir } = this.options;
    // Read the announcement before the lock, because a new pod acquires the lock before it withdraws the announcement.
    const announcedAtMs = probeLock ? await readAnnouncementTimeMs(stateDir) : undefined;
    const [heartbeat, recordedOwner, handoffUnderWay, isToEnd] = await Promise.all([
      this.#heartbeat.read(),
      this.#owner.read(),
      probeLock ? this.#isHandoffInProgress() : undefined,
      probeTakeover && this.#isTakeoverRequested(),
    ]);
    const { instance, bootId, pod } = self();
    const sameBoot = recordedOwner?.bootId === bootId;
    const isOtherBase = recordedOwner !== undefined && recordedOwner.baseId !== baseId;
    const owner = isOtherBase ? undefined : recordedOwner;
    const isOtherBaseRunning = isOtherBase && sameBoot &&
      new EpochDirectories(stateDir, recordedOwner.baseId).listRunning().length > 0;
    const shouldQueryAdmin = admin !== undefined || queryOwnerAdmin === true;
    const [newest] = shouldQueryAdmin ? listEpochs() : [];
    // Only an Envoy that epochd did not start has no private admin. Ignore an address that was recorded before a
    // reboot: another process may be listening there now.
    const addresses = newest?.admin === undefined ? [sameBoot ? owner?.admin : undefined, admin] : [newest.admin];
    const identity = newest && await this.#queryServerInfo(addresses.filter((address) => address !== undefined));
    const epochs = listEpochs(identity?.epoch ?? (isOtherBase ? undefined : heartbeat?.epoch));
    return {
      heartbeat: heartbeat === undefined || isOtherBase
        ? { kind: "none" }
        : { kind: "beat", epoch: heartbeat.epoch, ageMs: this.#wallMs() - heartbeat.unixMs },
      ...(owner === undefined ? {} : { owner, sameBoot }),
      isOwnRecord: owner?.instance === instance,
      ...(owner !== undefined && sameBoot && owner.pod !== pod && owner.succeeds?.includes(pod) === true
        ? { hasSucceededUs: true }
        : {}),
      epochs,
      handoffUnderWay,
      ...(announcedAtMs !== undefined && { announcementAgeMs: this.#wallMs() - announcedAtMs }),
      ...(isToEnd && { isStopRequested: isToEnd }),
      identity,
      otherBase: isOtherBaseRunning ? { baseId: recordedOwner.baseId, pod: recordedOwner.pod } : undefined,
    };
  }

  writeHeartbeatAndOwner(state: Published, isMarkerWritten = Promise.resolve(true)): Promise<string | undefined> {
    return this.#publishQueue.run(async () => {
      const ready = state.ready && await resolveWithin(isMarkerWritten, MARKER_TIMEOUT_MS) === true;
      let owner: string | undefined;
      const heartbeat = { epoch: state.epoch, unixMs: Math.round(this.#wallMs()) };
      const problem = await this.#heartbeat.write(heartbeat, async () => {
        const self = this.options.self();
        this.#succeeds ??= await this.#readPredecessorPods(self.pod);
        owner = await this.#owner.write({ ...self, ...state, ready, succeeds: this.#succeeds });
      });
      return problem ?? owner;
    });
  }

  /** Returns the pod named in the current owner.json, followed by the pods that it succeeded. */
  async #readPredecessorPods(ownPod: string): Promise<readonly string[]> {
    const before = await this.#owner.read();
    const pods = before === undefined ? [] : [before.pod, ...before.succeeds ?? []];
    return [...new Set(pods)].filter((one) => one !== ownPod).slice(0, PREDECESSORS_KEPT);
  }

  async takeHandoffLock(waitMs: number): Promise<{ readonly taken: boolean; readonly problem?: string }> {
    await this.#releasing;
    try {
      const taken = await this.#handoff.acquire(waitMs);
      if (taken && !this.#hasHeldLock) {
        this.#hasHeldLock = true;
        // From now on the lock shows that this pod is starting. Any later announcement is another pod's.
        await withdrawAnnouncement(this.options.stateDir);
      }
      return { taken };
    } catch (error) {
      return { taken: false, problem: `cannot lock ${this.#handoff.path}: ${describeError(error)}` };
    }
  }

  /**
   * Releases handoff.lock after pending writes finish, so that the next lock holder sees the epoch that was just
   * started.
   */
  releaseHandoffLock(): void {
    let timer: ReturnType<typeof setTimeout>;
    const late = new Promise((resolve) => timer = setTimeout(resolve, PUBLISH_TIMEOUT_MS));
    this.#releasing = Promise.race([this.#publishQueue.flush(), late]).then(() => {
      clearTimeout(timer);
      this.#handoff.release();
    });
  }

  async requestColdTakeover(isRequested: boolean): Promise<void> {
    if (!isRequested) return this.#takeover.release();
    // If the lock cannot be acquired, the pod's other container never sees the request to stop its Envoy, and the wait
    // for that Envoy's exit times out.
    const isHeld = await this.#takeover.acquire(TAKEOVER_LOCK_TIMEOUT_MS).catch(() => false);
    if (isHeld) await Deno.writeTextFile(this.#takeover.path, "asked\n").catch(() => {});
  }

  /**
   * Queries each admin address for its `/server_info`. Returns the first response whose epoch is
   * running, or else the last response.
   */
  async #queryServerInfo(
    addresses: readonly AdminAddress[],
  ): Promise<PeerObservation["identity"]> {
    let found: PeerObservation["identity"];
    const queried = new Set<string>();
    for (const address of addresses) {
      const name = JSON.stringify(address);
      if (queried.has(name)) continue;
      queried.add(name);
      const response = await this.options.admin.queryIdentity(address);
      if (response.kind !== "answered") continue;
      const { epoch } = found = response.identity;
      if (this.options.listEpochs(epoch).some(({ number }) => number === epoch)) return found;
    }
    return found;
  }
}

async function isNonEmptyFile(path: string): Promise<boolean> {
  return await Deno.stat(path).then(({ size }) => size > 0, () => false);
}

/**
 * Returns a function that reports whether another supervisor holds the lock. All probes share one FileLock, because on
 * Deno 2.6.10 each timed-out lock attempt would occupy a thread.
 */
function createLockProbe(
  ownLock: FileLock,
  waitMs = PROBE_TIMEOUT_MS,
  whenFree = async () => {},
): () => Promise<boolean> {
  const probe = new FileLock(ownLock.path, { shared: true });
  const queue = new TaskQueue();
  return () => {
    // Run one probe at a time, because `release()` cancels every pending acquisition of the same FileLock.
    return queue.run(async () => {
      if (ownLock.isHeld) return false;
      try {
        if (!await probe.acquire(waitMs)) return true;
        await whenFree();
        return false;
      } catch {
        return false;
      } finally {
        probe.release();
      }
    });
  };
}
