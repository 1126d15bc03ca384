import assert from "node:assert/strict";
import {
  type AdminState,
  classifyObservation,
  decideJoin,
  epochToJoin,
  HEARTBEAT_MAX_SKEW_MS,
  HEARTBEAT_STALE_MS,
  type HeartbeatState,
  type JoinDecision,
  newestSocketIndex,
  type SocketCount,
} from "../../../lib/core/peers/join_table.ts";
import type { HeartbeatStatus, PeerObservation } from "../../../lib/core/model/peer_observation.ts";

const NO_BEAT: HeartbeatStatus = { kind: "none" };
const beat = (epoch: number, ageMs = 500): HeartbeatStatus => ({ kind: "beat", epoch, ageMs });

function seen(patch: Partial<PeerObservation> = {}): PeerObservation {
  return { heartbeat: NO_BEAT, isOwnRecord: false, socketIndexes: [], ...patch };
}

function identity(epoch: number, state: "LIVE" | "DRAINING" | "INITIALIZING" = "LIVE") {
  return { identity: { epoch, state, hotRestartVersion: "11.104" } };
}

/** The socket indexes in use (epoch modulo 3): epoch 4 alone, or epoch 4 and its successor 5. */
const SOCKETS: Readonly<Record<SocketCount, readonly number[]>> = { none: [], one: [1], several: [1, 2] };
const ANSWERS: Readonly<Record<AdminState, Partial<PeerObservation>>> = {
  silent: {},
  fits: identity(4),
  odd: identity(3),
};
const BEATS: Readonly<Record<HeartbeatState, HeartbeatStatus>> = {
  none: NO_BEAT,
  fresh: beat(4),
  unfit: beat(4, 60_000),
};

const CELLS: readonly (readonly [SocketCount, AdminState, HeartbeatState, JoinDecision, number | undefined])[] = [
  ["none", "silent", "none", "fresh_start", undefined],
  ["none", "silent", "fresh", "fresh_start", undefined],
  ["none", "silent", "unfit", "fresh_start", undefined],
  ["none", "fits", "none", "fresh_start", undefined],
  ["none", "fits", "fresh", "fresh_start", undefined],
  ["none", "fits", "unfit", "fresh_start", undefined],
  ["none", "odd", "none", "fresh_start", undefined],
  ["none", "odd", "fresh", "fresh_start", undefined],
  ["none", "odd", "unfit", "fresh_start", undefined],
  ["one", "silent", "none", "wait_then_by_sockets", 1],
  ["one", "silent", "fresh", "join_by_beat", 4],
  ["one", "silent", "unfit", "wait_then_by_beat", 4],
  ["one", "fits", "none", "join_by_admin", 4],
  ["one", "fits", "fresh", "join_by_admin", 4],
  ["one", "fits", "unfit", "join_by_admin", 4],
  ["one", "odd", "none", "wait_then_by_sockets", 1],
  ["one", "odd", "fresh", "wait_then_by_beat", 4],
  ["one", "odd", "unfit", "wait_then_by_sockets", 4],
  ["several", "silent", "none", "wait_then_by_sockets", 2],
  ["several", "silent", "fresh", "wait_then_by_beat", 5],
  ["several", "silent", "unfit", "wait_then_by_beat", 5],
  ["several", "fits", "none", "wait_then_by_admin", 5],
  ["several", "fits", "fresh", "wait_then_by_admin", 5],
  ["several", "fits", "unfit", "wait_then_by_admin", 5],
  ["several", "odd", "none", "wait_then_by_sockets", 2],
  ["several", "odd", "fresh", "wait_then_by_beat", 5],
  ["several", "odd", "unfit", "wait_then_by_sockets", 5],
];

for (const [sockets, answer, heartbeat, expected, epoch] of CELLS) {
  Deno.test(`the join decision is ${expected} for sockets ${sockets}, admin ${answer}, heartbeat ${heartbeat}`, () => {
    const of = seen({ socketIndexes: SOCKETS[sockets], heartbeat: BEATS[heartbeat], ...ANSWERS[answer] });
    // Without hot restart sockets, an admin response cannot come from an epoch of this base id.
    const asked = sockets === "none" && answer === "fits" ? "odd" : answer;
    assert.deepEqual(classifyObservation(of), { sockets, answer: asked, beat: heartbeat });
    assert.equal(decideJoin(of), expected);
    assert.equal(epochToJoin(of, expected), epoch);
  });
}

Deno.test("epoch 0 is never started while a parent socket exists", () => {
  for (const slots of [[0], [1], [2], [0, 1], [0, 2], [1, 2], [0, 1, 2]]) {
    for (const answer of Object.values(ANSWERS)) {
      for (const heartbeat of Object.values(BEATS)) {
        for (const sameBoot of [true, false]) {
          const of = seen({ socketIndexes: slots, heartbeat, sameBoot, ...answer });
          assert.notEqual(decideJoin(of), "fresh_start");
          assert.equal(typeof epochToJoin(of, decideJoin(of)), "number");
        }
      }
    }
  }
});

Deno.test("a heartbeat is fresh only if it is neither too old nor too far in the future, and from this boot", () => {
  const kind = (ageMs: number, sameBoot?: boolean) =>
    classifyObservation(seen({ heartbeat: beat(0, ageMs), ...(sameBoot === undefined ? {} : { sameBoot }) })).beat;
  assert.equal(kind(HEARTBEAT_STALE_MS), "fresh");
  assert.equal(kind(HEARTBEAT_STALE_MS + 1), "unfit");
  assert.equal(kind(-HEARTBEAT_MAX_SKEW_MS), "fresh");
  assert.equal(kind(-HEARTBEAT_MAX_SKEW_MS - 1), "unfit");
  assert.equal(kind(0, false), "unfit");
  assert.equal(kind(0, true), "fresh");
});

Deno.test("a DRAINING Envoy can be joined, but an INITIALIZING one cannot", () => {
  assert.equal(classifyObservation(seen({ socketIndexes: [1], ...identity(4, "DRAINING") })).answer, "fits");
  assert.equal(classifyObservation(seen({ socketIndexes: [1], ...identity(4, "INITIALIZING") })).answer, "odd");
});

Deno.test("the newest of two socket indexes is the one that follows the other modulo 3", () => {
  assert.equal(newestSocketIndex([]), undefined);
  assert.equal(newestSocketIndex([2]), 2);
  assert.equal(newestSocketIndex([0, 1]), 1);
  assert.equal(newestSocketIndex([1, 2]), 2);
  assert.equal(newestSocketIndex([0, 2]), 0);
});

Deno.test("the epoch to join is the one nearest to the heartbeat's epoch that matches the socket index", () => {
  const by = (slot: number, heartbeat: HeartbeatStatus) =>
    epochToJoin(seen({ socketIndexes: [slot], heartbeat }), "wait_then_by_sockets");
  assert.equal(by(1, beat(4)), 4);
  assert.equal(by(2, beat(4)), 5, "the successor is not in the heartbeat yet");
  assert.equal(by(0, beat(4)), 3, "the heartbeat's epoch has died and its predecessor drains");
  assert.equal(by(2, beat(0)), 2, "no epoch precedes epoch 0");
  assert.equal(by(2, NO_BEAT), 2);
});
