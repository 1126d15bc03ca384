/**
 * Simulates one supervisor: runs the real core with an event queue and virtual timers, and performs its effects on the
 * simulated node.
 *
 * @module
 */

import type { Effect } from "../../../lib/core/model/effect.ts";
import type { Plan } from "../../../lib/core/model/epoch.ts";
import type { EventData } from "../../../lib/core/model/event.ts";
import type { Launches, PeerObservation, PeerQuery, PodSlot } from "../../../lib/core/model/peer_observation.ts";
import type { Settings } from "../../../lib/core/model/settings.ts";
import { readyEpoch } from "../../../lib/core/status/readiness.ts";
import { initialState, type State } from "../../../lib/core/model/state.ts";
import { transition } from "../../../lib/core/transition.ts";
import { DrainingEnvoys } from "../world/drains.ts";
import { VirtualTimers } from "../world/virtual_timers.ts";
import { HandoffLock } from "./handoff_lock.ts";
import type { Envoy, Node, StandInProcess } from "./node.ts";

const PLAN: Plan = {
  key: "b0+x0",
  bootstrapDigest: "b0",
  binaryDigest: "x0",
  bootstrapPath: "/state/b0",
  binaryPath: "/envoy",
  admin: { kind: "tcp", host: "127.0.0.1", port: 9901 },
};

function pidOf({ pod, attempt }: Envoy): number {
  return 1_000 * (pod + 1) + attempt;
}

export class Pod {
  state: State = initialState;
  isKilled = false;
  marker = false;
  /** If true, this supervisor's Envoys never become LIVE. */
  isStuck = false;
  readonly factLog: string[] = [];
  readonly #drains = new DrainingEnvoys();
  /**
   * Ids of stand-in processes (which take over a dead Envoy's hot restart socket) that were cancelled before they
   * started.
   */
  readonly #cancelledStandIns = new Set<number>();
  readonly #timers: VirtualTimers;
  readonly #eventQueue: EventData[] = [];
  readonly #lock = new HandoffLock(this);
  #isStepping = false;

  /** @param activeSlot Which of the pod's two Envoy containers the pod annotation selects to serve at startup. */
  constructor(readonly node: Node, readonly index: number, public settings: Settings, activeSlot?: PodSlot) {
    this.#timers = new VirtualTimers(node.scheduler, (name) => this.submitEvent({ kind: "timer", name }));
    if (activeSlot !== undefined) this.submitEvent({ kind: "slot_named", slot: activeSlot });
    this.submitEvent({ kind: "start" });
  }

  get #standIns(): readonly StandInProcess[] {
    return this.node.standInProcessesOfPod(this.index);
  }

  get hasExited(): boolean {
    return this.isKilled || this.state.phase.kind === "ended";
  }

  get isReady(): boolean {
    return readyEpoch(this.state) !== undefined && !this.hasExited;
  }

  get envoys(): readonly Envoy[] {
    return this.node.living.filter(({ pod }) => pod === this.index);
  }

  submitEvent(event: EventData): void {
    if (this.hasExited) return;
    this.#eventQueue.push(event);
    if (this.#isStepping) return;
    this.#isStepping = true;
    for (let next = this.#eventQueue.shift(); next !== undefined; next = this.#eventQueue.shift()) {
      this.#processEvent(next);
    }
    this.#isStepping = false;
  }

  triggerRestart(
    source: "signal" | "api",
    how: { readonly takeover?: boolean; readonly drained?: boolean } = {},
  ): void {
    this.submitEvent({
      kind: "trigger",
      trigger: { source, requests: [], when: "always", force: false, jitter: 0, ...how },
    });
  }

  /** Sends SIGKILL to this supervisor's Envoy with the highest epoch. */
  killNewestEnvoy(): void {
    const newest = this.envoys.toSorted((a, b) => b.number - a.number)[0];
    if (newest !== undefined) this.node.signal(newest, "SIGKILL");
  }

  /** Kills the supervisor. Its Envoys are killed too, as in a container, unless they are configured to outlive it. */
  killSupervisor(): void {
    this.isKilled = true;
    const outlives = this.settings.onSupervisorDeath === "serve";
    if (!outlives) { for (const envoy of this.envoys) this.node.signal(envoy, "SIGKILL"); }
    for (const one of this.#standIns) {
      if (outlives && !one.isPrecaution) continue;
      this.node.endStandInProcess(one, { kind: "failed", problem: "its supervisor died" });
    }
    this.#lock.release();
  }

  #processEvent(event: EventData): void {
    if (this.hasExited) return;
    const { state, effects, facts } = transition(
      this.state,
      { ...event, atMs: this.node.scheduler.nowMs },
      this.settings,
    );
    this.state = state;
    for (const { kind, ...rest } of facts) {
      this.factLog.push(`${this.node.scheduler.nowMs} ${kind} ${JSON.stringify(rest)}`);
    }
    for (const effect of effects) this.#performEffect(effect);
    for (const name of this.#timers.unexpectedTimers(state)) {
      this.#recordViolation(`timer ${name} is still running in phase ${state.phase.kind}`);
    }
    if (state.phase.kind === "ended") this.#lock.release();
  }

  #performEffect(effect: Effect): void {
    const { node } = this;
    switch (effect.kind) {
      case "preflight":
        return this.#scheduleAfterRandomDelay(1, 250, () => {
          this.submitEvent({
            kind: "preflight_passed",
            attempt: effect.attempt,
            plan: this.#buildEnvoyLaunchPlan(),
            cached: false,
          });
        });
      case "spawn": {
        const { attempt, epoch } = effect;
        if (node.lockedBy !== this.index) this.#recordViolation(`epoch ${epoch} was started without the handoff lock`);
        node.spawnEnvoy(this.index, attempt, epoch, this.isStuck, (exit) => {
          this.#scheduleAfterRandomDelay(0, 20, () => this.submitEvent({ kind: "child_exited", attempt, exit }));
        });
        return this.submitEvent({ kind: "spawned", attempt, pid: 1_000 + attempt });
      }
      case "signal": {
        const envoy = this.#findEnvoy(effect.attempt);
        if (envoy === undefined || (effect.signal !== "SIGTERM" && effect.signal !== "SIGKILL")) return;
        const child = node.childOf(envoy);
        // SIGTERM to a parent Envoy normally requires a stand-in, a helper process that will answer hot restart RPCs in
        // its place. Also allow it if the child Envoy's supervisor has just been killed, because that kills the helper
        // too.
        const isEmpty = this.settings.drain === "until_empty" && this.#drains.hasNoConnections(effect.attempt);
        const isRelieved = effect.signal === "SIGTERM" && (isEmpty || node.epochsToTerminate.has(envoy.number)) &&
          (node.isStandInWaitingForSocketOf(envoy.number) || (child !== undefined && !node.isAlive(child.pod)));
        if (child !== undefined && child.pod !== this.index && !isRelieved) {
          this.#recordViolation(
            `${effect.signal} to epoch ${envoy.number}, to which epoch ${child.number} is attached`,
          );
        }
        return node.signal(envoy, effect.signal);
      }
      case "query_identity": {
        const { attempt } = effect;
        const sentAtMs = node.scheduler.nowMs;
        return this.#scheduleAfterRandomDelay(1, 30, () => {
          const identity = node.adminServerInfo();
          const response = identity === undefined
            ? { kind: "silent", why: "refused", detail: "refused" } as const
            : { kind: "answered", identity } as const;
          this.submitEvent({ kind: "identity", attempt, sentAtMs, response });
        });
      }
      case "query_inventory": {
        const sentAtMs = node.scheduler.nowMs;
        return this.#scheduleAfterRandomDelay(1, 30, () => {
          const inventory = node.adminServerInfo() === undefined ? undefined : { listeners: 1, clusters: 1 };
          this.submitEvent({ kind: "inventory", attempt: effect.attempt, sentAtMs, inventory });
        });
      }
      case "query_connections":
        return this.#scheduleAfterRandomDelay(1, 30, () => {
          this.submitEvent({ kind: "connections", attempt: effect.attempt, connections: { active: 0, total: 1 } });
        });
      case "query_remaining_connections":
        return this.#scheduleAfterRandomDelay(1, 30, () => {
          const envoy = this.#findEnvoy(effect.attempt);
          if (envoy === undefined) return;
          const held = this.#drains.simulateRemainingConnections(
            effect.attempt,
            node.random.between(0, 1),
            node.scheduler.nowMs,
          );
          this.submitEvent({ kind: "held", attempt: effect.attempt, held: { ...held, listens: envoy.accepts } });
        });
      case "query_vitals":
        return this.#scheduleAfterRandomDelay(1, 10, () => {
          const envoy = this.#findEnvoy(effect.attempt);
          const alive = envoy !== undefined;
          const listens = { admin: alive && node.holdsAdminAddress(envoy), traffic: alive && envoy.accepts };
          this.submitEvent({ kind: "vitals", attempt: effect.attempt, alive, detail: "vitals", listens });
        });
      case "drain": {
        const envoy = this.#findEnvoy(effect.attempt);
        const ok = envoy !== undefined && node.holdsAdminAddress(envoy);
        if (ok && effect.form === "listeners") node.stopAcceptingAfterDrainTime(envoy, this.settings.drainTimeMs);
        return this.#scheduleAfterRandomDelay(1, 30, () => {
          this.submitEvent({ kind: "drain_result", attempt: effect.attempt, ok, detail: "drain" });
        });
      }
      case "repair_segment":
        return this.#scheduleAfterRandomDelay(1, 10, () => {
          if (this.hasExited) return;
          const outcome = { kind: node.clearInitializingFlag() ? "cleared" : "clean" } as const;
          this.submitEvent({ kind: "segment_repaired", attempt: effect.attempt, outcome });
        });
      case "stand_in":
        return this.#startStandInProcess(effect);
      case "end_stand_in":
        return this.#scheduleAfterRandomDelay(0, 5, () => {
          const one = this.#standIns.find(({ attempt }) => attempt === effect.attempt);
          if (one === undefined) this.#cancelledStandIns.add(effect.attempt);
          else node.endStandInProcess(one, { kind: "failed", problem: "signal SIGKILL" });
        });
      case "take_handoff_lock":
        return this.#lock.acquire(effect.waitMs, (taken) => {
          this.submitEvent({ kind: "handoff_lock", attempt: effect.attempt, taken });
        });
      case "release_handoff_lock":
        return this.#lock.release();
      case "request_slot_stop":
        return this.#scheduleAfterRandomDelay(0, 5, () => {
          if (effect.isRequested && !this.hasExited) node.stopRequestedBy = this.index;
          else if (node.stopRequestedBy === this.index) node.stopRequestedBy = undefined;
        });
      case "observe_peers":
        return this.#observeOtherSupervisors(effect);
      case "publish": {
        const { endsNow, epoch, isPredecessorOverdue, ready, slot, standsInFor } = effect;
        return this.#scheduleAfterRandomDelay(1, 15, () => {
          const { beat } = node.files;
          const isSuccessors = beat !== undefined && beat.epoch > epoch && node.files.owner?.pod !== this.index &&
            Math.abs(node.wallMs - beat.atMs) < 2_500;
          if (!this.hasExited && !isSuccessors) {
            const relief = standsInFor === undefined ? {} : { standsInFor, ...(endsNow && { endsNow }) };
            node.writeOwnerAndHeartbeatFiles({
              pod: this.index,
              epoch,
              ready,
              isPredecessorOverdue,
              ...relief,
              ...(slot && { slot }),
            });
          }
          this.submitEvent({ kind: "published", problem: undefined });
        });
      }
      case "signal_orphan":
        return this.#scheduleAfterRandomDelay(0, 10, () => this.#signalOrphanedEnvoy(effect));
      case "write_marker":
        this.marker = true;
        return;
      case "remove_marker":
        this.marker = false;
        return;
      case "set_timer":
        return this.#timers.set(effect.name, effect.afterMs);
      case "clear_timer":
        return this.#timers.clear(effect.name);
      default:
        return;
    }
  }

  #startStandInProcess({ attempt, epoch, timeoutMs, ...rest }: Extract<Effect, { kind: "stand_in" }>): void {
    const ended: StandInProcess["ended"] = (end) => {
      this.#scheduleAfterRandomDelay(0, 20, () => this.submitEvent({ kind: "stand_in_ended", attempt, end }));
    };
    const began = () => this.submitEvent({ kind: "stand_in_began", attempt, pid: 1_000 + attempt });
    const one: StandInProcess = {
      pod: this.index,
      attempt,
      epoch,
      isPrecaution: rest.isPrecaution === true,
      began,
      ended,
    };
    this.#scheduleAfterRandomDelay(1, 25, () => {
      if (this.hasExited) return;
      if (this.#cancelledStandIns.has(attempt)) return ended({ kind: "failed", problem: "signal SIGKILL" });
      if (rest.awaits) {
        this.submitEvent({ kind: "stand_in_ready", attempt });
        this.node.bindHotRestartSocketForStandInWhenFree(one);
      } else if (!this.node.bindHotRestartSocketForStandIn(one)) {
        return ended({ kind: "name_taken", problem: "another process has the name" });
      }
      this.node.scheduler.schedule(timeoutMs, () => this.node.endStandInProcess(one, { kind: "bound_over" }));
    });
  }

  #observeOtherSupervisors({ admin, queryOwnerAdmin, probeLock, probeTakeover }: PeerQuery): void {
    const { node } = this;
    const shouldQueryAdmin = admin !== undefined || queryOwnerAdmin === true;
    const sentAtMs = node.scheduler.nowMs;
    // Read the files and query the admin at different times, because the real observation is not atomic either.
    this.#scheduleAfterRandomDelay(0, 5, () => {
      const { beat, owner } = node.files;
      const slots = node.socketIndexes;
      const isLocked = node.lockedBy !== undefined && node.lockedBy !== this.index;
      const isToEnd = node.stopRequestedBy !== undefined && node.stopRequestedBy !== this.index;
      this.#scheduleAfterRandomDelay(0, 20, () => {
        const identity = shouldQueryAdmin && slots.length > 0 ? node.adminServerInfo() : undefined;
        const observation: PeerObservation = {
          heartbeat: beat === undefined
            ? { kind: "none" }
            : { kind: "beat", epoch: beat.epoch, ageMs: node.wallMs - beat.atMs },
          isOwnRecord: owner?.pod === this.index,
          socketIndexes: slots,
          ...(owner === undefined
            ? {}
            : { owner: { ...this.#buildOwnerRecord(owner.pod), ...owner, pod: `pod-${owner.pod}` }, sameBoot: true }),
          identity,
          ...(probeLock ? { handoffUnderWay: isLocked } : {}),
          ...(probeTakeover && isToEnd ? { isStopRequested: isToEnd } : {}),
          ...(this.settings.onSupervisorDeath === "serve" ? { launches: this.#findOrphanedAndStartingEnvoys() } : {}),
        };
        this.submitEvent({ kind: "peers_observed", sentAtMs, observation });
      });
    });
  }

  /**
   * Returns the Envoys whose supervisor has died, and the Envoy that is still starting, if any. The real epochd derives
   * both from its records of the Envoy processes that it has spawned.
   */
  #findOrphanedAndStartingEnvoys(): Launches {
    const { node } = this;
    const living = node.living.toReversed();
    const isOwned = living.some(({ pod }) => this.#isPodAlive(pod));
    const orphans = isOwned ? [] : living.map((envoy) => ({ epoch: envoy.number, pid: pidOf(envoy) }));
    const newest = node.envoys.at(-1);
    if (newest === undefined || newest.state === "dead" || !(newest.isUnbound || node.isInitializing)) {
      return { orphans };
    }
    const ageMs = node.scheduler.nowMs - newest.startedAtMs;
    const unfinished = { epoch: newest.number, pid: pidOf(newest), ageMs, isOrphan: !this.#isPodAlive(newest.pod) };
    return { unfinished, orphans };
  }

  #signalOrphanedEnvoy({ pid, signal, unlessLive }: Extract<Effect, { kind: "signal_orphan" }>): void {
    const { node } = this;
    const envoy = node.living.find((one) => pidOf(one) === pid);
    if (this.hasExited || envoy === undefined || this.#isPodAlive(envoy.pod)) return;
    if (unlessLive && this.#findOrphanedAndStartingEnvoys().unfinished?.pid !== pid) return;
    const child = node.childOf(envoy);
    if (child !== undefined && child.startedAtMs + 20_000 > node.scheduler.nowMs) {
      this.#recordViolation(
        `${signal} to the orphan of epoch ${envoy.number}, to which epoch ${child.number} is attached`,
      );
    }
    if (signal === "SIGTERM" || signal === "SIGKILL") node.signal(envoy, signal);
  }

  #isPodAlive(pod: number): boolean {
    return this.node.isAlive(pod);
  }

  #buildOwnerRecord(pod: number) {
    const { drainTimeMs, parentShutdownTimeMs, gracePeriodMs } = this.settings;
    const times = { drainTimeMs, parentShutdownTimeMs, gracePeriodMs };
    const names = { instance: `i${pod}`, pod: `pod-${pod}`, bootId: "boot", version: "1", envoyVersion: "x" };
    return { admin: PLAN.admin, baseId: 7, concurrency: 2, uid: 0, ...times, ...names };
  }

  #buildEnvoyLaunchPlan(): Plan {
    const { drainTimeMs, parentShutdownTimeMs } = this.settings;
    return { ...PLAN, drainTimeMs, parentShutdownTimeMs };
  }

  #findEnvoy(attempt: number): Envoy | undefined {
    return this.envoys.find((envoy) => envoy.attempt === attempt);
  }

  #scheduleAfterRandomDelay(fromMs: number, toMs: number, act: () => void): void {
    this.node.scheduler.schedule(this.node.random.between(fromMs, toMs), act);
  }

  #recordViolation(what: string): void {
    this.node.violations.push(`at ${this.node.scheduler.nowMs}: pod ${this.index}: ${what}`);
  }
}
