import assert from "node:assert/strict";
import { Telemetry } from "../../../lib/observe/telemetry.ts";
import type { ConnectionCount } from "../../../lib/observe/telemetry_source.ts";
import { FakeControl, makeHandoffFacts, servingStatus } from "../api/support/fake_control.ts";
import { until } from "../../support/until.ts";

function createTelemetryForFakeSupervisor(
  control: FakeControl,
  connectionCount: () => Promise<ConnectionCount | undefined> = () => Promise.resolve(undefined),
) {
  return new Telemetry({
    control,
    pid: 1,
    droppedLogLines: () => 0,
    relayFailures: () => 0,
    connectionCount,
    envoyMetrics: () => Promise.resolve({ kind: "unavailable", problem: "not used by this test" }),
    saveHandoff: () => {},
  });
}

Deno.test("metrics include events from before the first scrape, even those evicted from the event buffer", async () => {
  const control = new FakeControl(1_000);
  const telemetry = createTelemetryForFakeSupervisor(control);
  telemetry.countRequest({ route: "/v1/status", method: "GET", code: 200 });
  for (let i = 0; i < 600; i++) {
    control.emit({ kind: "marker_failed", problem: String(i) });
    // The first subscriber is the object under test. The second is its metrics registry, which is loaded lazily.
    if (i === 550) await until("the metrics registry has subscribed", () => control.observers === 2);
  }
  for (let i = 0; i < 900; i++) control.emit({ kind: "marker_failed", problem: String(i) });
  const { text } = await telemetry.metrics();
  assert.match(text, /^epochd_marker_failures_total\{service="edge"\} 1500$/m);
  assert.match(text, /^epochd_api_requests_total\{route="\/v1\/status",method="GET",code="200"\} 1$/m);
  telemetry.close();
});

Deno.test("connection counts are cached for a second and include the predecessor's only while it drains", async () => {
  const control = new FakeControl();
  let polls = 0;
  const telemetry = createTelemetryForFakeSupervisor(control, () => {
    polls++;
    return Promise.resolve({ active: 5, draining: 2 });
  });
  control.services = {
    edge: { ...servingStatus, draining: [{ epoch: 0, drainingForMs: 1, endsInMs: 1 }] },
  };
  const results = await Promise.all([1, 2, 3].map(() => telemetry.connections()));
  assert.deepEqual(results[0], { edge: { active: 5, draining: 2 } });
  assert.equal(polls, 1);
  await new Promise((resolve) => setTimeout(resolve, 1_050));
  control.services = { edge: servingStatus };
  assert.deepEqual(await telemetry.connections(), { edge: { active: 5 } });
  assert.equal(polls, 2);
});

Deno.test("a handoff appears in the history with its caller, while it is in progress", () => {
  const control = new FakeControl();
  const telemetry = createTelemetryForFakeSupervisor(control);
  const facts = makeHandoffFacts("r1");
  telemetry.recordRequester("r1", "unix socket");
  control.emit(facts.began);
  const [open] = telemetry.listOpenHandoffs();
  assert.deepEqual([open?.outcome, open?.who], ["in_progress", "unix socket"]);
  control.emit(facts.live);
  control.emit(facts.done);
  telemetry.close();
  assert.deepEqual(telemetry.listOpenHandoffs(), []);
});
