/**
 * Base class for simulations of several supervisors on one node. It advances virtual time in small steps and measures
 * outages.
 *
 * @module
 */

import fc from "fast-check";
import type { Settings } from "../../../lib/core/model/settings.ts";
import { KILL_AFTER_MS } from "../../../lib/core/model/timing.ts";
import { Scheduler } from "../world/scheduler.ts";
import { Random } from "../world/random.ts";
import { Node, type Traffic } from "./node.ts";
import type { Pod } from "./pod.ts";

const STEP_MS = 50;

export interface Timed<A> {
  readonly afterMs: number;
  readonly action: A;
}

/** Generates one to eight actions, separated by a mix of short and long delays. */
export function timedActions<A>(action: fc.Arbitrary<A>): fc.Arbitrary<Timed<A>[]> {
  const afterMs = fc.oneof(fc.nat({ max: 50 }), fc.nat({ max: 1_500 }), fc.nat({ max: 12_000 }));
  return fc.array(fc.record({ afterMs, action }), { minLength: 1, maxLength: 8 });
}

/** The traffic on the node, and the settings that limit how its epochs drain. */
export interface Draining extends Traffic, Pick<Settings, "parentShutdownTimeMs" | "maxDrainingEpochs"> {}

export const anyDraining: fc.Arbitrary<Draining> = fc.record({
  connections: fc.nat({ max: 3 }),
  hasUdpListeners: fc.constantFrom(false, false, true),
  parentShutdownTimeMs: fc.constantFrom(4_000, 45_000),
  maxDrainingEpochs: fc.constantFrom(1, 3),
});

export abstract class NodeSimulation {
  readonly scheduler = new Scheduler();
  readonly random: Random;
  readonly node: Node;
  readonly pods: Pod[] = [];
  /** Total time in which no Envoy served, after one had become LIVE. `gaps` lists when. */
  gapMs = 0;
  readonly gaps: string[] = [];
  /** Total time in which no supervisor was Ready, after one had been. */
  unreadyMs = 0;
  /** The highest number of epochs that were draining at once for longer than it takes to terminate one. */
  mostDraining = 0;
  readonly settings: Settings;
  #hasBeenReady = false;
  readonly #stoppingForMs = new Map<Pod, number>();

  constructor(seed: number, settings: Settings, { parentShutdownTimeMs, maxDrainingEpochs, ...traffic }: Draining) {
    this.settings = { ...settings, parentShutdownTimeMs, maxDrainingEpochs };
    this.random = new Random(seed);
    this.node = new Node(this.scheduler, this.random, traffic);
    this.node.isAlive = (index) => this.pods[index]?.hasExited === false;
    this.node.isStopping = (index) => this.pods[index]?.wasStopped === true;
  }

  runFor(ms: number): void {
    for (let left = ms; left > 0; left -= STEP_MS) {
      const tookMs = Math.min(STEP_MS, left);
      const untilMs = this.scheduler.nowMs + tookMs;
      while (this.scheduler.runNextTaskDueBy(untilMs)) { /* run all tasks that are due */ }
      const hasServed = this.node.envoys.some(({ state, accepts }) => accepts || state === "live");
      if (hasServed && !this.node.isServing) {
        this.gapMs += tookMs;
        this.gaps.push(String(this.scheduler.nowMs));
      }
      const isReady = this.pods.some((pod) => pod.isReady);
      if (this.#hasBeenReady && !isReady) this.unreadyMs += tookMs;
      this.#hasBeenReady ||= isReady;
      const draining = this.node.living.filter(({ drainsSinceMs = Infinity }) => untilMs - drainsSinceMs > 1_500);
      this.mostDraining = Math.max(this.mostDraining, draining.length);
      for (const pod of this.pods) this.#checkStopDuration(pod, tookMs);
      this.afterStep(tookMs);
    }
  }

  /** Checks that a stop ends in time. The wait for a peer's successor to start does not count: kubelet limits it. */
  #checkStopDuration(pod: Pod, tookMs: number): void {
    const { phase } = pod.state;
    const isStopping = phase.kind === "superseded"
      ? phase.stop !== undefined
      : phase.kind === "stopping" && phase.times > 0 && phase.step.kind !== "awaiting_successor";
    if (!isStopping || pod.hasExited) return;
    const forMs = (this.#stoppingForMs.get(pod) ?? 0) + tookMs;
    this.#stoppingForMs.set(pod, forMs);
    // An epoch that shares UDP sockets runs until its deadline, and a hung one until it gets SIGKILL.
    const { drainTimeMs, udpParentShutdownTimeMs } = this.settings;
    const udpMs = this.node.traffic.hasUdpListeners ? udpParentShutdownTimeMs + KILL_AFTER_MS : 0;
    const timeoutMs = 2 * drainTimeMs + udpMs + KILL_AFTER_MS + 2_000;
    if (forMs > timeoutMs && forMs - tookMs <= timeoutMs) {
      this.node.violations.push(`at ${this.scheduler.nowMs}: ${this.nameOf(pod)} is still stopping after ${forMs} ms`);
    }
  }

  protected abstract afterStep(tookMs: number): void;
  protected abstract nameOf(pod: Pod): string;

  formatTimeline(): string {
    const entries = this.pods.flatMap((pod) =>
      pod.factLog.map((line) => [Number(line.split(" ")[0]), `${this.nameOf(pod)} ${line}`] as const)
    );
    const lines = entries.sort(([a], [b]) => a - b).map(([, line]) => line);
    const phases = this.pods.map((pod) =>
      `${this.nameOf(pod)}: ${pod.isKilled ? "killed" : JSON.stringify([pod.state.phase, pod.state.desiredSlot])}`
    );
    return [...lines.slice(-80), ...phases, ...this.node.violations].join("\n");
  }
}
