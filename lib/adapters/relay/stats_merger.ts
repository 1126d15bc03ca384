/**
 * Combines the statistics of all older epochs into what the newest one expects from its single parent.
 *
 * @module
 */

import type { Stat, StatsReply } from "./protocol.ts";

const GENERATION = "server.hot_restart_generation";

/** The gauges that one Envoy has been sent, which it keeps until they are sent again. An undefined value is in doubt. */
export type SentGauges = Map<string, Omit<Stat, "value"> & { readonly value: bigint | undefined }>;

/**
 * Keeps the counter deltas until an Envoy has been sent them, once, and the latest gauges of each older epoch. An epoch
 * never flushes after its successor has attached, so this is the only way in which its counts reach a stats sink.
 */
export class StatsMerger {
  /** By the id of the epoch that counted them, or by the empty string if that is unknown. */
  readonly #counterDeltas = new Map<string, Map<string, Stat>>();
  readonly #latestByEpoch = new Map<string, StatsReply>();
  /** Envoy adds 1 to its parent's value, which must not fall when that parent exits. */
  #generation: Stat | undefined;

  get hasCounterDeltas(): boolean {
    return this.#counterDeltas.size > 0;
  }

  /** Records the reply of the epoch `id`. */
  addReply(id: string, reply: StatsReply): void {
    this.addCounterDeltas(reply.counterDeltas, id);
    this.#latestByEpoch.set(id, { ...reply, counterDeltas: new Map() });
    const generation = reply.gauges.get(GENERATION);
    if (generation !== undefined && generation.value > (this.#generation?.value ?? 0n)) this.#generation = generation;
  }

  addCounterDeltas(deltas: ReadonlyMap<string, Stat>, id = ""): void {
    if (deltas.size === 0) return;
    const sums = this.#counterDeltas.get(id) ?? new Map<string, Stat>();
    for (const [name, stat] of deltas) addStat(sums, name, stat);
    this.#counterDeltas.set(id, sums);
  }

  /** Forgets the gauges of epochs that have exited. */
  keepOnly(ids: readonly string[]): void {
    for (const id of this.#latestByEpoch.keys()) if (!ids.includes(id)) this.#latestByEpoch.delete(id);
  }

  /** Removes and returns the counter deltas of all epochs, or of the epoch `onlyOf`, as a reply without gauges. */
  takeCounterDeltas(onlyOf?: string): StatsReply {
    const counterDeltas = new Map<string, Stat>();
    for (const [id, deltas] of this.#counterDeltas) {
      if (onlyOf !== undefined && id !== onlyOf) continue;
      for (const [name, stat] of deltas) addStat(counterDeltas, name, stat);
      this.#counterDeltas.delete(id);
    }
    return { memoryAllocated: 0n, numConnections: 0n, counterDeltas, gauges: new Map() };
  }

  /**
   * Returns the next reply for an Envoy, with the gauges that differ from `sent`, and updates `sent`.
   *
   * @param onlyDeltasOf If set, the counter deltas of the other epochs are kept for a later reply.
   */
  takeReply(sent: SentGauges, onlyDeltasOf?: string): StatsReply {
    const sums = new Map<string, Stat>([...sent].map(([name, { metadata }]) => [name, { value: 0n, metadata }]));
    let [memoryAllocated, numConnections] = [0n, 0n];
    for (const reply of this.#latestByEpoch.values()) {
      memoryAllocated += reply.memoryAllocated;
      numConnections += reply.numConnections;
      // Envoy computes its `server` gauges at a flush, from the two numbers above. A parent's are frozen, and repeat them.
      for (const [name, stat] of reply.gauges) if (!name.startsWith("server.")) addStat(sums, name, stat);
    }
    if (this.#generation !== undefined) sums.set(GENERATION, this.#generation);
    const gauges = new Map([...sums].filter(([name, { value }]) => sent.get(name)?.value !== value));
    for (const [name, stat] of gauges) sent.set(name, stat);
    return { ...this.takeCounterDeltas(onlyDeltasOf), memoryAllocated, numConnections, gauges };
  }
}

function addStat(sums: Map<string, Stat>, name: string, { value, metadata }: Stat): void {
  sums.set(name, { value: (sums.get(name)?.value ?? 0n) + value, metadata });
}
