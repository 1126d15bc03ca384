import assert from "node:assert/strict";
import { type SentGauges, StatsMerger } from "../../../../lib/adapters/relay/stats_merger.ts";
import { makeReply, toValues } from "./stats_replies.ts";

const GENERATION = "server.hot_restart_generation";

Deno.test("the counter deltas of all epochs are sent once, also after those epochs have exited", () => {
  const merger = new StatsMerger();
  merger.addReply("0", makeReply({ counters: { a: 1, b: 2 } }));
  merger.addReply("0", makeReply({ counters: { a: 10 } }));
  merger.addReply("1", makeReply({ counters: { a: 100 } }));
  merger.keepOnly([]);
  assert.equal(merger.hasCounterDeltas(), true);
  assert.deepEqual(toValues(merger.takeReply(new Map()).counterDeltas), { a: 111, b: 2 });
  assert.deepEqual([merger.hasCounterDeltas(), merger.takeReply(new Map()).counterDeltas.size], [false, 0]);
});

Deno.test("a gauge is the sum of each epoch's latest value, is sent when it changes, and ends at 0", () => {
  const [merger, sent] = [new StatsMerger(), new Map()];
  const take = () => {
    const { gauges, numConnections } = merger.takeReply(sent);
    return [toValues(gauges), Number(numConnections)];
  };
  merger.addReply("0", makeReply({ connections: 9, gauges: { a: 9, b: 9 } }));
  merger.addReply("0", makeReply({ connections: 1, gauges: { a: 1, b: 5 } }));
  merger.addReply("1", makeReply({ connections: 2, gauges: { a: 2 } }));
  assert.deepEqual([take(), take()], [[{ a: 3, b: 5 }, 3], [{}, 3]]);
  merger.keepOnly(["1"]);
  assert.deepEqual([take(), take()], [[{ a: 2, b: 0 }, 2], [{}, 2]]);
});

Deno.test("a gauge whose delivery is in doubt is sent again", () => {
  const sent: SentGauges = new Map([["a", { value: undefined, metadata: [] }]]);
  assert.deepEqual(toValues(new StatsMerger().takeReply(sent).gauges), { a: 0 });
});

Deno.test("of the server gauges only the highest generation is sent, and it outlasts its epoch", () => {
  const [merger, sent] = [new StatsMerger(), new Map()];
  merger.addReply("1", makeReply({ gauges: { [GENERATION]: 2, "server.live": 1 } }));
  merger.addReply("0", makeReply({ gauges: { [GENERATION]: 1, "server.total_connections": 7 } }));
  assert.deepEqual(toValues(merger.takeReply(sent).gauges), { [GENERATION]: 2 });
  merger.keepOnly([]);
  assert.deepEqual(toValues(merger.takeReply(sent).gauges), {});
});

Deno.test("a reply that is limited to one epoch's counter deltas leaves the others for the next reply", () => {
  const merger = new StatsMerger();
  merger.addReply("0", makeReply({ counters: { a: 1 } }));
  merger.addReply("1", makeReply({ counters: { a: 10 } }));
  merger.addCounterDeltas(makeReply({ counters: { a: 100 } }).counterDeltas);
  assert.deepEqual(toValues(merger.takeReply(new Map(), { only: "1" }).counterDeltas), { a: 10 });
  assert.deepEqual(toValues(merger.takeReply(new Map()).counterDeltas), { a: 101 });
});

Deno.test("an epoch is not sent the statistics that a successor has requested from it", () => {
  const merger = new StatsMerger();
  merger.addReply("0", makeReply({ connections: 1, counters: { a: 1 }, gauges: { b: 1, [GENERATION]: 1 } }));
  merger.addReply("1", makeReply({ connections: 2, counters: { a: 10 }, gauges: { b: 3, [GENERATION]: 2 } }));
  const { counterDeltas, gauges, numConnections } = merger.takeReply(new Map(), { recipient: "1" });
  assert.deepEqual([toValues(counterDeltas), toValues(gauges), numConnections], [
    { a: 1 },
    { b: 1, [GENERATION]: 1 },
    1n,
  ]);
  assert.deepEqual(toValues(merger.takeCounterDeltas({ recipient: "2" }).counterDeltas), { a: 10 });
});

Deno.test("a reply that is limited to one epoch's gauges still counts the connections of all", () => {
  const merger = new StatsMerger();
  merger.addReply("0", makeReply({ connections: 1, gauges: { b: 1 } }));
  merger.addReply("1", makeReply({ connections: 2, gauges: { b: 3 } }));
  const { gauges, numConnections } = merger.takeReply(new Map(), { only: "1" });
  assert.deepEqual([toValues(gauges), numConnections], [{ b: 3 }, 3n]);
});

Deno.test("the counter deltas of epochs that have exited are kept as one sum", () => {
  const merger = new StatsMerger();
  for (const id of ["a", "b"]) merger.addCounterDeltas(new Map([["requests", { value: 2n, metadata: [] }]]), id);
  merger.keepOnly([]);
  assert.equal(merger.takeCounterDeltas({ only: "a" }).counterDeltas.size, 0);
  assert.equal(merger.takeCounterDeltas().counterDeltas.get("requests")?.value, 4n);
});
