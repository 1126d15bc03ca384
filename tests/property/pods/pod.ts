/**
 * Simulates one supervisor: runs the real core with an event queue and virtual timers, and performs its effects on the
 * simulated node.
 *
 * @module
 */

import type { ChildSignal, Effect } from "../../../lib/core/model/effect.ts";
import type { AdminAddress, Plan } from "../../../lib/core/model/epoch.ts";
import type { EventData, SuccessorCheckResult } from "../../../lib/core/model/event.ts";
import { decodeFlags, FILE_INPUTS, type Inputs, toInputs } from "../../../lib/core/model/inputs.ts";
import type { Fact } from "../../../lib/core/model/fact.ts";
import type { PeerObservation, PeerQuery } from "../../../lib/core/model/peer_observation.ts";
import type { PodSlot } from "../../../lib/core/model/pod_slot.ts";
import type { Settings } from "../../../lib/core/model/settings.ts";
import { readyEpoch } from "../../../lib/core/status/readiness.ts";
import { initialState, type State } from "../../../lib/core/model/state.ts";
import { transition } from "../../../lib/core/transition.ts";
import { measureUsage } from "../world/connections.ts";
import { SimulatedKeptSockets } from "../world/kept_sockets.ts";
import { type CheckedEnvoy, chooseCheckDelayMs, compareEnvoys } from "../world/successor_check.ts";
import { VirtualTimers } from "../world/virtual_timers.ts";
import { HandoffLock } from "./handoff_lock.ts";
import { trafficOf } from "../../transcripts/traffic.ts";
import { type Envoy, type Flaw, hasAcceptingParent, type Node } from "./node.ts";

const PLAN: Plan = {
  bootstrap: "b0",
  binary: "x0",
  flags: "",
  bootstrapPath: "/state/b0",
  binaryPath: "/envoy",
  admin: { kind: "tcp", host: "127.0.0.1", port: 9901 },
};

const FILES = { bootstrap: { kind: "usable", digest: "b0" }, binary: { kind: "usable", digest: "x0" } } as const;

export class Pod {
  state: State = initialState;
  isKilled = false;
  wasStopped = false;
  marker = false;
  /** What is wrong with this supervisor's Envoys. */
  flaw: Flaw | undefined;
  readonly keptSockets: SimulatedKeptSockets;
  readonly factLog: string[] = [];
  /** The ids of the handoffs that are LIVE, and neither done nor failed. */
  readonly openHandoffs = new Set<number>();
  readonly #timers: VirtualTimers;
  readonly #eventQueue: EventData[] = [];
  readonly #lock = new HandoffLock(this);
  #isStepping = false;
  /** The result of the last check, by the attempt id of the successor. */
  readonly #checks = new Map<number, SuccessorCheckResult>();

  /** @param activeSlot Which of the pod's two Envoy containers the pod annotation selects to serve at startup. */
  constructor(readonly node: Node, readonly index: number, public settings: Settings, activeSlot?: PodSlot) {
    this.#timers = new VirtualTimers(node.scheduler, (name) => this.submitEvent({ kind: "timer", name }));
    this.keptSockets = new SimulatedKeptSockets(node.scheduler, node.random, (event) => this.submitEvent(event));
    this.keptSockets.setServingEpoch(node.committed?.number);
    node.servingEpochListeners.push((epoch) => this.keptSockets.setServingEpoch(epoch));
    if (activeSlot !== undefined) this.submitEvent({ kind: "slot_named", slot: activeSlot });
    for (const subject of FILE_INPUTS) {
      this.submitEvent({ kind: "content", subject, content: FILES[subject], jitter: 0 });
    }
    this.submitEvent({ kind: "start" });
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
    how: { readonly takeover?: boolean; readonly cold?: boolean } = {},
  ): void {
    const files = { ...FILES, atMs: this.node.scheduler.nowMs };
    const { takeover, cold } = how;
    if (takeover) this.submitEvent({ kind: "takeover", request: { requests: [], cold }, files });
    else this.submitEvent({ kind: "request", request: { kind: "restart", source, cold }, files });
  }

  /** Sends SIGKILL to this supervisor's Envoy with the highest epoch. */
  killNewestEnvoy(): void {
    const newest = this.envoys.toSorted((a, b) => b.number - a.number)[0];
    if (newest !== undefined) this.node.signal(newest, "SIGKILL");
  }

  /** Kills the supervisor. Its Envoys are killed too, as in a container. */
  killSupervisor(): void {
    this.isKilled = true;
    for (const envoy of this.envoys) this.node.signal(envoy, "SIGKILL");
    this.#lock.release();
  }

  #processEvent(event: EventData): void {
    if (this.hasExited) return;
    this.wasStopped ||= event.kind === "stop";
    const { state, effects, facts } = transition(
      this.state,
      { ...event, atMs: this.node.scheduler.nowMs },
      this.settings,
    );
    this.state = state;
    for (const { kind, ...rest } of facts) {
      this.factLog.push(`${this.node.scheduler.nowMs} ${kind} ${JSON.stringify(rest)}`);
    }
    for (const fact of facts) this.#checkFact(fact);
    for (const effect of effects) this.#performEffect(effect, facts);
    const { phase } = state;
    const isStopping = phase.kind === "ended" ||
      (phase.kind === "stopping" && phase.step.kind !== "awaiting_successor");
    if (isStopping && this.keptSockets.epoch !== undefined) this.#recordViolation("it keeps sockets while it stops");
    for (const name of this.#timers.unexpectedTimers(state)) {
      this.#recordViolation(`timer ${name} is still running in phase ${state.phase.kind}`);
    }
    if (state.phase.kind !== "ended") return;
    if (this.envoys.length > 0) this.#recordViolation(`it exits while epoch ${this.envoys[0]?.number} is running`);
    this.#lock.release();
  }

  #checkFact(fact: Fact): void {
    if (fact.kind === "handoff_live") this.openHandoffs.add(fact.handoff);
    if (fact.kind === "handoff_failed") this.openHandoffs.delete(fact.handoff);
    if (fact.kind === "handoff_done" && !this.openHandoffs.delete(fact.handoff)) {
      this.#recordViolation(`handoff ${fact.handoff} is done, but it is not LIVE or already has an outcome`);
    }
  }

  /** Commits a successor, and checks that it has passed its check unless nothing can be lost. */
  #commit(attempt: number): void {
    const envoy = this.node.envoys.find((one) => one.pod === this.index && one.attempt === attempt)!;
    const result = this.#checks.get(attempt)?.kind ?? "unchecked";
    const isPeerStopping = this.node.isStopping(envoy.parent?.pod ?? -1);
    const isAllowed = result === "complete" || result === "unknown" || (result === "incomplete" && isPeerStopping);
    if (hasAcceptingParent(envoy) && !isAllowed) this.#recordViolation(`epoch ${envoy.number} is committed ${result}`);
    this.node.commit(envoy);
  }

  #inspect(admin: AdminAddress): CheckedEnvoy {
    const envoy = this.node.findByAdmin(admin);
    return envoy === undefined ? "silent" : envoy.flaw === "incomplete" ? "incomplete" : "complete";
  }

  /** Signals an Envoy, and checks that this terminates it only for a reported reason that is true. */
  #signalEnvoy(envoy: Envoy | undefined, signal: ChildSignal, facts: readonly Fact[]): void {
    if (envoy === undefined || (signal !== "SIGTERM" && signal !== "SIGKILL")) return;
    const problem = signal === "SIGTERM" ? this.#findProblemWithTermination(envoy, facts) : undefined;
    if (problem !== undefined) this.#recordViolation(`SIGTERM to epoch ${envoy.number}, ${problem}`);
    this.node.signal(envoy, signal);
  }

  #findProblemWithTermination(envoy: Envoy, facts: readonly Fact[]): string | undefined {
    const { node, settings } = this;
    const { number, drainsSinceMs, connections, sharesUdp } = envoy;
    const cut = facts.find((fact) => fact.kind === "drain_cut" && fact.epoch === number);
    const isEmpty = facts.some((fact) => fact.kind === "predecessor_empty" && fact.epoch === number);
    if (drainsSinceMs === undefined) {
      if (envoy.pod !== this.index) return "which a peer started and which is not draining";
      if (envoy.outcome === "aborted") {
        const isIdle = measureUsage(connections, node.scheduler.nowMs).connections === 0;
        return isIdle || cut !== undefined ? undefined : "which was aborted and has connections";
      }
      const hasChild = node.chain.some((one) => one.parent === envoy && one.state !== "starting");
      return hasChild && cut === undefined ? "to which a successor is attached" : undefined;
    }
    const { nowMs } = node.scheduler;
    if (isEmpty && sharesUdp) return "which shares UDP sockets";
    if (isEmpty) return measureUsage(connections, nowMs).busyConnections > 0 ? "which is busy" : undefined;
    if (cut?.kind !== "drain_cut") return "without a reason";
    const newer = node.envoys.filter((one) => one.number > number && (one.drainsSinceMs ?? 0) > drainsSinceMs);
    if (cut.why === "limit" && newer.length < (sharesUdp ? 1 : settings.maxDrainingEpochs)) return "below the limit";
    const timeoutMs = sharesUdp ? settings.udpParentShutdownTimeMs : settings.parentShutdownTimeMs;
    // The age that a poll reports is a few milliseconds old.
    return cut.why === "deadline" && nowMs - drainsSinceMs < timeoutMs - 50 ? "before its deadline" : undefined;
  }

  #performEffect(effect: Effect, facts: readonly Fact[]): void {
    const { node } = this;
    switch (effect.kind) {
      case "preflight":
        return this.#scheduleAfterRandomDelay(1, 250, () => {
          this.#probeUdpListeners();
          this.submitEvent({
            kind: "preflight_passed",
            attempt: effect.attempt,
            plan: this.#buildEnvoyLaunchPlan(effect.plan),
            cached: false,
          });
        });
      case "spawn": {
        const { attempt, epoch } = effect;
        if (node.lockedBy !== this.index) this.#recordViolation(`epoch ${epoch} was started without the handoff lock`);
        // A cold restart must not inherit. It still has the copies if its Envoy died just before the drain.
        const isCold = facts.some((fact) => fact.kind === "start_began" && fact.cause === "cold");
        if (!this.keptSockets.lend(epoch) && !isCold) {
          this.#recordViolation("epoch 0 was started although sockets are kept");
        }
        const { admin } = node.spawnEnvoy(this.index, effect, this.flaw, (exit) => {
          this.#scheduleAfterRandomDelay(0, 20, () => this.submitEvent({ kind: "child_exited", attempt, exit }));
        });
        return this.submitEvent({ kind: "spawned", attempt, pid: 1_000 + attempt, admin, publicAdmin: PLAN.admin });
      }
      case "check_successor": {
        const { attempt, admin, predecessor } = effect;
        return this.#scheduleAfterRandomDelay(1, chooseCheckDelayMs(node.random), () => {
          const result = compareEnvoys(node.random, this.#inspect(predecessor), this.#inspect(admin));
          this.#checks.set(attempt, result);
          this.#scheduleAfterRandomDelay(1, 50, () => this.submitEvent({ kind: "successor_checked", attempt, result }));
        });
      }
      case "commit":
        return this.#commit(effect.attempt);
      case "abort": {
        const envoy = this.#findEnvoy(effect.attempt);
        return envoy && node.abort(envoy);
      }
      case "keep_sockets":
        return this.keptSockets.setWanted(effect.isWanted);
      case "signal":
        return this.#signalEnvoy(this.#findEnvoy(effect.attempt), effect.signal, facts);
      case "signal_peer_epoch":
        return this.#signalEnvoy(node.living.find(({ number }) => number === effect.epoch), effect.signal, facts);
      case "query_identity": {
        const { attempt } = effect;
        const sentAtMs = node.scheduler.nowMs;
        return this.#scheduleAfterRandomDelay(1, 30, () => {
          const identity = node.adminServerInfo(effect.admin);
          const response = identity === undefined
            ? { kind: "silent", why: "refused", detail: "refused" } as const
            : { kind: "answered", identity } as const;
          this.submitEvent({ kind: "identity", attempt, sentAtMs, response });
        });
      }
      case "query_inventory": {
        const sentAtMs = node.scheduler.nowMs;
        return this.#scheduleAfterRandomDelay(1, 30, () => {
          const inventory = node.adminServerInfo(effect.admin) === undefined
            ? undefined
            : { listeners: 1, clusters: 1 };
          this.submitEvent({ kind: "inventory", attempt: effect.attempt, sentAtMs, inventory });
        });
      }
      case "query_traffic": {
        const sentAtMs = node.scheduler.nowMs;
        return this.#scheduleAfterRandomDelay(1, 30, () => {
          const envoy = node.findByAdmin(effect.admin);
          // 100 requests a second.
          const total = Math.floor((sentAtMs - (envoy?.startedAtMs ?? 0)) / 10);
          const traffic = envoy && trafficOf({ total, failed: envoy.flaw === "failing" ? total : 0 });
          this.submitEvent({ kind: "traffic", attempt: effect.attempt, sentAtMs, traffic });
        });
      }
      case "query_connections":
        return this.#scheduleAfterRandomDelay(1, 30, () => {
          this.submitEvent({ kind: "connections", attempt: effect.attempt, connections: { active: 0, total: 1 } });
        });
      case "query_draining": {
        const sentAtMs = node.scheduler.nowMs;
        return this.#scheduleAfterRandomDelay(1, 30, () => {
          const epochs = node.listEpochs(this.index, { withUsage: true });
          this.submitEvent({ kind: "draining_observed", sentAtMs, epochs, isMemoryShort: false });
        });
      }
      case "query_udp_listeners":
        return this.#scheduleAfterRandomDelay(1, 30, () => this.#probeUdpListeners());
      case "query_vitals":
        return this.#scheduleAfterRandomDelay(1, 10, () => {
          const envoy = this.#findEnvoy(effect.attempt);
          this.submitEvent({
            kind: "vitals",
            attempt: effect.attempt,
            sentAtMs: node.scheduler.nowMs,
            isListening: envoy?.accepts,
          });
        });
      case "drain": {
        const envoy = node.findByAdmin(effect.admin);
        const ok = envoy !== undefined;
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
        const { epoch, ready, isStopping, slot } = effect;
        return this.#scheduleAfterRandomDelay(1, 15, () => {
          const { beat } = node.files;
          const isSuccessors = beat !== undefined && beat.epoch > epoch && node.files.owner?.pod !== this.index &&
            Math.abs(node.wallMs - beat.atMs) < 2_500;
          if (!this.hasExited && !isSuccessors) {
            node.writeOwnerAndHeartbeatFiles({ pod: this.index, epoch, ready, isStopping, ...(slot && { slot }) });
          }
          this.submitEvent({ kind: "published", problem: undefined });
        });
      }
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

  #probeUdpListeners(): void {
    const { living, traffic } = this.node;
    if (living.length > 0) this.submitEvent({ kind: "udp_listeners", isPresent: traffic.hasUdpListeners });
  }

  #observeOtherSupervisors({ admin, queryOwnerAdmin, probeLock, probeTakeover }: PeerQuery): void {
    const { node } = this;
    const shouldQueryAdmin = admin !== undefined || queryOwnerAdmin === true;
    const sentAtMs = node.scheduler.nowMs;
    // Read the files and query the admin at different times, because the real observation is not atomic either.
    this.#scheduleAfterRandomDelay(0, 5, () => {
      const { beat, owner } = node.files;
      const epochs = node.listEpochs(this.index);
      const isLocked = node.lockedBy !== undefined && node.lockedBy !== this.index;
      const isToEnd = node.stopRequestedBy !== undefined && node.stopRequestedBy !== this.index;
      this.#scheduleAfterRandomDelay(0, 20, () => {
        const identity = shouldQueryAdmin ? node.adminServerInfo(epochs[0]?.admin) : undefined;
        const observation: PeerObservation = {
          heartbeat: beat === undefined
            ? { kind: "none" }
            : { kind: "beat", epoch: beat.epoch, ageMs: node.wallMs - beat.atMs },
          isOwnRecord: owner?.pod === this.index,
          epochs,
          ...(owner === undefined
            ? {}
            : { owner: { ...this.#buildOwnerRecord(owner.pod), ...owner, pod: `pod-${owner.pod}` }, sameBoot: true }),
          identity,
          ...(probeLock ? { handoffUnderWay: isLocked } : {}),
          ...(probeTakeover && isToEnd ? { isStopRequested: isToEnd } : {}),
        };
        this.submitEvent({ kind: "peers_observed", sentAtMs, observation });
      });
    });
  }

  #buildOwnerRecord(pod: number) {
    const { drainTimeMs } = this.settings;
    const names = { instance: `i${pod}`, pod: `pod-${pod}`, bootId: "boot", version: "1", envoyVersion: "x" };
    return { admin: PLAN.admin, baseId: 7, concurrency: 2, uid: 0, drainTimeMs, ...names };
  }

  #buildEnvoyLaunchPlan(requested: Inputs): Plan {
    const { drainTimeMs, parentShutdownTimeMs } = decodeFlags(requested.flags);
    return { ...PLAN, ...toInputs(requested), drainTimeMs, parentShutdownTimeMs };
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
