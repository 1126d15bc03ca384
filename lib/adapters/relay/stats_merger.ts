/**
 * Combines the statistics of all older epochs into what the newest one expects from its single parent.
 *
 * @module
 */

import type { Stat, StatsReply } from "./protocol.ts";

const GENERATION = "server.hot_restart_generation";

/** The gauges that one Envoy has been sent, which it keeps until they are sent again. An undefined value is in doubt. */
export type SentGauges = Map<string, Omit<Stat, "value"> & { readonly value: bigint | undefined }>;

/** Limits a reply to some epochs, by their ids. The counter deltas of the others are kept for a later reply. */
export interface ReplyScope {
  /** The epoch that gets the reply. It is never sent its own statistics, which a successor may have requested. */
  readonly recipient?: string;
  /** Limits the counter deltas and the gauges to those of this epoch. */
  readonly only?: string;
}

/**
 * Keeps the counter deltas until an Envoy has been sent them, once, and the latest gauges of each older epoch. An epoch
 * never flushes once it is draining, so this is the only way in which its counts reach a stats sink.
 */
export class StatsMerger {
  /** By the id of the epoch that counted them, or by the empty string if that is unknown or has exited. */
  readonly #counterDeltas = new Map<string, Map<string, Stat>>();
  readonly #latestByEpoch = new Map<string, StatsReply>();
  /** The highest value that each Envoy has been sent. It adds 1, and must not fall when its parent exits. */
  readonly #generations = new WeakMap<SentGauges, Stat>();

  hasCounterDeltas(): boolean {
    return this.#counterDeltas.size > 0;
  }

  /** Records the reply of the epoch `id`. */
  addReply(id: string, reply: StatsReply): void {
    this.addCounterDeltas(reply.counterDeltas, id);
    this.#latestByEpoch.set(id, { ...reply, counterDeltas: new Map() });
  }

  addCounterDeltas(deltas: ReadonlyMap<string, Stat>, id = ""): void {
    if (deltas.size === 0) return;
    const sums = this.#counterDeltas.get(id) ?? new Map<string, Stat>();
    for (const [name, stat] of deltas) addStat(sums, name, stat);
    this.#counterDeltas.set(id, sums);
  }

  /** Forgets the gauges of epochs that have exited, and adds up their counter deltas, which may wait for long. */
  keepOnly(ids: readonly string[]): void {
    for (const id of this.#latestByEpoch.keys()) if (!ids.includes(id)) this.#latestByEpoch.delete(id);
    for (const [id, deltas] of this.#counterDeltas) {
      if (id === "" || ids.includes(id)) continue;
      this.#counterDeltas.delete(id);
      this.addCounterDeltas(deltas);
    }
  }

  /** Removes and returns the counter deltas as a reply without gauges. */
  takeCounterDeltas({ recipient, only }: ReplyScope = {}): StatsReply {
    const counterDeltas = new Map<string, Stat>();
    for (const [id, deltas] of this.#counterDeltas) {
      if (id === recipient || id !== (only ?? id)) continue;
      for (const [name, stat] of deltas) addStat(counterDeltas, name, stat);
      this.#counterDeltas.delete(id);
    }
    return { memoryAllocated: 0n, numConnections: 0n, counterDeltas, gauges: new Map() };
  }

  /** Returns the next reply for an Envoy, with the gauges that differ from `sent`, and updates `sent`. */
  takeReply(sent: SentGauges, scope: ReplyScope = {}): StatsReply {
    const sums = new Map<string, Stat>();
    let [memoryAllocated, numConnections] = [0n, 0n];
    let generation = this.#generations.get(sent);
    for (const [id, reply] of this.#latestByEpoch) {
      if (id === scope.recipient) continue;
      memoryAllocated += reply.memoryAllocated;
      numConnections += reply.numConnections;
      if (id !== (scope.only ?? id)) continue;
      const reported = reply.gauges.get(GENERATION);
      if (reported !== undefined && reported.value > (generation?.value ?? 0n)) generation = reported;
      // Envoy computes its `server` gauges at a flush, from the two numbers above. A parent's are frozen, and repeat them.
      for (const [name, stat] of reply.gauges) if (!name.startsWith("server.")) addStat(sums, name, stat);
    }
    if (generation !== undefined) {
      this.#generations.set(sent, generation);
      sums.set(GENERATION, generation);
    }
    const gauges = new Map<string, Stat>();
    sent.forEach(({ value, metadata }, name) => {
      if (value !== 0n && !sums.has(name)) gauges.set(name, { value: 0n, metadata });
    });
    sums.forEach((stat, name) => {
      if (sent.get(name)?.value !== stat.value) gauges.set(name, stat);
    });
    for (const [name, stat] of gauges) sent.set(name, stat);
    return { ...this.takeCounterDeltas(scope), memoryAllocated, numConnections, gauges };
  }
}

function addStat(sums: Map<string, Stat>, name: string, stat: Stat): void {
  const sum = sums.get(name);
  sums.set(name, sum === undefined ? stat : { ...stat, value: sum.value + stat.value });
}
