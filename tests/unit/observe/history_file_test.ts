import assert from "node:assert/strict";
import type { HandoffRecord } from "../../../lib/observe/handoff_history/handoff_tracker.ts";
import { HandoffHistoryFile } from "../../../lib/observe/handoff_history/history_file.ts";
import { tempDir } from "../../support/tempdir.ts";

function makeHistoryEntry(handoff: number): HandoffRecord {
  return {
    service: "edge",
    handoff,
    from: handoff - 1,
    to: handoff,
    source: "api",
    requests: [],
    beganAt: "2026-01-01T00:00:00.000Z",
    outcome: "done",
  };
}

Deno.test("the handoff history file rotates by size, is read newest first and skips a truncated line", async () => {
  await using dir = tempDir();
  const problems: string[] = [];
  const file = new HandoffHistoryFile({
    directory: dir.path,
    maxBytes: 400,
    onError: (problem) => problems.push(problem),
  });
  await Promise.all([1, 2, 3, 4, 5].map((number) => file.append(makeHistoryEntry(number))));
  Deno.writeTextFileSync(dir.at("handoffs.jsonl"), '{"service":"ed', { append: true });
  assert.deepEqual((await file.readNewestEntries(3)).map(({ handoff }) => handoff), [5, 4, 3]);
  assert.ok(Deno.statSync(dir.at("handoffs.1.jsonl")).size >= 400);
  assert.deepEqual(problems, []);
});

Deno.test("an unwritable handoff history directory is reported once and does not throw", async () => {
  await using dir = tempDir();
  const problems: string[] = [];
  const file = new HandoffHistoryFile({ directory: dir.at("absent"), onError: (problem) => problems.push(problem) });
  await file.append(makeHistoryEntry(1));
  await file.append(makeHistoryEntry(2));
  assert.equal(problems.length, 1);
  assert.match(problems[0] ?? "", /^append to .*handoffs\.jsonl: /);
  assert.deepEqual(await file.readNewestEntries(5), []);
});

Deno.test("an entry appended after a truncated line of the handoff history is readable", async () => {
  await using dir = tempDir();
  const file = new HandoffHistoryFile({ directory: dir.path, onError: () => {} });
  Deno.writeTextFileSync(dir.at("handoffs.jsonl"), '{"service":"ed');
  await file.append(makeHistoryEntry(7));
  assert.deepEqual((await file.readNewestEntries(5)).map(({ handoff }) => handoff), [7]);
});

Deno.test("the handoff history file is readable only by its owner", async () => {
  await using dir = tempDir();
  await new HandoffHistoryFile({ directory: dir.path, onError: () => {} }).append(makeHistoryEntry(1));
  assert.equal(Deno.statSync(dir.at("handoffs.jsonl")).mode! & 0o777, 0o600);
});
