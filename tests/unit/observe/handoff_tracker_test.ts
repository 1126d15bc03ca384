import assert from "node:assert/strict";
import type { Fact } from "../../../lib/core/model/fact.ts";
import { type HandoffRecord, HandoffTracker } from "../../../lib/observe/handoff_history/handoff_tracker.ts";

const began: Fact = { kind: "handoff_began", handoff: 1, from: 0, to: 1, source: "signal", requests: ["r1"] };
const first: Fact = { kind: "epoch_live", epoch: 0, pid: 8, version: "x/1.39.3/y", tookMs: 200 };

function recordHandoffs(...facts: Fact[]): { readonly tracker: HandoffTracker; readonly entries: HandoffRecord[] } {
  const tracker = new HandoffTracker();
  const taken = facts.flatMap((fact, seq) => tracker.apply({ seq, service: "edge", wallMs: 1_000, fact }));
  return { tracker, entries: taken.filter(({ kind }) => kind === "ended").map(({ entry }) => entry) };
}

Deno.test("a handoff becomes one history entry with its digests, versions and durations", () => {
  const { entries } = recordHandoffs(
    first,
    began,
    { kind: "preflight_passed", cached: false, tookMs: 80.04, bootstrapDigest: "bd", binaryDigest: "ed" },
    { kind: "epoch_live", epoch: 1, pid: 9, version: "x/1.40.0/y", tookMs: 170 },
    { kind: "handoff_live", handoff: 1, from: 0, to: 1, requests: ["r1"], tookMs: 260 },
    { kind: "handoff_done", handoff: 1, from: 0, to: 1, requests: ["r1"], drainedMs: 4_000 },
  );
  assert.deepEqual(entries, [{
    service: "edge",
    handoff: 1,
    from: 0,
    to: 1,
    source: "signal",
    slot: undefined,
    reason: undefined,
    requests: ["r1"],
    at: "1970-01-01T00:00:01.000Z",
    fromVersion: "1.39.3",
    preflightMs: 80,
    bootstrapDigest: "bd",
    binaryDigest: "ed",
    startMs: 170,
    envoyVersion: "1.40.0",
    liveMs: 260,
    outcome: "done",
    drainMs: 4_000,
  }]);
});

Deno.test("a failed handoff keeps its refusal, and an unfinished one goes from in_progress to cut_short", () => {
  const refusal = { name: "live_timeout", detail: "x" } as const;
  const failed = recordHandoffs(began, {
    kind: "handoff_failed",
    handoff: 1,
    from: 0,
    to: 1,
    requests: [],
    refusal,
    tookMs: 5,
  });
  assert.equal(failed.entries[0]?.outcome, "failed");
  assert.deepEqual(failed.entries[0]?.refusal, refusal);
  assert.deepEqual(failed.tracker.closeOpenEntriesAsCutShort(), []);
  const open = recordHandoffs(began).tracker;
  assert.equal(open.inProgress()[0]?.outcome, "in_progress");
  assert.equal(open.closeOpenEntriesAsCutShort()[0]?.outcome, "cut_short");
  assert.deepEqual(open.inProgress(), []);
});

Deno.test("a handoff that is still draining when its service exits is recorded as cut_short", () => {
  const live: Fact = { kind: "handoff_live", handoff: 1, from: 0, to: 1, requests: [], tookMs: 260 };
  const { entries } = recordHandoffs(began, live, { kind: "ended", exitCode: 0, reason: "stopped" });
  assert.deepEqual(entries.map(({ outcome, liveMs }) => [outcome, liveMs]), [["cut_short", 260]]);
});

Deno.test("joining a peer's epoch is recorded as a handoff that ends when that epoch exits", () => {
  const { entries } = recordHandoffs(
    { kind: "start_began", epoch: 5, cause: "join" },
    { kind: "preflight_passed", cached: false, tookMs: 80, bootstrapDigest: "bd", binaryDigest: "ed" },
    { kind: "epoch_live", epoch: 5, pid: 9, version: "x/1.40.0/y", tookMs: 170 },
    { kind: "peer_ended", epoch: 4, drainedMs: 9_000 },
  );
  const { from, to, source, outcome, drainMs, handoff } = entries[0]!;
  assert.deepEqual([from, to, source, outcome, drainMs, handoff], [4, 5, "join", "done", 9_000, undefined]);
});

Deno.test("handoffs that drain at the same time end in any order, and a cut drain is cut_short with its count", () => {
  const of = (from: number) => ({ handoff: from + 1, from, to: from + 1, requests: [] });
  const start = (from: number): Fact[] => [
    { kind: "handoff_began", ...of(from), source: "signal" },
    { kind: "handoff_live", ...of(from), tookMs: 260 },
  ];
  const cut = (epoch: number, connections?: number): Fact => {
    return { kind: "drain_cut", epoch, why: "deadline", connections, drainedMs: 1 };
  };
  const { entries } = recordHandoffs(
    ...[0, 1, 2, 3].flatMap(start),
    { kind: "predecessor_empty", epoch: 2, drainedMs: 1, idleConnections: 4 },
    cut(0, 7),
    cut(3, undefined),
    cut(1, 0),
    ...[2, 0, 3, 1].map((from): Fact => ({ kind: "handoff_done", ...of(from), drainedMs: 2 })),
  );
  assert.deepEqual(entries.map((one) => [one.from, one.outcome, one.connectionsAtEnd, one.cutReason]), [
    [2, "done", 0, undefined],
    [0, "cut_short", 7, "deadline"],
    [3, "cut_short", undefined, "deadline"],
    [1, "done", 0, undefined],
  ]);
});

Deno.test("a join stays in progress when an older epoch of the peer exits or the successor is revived", () => {
  const { entries } = recordHandoffs(
    { kind: "start_began", epoch: 5, cause: "join" },
    { kind: "epoch_live", epoch: 5, pid: 9, version: "x/1.40.0/y", tookMs: 170 },
    { kind: "peer_ended", epoch: 3, drainedMs: 1_000 },
    { kind: "start_began", epoch: 5, cause: "revival" },
    { kind: "peer_ended", epoch: 4, drainedMs: 9_000 },
  );
  assert.deepEqual(entries.map(({ outcome, drainMs }) => [outcome, drainMs]), [["done", 9_000]]);
});

Deno.test("a first start is not recorded as a handoff, and each join attempt gets its own entry", () => {
  const { entries, tracker } = recordHandoffs(
    { kind: "start_began", epoch: 0, cause: "first" },
    { kind: "start_began", epoch: 5, cause: "join" },
    { kind: "epoch_exited", epoch: 5, attempt: 1, exit: { code: 1 }, role: "child", livedMs: 5 },
    { kind: "start_began", epoch: 5, cause: "join" },
  );
  assert.deepEqual(entries.map(({ outcome, refusal }) => [outcome, refusal?.name]), [["failed", "child_died"]]);
  assert.equal(tracker.inProgress().length, 1);
});

Deno.test("an aborted join is recorded with what its successor lacked", () => {
  const { entries } = recordHandoffs(
    { kind: "start_began", epoch: 5, cause: "join" },
    { kind: "successor_incomplete", epoch: 5, missing: ["listener a"], isAborted: true },
    { kind: "epoch_exited", epoch: 5, attempt: 1, exit: { code: 0 }, role: "child", livedMs: 5 },
  );
  assert.deepEqual(entries.map(({ refusal }) => refusal), [
    { name: "successor_incomplete", detail: "epoch 5 lacked listener a" },
  ]);
});

Deno.test("a rollback after a failed probation records the error counts as its reason", () => {
  const why = "300 of 300 (100 %) requests failed";
  const { entries } = recordHandoffs(
    {
      kind: "probation_ended",
      epoch: 1,
      handoff: 1,
      requests: [],
      outcome: "failed",
      why,
      isRolledBack: true,
    },
    { kind: "handoff_began", handoff: 2, from: 1, to: 2, source: "probation", requests: [] },
    { kind: "handoff_live", handoff: 2, from: 1, to: 2, requests: [], tookMs: 260 },
    { kind: "handoff_done", handoff: 2, from: 1, to: 2, requests: [], drainedMs: 4_000 },
  );
  assert.deepEqual(entries.map(({ source, reason }) => [source, reason]), [["probation", why]]);
});
