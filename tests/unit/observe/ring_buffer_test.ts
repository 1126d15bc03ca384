import assert from "node:assert/strict";
import { FactBuffer, type RecordedFact } from "../../../lib/observe/record.ts";

function makeRecordedEvent(seq: number): RecordedFact {
  return { seq, service: "envoy", wallMs: 0, fact: { kind: "marker_restored" } };
}

function createFilledRing(capacity: number, count: number): FactBuffer {
  const ring = new FactBuffer(capacity);
  for (let seq = 1; seq <= count; seq++) ring.push(makeRecordedEvent(seq));
  return ring;
}

Deno.test("the ring buffer keeps the newest records in order, up to its capacity", () => {
  const listSequenceNumbers = (ring: FactBuffer) => ring.all().map(({ seq }) => seq);
  assert.deepEqual(listSequenceNumbers(createFilledRing(3, 0)), []);
  assert.deepEqual(listSequenceNumbers(createFilledRing(3, 2)), [1, 2]);
  assert.deepEqual(listSequenceNumbers(createFilledRing(3, 3)), [1, 2, 3]);
  assert.deepEqual(listSequenceNumbers(createFilledRing(3, 7)), [5, 6, 7]);
  assert.deepEqual(listSequenceNumbers(createFilledRing(1, 4)), [4]);
});

Deno.test("the ring buffer returns the records after a given sequence number", () => {
  assert.deepEqual(createFilledRing(4, 6).after(4).map(({ seq }) => seq), [5, 6]);
  assert.deepEqual(createFilledRing(4, 6).after(6), []);
  assert.deepEqual(createFilledRing(4, 6).after(0).map(({ seq }) => seq), [3, 4, 5, 6]);
});

Deno.test("the ring buffer rejects a capacity of 0", () => {
  assert.throws(() => new FactBuffer(0), /capacity/);
});
