/**
 * Simulates hot-restarting Envoys as measured on the real one: shared memory, sockets, admin address, drain and
 * termination.
 *
 * @module
 */

import type { Exit, Identity, Plan } from "../../../lib/core/model/epoch.ts";
import type { ChildSignal } from "../../../lib/core/model/effect.ts";
import type { Scheduler } from "./scheduler.ts";
import type { Random } from "./random.ts";
import type { StandIns } from "./stand_ins.ts";

/** Envoy retries an undeliverable message to its parent ten times, once per second, and then aborts. */
const MAX_SEND_RETRIES = 10;
const FLUSH_MS = 5_000;

/** How a simulated Envoy behaves when it is started with a particular bootstrap or binary. */
export type Behaviour =
  | "good"
  | "slow"
  | "refused"
  | "unreadable"
  | "not_spawned"
  | "dies_early"
  | "dies_late"
  | "stuck"
  | "dies_after_live"
  /** Envoy keeps running, but every request fails. */
  | "serves_badly"
  | "serves_slowly";

export type ExitCause = "protocol" | "core" | "outside" | "orphaned" | "content" | "refused_to_start";

export interface Envoy {
  readonly attempt: number;
  readonly epoch: number;
  readonly plan: Plan;
  readonly pid: number;
  readonly behaviour: Behaviour;
  state: "booting" | "initialising" | "live" | "dead";
  parent: Envoy | undefined;
  /** The epoch of a parent that died unexpectedly. This Envoy keeps sending messages to that parent's socket. */
  orphanOf: number | undefined;
  /** Whether this Envoy has closed its listeners because its successor became LIVE. */
  draining: boolean;
  drainsSinceMs: number | undefined;
  wasLive: boolean;
  frozen: "no" | "stopped" | "dead_locked";
  /** When this Envoy was first frozen. */
  frozeAtMs: number | undefined;
  thawedAtMs: number | undefined;
  /** Actions deferred while this Envoy is frozen, which run when it resumes. */
  readonly postponed: (() => void)[];
  cause: ExitCause | undefined;
  endedAtMs: number | undefined;
}

export class Envoys {
  readonly all: Envoy[] = [];
  /** The Envoy that set the INITIALIZING flag in hot restart shared memory, or undefined if the flag is clear. */
  initialising: Envoy | undefined;
  segmentExists = false;
  adminHolder: Envoy | undefined;

  constructor(
    readonly scheduler: Scheduler,
    readonly random: Random,
    readonly parentShutdownTimeMs: number,
    readonly onExit: (envoy: Envoy, exit: Exit) => void,
    readonly recordViolation: (rule: string, detail: string) => void,
    readonly standIns: StandIns,
  ) {}

  get living(): readonly Envoy[] {
    return this.all.filter((envoy) => envoy.state !== "dead");
  }

  get hasStaleInitializingFlag(): boolean {
    return this.initialising?.state === "dead";
  }

  findByAttemptId(attempt: number): Envoy | undefined {
    return this.all.find((envoy) => envoy.attempt === attempt);
  }

  /** Returns the running Envoy with the next epoch number, whether or not it has attached yet. */
  successorOf(envoy: Envoy): Envoy | undefined {
    return this.living.find((other) => other.attempt > envoy.attempt && other.epoch === envoy.epoch + 1);
  }

  start(attempt: number, epoch: number, plan: Plan, behaviour: Behaviour): Envoy {
    const envoy: Envoy = {
      attempt,
      epoch,
      plan,
      behaviour,
      pid: 1000 + attempt,
      state: "booting",
      parent: undefined,
      orphanOf: undefined,
      draining: false,
      drainsSinceMs: undefined,
      wasLive: false,
      frozen: "no",
      frozeAtMs: undefined,
      thawedAtMs: undefined,
      postponed: [],
      cause: undefined,
      endedAtMs: undefined,
    };
    this.all.push(envoy);
    this.#scheduleWhileRunning(envoy, this.random.between(1, 40), () => this.#simulateEnvoyStartup(envoy));
    return envoy;
  }

  queryAdminServerInfo(): Identity | "refused" | "timeout" {
    const holder = this.adminHolder;
    if (holder === undefined || holder.state === "dead") return "refused";
    if (holder.frozen !== "no") return "timeout";
    const state = holder.state === "live" ? (holder.draining ? "DRAINING" : "LIVE") : "INITIALIZING";
    return { epoch: holder.epoch, state, version: "x/1.40.0/Clean/RELEASE/BoringSSL", hotRestartVersion: "11.104" };
  }

  signal(envoy: Envoy, signal: ChildSignal, cause: ExitCause): void {
    if (envoy.state === "dead" || signal === "SIGUSR1") return;
    if (signal === "SIGCONT") return envoy.frozen === "stopped" ? this.thaw(envoy) : undefined;
    if (signal === "SIGKILL") {
      return this.scheduler.schedule(
        this.random.between(0, 4),
        () => this.exit(envoy, { code: 137, signal: "SIGKILL" }, cause),
      );
    }
    this.#scheduleWhileRunning(envoy, this.random.between(5, 900), () => {
      const { parent, orphanOf } = envoy;
      if (orphanOf !== undefined) {
        return this.#sendToDeadParent(envoy, () => {
          this.standIns.terminate(orphanOf);
          this.exit(envoy, { code: 0 }, cause);
        });
      }
      this.exit(envoy, { code: 0 }, cause);
      // A child that exits gracefully tells its parent to terminate, even before it is LIVE (Envoy 1.38.3 to 1.40.0).
      if (parent !== undefined && parent.state !== "dead") {
        this.#scheduleWhileRunning(parent, 0, () => this.exit(parent, { code: 0 }, cause));
      }
    });
  }

  freeze(envoy: Envoy, how: "stopped" | "dead_locked"): void {
    if (envoy.state === "dead" || envoy.frozen !== "no") return;
    envoy.frozen = how;
    envoy.frozeAtMs ??= this.scheduler.nowMs;
  }

  thaw(envoy: Envoy): void {
    if (envoy.frozen === "no") return;
    envoy.frozen = "no";
    envoy.thawedAtMs = this.scheduler.nowMs;
    for (const act of envoy.postponed.splice(0)) this.#scheduleWhileRunning(envoy, 1, act);
  }

  exit(envoy: Envoy, exit: Exit, cause: ExitCause): void {
    if (envoy.state === "dead") return;
    envoy.state = "dead";
    envoy.cause = cause;
    envoy.endedAtMs = this.scheduler.nowMs;
    if (this.adminHolder === envoy) this.adminHolder = undefined;
    const child = this.living.find((other) => other.parent === envoy);
    if (child !== undefined) {
      child.parent = undefined;
      if (cause !== "protocol") {
        child.orphanOf = envoy.epoch;
        if (child.state === "live") this.#pollDeadParent(child);
      }
    }
    this.onExit(envoy, exit);
  }

  /**
   * Clears the INITIALIZING flag in hot restart shared memory, as epochd does after a failed start. Returns whether it
   * was set.
   */
  clearInitializingFlag(): boolean {
    const child = this.living.find(({ state }) => state !== "live");
    if (child !== undefined) {
      this.recordViolation("repair_beside_child", `epoch ${child.epoch} (${child.attempt}) is starting`);
    }
    const wasSet = this.initialising !== undefined;
    this.initialising = undefined;
    return wasSet;
  }

  /**
   * Makes an Envoy whose parent has died keep requesting the parent's stats at every flush, until it has sent
   * "terminate".
   */
  #pollDeadParent(orphan: Envoy): void {
    this.#scheduleWhileRunning(orphan, this.random.between(0, FLUSH_MS), () => {
      if (orphan.orphanOf !== undefined) this.#sendToDeadParent(orphan, () => this.#pollDeadParent(orphan));
    });
  }

  /**
   * Sends a message to the hot restart socket of an Envoy's dead parent. Calls `onResponse` if a stand-in process
   * responds in the parent's place. Otherwise the Envoy retries and finally aborts.
   */
  #sendToDeadParent(orphan: Envoy, onResponse: () => void, tries = 0): void {
    if (orphan.orphanOf === undefined || this.standIns.isUp(orphan.orphanOf)) return onResponse();
    if (tries >= MAX_SEND_RETRIES) return this.exit(orphan, { code: 134, signal: "SIGABRT" }, "orphaned");
    this.#scheduleWhileRunning(orphan, 1_000, () => this.#sendToDeadParent(orphan, onResponse, tries + 1));
  }

  #scheduleWhileRunning(envoy: Envoy, afterMs: number, act: () => void): void {
    this.scheduler.schedule(afterMs, () => {
      if (envoy.state === "dead") return;
      if (envoy.frozen !== "no") envoy.postponed.push(act);
      else act();
    });
  }

  #simulateEnvoyStartup(envoy: Envoy): void {
    const { random } = this;
    const others = this.living.filter((other) => other !== envoy);
    if (envoy.epoch === 0) {
      if (others.length > 0) this.recordViolation("epoch_0_beside", `epoch ${others[0]?.epoch} is still running`);
      this.segmentExists = true;
    } else {
      if (!this.segmentExists) return this.exit(envoy, { code: 134 }, "refused_to_start");
      if (this.initialising !== undefined) return this.exit(envoy, { code: 1 }, "refused_to_start");
    }
    this.initialising = envoy;
    envoy.state = "initialising";
    if (this.standIns.holds(envoy.epoch % 3)) this.recordViolation("stand_in_in_the_way", `of epoch ${envoy.epoch}`);
    const collides = others.some(({ epoch, state }) => state !== "booting" && epoch % 3 === envoy.epoch % 3);
    if (collides) return this.exit(envoy, { code: 1 }, "refused_to_start");
    const parent = others.find(({ epoch, state }) => epoch === envoy.epoch - 1 && state === "live");
    if (parent !== undefined) this.#attachToParent(envoy, parent);
    else if (this.standIns.isUp(envoy.epoch - 1)) envoy.orphanOf = envoy.epoch - 1;
    if (envoy.behaviour === "dies_early") {
      return this.#scheduleWhileRunning(envoy, random.between(0, 80), () => this.exit(envoy, { code: 1 }, "content"));
    }
    this.#scheduleWhileRunning(
      envoy,
      random.between(5, 60),
      () => this.#requestFromParent(envoy, () => this.#takeOverAdminAddress(envoy)),
    );
  }

  #attachToParent(envoy: Envoy, parent: Envoy): void {
    envoy.parent = parent;
    const grandparent = parent.parent;
    // Envoy allows only two generations, so the parent immediately terminates its own parent, even if it has
    // connections.
    if (grandparent !== undefined) this.#terminateParent(parent, grandparent, this.random.between(0, 400));
    else this.#sendTerminateToParentStandIn(parent);
  }

  /** Sends a request to the parent and then calls `onResponse`. A frozen parent responds once it resumes. */
  #requestFromParent(envoy: Envoy, onResponse: () => void): void {
    const { parent } = envoy;
    if (envoy.orphanOf !== undefined) return this.#sendToDeadParent(envoy, onResponse);
    if (parent === undefined || parent.frozen === "no") return onResponse();
    parent.postponed.push(() => this.#scheduleWhileRunning(envoy, 1, onResponse));
  }

  #takeOverAdminAddress(envoy: Envoy): void {
    const { random } = this;
    if (this.adminHolder === envoy.parent) this.adminHolder = undefined;
    // The admin address is briefly unbound while it passes from the parent to the child.
    this.#scheduleWhileRunning(envoy, random.between(1, 40), () => {
      this.adminHolder = envoy;
      if (envoy.behaviour === "dies_late") {
        return this.#scheduleWhileRunning(
          envoy,
          random.between(0, 400),
          () => this.exit(envoy, { code: 1 }, "content"),
        );
      }
      if (envoy.behaviour === "stuck") return;
      const delayMs = envoy.behaviour === "slow" ? random.between(500, 4_000) : random.between(20, 200);
      this.#scheduleWhileRunning(envoy, delayMs, () => this.#requestFromParent(envoy, () => this.#becomeLive(envoy)));
    });
  }

  #becomeLive(envoy: Envoy): void {
    envoy.state = "live";
    envoy.wasLive = true;
    if (this.initialising === envoy) this.initialising = undefined;
    const { parent } = envoy;
    if (parent !== undefined) {
      parent.draining = true;
      parent.drainsSinceMs ??= this.scheduler.nowMs;
      this.#scheduleWhileRunning(envoy, this.parentShutdownTimeMs, () => {
        if (envoy.parent === parent) this.#terminateParent(envoy, parent, this.random.between(0, 300));
      });
    }
    if (envoy.orphanOf !== undefined) this.#pollDeadParent(envoy);
    this.#scheduleWhileRunning(envoy, this.parentShutdownTimeMs, () => this.#sendTerminateToParentStandIn(envoy));
    if (envoy.behaviour === "dies_after_live") {
      this.#scheduleWhileRunning(
        envoy,
        this.random.between(0, 2_500),
        () => this.exit(envoy, { code: 139, signal: "SIGSEGV" }, "content"),
      );
    }
  }

  /**
   * Makes an Envoy whose parent has died send its final hot restart message, "terminate", to the stand-in process that
   * responds in the parent's place.
   */
  #sendTerminateToParentStandIn(orphan: Envoy): void {
    const { orphanOf } = orphan;
    if (orphanOf === undefined) return;
    this.#sendToDeadParent(orphan, () => {
      if (orphan.orphanOf === undefined) return;
      orphan.orphanOf = undefined;
      this.standIns.terminate(orphanOf);
    });
  }

  #terminateParent(child: Envoy, parent: Envoy, afterMs: number): void {
    child.parent = undefined;
    this.#scheduleWhileRunning(parent, afterMs, () => this.exit(parent, { code: 0 }, "protocol"));
  }
}
