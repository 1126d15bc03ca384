/**
 * Simulates the responses of Envoy's admin interface, of its relay and of /proc to the core's queries, with random latency.
 *
 * @module
 */

import type { Effect } from "../../../lib/core/model/effect.ts";
import type { EventData } from "../../../lib/core/model/event.ts";
import type { Stall } from "../../../lib/core/model/health.ts";
import type { Traffic } from "../../../lib/core/model/traffic.ts";
import { trafficOf } from "../../transcripts/traffic.ts";
import { ADMIN_TIMEOUT_MS, RELAY_TIMEOUT_MS } from "./time_limits.ts";
import { measureUsage } from "./connections.ts";
import type { Envoy, Envoys } from "./envoys.ts";
import type { Random } from "./random.ts";
import { type CheckedEnvoy, chooseCheckDelayMs, compareEnvoys } from "./successor_check.ts";
import type { ObservedEpoch } from "../../../lib/core/model/draining.ts";

type Query = Extract<
  Effect,
  {
    kind:
      | "query_identity"
      | "query_inventory"
      | "query_traffic"
      | "query_connections"
      | "query_vitals"
      | "check_successor"
      | "drain";
  }
>;

function inspect(envoy: Envoy | undefined): CheckedEnvoy {
  if (envoy === undefined || !envoy.hasAdmin || envoy.frozen !== "no") return "silent";
  return envoy.behaviour === "incomplete" ? "incomplete" : "complete";
}

export class Responder {
  controlPlane: "none" | "connected" | "away" = "none";
  /** The number of Envoys for which the cgroup has memory. */
  memoryForEnvoys = Infinity;
  requestsPerSecond = 200;
  #pending = 0;
  #drainPoll: "idle" | "running" | "queued" = "idle";
  /** When each frozen Envoy got the Stats request that it has not responded to. */
  readonly #askedAtMs = new Map<Envoy, number>();
  /** When a query of the vitals first found each Envoy frozen. */
  readonly #stalledAtMs = new Map<Envoy, number>();

  constructor(
    private readonly envoys: Envoys,
    private readonly random: Random,
    private readonly seesSockets: boolean,
    private readonly submit: (event: EventData) => void,
  ) {}

  /** Number of simulated responses to the core's queries that have not been delivered yet. */
  get pending(): number {
    return this.#pending;
  }

  get #nowMs(): number {
    return this.envoys.scheduler.nowMs;
  }

  respondTo(query: Query): void {
    const { attempt } = query;
    const sentAtMs = this.#nowMs;
    const envoy = this.envoys.findByAdmin(query.admin);
    switch (query.kind) {
      case "query_identity": {
        return this.#simulateAdminQuery(() => this.envoys.queryAdminServerInfo(envoy), (result) => ({
          kind: "identity",
          attempt,
          sentAtMs,
          response: typeof result === "string"
            ? { kind: "silent", why: result, detail: result }
            : { kind: "answered", identity: result },
        }));
      }
      case "query_inventory": {
        const connected = this.controlPlane === "none" ? {} : { controlPlaneConnected: this.controlPlane !== "away" };
        return this.#simulateAdminQuery(() => this.envoys.queryAdminServerInfo(envoy), (result) => ({
          kind: "inventory",
          attempt,
          sentAtMs,
          inventory: typeof result === "string" ? undefined : { ...connected, listeners: 1, clusters: 2 },
        }));
      }
      case "query_traffic": {
        return this.#simulateAdminQuery(() => this.#readTraffic(envoy), (result) => ({
          kind: "traffic",
          attempt,
          sentAtMs,
          traffic: typeof result === "string" ? undefined : result,
        }));
      }
      case "query_connections": {
        return this.#simulateAdminQuery(() => this.envoys.queryAdminServerInfo(envoy), (result) => ({
          kind: "connections",
          attempt,
          connections: typeof result === "string" ? undefined : { active: this.envoys.connections, total: 10 },
        }));
      }
      case "query_vitals": {
        return this.respondAfter(1, 10, () => {
          const isAlive = envoy !== undefined && envoy.state !== "dead";
          const isListening = this.seesSockets && isAlive ? envoy.state === "live" && !envoy.draining : undefined;
          this.submit({
            kind: "vitals",
            attempt,
            sentAtMs,
            isListening,
            stall: isAlive ? this.#measureStall(envoy) : undefined,
          });
        });
      }
      case "check_successor": {
        const predecessor = this.envoys.findByAdmin(query.predecessor);
        return this.respondAfter(1, chooseCheckDelayMs(this.random), () => {
          const isTooSlow = envoy?.behaviour === "slow" && this.random.chance(0.3);
          const result = compareEnvoys(this.random, inspect(predecessor), isTooSlow ? "silent" : inspect(envoy));
          const respond = () => this.submit({ kind: "successor_checked", attempt, result });
          this.respondAfter(1, chooseCheckDelayMs(this.random), respond);
        });
      }
      case "drain": {
        return this.#simulateAdminQuery(() => this.envoys.queryAdminServerInfo(envoy), (result) => ({
          kind: "drain_result",
          attempt,
          ok: typeof result !== "string",
          detail: "drain",
        }));
      }
    }
  }

  /** Polls the draining epochs. As in the runtime, a poll that is requested during another one follows it. */
  pollDrainingEpochs(): void {
    if (this.#drainPoll !== "idle") return void (this.#drainPoll = "queued");
    this.#drainPoll = "running";
    const sentAtMs = this.#nowMs;
    const asked = this.envoys.living.filter(({ drainsSinceMs }) => drainsSinceMs !== undefined);
    const responding = asked.filter((one) => one.frozen === "no" && one.draining && one.relayRestartsAtMs <= sentAtMs);
    const timeoutsMs = asked.map((envoy) => {
      if (envoy.frozen === "no") this.#askedAtMs.delete(envoy);
      else if (!this.#askedAtMs.has(envoy)) this.#askedAtMs.set(envoy, sentAtMs);
      return (this.#askedAtMs.get(envoy) ?? -Infinity) + RELAY_TIMEOUT_MS - sentAtMs;
    });
    const waitMs = Math.max(1, ...timeoutsMs);
    this.respondAfter(waitMs, waitMs + 30, () => {
      const { living } = this.envoys;
      const epochs: ObservedEpoch[] = this.envoys.chain.filter(({ state }) => state !== "booting").toReversed().map((
        envoy,
      ) => ({
        number: envoy.epoch,
        drainingForMs: envoy.drainsSinceMs && this.#nowMs - envoy.drainsSinceMs,
        sharesUdp: envoy.sharesUdp,
        isOwn: true,
        usage: responding.includes(envoy) ? measureUsage(envoy.connections, sentAtMs) : undefined,
      }));
      for (const { epoch: number, pid, draining, connections } of living.filter(({ isAborted }) => isAborted)) {
        const usage = this.seesSockets && draining ? measureUsage(connections, this.#nowMs) : undefined;
        epochs.push({ number, abortedPid: pid, usage });
      }
      const isQueued = this.#drainPoll === "queued";
      this.#drainPoll = "idle";
      if (isQueued) this.pollDrainingEpochs();
      const isMemoryShort = living.length >= this.memoryForEnvoys;
      this.submit({ kind: "draining_observed", sentAtMs, epochs, isMemoryShort });
    });
  }

  /** Reports whether the newest Envoy has UDP listeners. That is unknown unless it responds. */
  probeUdpListeners(): void {
    const newest = this.envoys.chain.at(-1);
    this.submit({ kind: "udp_listeners", isPresent: newest?.frozen === "no" ? newest.hasUdpListeners : undefined });
  }

  #simulateAdminQuery<T>(read: () => T | "timeout", toEvent: (response: T | "timeout") => EventData): void {
    this.respondAfter(1, 30, () => {
      const response = read();
      const delayMs = response === "timeout"
        ? ADMIN_TIMEOUT_MS
        : this.random.chance(0.03)
        ? this.random.between(100, 900)
        : 0;
      this.respondAfter(delayMs, delayMs, () => this.submit(toEvent(response)));
    });
  }

  /** Schedules a response after a random delay in the given range, and counts it as pending until then. */
  respondAfter(fromMs: number, toMs: number, respond: () => void): void {
    this.#pending++;
    this.scheduleAfterRandomDelay(fromMs, toMs, () => {
      this.#pending--;
      respond();
    });
  }

  scheduleAfterRandomDelay(fromMs: number, toMs: number, act: () => void): void {
    this.envoys.scheduler.schedule(this.random.between(fromMs, toMs), act);
  }

  #measureStall(envoy: Envoy): Stall | undefined {
    if (envoy.frozen === "no") return void this.#stalledAtMs.delete(envoy);
    const sinceMs = this.#stalledAtMs.get(envoy) ?? this.#nowMs;
    this.#stalledAtMs.set(envoy, sinceMs);
    return {
      kind: envoy.frozen === "stopped" ? "stopped" : "listener",
      forMs: this.#nowMs - sinceMs,
      detail: "frozen",
    };
  }

  #readTraffic(envoy: Envoy | undefined): Traffic | "refused" | "timeout" {
    const identity = this.envoys.queryAdminServerInfo(envoy);
    if (typeof identity === "string") return identity;
    const total = Math.floor((this.#nowMs - (envoy?.liveAtMs ?? this.#nowMs)) * this.requestsPerSecond / 1_000);
    return trafficOf({ total, failed: envoy?.behaviour === "serves_badly" ? total : 0 });
  }
}
