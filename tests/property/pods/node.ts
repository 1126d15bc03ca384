/**
 * Simulates the node that several supervisors with one base id share: their Envoys and relays, the shared memory
 * segment, the lock and the state files. Envoy's behaviour was measured on 1.38.3 to 1.40.0.
 *
 * @module
 */

import type { Exit, Identity } from "../../../lib/core/model/epoch.ts";
import type { Published } from "../../../lib/core/model/peer_observation.ts";
import type { ObservedEpoch } from "../../../lib/core/model/draining.ts";
import type { Effect } from "../../../lib/core/model/effect.ts";
import { type Connection, createConnections, measureUsage } from "../world/connections.ts";
import type { Scheduler } from "../world/scheduler.ts";
import type { Random } from "../world/random.ts";

export interface Envoy {
  readonly pod: number;
  readonly attempt: number;
  readonly startedAtMs: number;
  readonly number: number;
  readonly parent: Envoy | undefined;
  /** The Envoy has not bound its hot restart socket yet. */
  isUnbound: boolean;
  state: "starting" | "attached" | "live" | "dead";
  /** Whether the Envoy accepts new connections. */
  accepts: boolean;
  readonly terminatesParentAfterMs: number | undefined;
  /** When a successor told it to drain. */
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

export class Node {
  readonly envoys: Envoy[] = [];
  readonly violations: string[] = [];
  /** The Envoy that holds the admin address. */
  #admin: Envoy | undefined;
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
    return this.living.filter(({ isUnbound }) => !isUnbound).map((envoy) => {
      const { number, drainsSinceMs, sharesUdp, isHung, connections } = envoy;
      const drainingForMs = drainsSinceMs && nowMs - drainsSinceMs;
      // A poll has no result if the relay is being restarted.
      const responds = withUsage && drainsSinceMs !== undefined && !isHung && !this.random.chance(0.02);
      const usage = responds ? measureUsage(connections, nowMs, this.isAlive(envoy.pod)) : undefined;
      return { number, drainingForMs, sharesUdp, isOwn: envoy.pod === pod, usage };
    }).sort((one, other) => other.number - one.number);
  }

  spawnEnvoy(
    podIndex: number,
    { attempt, epoch, parent: parentEpoch, terminatesParentAfterMs }: Extract<Effect, { kind: "spawn" }>,
    isStuck: boolean,
    exited: (exit: Exit) => void,
  ): void {
    const others = this.living;
    if (epoch === 0 && others.length > 0) {
      this.#recordViolation(`epoch 0 was started while epoch ${others.map((e) => e.number)} is running`);
    }
    // An Envoy that was killed with its supervisor takes a moment to exit.
    const later = others.find((other) => other.number >= epoch && !this.#isDying(other));
    if (later !== undefined) this.#recordViolation(`epoch ${epoch} was started while epoch ${later.number} is running`);
    const parent = others.find(({ number, isUnbound }) => number === parentEpoch && !isUnbound);
    const startedAtMs = this.scheduler.nowMs;
    const envoy: Envoy = {
      pod: podIndex,
      attempt,
      startedAtMs,
      number: epoch,
      parent,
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
      return this.#scheduleAfterRandomDelay(1, 5, () => this.#die(envoy, { code: 1 }));
    }
    const early = others.find(({ state }) => state === "starting" || state === "attached");
    if (this.envoysOutliveSupervisor && early !== undefined) {
      this.#recordViolation(`epoch ${epoch} was started while epoch ${early.number} is initialising`);
    }
    this.#scheduleAfterRandomDelay(
      this.envoysOutliveSupervisor ? 1 : 0,
      this.envoysOutliveSupervisor ? 120 : 0,
      () => this.#bindHotRestartSocket(envoy, isStuck),
    );
  }

  /** Returns whether a pod's supervisor is running. Set by the simulation that owns the pods. */
  isAlive: (pod: number) => boolean = () => true;
  /**
   * Whether Envoys outlive their supervisors. If so, they bind their sockets shortly after launch rather than
   * immediately.
   */
  envoysOutliveSupervisor = false;

  #isDying({ pod }: Envoy): boolean {
    return !this.envoysOutliveSupervisor && !this.isAlive(pod);
  }

  #bindHotRestartSocket(envoy: Envoy, isStuck: boolean): void {
    if (envoy.state !== "starting") return;
    const { number } = envoy;
    if (number > 0 && this.#initializingEnvoy !== undefined) return this.#die(envoy, { code: 1 });
    this.#initializingEnvoy = envoy;
    envoy.isUnbound = false;
    this.#scheduleAfterRandomDelay(10, 80, () => this.#attachToParent(envoy, isStuck));
  }

  #attachToParent(envoy: Envoy, isStuck: boolean): void {
    const { parent, state } = envoy;
    if (state !== "starting") return;
    if (parent?.isHung && parent.state !== "dead") {
      return this.scheduler.schedule(250, () => this.#attachToParent(envoy, isStuck));
    }
    envoy.state = "attached";
    this.#admin = envoy;
    // An Envoy that gives up its admin endpoint sends Terminate to its own parent.
    if (parent !== undefined) this.#sendTerminate(parent);
    if (!isStuck) this.#scheduleAfterRandomDelay(20, 300, () => this.#becomeLive(envoy));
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

  adminServerInfo(): Identity | undefined {
    if (this.#admin === undefined || this.#admin.state === "dead") return undefined;
    const { number, state } = this.#admin;
    return { epoch: number, state: state === "live" ? "LIVE" : "PRE_INITIALIZING", ...VERSION };
  }

  holdsAdminAddress(envoy: Envoy): boolean {
    return this.#admin === envoy && envoy.state !== "dead";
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

  get hasStaleInitializingFlag(): boolean {
    return this.#initializingEnvoy !== undefined && this.#initializingEnvoy.state === "dead";
  }

  /** Whether the INITIALIZING flag is set, regardless of whether the child that set it is still running. */
  get isInitializing(): boolean {
    return this.#initializingEnvoy !== undefined;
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
    const { nowMs } = this.scheduler;
    if (parent.drainsSinceMs === undefined) {
      parent.connections = createConnections(this.random, this.traffic.connections, nowMs);
    }
    parent.accepts = false;
    parent.drainsSinceMs ??= nowMs;
    parent.sharesUdp = this.traffic.hasUdpListeners;
    this.scheduler.schedule(terminatesParentAfterMs, () => this.#sendTerminate(envoy));
  }

  /** Sends Terminate, which the relay forwards only for a LIVE Envoy that has inherited a UDP socket. */
  #sendTerminate({ parent, state, isHung }: Envoy): void {
    if (state !== "live" || isHung || parent === undefined || !parent.sharesUdp || parent.isHung) return;
    this.#scheduleAfterRandomDelay(1, 100, () => this.#die(parent, { code: 0 }));
  }

  #die(envoy: Envoy, exit: Exit): void {
    if (envoy.state === "dead") return;
    envoy.state = "dead";
    envoy.accepts = false;
    envoy.exited(exit);
  }

  #scheduleAfterRandomDelay(fromMs: number, toMs: number, act: () => void): void {
    this.scheduler.schedule(this.random.between(fromMs, toMs), act);
  }

  #recordViolation(what: string): void {
    this.violations.push(`at ${this.scheduler.nowMs}: ${what}`);
  }
}
