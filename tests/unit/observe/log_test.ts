import assert from "node:assert/strict";
import type { Fact } from "../../../lib/core/model/fact.ts";
import { type LogOptions, openLog, resolveLineOptions } from "../../../lib/observe/log/log.ts";
import type { RecordedFact } from "../../../lib/observe/record.ts";

const live: Fact = { kind: "epoch_live", epoch: 1, pid: 42, version: "abc/1.40.0/Clean", tookMs: 312 };

function makeRecord(fact: Fact, seq = 1): RecordedFact {
  return { seq, service: "edge", wallMs: Date.UTC(2026, 0, 2, 3, 4, 5, 6), fact };
}

/** A fake stderr that can block, accept partial writes or fail. */
class FakeStderr {
  text = "";
  /** Writes wait for this promise, which simulates a pipe that no process reads. */
  blocked: Promise<void> = Promise.resolve();
  maxBytesPerWrite = Infinity;
  broken = false;

  readonly write = async (bytes: Uint8Array): Promise<number> => {
    await this.blocked;
    if (this.broken) throw new Deno.errors.BrokenPipe();
    const taken = bytes.subarray(0, this.maxBytesPerWrite);
    this.text += new TextDecoder().decode(taken);
    return taken.length;
  };

  get lines(): readonly string[] {
    return this.text.split("\n").slice(0, -1);
  }
}

function openTestLog(sink: FakeStderr, options: Partial<LogOptions> = {}) {
  return openLog({ form: "json", colour: false, level: "info", wallMs: () => 0, write: sink.write, ...options });
}

Deno.test("the JSON log has one object per line with time, level, event, service, msg and the event's fields", async () => {
  const sink = new FakeStderr();
  const log = openTestLog(sink);
  log.fact(makeRecord(live));
  await log.flush(1_000);
  assert.deepEqual(JSON.parse(sink.lines[0]!), {
    time: "2026-01-02T03:04:05.006Z",
    level: "info",
    event: "epoch_live",
    service: "edge",
    msg: "epoch 1 is LIVE after 312 ms (pid 42, Envoy 1.40.0)",
    epoch: 1,
    pid: 42,
    version: "abc/1.40.0/Clean",
    tookMs: 312,
  });
  assert.equal(sink.lines.length, 1);
});

Deno.test("supervisor-level log events have no service field", async () => {
  const sink = new FakeStderr();
  const log = openTestLog(sink);
  log.supervisor({ kind: "signal_received", signal: "SIGHUP" });
  await log.flush(1_000);
  const line = JSON.parse(sink.lines[0]!) as Record<string, unknown>;
  assert.equal("service" in line, false);
  assert.equal(line.event, "signal_received");
  assert.equal(line.time, "1970-01-01T00:00:00.000Z");
});

Deno.test("the text log shows time, level and service, in colour only if colour is enabled", async () => {
  for (const colour of [false, true]) {
    const sink = new FakeStderr();
    const log = openTestLog(sink, { form: "text", colour });
    log.fact(makeRecord(live));
    await log.flush(1_000);
    const level = colour ? "\x1b[36mINFO \x1b[0m" : "INFO ";
    assert.equal(sink.text, `03:04:05.006 ${level} edge: epoch 1 is LIVE after 312 ms (pid 42, Envoy 1.40.0)\n`);
  }
});

Deno.test("a log event stays on one line even if its values contain control characters", async () => {
  const nasty: Fact = { kind: "content_unusable", subject: "bootstrap", problem: "a\nb\x1b[2J\u2028c" };
  for (const form of ["json", "text"] as const) {
    const sink = new FakeStderr();
    const log = openTestLog(sink, { form });
    log.fact(makeRecord(nasty));
    await log.flush(1_000);
    assert.equal(sink.lines.length, 1);
    assert.ok(!sink.text.includes("\x1b"));
  }
});

Deno.test("the log omits events below the configured level", async () => {
  const sink = new FakeStderr();
  const log = openTestLog(sink, { level: "warn" });
  log.fact(makeRecord(live));
  log.supervisor({ kind: "api_failed", path: "/a", problem: "b" });
  await log.flush(1_000);
  assert.deepEqual(sink.lines.map((line) => (JSON.parse(line) as { event: string }).event), ["api_failed"]);
});

Deno.test("the log keeps every byte in order when stderr accepts only partial writes", async () => {
  const sink = new FakeStderr();
  sink.maxBytesPerWrite = 7;
  const log = openTestLog(sink);
  for (let epoch = 0; epoch < 20; epoch++) log.fact(makeRecord({ ...live, epoch } as Fact));
  await log.flush(5_000);
  assert.deepEqual(sink.lines.map((line) => (JSON.parse(line) as { epoch: number }).epoch), [...Array(20).keys()]);
});

Deno.test("the log drops lines when its queue is full and reports how many", async () => {
  const sink = new FakeStderr();
  const { promise, resolve } = Promise.withResolvers<void>();
  sink.blocked = promise;
  const log = openTestLog(sink, { queueBytes: 4_096 });
  for (let epoch = 0; epoch < 1_000; epoch++) log.fact(makeRecord({ ...live, epoch } as Fact));
  resolve();
  await log.flush(5_000);
  const lines = sink.lines.map((line) => JSON.parse(line) as { event: string; lines?: number });
  const dropReports = lines.filter(({ event }) => event === "log_lines_dropped");
  const written = lines.length - dropReports.length;
  assert.equal(dropReports.length, 1);
  assert.equal(dropReports[0]?.lines, 1_000 - written);
  assert.ok(sink.text.length < 2 * 4_096);
  log.fact(makeRecord(live));
  await log.flush(1_000);
  assert.equal(sink.lines.length, lines.length + 1, "logging must resume afterwards");
});

Deno.test("flushing the log times out if nothing reads stderr", async () => {
  const sink = new FakeStderr();
  const { promise, resolve } = Promise.withResolvers<void>();
  sink.blocked = promise;
  const log = openTestLog(sink);
  log.fact(makeRecord(live));
  await log.flush(20);
  assert.equal(sink.text, "");
  resolve();
  await log.flush(1_000);
  assert.equal(sink.lines.length, 1);
});

Deno.test("the log survives a broken stderr and reports the dropped lines when it recovers", async () => {
  const sink = new FakeStderr();
  sink.broken = true;
  const log = openTestLog(sink);
  log.fact(makeRecord(live));
  await log.flush(1_000);
  log.fact(makeRecord(live));
  await log.flush(1_000);
  sink.broken = false;
  log.fact(makeRecord(live));
  await log.flush(1_000);
  const lines = sink.lines.map((line) => JSON.parse(line) as { event: string; lines?: number });
  assert.deepEqual(lines.map(({ event }) => event).toSorted(), ["epoch_live", "log_lines_dropped"]);
  assert.equal(lines.find(({ event }) => event === "log_lines_dropped")?.lines, 2);
});

Deno.test("log format auto is text on a terminal and JSON elsewhere; colour needs a terminal and no NO_COLOR", () => {
  assert.deepEqual(resolveLineOptions("auto", true, false), { form: "text", colour: true });
  assert.deepEqual(resolveLineOptions("auto", true, true), { form: "text", colour: false });
  assert.deepEqual(resolveLineOptions("auto", false, false), { form: "json", colour: false });
  assert.deepEqual(resolveLineOptions("text", false, false), { form: "text", colour: false });
  assert.deepEqual(resolveLineOptions("json", true, false), { form: "json", colour: false });
});
