/**
 * Simulates the node that several supervisors with one base id share: their Envoys and relays, the shared memory
 * segment, the lock and the state files. Envoy's behaviour was measured on 1.38.3 to 1.40.0.
 *
 * @module
 */

import type { AdminAddress, Exit, Identity } from "../../../lib/core/model/epoch.ts";
import type { Published } from "../../../lib/core/model/peer_observation.ts";
import type { ObservedEpoch } from "../../../lib/core/model/draining.ts";
import type { Effect } from "../../../lib/core/model/effect.ts";
import { type Connection, createConnections, measureUsage } from "../world/connections.ts";
import type { Scheduler } from "../world/scheduler.ts";
import type { Random } from "../world/random.ts";

/** A `stuck` Envoy never becomes LIVE, an `incomplete` one lacks a listener, and a `failing` one fails every request. */
export type Flaw = "stuck" | "incomplete" | "failing";

export interface Envoy {
  readonly pod: number;
  readonly attempt: number;
  readonly startedAtMs: number;
  readonly number: number;
  readonly parent: Envoy | undefined;
  readonly admin: AdminAddress;
  readonly flaw: Flaw | undefined;
  /** Whether its supervisor has committed or aborted it. */
  outcome: "committed" | "aborted" | undefined;
  /** The Envoy has not bound its hot restart socket yet. */
  isUnbound: boolean;
  state: "starting" | "attached" | "live" | "dead";
  /** Whether the Envoy accepts new connections. */
  accepts: boolean;
  readonly terminatesParentAfterMs: number | undefined;
  /** When its successor was committed. */
  drainsSinceMs: number | undefined;
  /** True if its successor has inherited a UDP socket from it. */
  sharesUdp: boolean;
  /** A hung Envoy responds to no request and ignores SIGTERM. */
  isHung: boolean;
  /** The connections that it held when it began to drain. */
  connections: readonly Connection[];
  readonly exited: (exit: Exit) => void;
}

/** What the Envoys on the node have to serve. */
export interface Traffic {
  /** The number of connections that clients keep open to the serving Envoy. */
  readonly connections: number;
  readonly hasUdpListeners: boolean;
}

const VERSION = { version: "x/1.40.0/Clean/RELEASE/BoringSSL", hotRestartVersion: "11.104", concurrency: 2 };

/** Whether an Envoy has a predecessor that runs and has not been told to drain. */
export function hasAcceptingParent({ parent }: Envoy): boolean {
  return parent !== undefined && parent.state !== "dead" && parent.drainsSinceMs === undefined;
}

export class Node {
  readonly envoys: Envoy[] = [];
  readonly violations: string[] = [];
  /** Called when an epoch is committed, and with undefined when none serves any more. */
  readonly servingEpochListeners: ((epoch: number | undefined) => void)[] = [];
  /** The last Envoy that was committed, while it runs. */
  committed: Envoy | undefined;
  /** The Envoy that set the INITIALIZING flag in hot restart shared memory, or undefined if the flag is clear. */
  #initializingEnvoy: Envoy | undefined;
  lockedBy: number | undefined;
  /** In a pod with two Envoy containers, the index of the supervisor that is asking the other one to stop its Envoy. */
  stopRequestedBy: number | undefined;
  readonly files: {
    beat?: { epoch: number; atMs: number };
    owner?: { pod: number } & Omit<Published, "admin" | "envoyVersion">;
  } = {};
  /** Offset of the wall clock from the monotonic clock. */
  skewMs = 0;

  constructor(readonly scheduler: Scheduler, readonly random: Random, readonly traffic: Traffic) {}

  get living(): readonly Envoy[] {
    return this.envoys.filter(({ state }) => state !== "dead");
  }

  writeOwnerAndHeartbeatFiles(owner: NonNullable<Node["files"]["owner"]>): void {
    this.files.owner = owner;
    this.files.beat = { epoch: owner.epoch, atMs: this.wallMs };
  }

  get wallMs(): number {
    return this.scheduler.nowMs + this.skewMs;
  }

  get isServing(): boolean {
    return this.living.some(({ accepts }) => accepts);
  }

  /** Lists the Envoys that have bound their sockets, newest first, as the supervisor of `pod` sees them. */
  listEpochs(pod: number, { withUsage = false } = {}): readonly ObservedEpoch[] {
    const { nowMs } = this.scheduler;
    const aborted = this.living.filter((one) => withUsage && one.outcome === "aborted" && one.pod === pod)
      .map((one) => ({ number: one.number, abortedPid: pidOf(one), usage: measureUsage(one.connections, nowMs) }));
    const chain = this.chain.filter(({ isUnbound }) => !isUnbound).map((envoy) => {
      const { number, admin, drainsSinceMs, sharesUdp, isHung, connections } = envoy;
      const drainingForMs = drainsSinceMs && nowMs - drainsSinceMs;
      // A poll has no result if the relay is being restarted.
      const responds = withUsage && drainsSinceMs !== undefined && !isHung && !this.random.chance(0.02);
      const usage = responds ? measureUsage(connections, nowMs, this.isAlive(envoy.pod)) : undefined;
      return { number, admin, drainingForMs, sharesUdp, isOwn: envoy.pod === pod, usage };
    }).sort((one, other) => other.number - one.number);
    return [...chain, ...aborted];
  }

  /** The running Envoys without the aborted successors, which no other Envoy or supervisor sees. */
  get chain(): readonly Envoy[] {
    return this.living.filter(({ outcome }) => outcome !== "aborted");
  }

  spawnEnvoy(
    podIndex: number,
    { attempt, epoch, parent: parentEpoch, terminatesParentAfterMs }: Extract<Effect, { kind: "spawn" }>,
    flaw: Flaw | undefined,
    exited: (exit: Exit) => void,
  ): Envoy {
    const others = this.chain;
    if (epoch === 0 && others.length > 0) {
      this.#recordViolation(`epoch 0 was started while epoch ${others.map((e) => e.number)} is running`);
    }
    // An Envoy that was killed with its supervisor takes a moment to exit.
    const later = others.find((other) => other.number >= epoch && !this.#isDying(other));
    if (later !== undefined) this.#recordViolation(`epoch ${epoch} was started while epoch ${later.number} is running`);
    const parent = others.find(({ number, isUnbound }) => number === parentEpoch && !isUnbound);
    const envoy: Envoy = {
      pod: podIndex,
      attempt,
      startedAtMs: this.scheduler.nowMs,
      number: epoch,
      parent,
      admin: { kind: "unix", path: `/state/${podIndex}-${attempt}/admin`, epoch },
      flaw,
      outcome: undefined,
      isUnbound: true,
      state: "starting",
      accepts: false,
      terminatesParentAfterMs,
      drainsSinceMs: undefined,
      sharesUdp: false,
      isHung: false,
      connections: [],
      exited,
    };
    this.envoys.push(envoy);
    if (epoch > 0 && this.#initializingEnvoy !== undefined) {
      // Envoy exits if the INITIALIZING flag in shared memory is set, which means that another child is starting or
      // died while starting.
      this.#scheduleAfterRandomDelay(1, 5, () => this.#die(envoy, { code: 1 }));
      return envoy;
    }
    this.scheduler.schedule(0, () => this.#bindHotRestartSocket(envoy));
    return envoy;
  }

  /** Returns whether a pod's supervisor is running. Set by the simulation that owns the pods. */
  isAlive: (pod: number) => boolean = () => true;
  /** Returns whether a pod's supervisor has been asked to stop. Set by the same simulation. */
  isStopping: (pod: number) => boolean = () => false;

  #isDying({ pod }: Envoy): boolean {
    return !this.isAlive(pod);
  }

  #bindHotRestartSocket(envoy: Envoy): void {
    if (envoy.state !== "starting") return;
    const { number } = envoy;
    if (number > 0 && this.#initializingEnvoy !== undefined) return this.#die(envoy, { code: 1 });
    this.#initializingEnvoy = envoy;
    envoy.isUnbound = false;
    this.#scheduleAfterRandomDelay(10, 80, () => this.#attachToParent(envoy));
  }

  #attachToParent(envoy: Envoy): void {
    const { parent, state } = envoy;
    if (state !== "starting") return;
    if (parent?.isHung && parent.state !== "dead") {
      return this.scheduler.schedule(250, () => this.#attachToParent(envoy));
    }
    envoy.state = "attached";
    if (envoy.flaw !== "stuck") this.#scheduleAfterRandomDelay(20, 300, () => this.#becomeLive(envoy));
  }

  signal(envoy: Envoy, signal: "SIGTERM" | "SIGKILL"): void {
    if (envoy.state === "dead") return;
    if (signal === "SIGKILL") {
      return this.#scheduleAfterRandomDelay(0, 10, () => this.#die(envoy, { code: 137, signal: "SIGKILL" }));
    }
    this.#scheduleAfterRandomDelay(1, 400, () => {
      if (envoy.isHung) return;
      this.#sendTerminate(envoy);
      this.#die(envoy, { code: 0 });
    });
  }

  /** Returns the running Envoy whose private admin listens at `admin`. */
  findByAdmin(admin: AdminAddress | undefined): Envoy | undefined {
    return this.living.find((one) => one.admin === admin && one.state !== "starting" && !one.drainsSinceMs);
  }

  adminServerInfo(admin: AdminAddress | undefined): Identity | undefined {
    const envoy = this.findByAdmin(admin);
    if (envoy === undefined) return undefined;
    const state = envoy.state !== "live" ? "PRE_INITIALIZING" : envoy.outcome === "aborted" ? "DRAINING" : "LIVE";
    return { epoch: envoy.number, state, ...VERSION };
  }

  /** Commits a handoff. The predecessor drains even if the successor has just died. */
  commit(envoy: Envoy): void {
    const { parent } = envoy;
    envoy.outcome = "committed";
    this.#setCommitted(envoy.state === "dead" ? undefined : envoy);
    if (parent === undefined || parent.state === "dead") return;
    if (parent.drainsSinceMs === undefined) this.#closeListeners(parent);
    parent.drainsSinceMs ??= this.scheduler.nowMs;
    parent.sharesUdp = this.traffic.hasUdpListeners;
    // An Envoy that gets ShutdownAdmin sends Terminate to its own parent.
    this.#sendTerminate(parent);
  }

  abort(envoy: Envoy): void {
    envoy.outcome = "aborted";
    this.#closeListeners(envoy);
  }

  #closeListeners(envoy: Envoy): void {
    envoy.accepts = false;
    envoy.connections = createConnections(this.random, this.traffic.connections, this.scheduler.nowMs);
  }

  #setCommitted(envoy: Envoy | undefined): void {
    this.committed = envoy;
    for (const listener of this.servingEpochListeners) listener(envoy?.number);
  }

  stopAcceptingAfterDrainTime(envoy: Envoy, drainTimeMs: number): void {
    this.scheduler.schedule(drainTimeMs, () => envoy.accepts = false);
  }

  /** Clears Envoy's INITIALIZING flag in hot restart shared memory, and returns whether it was set. */
  clearInitializingFlag(): boolean {
    if (this.#initializingEnvoy === undefined) return false;
    if (this.#initializingEnvoy.state !== "dead") {
      this.#recordViolation(
        `the INITIALIZING flag was cleared while epoch ${this.#initializingEnvoy.number} is initialising`,
      );
    }
    this.#initializingEnvoy = undefined;
    return true;
  }

  #becomeLive(envoy: Envoy): void {
    if (envoy.state !== "attached") return;
    envoy.state = "live";
    envoy.accepts = true;
    if (this.#initializingEnvoy === envoy) this.#initializingEnvoy = undefined;
    const { parent, number, terminatesParentAfterMs = 0 } = envoy;
    const other = this.living.find((one) => one.accepts && one !== envoy && one !== parent && !this.#isDying(one));
    if (other !== undefined) this.#recordViolation(`epochs ${number} and ${other.number} both serve`);
    if (parent === undefined || parent.state === "dead") return;
    this.scheduler.schedule(terminatesParentAfterMs, () => this.#sendTerminate(envoy));
  }

  /** Sends Terminate, which the relay forwards only for a committed Envoy that has inherited a UDP socket. */
  #sendTerminate({ parent, state, isHung, outcome }: Envoy): void {
    if (state !== "live" || outcome !== "committed" || isHung) return;
    if (parent === undefined || !parent.sharesUdp || parent.isHung) return;
    this.#scheduleAfterRandomDelay(1, 100, () => this.#die(parent, { code: 0 }));
  }

  #die(envoy: Envoy, exit: Exit): void {
    if (envoy.state === "dead") return;
    envoy.state = "dead";
    envoy.accepts = false;
    if (this.committed === envoy) this.#setCommitted(undefined);
    envoy.exited(exit);
  }

  #scheduleAfterRandomDelay(fromMs: number, toMs: number, act: () => void): void {
    this.scheduler.schedule(this.random.between(fromMs, toMs), act);
  }

  #recordViolation(what: string): void {
    this.violations.push(`at ${this.scheduler.nowMs}: ${what}`);
  }
}

export function pidOf({ pod, attempt }: Envoy): number {
  return 1_000 * (pod + 1) + attempt;
}
