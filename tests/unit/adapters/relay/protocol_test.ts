import assert from "node:assert/strict";
import {
  decodeStatsReply,
  encodePassListenSocketRequest,
  encodeStatsReply,
  encodeStatsRequest,
  hasListenSocket,
} from "../../../../lib/adapters/relay/protocol.ts";
import { fromHex, toHex } from "../../../support/hex.ts";
import { makeReply, toValues } from "./stats_replies.ts";

const frame = (hex: string) => (hex.length / 2).toString(16).padStart(16, "0") + hex;
const field = (tag: string, hex: string) => tag + (hex.length / 2).toString(16).padStart(2, "0") + hex;
const statsReply = (hex: string) => frame(field("12", field("1a", hex)));

Deno.test("requests are encoded as Envoy encodes them", () => {
  assert.equal(toHex(encodeStatsRequest()), frame("0a021a00"));
  assert.equal(toHex(encodePassListenSocketRequest("udp:", 1)), frame("0a0a0a080a047564703a1001"));
});

Deno.test("a PassListenSocket reply has a socket unless its descriptor is -1", () => {
  const reply = (hex: string) => fromHex(frame(field("12", field("0a", hex))));
  assert.deepEqual(["0807", "", "08ffffffffffffffffff01"].map(reply).map(hasListenSocket), [true, true, false]);
});

Deno.test("a Stats reply keeps each statistic's entries in maps that epochd does not know", () => {
  // The counter `a` is 3 and the gauge `b` is 4. Field 5 has an entry for `a`, and field 7 one for `b`.
  const [a, b, ofA, ofB] = ["1a050a01611003", "22050a01621004", "2a070a016112020801", "3a050a01621200"];
  const reply = decodeStatsReply(fromHex(statsReply(`08641002${a}${b}${ofA}${ofB}`)));
  assert.deepEqual(
    [reply.memoryAllocated, reply.numConnections, toValues(reply.counterDeltas), toValues(reply.gauges)],
    [100n, 2n, { a: 3 }, { b: 4 }],
  );
  assert.equal(toHex(encodeStatsReply(reply)), statsReply(`08641002${a}${ofA}${b}${ofB}`));
});

Deno.test("an empty Stats reply has zeros", () => {
  assert.deepEqual(decodeStatsReply(fromHex(statsReply(""))), { ...makeReply({}), memoryAllocated: 0n });
});

Deno.test("a sum of gauges wraps around at 2^64, as in Envoy", () => {
  const gauges = new Map([["a", { value: 2n ** 64n - 1n, metadata: [] }], ["b", {
    value: 2n ** 64n + 1n,
    metadata: [],
  }]]);
  const decoded = decodeStatsReply(encodeStatsReply({ ...makeReply({}), gauges }));
  assert.deepEqual([...decoded.gauges.values()].map(({ value }) => value), [2n ** 64n - 1n, 1n]);
});

Deno.test("a missing, truncated or unexpected reply is an error", () => {
  for (const hex of ["", frame("1801"), frame("12021200"), statsReply("1a050a01611003").slice(0, -2)]) {
    assert.throws(() => decodeStatsReply(fromHex(hex)), Error, hex);
    assert.throws(() => hasListenSocket(fromHex(hex)), Error, hex);
  }
});
