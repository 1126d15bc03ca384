import type { Stat, StatsReply } from "../../../../lib/adapters/relay/protocol.ts";

type Values = Readonly<Record<string, number>>;

/** Builds a Stats reply from plain numbers. */
export function makeReply(
  { connections = 0, counters = {}, gauges = {} }: { connections?: number; counters?: Values; gauges?: Values },
): StatsReply {
  const toStats = (values: Values) =>
    new Map(Object.entries(values).map(([name, value]) => [name, { value: BigInt(value), metadata: [] }]));
  const numConnections = BigInt(connections);
  return { memoryAllocated: 100n, numConnections, counterDeltas: toStats(counters), gauges: toStats(gauges) };
}

export function toValues(stats: ReadonlyMap<string, Stat>): Values {
  return Object.fromEntries([...stats].map(([name, { value }]) => [name, Number(value)]));
}
