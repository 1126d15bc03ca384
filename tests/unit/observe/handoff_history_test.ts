import assert from "node:assert/strict";
import type { Fact } from "../../../lib/core/model/fact.ts";
import { HandoffHistory } from "../../../lib/observe/handoff_history/handoff_history.ts";
import type { DrainingStatus } from "../../../lib/core/status/status.ts";
import { tempDir } from "../../support/tempdir.ts";
import { until } from "../../support/until.ts";

const began: Fact = { kind: "handoff_began", handoff: 1, from: 0, to: 1, source: "api", requests: ["r1"] };
const live: Fact = { kind: "handoff_live", handoff: 1, from: 0, to: 1, requests: ["r1"], tookMs: 260 };
const done: Fact = { kind: "handoff_done", handoff: 1, from: 0, to: 1, requests: ["r1"], drainedMs: 4_000 };

function createHistoryRecorder(directory: string, getDrainingEpochs: () => readonly DrainingStatus[]) {
  const problems: string[] = [];
  const history = new HandoffHistory({
    pid: 42,
    getDirectory: () => directory,
    getDrainingEpochs,
    onError: (problem) => problems.push(problem),
    pollMs: 5,
  });
  let seq = 0;
  const emit = (...facts: Fact[]) =>
    facts.forEach((fact) => history.observe({ seq: ++seq, service: "edge", wallMs: 0, fact }));
  return { history, emit, problems };
}

Deno.test("a handoff history entry records the caller and the predecessor's connections at the start and end of the drain", async () => {
  await using dir = tempDir();
  let draining = 9;
  let polls = 0;
  const { history, emit } = createHistoryRecorder(dir.path, () => {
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
  await history.finishOpenEntriesAndFlush();
  const [entry] = await history.recent(["edge"], 5);
  assert.deepEqual([entry?.who, entry?.reason, entry?.peer], [
    "key ci from 10.0.0.7",
    "CVE-2026-1",
    "uid 0, gid 0, pid 7 (curl)",
  ]);
  assert.deepEqual([entry?.connectionsAtDrain, entry?.connectionsAtEnd, entry?.pid], [9, 3, 42]);
});

Deno.test("a handoff is recorded without connection counts if they are unknown, with its source as the caller", async () => {
  await using dir = tempDir();
  const { history, emit, problems } = createHistoryRecorder(dir.path, () => []);
  emit({ ...began, source: "signal", requests: [] }, live, done);
  await history.finishOpenEntriesAndFlush();
  const [entry] = await history.recent(["edge"], 5);
  assert.deepEqual([entry?.who, entry?.outcome, entry?.connectionsAtEnd], ["SIGHUP", "done", undefined]);
  assert.deepEqual(problems, []);
});

Deno.test("a handoff in progress is listed first and recorded as cut_short on shutdown", async () => {
  await using dir = tempDir();
  const { history, emit } = createHistoryRecorder(dir.path, () => []);
  emit(began, live, done, { ...began, handoff: 2, from: 1, to: 2 });
  await until("both handoffs are listed", async () => (await history.recent(["edge"], 5)).length === 2);
  assert.deepEqual((await history.recent(["edge"], 5)).map(({ outcome }) => outcome), ["in_progress", "done"]);
  await history.finishOpenEntriesAndFlush();
  assert.deepEqual((await history.recent(["edge"], 5)).map(({ outcome }) => outcome).sort(), ["cut_short", "done"]);
});
