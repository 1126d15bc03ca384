import assert from "node:assert/strict";
import { JournalFile } from "../../../../lib/adapters/rollback/journal_file.ts";
import type { HandoffRecord } from "../../../../lib/observe/handoff_history/handoff_tracker.ts";
import { listHistory, recordCrash, recordHandoff } from "../../../../lib/runtime/journal/history.ts";
import { putEntries } from "../../../../lib/runtime/journal/journal.ts";
import { tempDir } from "../../../support/tempdir.ts";

const at = "2026-05-01T08:00:00.000Z";
const began: HandoffRecord = {
  service: "edge",
  handoff: 1,
  from: 0,
  to: 1,
  source: "api",
  requests: [],
  at,
  outcome: "in_progress",
};
const refused = { kind: "refusal", at, source: "patch", who: "me", refusal: { name: "a", detail: "b" } } as const;

Deno.test("handoffs, crashes and refusals of all supervisors share one sequence of IDs", async () => {
  await using dir = tempDir();
  const [one, other] = [new JournalFile(dir.path), new JournalFile(dir.path)];
  await recordHandoff(one, began);
  const fact = {
    kind: "serving_epoch_died",
    epoch: 1,
    exit: { code: 139, signal: "SIGSEGV" },
    answer: "restart",
  } as const;
  recordCrash(other, { seq: 1, service: "edge", wallMs: 0, fact });
  await other.update((journal) => putEntries(journal, refused));
  await recordHandoff(one, { ...began, outcome: "done" });
  const rows = listHistory(await other.read(), "all");
  assert.deepEqual(rows.map(({ id, kind }) => [id, kind]), [[3, "refusal"], [2, "crash"], [1, "handoff"]]);
  assert.deepEqual(rows[2], { id: 1, kind: "handoff", ...began, outcome: "done" });
});

Deno.test("the outcome of an unfinished handoff is unknown to other supervisors", async () => {
  await using dir = tempDir();
  const store = new JournalFile(dir.path);
  await recordHandoff(store, began);
  const journal = await store.read();
  assert.partialDeepStrictEqual(listHistory(journal, "all", [began]), [{ outcome: "in_progress" }]);
  assert.partialDeepStrictEqual(listHistory(journal, "all"), [{ outcome: "unknown" }]);
});

Deno.test("a flood of refusals is bounded, and displaces no other entry", async () => {
  await using dir = tempDir();
  const store = new JournalFile(dir.path);
  await recordHandoff(store, began);
  for (let count = 0; count < 30; count++) await store.update((journal) => putEntries(journal, refused));
  const { entries } = await store.read();
  assert.deepEqual([entries.length, entries[0]?.id, entries.at(-1)?.kind], [21, 31, "handoff"]);
});

Deno.test("an unreadable journal is reported once, and stays in the history as a gap", async () => {
  await using dir = tempDir();
  const badBinary = `{"entries":[],"plans":{"slots":{"a":{"binary":{"override":{"kind":"push"}}}}}}`;
  for (const text of ["", "{", "null", "{}", `{"entries":[{"id":1,"kind":"revision"}]}`, badBinary]) {
    dir.write("journal.v2.json", text);
    const problems: string[] = [];
    const store = new JournalFile(dir.path, (problem) => problems.push(problem));
    assert.equal((await store.read()).plans, undefined);
    await recordHandoff(store, began);
    assert.deepEqual(problems, [`read ${dir.at("journal.v2.json")}: it is corrupt`], text);
    const rows = listHistory(await new JournalFile(dir.path).read(), "handoff");
    assert.deepEqual(rows.map(({ kind }) => kind), ["handoff", "unknown"]);
  }
});

Deno.test("a journal that cannot be written stays in memory until it can", async () => {
  await using dir = tempDir();
  const problems: string[] = [];
  const store = new JournalFile(dir.at("later"), (problem) => problems.push(problem));
  await recordHandoff(store, began);
  await store.update((journal) => putEntries(journal, refused));
  assert.match(problems.join("\n"), /^write .*journal\.v2\.json: no such file[^\n]*$/);
  Deno.mkdirSync(dir.at("later"));
  await store.update((journal) => journal);
  assert.equal((await new JournalFile(dir.at("later")).read()).entries.length, 2);
});
