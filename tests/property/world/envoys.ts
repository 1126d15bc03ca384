/**
 * Simulates hot-restarting Envoys, as measured on the real one, and their relays: shared memory, private admin,
 * commit, abort, drain and termination.
 *
 * @module
 */

import type { AdminAddress, Exit, Identity, Plan } from "../../../lib/core/model/epoch.ts";
import type { ChildSignal, Effect } from "../../../lib/core/model/effect.ts";
import type { Scheduler } from "./scheduler.ts";
import type { Random } from "./random.ts";
import { type Connection, createConnections } from "./connections.ts";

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
  /** Envoy becomes LIVE without a listener that a good one has. */
  | "incomplete"
  /** Envoy keeps running, but every request fails. */
  | "serves_badly";

export type ExitCause = "protocol" | "core" | "outside" | "content" | "refused_to_start";

export interface Envoy {
  readonly attempt: number;
  readonly epoch: number;
  readonly plan: Plan;
  readonly pid: number;
  readonly behaviour: Behaviour;
  readonly admin: AdminAddress;
  /** Whether its private admin listens. It does from early in the start until its successor is committed. */
  hasAdmin: boolean;
  isCommitted: boolean;
  isAborted?: true;
  state: "booting" | "initialising" | "live" | "dead";
  /** The Envoy to whose relay this one's relay forwards requests. */
  readonly parent: Envoy | undefined;
  readonly terminatesParentAfterMs: number | undefined;
  readonly hasUdpListeners: boolean;
  hasInheritedUdpSocket: boolean;
  hasSentTerminate: boolean;
  /** When a successor was first committed. */
  succeededAtMs: number | undefined;
  /** When epochd created the `draining` marker. */
  drainsSinceMs: number | undefined;
  /** Whether this Envoy has handled DrainListeners and closed its listeners. */
  draining: boolean;
  /** The `shares-udp` marker. */
  sharesUdp: boolean;
  /** The connections that it held when it closed its listeners. */
  connections: readonly Connection[];
  /** When its relay runs again, after it was killed. */
  relayRestartsAtMs: number;
  /** When it began to answer requests. */
  liveAtMs?: number;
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
  /** Whether the Envoys that start from now on have UDP listeners. */
  hasUdpListeners = false;
  /** The number of connections that clients keep open to the serving Envoy. */
  connections = 0;
  /** The responses that a frozen Envoy owes its successors. Their relays respond instead if it exits. */
  readonly #unanswered = new Map<Envoy, (() => void)[]>();

  constructor(
    readonly scheduler: Scheduler,
    readonly random: Random,
    readonly onExit: (envoy: Envoy, exit: Exit) => void,
    readonly recordViolation: (rule: string, detail: string) => void,
  ) {}

  get living(): readonly Envoy[] {
    return this.all.filter((envoy) => envoy.state !== "dead");
  }

  /** The running Envoys without the aborted successors, whose numbers are used again. */
  get chain(): readonly Envoy[] {
    return this.living.filter(({ isAborted }) => !isAborted);
  }

  get hasStaleInitializingFlag(): boolean {
    return this.initialising?.state === "dead";
  }

  findByAttemptId(attempt: number): Envoy | undefined {
    return this.all.find((envoy) => envoy.attempt === attempt);
  }

  findByAdmin(admin: AdminAddress): Envoy | undefined {
    const envoy = this.all.findLast((one) => one.admin === admin);
    if (envoy === undefined) this.recordViolation("not_a_private_admin", JSON.stringify(admin));
    return envoy;
  }

  start(request: Extract<Effect, { kind: "spawn" }>, behaviour: Behaviour): Envoy {
    const { attempt, epoch, plan, parent, terminatesParentAfterMs } = request;
    if (this.chain.some((other) => other.epoch === epoch)) this.recordViolation("duplicate_epoch", `epoch ${epoch}`);
    const envoy: Envoy = {
      attempt,
      epoch,
      plan,
      behaviour,
      pid: 1000 + attempt,
      admin: { kind: "unix", path: `/state/${attempt}/admin`, epoch },
      hasAdmin: false,
      isCommitted: false,
      state: "booting",
      parent: this.chain.find((other) => other.epoch === parent),
      terminatesParentAfterMs,
      hasUdpListeners: this.hasUdpListeners,
      hasInheritedUdpSocket: false,
      hasSentTerminate: false,
      succeededAtMs: undefined,
      sharesUdp: false,
      connections: [],
      relayRestartsAtMs: 0,
      draining: false,
      drainsSinceMs: undefined,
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

  queryAdminServerInfo(envoy: Envoy | undefined): Identity | "refused" | "timeout" {
    if (envoy === undefined || !envoy.hasAdmin) return "refused";
    if (envoy.frozen !== "no") return "timeout";
    const state = envoy.state === "live" ? (envoy.draining ? "DRAINING" : "LIVE") : "INITIALIZING";
    return { epoch: envoy.epoch, state, version: "x/1.40.0/Clean/RELEASE/BoringSSL", hotRestartVersion: "11.104" };
  }

  /** Commits a handoff. The predecessor drains even if the successor has just died. */
  commit(envoy: Envoy): void {
    const { parent } = envoy;
    envoy.isCommitted = true;
    if (parent === undefined || parent.state === "dead") return;
    parent.succeededAtMs ??= this.scheduler.nowMs;
    parent.drainsSinceMs ??= this.scheduler.nowMs;
    parent.sharesUdp = envoy.hasInheritedUdpSocket;
    this.#passThroughRelays(parent, () =>
      this.#scheduleWhileRunning(parent, 0, () => {
        parent.hasAdmin = false;
        // An Envoy that gets ShutdownAdmin sends Terminate to its own parent.
        this.#sendTerminate(parent);
        this.#closeListeners(parent);
      }));
  }

  abort(envoy: Envoy): void {
    envoy.isAborted = true;
    this.#passThroughRelays(envoy, () => this.#scheduleWhileRunning(envoy, 1, () => this.#closeListeners(envoy)));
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
      // An Envoy that exits gracefully sends Terminate (Envoy 1.38.3 to 1.40.0).
      this.#sendTerminate(envoy);
      this.exit(envoy, { code: 0 }, cause);
    });
  }

  /** Kills an Envoy's relay. Messages wait in its sockets until epochd has restarted it. */
  killRelay(envoy: Envoy): void {
    envoy.relayRestartsAtMs = this.scheduler.nowMs + this.random.between(10, 600);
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
    envoy.hasAdmin = false;
    for (const respond of this.#unanswered.get(envoy) ?? []) respond();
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
    if (envoy.behaviour === "dies_early") {
      return this.#scheduleWhileRunning(envoy, random.between(0, 80), () => this.exit(envoy, { code: 1 }, "content"));
    }
    this.#scheduleWhileRunning(
      envoy,
      random.between(5, 60),
      () => this.#requestFromParent(envoy, () => this.#initialise(envoy)),
    );
  }

  /** Calls `deliver` once the relays of the Envoy and of its parent are both running. */
  #passThroughRelays(envoy: Envoy, deliver: () => void): void {
    const waitMs = Math.max(envoy.relayRestartsAtMs, envoy.parent?.relayRestartsAtMs ?? 0) - this.scheduler.nowMs;
    if (waitMs > 0) this.scheduler.schedule(waitMs, deliver);
    else deliver();
  }

  /** Sends a request to the parent and then calls `onResponse`. A frozen parent responds once it resumes. */
  #requestFromParent(envoy: Envoy, onResponse: () => void): void {
    const { parent } = envoy;
    let isAnswered = false;
    const respond = () => {
      if (!isAnswered) this.#scheduleWhileRunning(envoy, 0, onResponse);
      isAnswered = true;
    };
    this.#passThroughRelays(envoy, () => {
      if (parent === undefined || parent.state === "dead" || parent.frozen === "no") return respond();
      parent.postponed.push(respond);
      this.#unanswered.set(parent, [...this.#unanswered.get(parent) ?? [], respond]);
    });
  }

  #initialise(envoy: Envoy): void {
    const { random } = this;
    const { parent } = envoy;
    if (parent !== undefined && parent.state !== "dead") {
      envoy.hasInheritedUdpSocket = envoy.hasUdpListeners && parent.hasUdpListeners;
    }
    this.#scheduleWhileRunning(envoy, random.between(1, 40), () => {
      envoy.hasAdmin = true;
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
    envoy.liveAtMs = this.scheduler.nowMs;
    if (this.initialising === envoy) this.initialising = undefined;
    const { parent, terminatesParentAfterMs = 0 } = envoy;
    const other = this.chain.find((one) => one !== envoy && one !== parent && one.succeededAtMs === undefined);
    if (other !== undefined) this.recordViolation("two_chains", `epochs ${envoy.epoch} and ${other.epoch} serve`);
    if (parent !== undefined && parent.state !== "dead") {
      this.#scheduleWhileRunning(envoy, terminatesParentAfterMs, () => this.#sendTerminate(envoy));
    }
    if (envoy.behaviour === "dies_after_live") {
      this.#scheduleWhileRunning(
        envoy,
        this.random.between(0, 2_500),
        () => this.exit(envoy, { code: 139, signal: "SIGSEGV" }, "content"),
      );
    }
  }

  #closeListeners(envoy: Envoy): void {
    if (!envoy.draining) envoy.connections = createConnections(this.random, this.connections, this.scheduler.nowMs);
    envoy.draining = true;
  }

  /** Sends Terminate, which the relay forwards only for a committed Envoy that has inherited a UDP socket. */
  #sendTerminate(envoy: Envoy): void {
    const { parent, hasSentTerminate, hasInheritedUdpSocket, isCommitted } = envoy;
    envoy.hasSentTerminate = true;
    if (parent === undefined || hasSentTerminate || !isCommitted || !hasInheritedUdpSocket) return;
    this.#passThroughRelays(envoy, () => {
      this.#scheduleWhileRunning(parent, this.random.between(0, 300), () => this.exit(parent, { code: 0 }, "protocol"));
    });
  }
}
