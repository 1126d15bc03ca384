import assert from "node:assert/strict";
import type { Fact } from "../../../lib/core/model/fact.ts";
import { HandoffHistory } from "../../../lib/observe/handoff_history/handoff_history.ts";
import type { DrainingStatus } from "../../../lib/core/status/status.ts";
import { until } from "../../support/until.ts";
import type { HandoffRecord } from "../../../lib/observe/handoff_history/handoff_tracker.ts";

const began: Fact = { kind: "handoff_began", handoff: 1, from: 0, to: 1, source: "api", requests: ["r1"] };
const live: Fact = { kind: "handoff_live", handoff: 1, from: 0, to: 1, requests: ["r1"], tookMs: 260 };
const done: Fact = { kind: "handoff_done", handoff: 1, from: 0, to: 1, requests: ["r1"], drainedMs: 4_000 };

function createHistoryRecorder(getDrainingEpochs: () => readonly DrainingStatus[]) {
  const saved: HandoffRecord[] = [];
  const history = new HandoffHistory({ pid: 42, getDrainingEpochs, save: (one) => saved.unshift(one), pollMs: 5 });
  let seq = 0;
  const emit = (...facts: Fact[]) =>
    facts.forEach((fact) => history.observe({ seq: ++seq, service: "edge", wallMs: 0, fact }));
  return { history, emit, saved };
}

Deno.test("a handoff history entry records the caller and the predecessor's connections at the start and end of the drain", async () => {
  let draining = 9;
  let polls = 0;
  const { history, emit, saved } = createHistoryRecorder(() => {
    polls++;
    const times = { drainingForMs: 1, endsInMs: 1 };
    return [
      { epoch: 1, ...times, connections: 50, busyConnections: 50 },
      { epoch: 0, ...times, connections: draining, busyConnections: draining },
    ];
  });
  history.recordRequester("r1", "key ci from 10.0.0.7", "CVE-2026-1", "uid 0, gid 0, pid 7 (curl)");
  emit(began, live);
  await until("the connection count is polled", () => polls >= 1);
  draining = 3;
  const before = polls;
  await until("the connection count is polled again", () => polls > before);
  emit(done);
  const [entry] = saved;
  assert.deepEqual([entry?.who, entry?.reason, entry?.peer], [
    "key ci from 10.0.0.7",
    "CVE-2026-1",
    "uid 0, gid 0, pid 7 (curl)",
  ]);
  assert.deepEqual([entry?.connectionsAtDrain, entry?.connectionsAtEnd, entry?.pid], [9, 3, 42]);
});

Deno.test("a handoff is recorded without connection counts if they are unknown, with its source as the caller", () => {
  const { emit, saved } = createHistoryRecorder(() => []);
  emit({ ...began, source: "signal", requests: [] }, live, done);
  const [entry] = saved;
  assert.deepEqual([entry?.who, entry?.outcome, entry?.connectionsAtEnd], ["SIGHUP", "done", undefined]);
});

Deno.test("a handoff is saved when it begins, and as cut_short on shutdown", () => {
  const { history, emit, saved } = createHistoryRecorder(() => []);
  emit(began, live, done, { ...began, handoff: 2, from: 1, to: 2 });
  assert.deepEqual(history.listOpen().map(({ handoff }) => handoff), [2]);
  history.close();
  assert.deepEqual(saved.map(({ outcome }) => outcome), ["cut_short", "in_progress", "done", "in_progress"]);
});
