import assert from "node:assert/strict";
import { Telemetry } from "../../../lib/observe/telemetry.ts";
import type { ConnectionCount } from "../../../lib/observe/telemetry_source.ts";
import type { EpochStatus } from "../../../lib/core/status/status.ts";
import { FakeControl, makeHandoffFacts, servingStatus } from "../api/support/fake_control.ts";
import { tempDir } from "../../support/tempdir.ts";
import { until } from "../../support/until.ts";

function makeEpochStatus(role: EpochStatus["role"]): EpochStatus {
  return { epoch: 1, attempt: 1, role, bootstrapDigest: "b", binaryDigest: "c", admin: "127.0.0.1:1", ageMs: 1 };
}

function createTelemetryForFakeSupervisor(
  control: FakeControl,
  directory: string,
  connectionCount: () => Promise<ConnectionCount | undefined> = () => Promise.resolve(undefined),
) {
  return new Telemetry({
    control,
    pid: 1,
    droppedLogLines: () => 0,
    getStateDir: () => directory,
    connectionCount,
    envoyMetrics: () => Promise.resolve({ kind: "unavailable", problem: "not used by this test" }),
    onHistoryError: (problem) => assert.fail(problem),
  });
}

Deno.test("metrics include events from before the first scrape, even those evicted from the event buffer", async () => {
  await using dir = tempDir();
  const control = new FakeControl(1_000);
  const telemetry = createTelemetryForFakeSupervisor(control, dir.path);
  telemetry.countRequest({ route: "/v1/status", method: "GET", code: 200 });
  for (let i = 0; i < 600; i++) {
    control.emit({ kind: "stale_event", of: "identity", attempt: i });
    // The first subscriber is the object under test. The second is its metrics registry, which is loaded lazily.
    if (i === 550) await until("the metrics registry has subscribed", () => control.observers === 2);
  }
  for (let i = 0; i < 900; i++) control.emit({ kind: "stale_event", of: "identity", attempt: i });
  const { text } = await telemetry.metrics();
  assert.match(text, /^epochd_stale_events_total\{service="edge"\} 1500$/m);
  assert.match(text, /^epochd_api_requests_total\{route="\/v1\/status",method="GET",code="200"\} 1$/m);
  await telemetry.close();
});

Deno.test("connection counts are cached for a second and include the predecessor's only while it drains", async () => {
  await using dir = tempDir();
  const control = new FakeControl();
  let polls = 0;
  const telemetry = createTelemetryForFakeSupervisor(control, dir.path, () => {
    polls++;
    return Promise.resolve({ active: 5, draining: 2 });
  });
  control.services = {
    edge: { ...servingStatus, epochs: [makeEpochStatus("newest"), makeEpochStatus("predecessor")] },
  };
  const results = await Promise.all([1, 2, 3].map(() => telemetry.connections()));
  assert.deepEqual(results[0], { edge: { active: 5, draining: 2 } });
  assert.equal(polls, 1);
  await new Promise((resolve) => setTimeout(resolve, 1_050));
  control.services = { edge: { ...servingStatus, epochs: [makeEpochStatus("newest")] } };
  assert.deepEqual(await telemetry.connections(), { edge: { active: 5 } });
  assert.equal(polls, 2);
});

Deno.test("a handoff appears in the history with its caller, both while in progress and afterwards", async () => {
  await using dir = tempDir();
  const control = new FakeControl();
  const telemetry = createTelemetryForFakeSupervisor(control, dir.path);
  const facts = makeHandoffFacts("r1");
  telemetry.recordRequester("r1", "unix socket");
  control.emit(facts.began);
  const [open] = await telemetry.handoffs(5);
  assert.deepEqual([open?.outcome, open?.who], ["in_progress", "unix socket"]);
  control.emit(facts.live);
  control.emit(facts.done);
  await telemetry.close();
  assert.deepEqual((await telemetry.handoffs(5)).map(({ outcome }) => outcome), ["done"]);
});

Deno.test("a predecessor's connections are a gauge while it drains and are counted as cut when it exits", async () => {
  await using dir = tempDir();
  const control = new FakeControl();
  let draining = 3;
  const telemetry = createTelemetryForFakeSupervisor(control, dir.path, () => Promise.resolve({ active: 7, draining }));
  const readMetric = async (name: string) =>
    new RegExp(`^${name}\\{service="edge"\\} (\\d+)$`, "m").exec((await telemetry.metrics()).text)?.[1];
  assert.equal(await readMetric("epochd_connections_cut_total"), "0");
  assert.equal(await readMetric("epochd_connections_draining"), "0");
  const facts = makeHandoffFacts("r1");
  control.services = {
    edge: { ...servingStatus, epochs: [makeEpochStatus("newest"), makeEpochStatus("predecessor")] },
  };
  for (const fact of [facts.began, facts.live]) control.emit(fact);
  assert.equal(await readMetric("epochd_connections_draining"), "3");
  draining = 2;
  control.services = { edge: { ...servingStatus, epochs: [makeEpochStatus("newest")] } };
  control.emit(facts.done);
  await telemetry.close();
  assert.equal(await readMetric("epochd_connections_cut_total"), "2");
  assert.equal(await readMetric("epochd_connections_draining"), "0");
});
