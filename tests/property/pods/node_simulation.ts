/**
 * Base class for simulations of several supervisors on one node. It advances virtual time in small steps and measures
 * outages.
 *
 * @module
 */

import fc from "fast-check";
import type { Settings } from "../../../lib/core/model/settings.ts";
import { Scheduler } from "../world/scheduler.ts";
import { Random } from "../world/random.ts";
import { Node } from "./node.ts";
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

export abstract class NodeSimulation {
  readonly scheduler = new Scheduler();
  readonly random: Random;
  readonly node: Node;
  readonly pods: Pod[] = [];
  /** Total time in which no Envoy served, after one had become LIVE. `gaps` lists when. */
  gapMs = 0;
  readonly gaps: string[] = [];

  constructor(seed: number, settings: Settings) {
    this.random = new Random(seed);
    this.node = new Node(this.scheduler, this.random, settings.parentShutdownTimeMs);
    this.node.isAlive = (index) => this.pods[index]?.hasExited === false;
    this.node.envoysOutliveSupervisor = settings.onSupervisorDeath === "serve";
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
      this.afterStep(tookMs);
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
