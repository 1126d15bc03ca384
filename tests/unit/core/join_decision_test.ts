import assert from "node:assert/strict";
import type { ObservedEpoch } from "../../../lib/core/model/draining.ts";
import type { HeartbeatStatus, PeerObservation } from "../../../lib/core/model/peer_observation.ts";
import { decideJoin, hasFreshHeartbeat, type JoinDecision } from "../../../lib/core/peers/join_decision.ts";

const makeHeartbeat = (ageMs: number): HeartbeatStatus => ({ kind: "beat", epoch: 4, ageMs });
const makeDraining = (number: number): ObservedEpoch => ({ number, drainingForMs: 1_000 });

function makeAdminResponse(epoch: number, state: "LIVE" | "DRAINING" | "INITIALIZING") {
  return { epoch, state, hotRestartVersion: "11.104" };
}

const EPOCHS = {
  "one serving": [{ number: 4 }],
  "one serving and three draining": [{ number: 4 }, makeDraining(3), makeDraining(1), makeDraining(0)],
  "two accepting": [{ number: 4 }, { number: 3 }],
  "only draining": [makeDraining(4), makeDraining(3)],
} as const;
const ADMIN_RESPONSES = {
  silent: undefined,
  live: makeAdminResponse(4, "LIVE"),
  draining: makeAdminResponse(4, "DRAINING"),
  initializing: makeAdminResponse(4, "INITIALIZING"),
  "of another epoch": makeAdminResponse(3, "LIVE"),
} as const;
const HEARTBEATS = { none: { kind: "none" }, fresh: makeHeartbeat(500), stale: makeHeartbeat(60_000) } as const;

type Case = readonly [
  keyof typeof EPOCHS,
  keyof typeof ADMIN_RESPONSES,
  keyof typeof HEARTBEATS,
  by: JoinDecision["by"],
  mustWait: boolean,
];

const CASES: readonly Case[] = [
  ["one serving", "live", "none", "admin", false],
  ["one serving", "live", "stale", "admin", false],
  ["one serving", "draining", "none", "admin", false],
  ["one serving", "silent", "fresh", "beat", false],
  ["one serving", "silent", "stale", "sockets", true],
  ["one serving", "silent", "none", "sockets", true],
  ["one serving", "initializing", "fresh", "beat", true],
  ["one serving", "of another epoch", "fresh", "beat", true],
  ["one serving", "of another epoch", "none", "sockets", true],
  ["one serving and three draining", "live", "fresh", "admin", false],
  ["two accepting", "live", "fresh", "admin", true],
  ["two accepting", "silent", "fresh", "beat", true],
  ["only draining", "silent", "fresh", "sockets", false],
  ["only draining", "silent", "none", "sockets", false],
];

function makeObservation(patch: Partial<PeerObservation>): PeerObservation {
  return { heartbeat: HEARTBEATS.none, isOwnRecord: false, epochs: [], ...patch };
}

for (const [epochs, admin, heartbeat, by, mustWait] of CASES) {
  Deno.test(`a join ${mustWait ? "waits" : "starts"} with epochs: ${epochs}, admin: ${admin}, heartbeat: ${heartbeat}`, () => {
    const seen = { epochs: EPOCHS[epochs], identity: ADMIN_RESPONSES[admin], heartbeat: HEARTBEATS[heartbeat] };
    assert.deepEqual(decideJoin(makeObservation(seen)), { epoch: 4, by, mustWait });
  });
}

Deno.test("epoch 0 is started only if no Envoy runs, whatever the admin endpoint and the heartbeat report", () => {
  for (const identity of Object.values(ADMIN_RESPONSES)) {
    for (const heartbeat of Object.values(HEARTBEATS)) {
      assert.equal(decideJoin(makeObservation({ identity, heartbeat })), undefined);
      for (const epochs of Object.values(EPOCHS)) {
        assert.equal(decideJoin(makeObservation({ identity, heartbeat, epochs }))?.epoch, 4);
      }
    }
  }
});

Deno.test("a heartbeat is fresh only if it is neither too old nor too far in the future, and from this boot", () => {
  const isFresh = (ageMs: number, sameBoot?: boolean) =>
    hasFreshHeartbeat(makeObservation({ heartbeat: makeHeartbeat(ageMs), sameBoot }));
  assert.deepEqual([isFresh(10_000), isFresh(-2_000), isFresh(0, true)], [true, true, true]);
  assert.deepEqual([isFresh(10_001), isFresh(-2_001), isFresh(0, false)], [false, false, false]);
});
