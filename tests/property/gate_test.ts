/**
 * Simulates three nodes that share a fleet lock. No more nodes apply a changed bootstrap at once than there are locks,
 * the rollout stops at the first failure, and no lock is leaked. The lock server may lose responses or be unreachable,
 * and supervisors may be killed and restarted.
 *
 * @module
 */

import assert from "node:assert/strict";
import fc from "fast-check";
import type { GateRecord, GateResponse } from "../../lib/core/model/gate.ts";
import { DEFAULTS } from "../transcripts/settings.ts";
import { Scheduler } from "./world/scheduler.ts";
import { property } from "./check.ts";
import type { Behaviour } from "./world/envoys.ts";
import { Random } from "./world/random.ts";
import { SupervisorSimulation } from "./world/world.ts";

const NODES = 3;
const SETTINGS = {
  ...DEFAULTS,
  probationMs: 5_000,
  drainTimeMs: 1_000,
  parentShutdownTimeMs: 2_000,
  liveTimeoutMs: 6_000,
  retryLimit: 0,
};
/** Simulated time in which all nodes can hand off in sequence, including their waits for the lock. */
const SETTLE_MS = 600_000;

/** A FleetLock semaphore. Acquiring is idempotent: it succeeds for a node that already holds a lock. */
class Semaphore {
  readonly holders = new Set<number>();
  isReachable = true;

  constructor(readonly capacity: number) {}

  tryAcquire(node: number): boolean {
    if (!this.holders.has(node) && this.holders.size >= this.capacity) return false;
    this.holders.add(node);
    return true;
  }
}

class Fleet {
  readonly scheduler = new Scheduler();
  readonly semaphore: Semaphore;
  readonly random: Random;
  /** The fleet lock state that each node persists in its state directory, which survives a restart of epochd. */
  readonly records: GateRecord[] = Array.from({ length: NODES }, () => ({}));
  readonly worlds: SupervisorSimulation[];
  readonly #lastGood = new Map<number, string>();
  readonly #generations: number[] = Array.from({ length: NODES }, () => 0);
  bootstrap: { readonly digest: string; readonly behaviour: Behaviour } = { digest: "b0", behaviour: "good" };

  constructor(seed: number, places: number) {
    this.random = new Random(seed);
    this.semaphore = new Semaphore(places);
    this.worlds = this.records.map((_, node) => this.#startSupervisor(node));
  }

  runFor(ms: number): void {
    const untilMs = this.scheduler.nowMs + ms;
    while (this.scheduler.runNextTaskDueBy(untilMs)) this.#assertRestartingNodesHoldLock();
  }

  /** Changes the bootstrap. As with a ConfigMap, each node sees the change at a different time. */
  editBootstrap(digest: string, behaviour: Behaviour): void {
    this.bootstrap = { digest, behaviour };
    for (const node of this.worlds.keys()) {
      this.scheduler.schedule(this.random.between(0, 3_000), () => {
        if (this.bootstrap.digest === digest) this.worlds[node]!.editFile("bootstrap", digest, behaviour);
      });
    }
  }

  /** Kills a node's epochd and Envoys without cleanup, and starts a new epochd from the persisted state. */
  killAndRestartSupervisor(node: number): void {
    this.worlds[node]!.kill();
    this.worlds[node] = this.#startSupervisor(node);
    this.worlds[node]!.editFile("bootstrap", this.bootstrap.digest, this.bootstrap.behaviour);
  }

  #startSupervisor(node: number): SupervisorSimulation {
    const generation = ++this.#generations[node]!;
    const seed = this.random.between(0, 1_000_000);
    const later = (act: () => void) =>
      this.scheduler.schedule(this.random.between(1, 60), () => this.#generations[node] === generation && act());
    const keep = (record: GateRecord) => this.records[node] = { ...this.records[node], ...record };
    return new SupervisorSimulation(SETTINGS, seed, false, {
      scheduler: this.scheduler,
      record: this.records[node]!,
      lastGood: this.#lastGood.get(node),
      acquire: (_serving, respond) => {
        const before = this.records[node]!.lock;
        keep({ lock: before ?? {} });
        later(() => {
          const response = this.#requestLock(node);
          if (response.kind === "closed" && before === undefined) keep({ lock: undefined });
          later(() => respond(response));
        });
      },
      release: (respond) =>
        later(() => {
          if (!this.semaphore.isReachable) return later(() => respond("connection refused"));
          this.semaphore.holders.delete(node);
          keep({ lock: undefined });
          later(() => respond(undefined));
        }),
      persistLock: (keptFor) => void keep({ lock: { keptFor } }),
      persistLastGood: (snapshot) => void this.#lastGood.set(node, snapshot),
    });
  }

  #requestLock(node: number): GateResponse {
    if (!this.semaphore.isReachable) return { kind: "away", problem: "connection refused" };
    // A rate limiter may reject the request whether or not this node holds the lock.
    if (this.random.chance(0.1)) return { kind: "closed", why: "429 Too Many Requests" };
    const isTaken = this.semaphore.tryAcquire(node);
    // The response is lost, so the node may hold the lock without knowing it.
    if (this.random.chance(0.1)) return { kind: "away", problem: "no answer" };
    return isTaken ? { kind: "open" } : { kind: "closed", why: "all slots are locked" };
  }

  /** Asserts that every node whose current hot restart requires the fleet lock actually holds it. */
  #assertRestartingNodesHoldLock(): void {
    for (const [node, { state: { phase } }] of this.worlds.entries()) {
      if (phase.kind !== "replacing" || !phase.handoff.isGated) continue;
      assert.ok(this.semaphore.holders.has(node), `node ${node} is in a handoff without holding a lock`);
    }
  }
}

type Action =
  | { readonly kind: "edit" }
  | { readonly kind: "hangup" | "kill"; readonly node: number }
  | { readonly kind: "gate"; readonly isReachable: boolean };

const node = fc.nat({ max: NODES - 1 });
const action: fc.Arbitrary<Action> = fc.oneof(
  { weight: 5, arbitrary: fc.constant({ kind: "edit" as const }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant("hangup" as const), node }) },
  { weight: 3, arbitrary: fc.record({ kind: fc.constant("kill" as const), node }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant("gate" as const), isReachable: fc.boolean() }) },
);
const steps = fc.array(fc.record({ afterMs: fc.nat({ max: 9_000 }), action }), { maxLength: 8 });
const scenario = fc.record({ seed: fc.nat(), places: fc.constantFrom(1, 1, 2), steps });

function runFleetScenario(
  { seed, places, steps }: { seed: number; places: number; steps: readonly { afterMs: number; action: Action }[] },
) {
  const fleet = new Fleet(seed, places);
  fleet.runFor(10_000);
  let edits = 0;
  for (const { afterMs, action } of steps) {
    fleet.runFor(afterMs);
    if (action.kind === "edit") fleet.editBootstrap(`good${++edits}`, "good");
    else if (action.kind === "gate") fleet.semaphore.isReachable = action.isReachable;
    else if (action.kind === "kill") fleet.killAndRestartSupervisor(action.node);
    else fleet.worlds[action.node]!.triggerRestart("signal");
  }
  fleet.semaphore.isReachable = true;
  return fleet;
}

const runningBootstraps = (fleet: Fleet) =>
  fleet.worlds.map(({ state: { phase } }) => phase.kind === "serving" ? phase.epoch.plan.bootstrapDigest : phase.kind);

property(
  "every node eventually runs the last bootstrap and releases its lock",
  scenario,
  { runs: 150 },
  (generated) => {
    const fleet = runFleetScenario(generated);
    fleet.runFor(SETTLE_MS);
    assert.deepEqual(runningBootstraps(fleet), Array(NODES).fill(fleet.bootstrap.digest));
    assert.deepEqual([...fleet.semaphore.holders], []);
  },
);

const bad = fc.constantFrom<Behaviour>("refused", "dies_early", "dies_late", "stuck");

property(
  "a failing bootstrap is tried by only as many nodes as there are locks, until it is fixed",
  fc.record({ drawn: scenario, bad }),
  { runs: 100 },
  ({ drawn, bad }) => {
    const fleet = runFleetScenario(drawn);
    fleet.runFor(SETTLE_MS);
    fleet.editBootstrap("bad", bad);
    fleet.runFor(SETTLE_MS);
    const tried = fleet.worlds.filter(({ state }) => state.refused.some((one) => one.bootstrapDigest === "bad"));
    assert.equal(tried.length, drawn.places);
    assert.equal(fleet.semaphore.holders.size, drawn.places);
    fleet.editBootstrap("fixed", "good");
    fleet.runFor(SETTLE_MS);
    assert.deepEqual(runningBootstraps(fleet), Array(NODES).fill("fixed"));
    assert.deepEqual([...fleet.semaphore.holders], []);
  },
);
