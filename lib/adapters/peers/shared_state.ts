// Owns: the state directory as two supervisors share it: look, publish, lock. Must not: decide who serves.

import { join } from "node:path";
import type { ChildSignal } from "../../core/model/effect.ts";
import type { AdminAddress } from "../../core/model/epoch.ts";
import type { Owner, PeerObservation, PeerQuery, Published } from "../../core/model/peer_observation.ts";
import type { Admin, PodState } from "../../runtime/service/ports.ts";
import { FileLock } from "../files/flock.ts";
import { Heartbeat } from "./heartbeat.ts";
import type { LaunchRecords } from "../processes/launch_records.ts";
import { OwnerFile } from "./owner_file.ts";
import type { HotRestartSocket } from "../envoy/hot_restart_sockets.ts";
import { reason } from "../../base/errors.ts";
import { TaskQueue } from "../../base/task_queue.ts";

/** As long as the other slot may take for a look at it, on a busy machine. */
const ASK_MS = 5_000;
/** A free lock is granted in well under a millisecond. On a busy machine it may take longer (2.6.10), and then counts as held. */
const PROBE_MS = 50;
/** Where that would cost the Envoy that serves. A runtime that can ask without waiting is sure at once. */
const SURE_MS = 1_000;
/** What is on its way to the state directory when the lock is let go; a disk that hangs must not hold the lock. */
const PUBLISH_MS = 10_000;

/** A roll or two: no pod of an earlier one is started again. */
const PREDECESSORS_KEPT = 8;

export interface SharedPodStateOptions {
  readonly stateDir: string;
  readonly baseId: number;
  readonly admin: Pick<Admin, "identity">;
  readonly sockets: (baseId: number) => Promise<readonly HotRestartSocket[]>;
  /** What stays the same for the life of this supervisor; epoch, readiness and versions come with each publication. */
  readonly self: () => Omit<Owner, "epoch" | "ready" | "admin" | "envoyVersion" | "proof" | "slot" | "succeeds">;
  /** Where Envoys outlive their supervisor. */
  readonly launches?: LaunchRecords;
  readonly wallMs?: () => number;
}

export class SharedPodState implements PodState {
  readonly #heartbeat: Heartbeat;
  readonly #owner: OwnerFile;
  readonly #handoff: FileLock;
  /**
   * The slot that asks for the end of the other one's Envoy holds it, and has written into it. Its end lets go of the lock, however it comes: a
   * slot that is gone asks for nothing.
   */
  readonly #takeover: FileLock;
  readonly #isHandoffUnderWay: () => Promise<boolean>;
  readonly #isToEnd: () => Promise<boolean>;
  readonly #wallMs: () => number;
  /** Known from the first publication on. */
  #succeeds: readonly string[] | undefined;
  readonly #publishQueue = new TaskQueue();
  #releasing: Promise<unknown> = Promise.resolve();

  constructor(private readonly options: SharedPodStateOptions) {
    this.#heartbeat = new Heartbeat(options.stateDir);
    this.#owner = new OwnerFile(options.stateDir);
    this.#handoff = new FileLock(join(options.stateDir, "handoff.lock"));
    this.#takeover = new FileLock(join(options.stateDir, "takeover.lock"));
    this.#isHandoffUnderWay = probeOf(this.#handoff);
    const { path } = this.#takeover;
    const isAsking = probeOf(this.#takeover, this.#takeover.canTry ? 0 : SURE_MS, () => Deno.truncate(path));
    this.#isToEnd = async () => await isWritten(path) && await isAsking();
    this.#wallMs = options.wallMs ?? Date.now;
  }

  async look({ admin, askOwner, probeLock, probeTakeover }: PeerQuery): Promise<PeerObservation> {
    const { sockets, self, baseId } = this.options;
    const [beat, named, slots, handoffUnderWay, isToEnd] = await Promise.all([
      this.#heartbeat.read(),
      this.#owner.read(),
      sockets(baseId).then(parentSlots),
      probeLock ? this.#isHandoffUnderWay() : undefined,
      probeTakeover && this.#isToEnd(),
    ]);
    const { instance, bootId, pod } = self();
    const sameBoot = named?.bootId === bootId;
    const isOther = named !== undefined && named.baseId !== baseId;
    const owner = isOther ? undefined : named;
    const otherLives = isOther && sameBoot && parentSlots(await sockets(named.baseId)).length > 0;
    const asks = admin !== undefined || askOwner === true;
    // Of another boot, it says where something else may listen by now.
    const addresses = [
      ...(owner === undefined || !sameBoot ? [] : [owner.admin]),
      ...(admin === undefined ? [] : [admin]),
    ];
    // After the sockets: see there.
    const launches = await this.options.launches?.look(slots);
    const identity = asks && slots.length > 0 ? await this.#identity(addresses, slots) : undefined;
    return {
      heartbeat: beat === undefined || isOther
        ? { kind: "none" }
        : { kind: "beat", epoch: beat.epoch, ageMs: this.#wallMs() - beat.unixMs },
      ...(owner === undefined ? {} : { owner, sameBoot }),
      isOwnRecord: owner?.instance === instance,
      ...(owner !== undefined && sameBoot && owner.pod !== pod && owner.succeeds?.includes(pod) === true
        ? { hasSucceededUs: true }
        : {}),
      socketIndexes: slots,
      ...(handoffUnderWay === undefined ? {} : { handoffUnderWay }),
      ...(isToEnd && { isStopRequested: isToEnd }),
      ...(identity === undefined ? {} : { identity }),
      ...(launches === undefined ? {} : { launches }),
      ...(otherLives ? { otherBase: { baseId: named.baseId, pod: named.pod } } : {}),
    };
  }

  publish(told: Published): Promise<string | undefined> {
    return this.#publishQueue.run(async () => {
      let owner: string | undefined;
      const beat = { epoch: told.epoch, unixMs: Math.round(this.#wallMs()) };
      const problem = await this.#heartbeat.write(beat, async () => {
        const self = this.options.self();
        this.#succeeds ??= await this.#predecessors(self.pod);
        owner = await this.#owner.write({ ...self, ...told, succeeds: this.#succeeds });
      });
      return problem ?? owner;
    });
  }

  /** The pod whose owner.json is about to be replaced, and those before it. */
  async #predecessors(pod: string): Promise<readonly string[]> {
    const before = await this.#owner.read();
    const pods = before === undefined ? [] : [before.pod, ...before.succeeds ?? []];
    return [...new Set(pods)].filter((one) => one !== pod).slice(0, PREDECESSORS_KEPT);
  }

  async takeHandoffLock(waitMs: number): Promise<{ readonly taken: boolean; readonly problem?: string }> {
    await this.#releasing;
    try {
      return { taken: await this.#handoff.take(waitMs) };
    } catch (error) {
      return { taken: false, problem: `take ${this.#handoff.path}: ${reason(error)}` };
    }
  }

  /** After what was published before: the next supervisor that takes the lock reads of the epoch that was started under it. */
  releaseHandoffLock(): void {
    let timer: ReturnType<typeof setTimeout>;
    const late = new Promise((resolve) => timer = setTimeout(resolve, PUBLISH_MS));
    this.#releasing = Promise.race([this.#publishQueue.flush(), late]).then(() => {
      clearTimeout(timer);
      this.#handoff.release();
    });
  }

  async askForEnd(isAsked: boolean): Promise<void> {
    if (!isAsked) return this.#takeover.release();
    // Where it can't be had, the other slot never hears of it, and the wait for it has a bound.
    const isHeld = await this.#takeover.take(ASK_MS).catch(() => false);
    if (isHeld) await Deno.writeTextFile(this.#takeover.path, "asked\n").catch(() => {});
  }

  async signalOrphan(
    { pid, signal, unlessLive }: { readonly pid: number; readonly signal: ChildSignal; readonly unlessLive: boolean },
  ): Promise<void> {
    const { sockets, baseId, launches } = this.options;
    await launches?.signal(pid, signal, unlessLive, await sockets(baseId).then(parentSlots));
  }

  /** The first answer that can be the epoch of one of these sockets, else the last one. */
  async #identity(addresses: readonly AdminAddress[], slots: readonly number[]): Promise<PeerObservation["identity"]> {
    let found: PeerObservation["identity"];
    const asked = new Set<string>();
    for (const address of addresses) {
      const name = JSON.stringify(address);
      if (asked.has(name)) continue;
      asked.add(name);
      const answer = await this.options.admin.identity(address);
      if (answer.kind !== "answered") continue;
      found = answer.identity;
      if (slots.includes(found.epoch % 3)) return found;
    }
    return found;
  }
}

async function isWritten(path: string): Promise<boolean> {
  return await Deno.stat(path).then(({ size }) => size > 0, () => false);
}

/** Whether another supervisor holds this lock. One file for all probes: on 2.6.10 each unanswered one would keep a thread. */
function probeOf(own: FileLock, waitMs = PROBE_MS, whenFree = async () => {}): () => Promise<boolean> {
  const probe = new FileLock(own.path, { shared: true });
  const queue = new TaskQueue();
  return () => {
    // One after the other: letting go ends every wait for the same lock.
    return queue.run(async () => {
      if (own.held) return false;
      try {
        if (!await probe.take(waitMs)) return true;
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

/** Of living Envoys: each has four sockets from its start on (1.38.3 to 1.40.0), a stand-in has one. */
export function parentSlots(sockets: readonly HotRestartSocket[]): number[] {
  const isParent = ({ role, udp }: HotRestartSocket) => role === "parent" && !udp;
  const alone = (slot: number) => !sockets.some((other) => other.slot === slot && !isParent(other));
  return [...new Set(sockets.filter((s) => isParent(s) && !alone(s.slot)).map((s) => s.slot))].sort();
}
