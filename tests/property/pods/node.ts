/**
 * Simulates the node that several supervisors with one base id share: their Envoys, the hot restart protocol, the
 * sockets, the shared memory segment, the lock and the state files. Envoy's behaviour was measured on 1.38.3 to 1.40.0.
 *
 * @module
 */

import type { Exit, Identity } from "../../../lib/core/model/epoch.ts";
import type { Published } from "../../../lib/core/model/peer_observation.ts";
import type { StandInEnd } from "../../../lib/core/model/event.ts";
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
  readonly exited: (exit: Exit) => void;
}

/**
 * A stand-in: a helper process that binds a dead parent Envoy's hot restart socket and responds in its place, so that
 * the child Envoy does not abort.
 */
export interface StandInProcess {
  readonly pod: number;
  readonly attempt: number;
  readonly epoch: number;
  readonly isPrecaution: boolean;
  readonly began: () => void;
  readonly ended: (end: StandInEnd) => void;
}

const VERSION = { version: "x/1.40.0/Clean/RELEASE/BoringSSL", hotRestartVersion: "11.104", concurrency: 2 };

export class Node {
  readonly envoys: Envoy[] = [];
  readonly violations: string[] = [];
  standIns: readonly StandInProcess[] = [];
  /**
   * Stand-in processes that are waiting for a draining Envoy to exit, so that they can take over its hot restart
   * socket.
   */
  #waiting: readonly StandInProcess[] = [];
  /**
   * Envoys that have sent the final hot restart message, "terminate", to the process standing in for their dead parent.
   */
  readonly #doneWithParent = new Set<Envoy>();
  /** The Envoy that holds the admin address. */
  #admin: Envoy | undefined;
  /** The Envoy that set the INITIALIZING flag in hot restart shared memory, or undefined if the flag is clear. */
  #initializingEnvoy: Envoy | undefined;
  lockedBy: number | undefined;
  /** In a pod with two Envoy containers, the index of the supervisor that is asking the other one to stop its Envoy. */
  stopRequestedBy: number | undefined;
  /** Epochs of draining Envoys that the new pod has asked the old pod to terminate without waiting for the drain. */
  readonly epochsToTerminate = new Set<number>();
  readonly files: {
    beat?: { epoch: number; atMs: number };
    owner?: { pod: number } & Omit<Published, "admin" | "envoyVersion">;
  } = {};
  /** Offset of the wall clock from the monotonic clock. */
  skewMs = 0;

  constructor(readonly scheduler: Scheduler, readonly random: Random, readonly parentShutdownTimeMs: number) {}

  get living(): readonly Envoy[] {
    return this.envoys.filter(({ state }) => state !== "dead");
  }

  writeOwnerAndHeartbeatFiles(owner: NonNullable<Node["files"]["owner"]>): void {
    if (owner.endsNow && owner.standsInFor !== undefined) this.epochsToTerminate.add(owner.standsInFor);
    this.files.owner = owner;
    this.files.beat = { epoch: owner.epoch, atMs: this.wallMs };
  }

  get wallMs(): number {
    return this.scheduler.nowMs + this.skewMs;
  }

  get isServing(): boolean {
    return this.living.some(({ accepts }) => accepts);
  }

  get socketIndexes(): readonly number[] {
    const bound = this.living.filter(({ isUnbound }) => !isUnbound);
    return [...new Set(bound.map(({ number }) => number % 3))].sort();
  }

  /** Returns whether an Envoy or a stand-in has bound the hot restart socket with this index. */
  #isSocketBound(socketIndex: number): boolean {
    return this.socketIndexes.includes(socketIndex) || this.standIns.some(({ epoch }) => epoch % 3 === socketIndex);
  }

  spawnEnvoy(podIndex: number, attempt: number, epoch: number, isStuck: boolean, exited: (exit: Exit) => void): void {
    const others = this.living;
    if (epoch === 0 && others.length > 0) {
      this.#recordViolation(`epoch 0 was started while epoch ${others.map((e) => e.number)} is running`);
    }
    const parent = epoch === 0 ? undefined : others.find((other) => other.number % 3 === (epoch + 2) % 3);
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
      exited,
    };
    const isTaken = this.#isSocketBound(epoch % 3);
    this.envoys.push(envoy);
    if (isTaken) {
      this.#recordViolation(`epoch ${epoch} of pod ${podIndex} uses a socket index that is already bound`);
      return this.#scheduleAfterRandomDelay(1, 5, () => this.#die(envoy, { code: 1 }));
    }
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

  #bindHotRestartSocket(envoy: Envoy, isStuck: boolean): void {
    if (envoy.state !== "starting") return;
    const { number, parent } = envoy;
    if (number > 0 && this.#initializingEnvoy !== undefined) return this.#die(envoy, { code: 1 });
    this.#initializingEnvoy = envoy;
    envoy.isUnbound = false;
    this.#scheduleAfterRandomDelay(10, 80, () => {
      if (envoy.state !== "starting") return;
      envoy.state = "attached";
      this.#admin = envoy;
      // When epoch N+2 attaches, epoch N is terminated.
      if (parent?.parent !== undefined && parent.parent.state !== "dead") this.#die(parent.parent, { code: 0 });
      this.#terminateStandInProcesses(number - 2);
      if (!isStuck) this.#scheduleAfterRandomDelay(20, 300, () => this.#becomeLive(envoy));
    });
  }

  /** Delivers a signal to an Envoy. SIGTERM to an Envoy that has attached to its parent terminates the parent too. */
  signal(envoy: Envoy, signal: "SIGTERM" | "SIGKILL"): void {
    if (envoy.state === "dead") return;
    if (signal === "SIGKILL") {
      return this.#scheduleAfterRandomDelay(0, 10, () => this.#die(envoy, { code: 137, signal: "SIGKILL" }));
    }
    this.#scheduleAfterRandomDelay(1, 400, () => {
      if (envoy.state === "dead") return;
      const { parent, state } = envoy;
      this.#die(envoy, { code: 0 }, this.childOf(envoy) === undefined);
      if (state !== "starting" && parent !== undefined) this.#die(parent, { code: 0 });
    });
  }

  adminServerInfo(): Identity | undefined {
    if (this.#admin === undefined || this.#admin.state === "dead") return undefined;
    const { number, state } = this.#admin;
    return { epoch: number, state: state === "live" ? "LIVE" : "PRE_INITIALIZING", ...VERSION };
  }

  /**
   * Lets a stand-in process bind the hot restart socket of the Envoy that it replaces. Returns false if the socket is
   * in use.
   */
  bindHotRestartSocketForStandIn(one: StandInProcess): boolean {
    if (this.#isSocketBound(one.epoch % 3)) return false;
    this.standIns = [...this.standIns, one];
    one.began();
    return true;
  }

  /** Lets a stand-in process bind an Envoy's hot restart socket as soon as that Envoy has exited and released it. */
  bindHotRestartSocketForStandInWhenFree(one: StandInProcess): void {
    this.#waiting = [...this.#waiting, one];
    const take = () => {
      if (!this.#waiting.includes(one)) return;
      if (this.bindHotRestartSocketForStandIn(one)) this.#waiting = this.#waiting.filter((other) => other !== one);
      else this.scheduler.schedule(20, take);
    };
    take();
  }

  isStandInWaitingForSocketOf(epoch: number): boolean {
    return this.#waiting.some((one) => one.epoch === epoch);
  }

  standInProcessesOfPod(pod: number): readonly StandInProcess[] {
    return [...this.standIns, ...this.#waiting].filter((one) => one.pod === pod);
  }

  endStandInProcess(one: StandInProcess, end: StandInEnd): void {
    if (!this.standIns.includes(one) && !this.#waiting.includes(one)) return;
    this.standIns = this.standIns.filter((other) => other !== one);
    this.#waiting = this.#waiting.filter((other) => other !== one);
    one.ended(end);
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

  childOf(envoy: Envoy): Envoy | undefined {
    return this.living.find(({ parent, state }) => parent === envoy && state !== "starting");
  }

  #becomeLive(envoy: Envoy): void {
    if (envoy.state !== "attached") return;
    envoy.state = "live";
    envoy.accepts = true;
    if (this.#initializingEnvoy === envoy) this.#initializingEnvoy = undefined;
    const { parent, number } = envoy;
    if (parent !== undefined && parent.state !== "dead") parent.accepts = false;
    this.scheduler.schedule(this.parentShutdownTimeMs, () => {
      if (envoy.state === "dead") return;
      if (parent !== undefined) this.#die(parent, { code: 0 });
      this.#terminateStandInProcesses(number - 1);
    });
  }

  /** Makes an Envoy exit. `isExpected` means that its child requested the exit and will send it no more messages. */
  #die(envoy: Envoy, exit: Exit, isExpected = exit.code === 0): void {
    if (envoy.state === "dead") return;
    const child = this.childOf(envoy);
    envoy.state = "dead";
    envoy.accepts = false;
    envoy.exited(exit);
    for (const one of this.standIns) {
      if (one.epoch === envoy.number - 1 && !this.isAlive(one.pod)) this.endStandInProcess(one, { kind: "bound_over" });
    }
    // A child that did not request the exit keeps sending to the dead parent, and aborts after ten failed tries.
    if (child === undefined || isExpected) return;
    const tries = (left: number) => {
      if (this.#doneWithParent.has(child) || this.standIns.some(({ epoch }) => epoch === envoy.number)) return;
      if (left === 0) return this.#die(child, { code: 134, signal: "SIGABRT" });
      this.scheduler.schedule(1_000, () => tries(left - 1));
    };
    this.scheduler.schedule(700, () => tries(10));
  }

  #terminateStandInProcesses(epoch: number): void {
    for (const one of this.standIns) {
      if (one.epoch !== epoch) continue;
      for (const envoy of this.living) if (envoy.number === epoch + 1) this.#doneWithParent.add(envoy);
      this.endStandInProcess(one, { kind: "terminated" });
    }
  }

  #scheduleAfterRandomDelay(fromMs: number, toMs: number, act: () => void): void {
    this.scheduler.schedule(this.random.between(fromMs, toMs), act);
  }

  #recordViolation(what: string): void {
    this.violations.push(`at ${this.scheduler.nowMs}: ${what}`);
  }
}
