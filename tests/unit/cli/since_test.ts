import assert from "node:assert/strict";
import { eventsCommand } from "../../../lib/cli/commands/events_command.ts";
import { historyCommand } from "../../../lib/cli/commands/history_command.ts";
import { parseSince } from "../../../lib/cli/options.ts";
import { tempDir } from "../../support/tempdir.ts";
import { FakeControl, makeHandoffFacts } from "../api/support/fake_control.ts";
import { startTestApi } from "../api/support/test_server.ts";
import { FakeTerminal } from "./fake_terminal.ts";

Deno.test("--since accepts a duration, a date or a time with a zone, and rejects a time without a zone", () => {
  const nowMs = Date.parse("2026-05-01T10:00:00Z");
  assert.equal(parseSince("2h30m", nowMs), Date.parse("2026-05-01T07:30:00Z"));
  assert.equal(parseSince("2026-05-01T08:00:00+02:00", nowMs), Date.parse("2026-05-01T06:00:00Z"));
  assert.equal(parseSince("2026-05-01", nowMs), Date.parse("2026-05-01T00:00:00Z"));
  for (const wrong of ["", "soon", "-5m", "2026-05-01T08:00:00", "2026-13-01", "8:00"]) {
    assert.throws(() => parseSince(wrong, nowMs), /Expected a duration/, wrong);
  }
});

Deno.test("events --since omits older events and warns if the buffer no longer reaches back that far", async () => {
  const control = new FakeControl(3);
  await using api = await startTestApi({}, control);
  const { accepted, began, live, done } = makeHandoffFacts("r1");
  [accepted, began, live].forEach((fact, at) => control.emit(fact, "edge", (at + 1) * 1_000));
  const listEventsSince = async (sinceMs: number) => {
    const terminal = new FakeTerminal();
    const options = { socket: api.path, follow: false, json: true, last: Infinity, sinceMs };
    assert.equal(await eventsCommand(options, terminal), 0);
    const lines = terminal.stdout.trimEnd().split("\n").filter((line) => line !== "");
    return [lines.map((line) => (JSON.parse(line) as { event: string }).event), terminal.stderr];
  };
  assert.deepEqual(await listEventsSince(2_000), [["handoff_began", "handoff_live"], ""]);
  assert.deepEqual(await listEventsSince(3_001), [[], ""]);
  control.emit(done, "edge", 4_000);
  assert.deepEqual(await listEventsSince(2_000), [["handoff_began", "handoff_live", "handoff_done"], ""]);
  assert.deepEqual(await listEventsSince(1_000), [
    ["handoff_began", "handoff_live", "handoff_done"],
    "epochd no longer has events from before 1970-01-01T00:00:02.000Z; see its log\n",
  ]);
});

Deno.test("history --since omits handoffs that began earlier", async () => {
  await using dir = tempDir();
  const entries = ["2026-05-01T08:00:00.000Z", "2026-05-01T07:59:59.999Z"].map((at, age) => (
    { kind: "handoff", id: 2 - age, service: "edge", handoff: 2 - age, source: "api", at, outcome: "done" }
  ));
  dir.write("journal.v2.json", JSON.stringify({ entries }));
  const terminal = new FakeTerminal();
  const options = { socket: "", json: true, kind: "all", last: Infinity, stateDir: dir.path } as const;
  assert.equal(await historyCommand({ ...options, sinceMs: Date.parse("2026-05-01T08:00:00Z") }, terminal), 0);
  assert.deepEqual((JSON.parse(terminal.stdout) as { handoff: number }[]).map(({ handoff }) => handoff), [2]);
});
