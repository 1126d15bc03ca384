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

const NO_HEARTBEAT: HeartbeatStatus = { kind: "none" };
const makeHeartbeat = (epoch: number, ageMs = 500): HeartbeatStatus => ({ kind: "beat", epoch, ageMs });

function makeObservation(patch: Partial<PeerObservation> = {}): PeerObservation {
  return { heartbeat: NO_HEARTBEAT, isOwnRecord: false, socketIndexes: [], ...patch };
}

function makeAdminResponse(epoch: number, state: "LIVE" | "DRAINING" | "INITIALIZING" = "LIVE") {
  return { identity: { epoch, state, hotRestartVersion: "11.104" } };
}

/** The socket indexes in use (epoch modulo 3): epoch 4 alone, or epoch 4 and its successor 5. */
const SOCKETS: Readonly<Record<SocketCount, readonly number[]>> = { none: [], one: [1], several: [1, 2] };
const ADMIN_RESPONSES: Readonly<Record<AdminState, Partial<PeerObservation>>> = {
  silent: {},
  fits: makeAdminResponse(4),
  odd: makeAdminResponse(3),
};
const HEARTBEATS: Readonly<Record<HeartbeatState, HeartbeatStatus>> = {
  none: NO_HEARTBEAT,
  fresh: makeHeartbeat(4),
  unfit: makeHeartbeat(4, 60_000),
};

const CASES: readonly (readonly [SocketCount, AdminState, HeartbeatState, JoinDecision, number | undefined])[] = [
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

for (const [sockets, adminResponse, heartbeat, expected, epoch] of CASES) {
  Deno.test(`the join decision is ${expected} for sockets ${sockets}, admin ${adminResponse}, heartbeat ${heartbeat}`, () => {
    const observation = makeObservation({
      socketIndexes: SOCKETS[sockets],
      heartbeat: HEARTBEATS[heartbeat],
      ...ADMIN_RESPONSES[adminResponse],
    });
    // Without hot restart sockets, an admin response cannot come from an epoch of this base id.
    const expectedResponse = sockets === "none" && adminResponse === "fits" ? "odd" : adminResponse;
    assert.deepEqual(classifyObservation(observation), { sockets, admin: expectedResponse, heartbeat });
    assert.equal(decideJoin(observation), expected);
    assert.equal(epochToJoin(observation, expected), epoch);
  });
}

Deno.test("epoch 0 is never started while a parent socket exists", () => {
  for (const socketIndexes of [[0], [1], [2], [0, 1], [0, 2], [1, 2], [0, 1, 2]]) {
    for (const response of Object.values(ADMIN_RESPONSES)) {
      for (const heartbeat of Object.values(HEARTBEATS)) {
        for (const sameBoot of [true, false]) {
          const observation = makeObservation({ socketIndexes, heartbeat, sameBoot, ...response });
          assert.notEqual(decideJoin(observation), "fresh_start");
          assert.equal(typeof epochToJoin(observation, decideJoin(observation)), "number");
        }
      }
    }
  }
});

Deno.test("a heartbeat is fresh only if it is neither too old nor too far in the future, and from this boot", () => {
  const classifyHeartbeat = (ageMs: number, sameBoot?: boolean) =>
    classifyObservation(makeObservation({ heartbeat: makeHeartbeat(0, ageMs), sameBoot })).heartbeat;
  assert.equal(classifyHeartbeat(HEARTBEAT_STALE_MS), "fresh");
  assert.equal(classifyHeartbeat(HEARTBEAT_STALE_MS + 1), "unfit");
  assert.equal(classifyHeartbeat(-HEARTBEAT_MAX_SKEW_MS), "fresh");
  assert.equal(classifyHeartbeat(-HEARTBEAT_MAX_SKEW_MS - 1), "unfit");
  assert.equal(classifyHeartbeat(0, false), "unfit");
  assert.equal(classifyHeartbeat(0, true), "fresh");
});

Deno.test("a DRAINING Envoy can be joined, but an INITIALIZING one cannot", () => {
  assert.equal(
    classifyObservation(makeObservation({ socketIndexes: [1], ...makeAdminResponse(4, "DRAINING") })).admin,
    "fits",
  );
  assert.equal(
    classifyObservation(makeObservation({ socketIndexes: [1], ...makeAdminResponse(4, "INITIALIZING") })).admin,
    "odd",
  );
});

Deno.test("the newest of two socket indexes is the one that follows the other modulo 3", () => {
  assert.equal(newestSocketIndex([]), undefined);
  assert.equal(newestSocketIndex([2]), 2);
  assert.equal(newestSocketIndex([0, 1]), 1);
  assert.equal(newestSocketIndex([1, 2]), 2);
  assert.equal(newestSocketIndex([0, 2]), 0);
});

Deno.test("the epoch to join is the one nearest to the heartbeat's epoch that matches the socket index", () => {
  const findEpochToJoin = (slot: number, heartbeat: HeartbeatStatus) =>
    epochToJoin(makeObservation({ socketIndexes: [slot], heartbeat }), "wait_then_by_sockets");
  assert.equal(findEpochToJoin(1, makeHeartbeat(4)), 4);
  assert.equal(findEpochToJoin(2, makeHeartbeat(4)), 5, "the successor is not in the heartbeat yet");
  assert.equal(findEpochToJoin(0, makeHeartbeat(4)), 3, "the heartbeat's epoch has died and its predecessor drains");
  assert.equal(findEpochToJoin(2, makeHeartbeat(0)), 2, "no epoch precedes epoch 0");
  assert.equal(findEpochToJoin(2, NO_HEARTBEAT), 2);
});
