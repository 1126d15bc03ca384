import assert from "node:assert/strict";
import { createApiClient, type EventStream } from "../../../../lib/api/client/client.ts";
import { createEventStream, parseLastEventId } from "../../../../lib/api/routes/event_stream.ts";
import type { Fact } from "../../../../lib/core/model/fact.ts";
import { until, within } from "../../../support/until.ts";
import { FakeControl } from "../support/fake_control.ts";
import { sendRaw, sendRequest, startTestApi } from "../support/test_server.ts";

const SAMPLE_FACT: Fact = { kind: "marker_restored" };

async function openEventStream(path: string, afterSeq?: number): Promise<EventStream> {
  const result = await createApiClient(path).events({ afterSeq });
  return result.kind === "ok" ? result.value : assert.fail(JSON.stringify(result));
}

async function readSequenceNumbers(stream: EventStream, count: number): Promise<readonly number[]> {
  const seqs: number[] = [];
  const collect = async () => {
    for await (const { seq } of stream.records) if (seqs.push(seq) === count) break;
  };
  await within(`${count} records`, collect());
  stream.close();
  return seqs;
}

Deno.test("the event stream delivers new events to every subscriber", async () => {
  await using api = await startTestApi();
  api.control.emit(SAMPLE_FACT);
  const streams = [await openEventStream(api.path), await openEventStream(api.path)];
  for (let n = 0; n < 3; n++) api.control.emit(SAMPLE_FACT);
  for (const stream of streams) assert.deepEqual(await readSequenceNumbers(stream, 3), [2, 3, 4]);
  await until("no client is subscribed", () => api.control.observers === 0);
});

Deno.test("the event stream resumes after Last-Event-ID without gaps or duplicates", async () => {
  await using api = await startTestApi();
  for (let n = 0; n < 5; n++) api.control.emit(SAMPLE_FACT);
  const stream = await openEventStream(api.path, 2);
  api.control.emit(SAMPLE_FACT);
  assert.deepEqual(await readSequenceNumbers(stream, 4), [3, 4, 5, 6]);
});

Deno.test("the event stream replays all buffered events if Last-Event-ID is from an earlier supervisor", () => {
  const control = new FakeControl();
  control.emit(SAMPLE_FACT);
  control.emit(SAMPLE_FACT);
  assert.equal(parseLastEventId("900", control), 0);
  assert.equal(parseLastEventId("2", control), 2);
  assert.equal(parseLastEventId("1", control), 1);
  assert.equal(parseLastEventId(null, control), undefined);
  for (const nonsense of ["", "-1", "1.5", "abc", "9".repeat(30)]) {
    assert.equal(parseLastEventId(nonsense, control), undefined);
  }
});

Deno.test("the event stream sends heartbeats while it is idle", async () => {
  await using api = await startTestApi({ heartbeatMs: 10 });
  const connection = await Deno.connect({ transport: "unix", path: api.path });
  await connection.write(new TextEncoder().encode("GET /v1/events HTTP/1.1\r\n\r\n"));
  const decoder = new TextDecoder();
  const buffer = new Uint8Array(4_096);
  let text = "";
  await until("three heartbeats have arrived", async () => {
    text += decoder.decode(buffer.subarray(0, await connection.read(buffer) ?? 0));
    return text.split(": alive\n\n").length > 3;
  });
  connection.close();
  assert.match(text, /^HTTP\/1\.1 200 /);
  assert.match(text, /content-type: text\/event-stream/);
});

Deno.test("the event stream drops a subscriber that does not read instead of blocking the supervisor", async () => {
  const control = new FakeControl();
  const gone = new AbortController();
  const options = { heartbeatMs: 60_000, backlogEvents: 10, signal: gone.signal };
  const stream = createEventStream(control, options);
  for (let n = 0; n < 100; n++) control.emit(SAMPLE_FACT);
  assert.equal(control.observers, 0);
  const text = await new Response(stream).text();
  assert.equal(text.split("\n\n").length - 1, 10);
  gone.abort();
});

Deno.test("the event stream unsubscribes when its client disconnects", async () => {
  await using api = await startTestApi();
  const connection = await Deno.connect({ transport: "unix", path: api.path });
  await connection.write(new TextEncoder().encode("GET /v1/events HTTP/1.1\r\n\r\n"));
  await until("the client is subscribed", () => api.control.observers === 1);
  connection.close();
  await until("the client is unsubscribed", () => api.control.observers === 0);
});

Deno.test("the event stream rejects subscribers over the limit until one disconnects", async () => {
  await using api = await startTestApi({ eventStreams: 1 });
  const first = await openEventStream(api.path);
  const { status, body } = await sendRequest(api.path, "GET", "/v1/events");
  assert.equal(status, 503);
  assert.match(body, /too_many_streams/);
  const refused = await createApiClient(api.path).events();
  assert.equal(refused.kind, "problem");
  first.close();
  await until("the first client is unsubscribed", () => api.control.observers === 0);
  (await openEventStream(api.path)).close();
});

Deno.test("a HEAD request for the event stream does not leak a subscription", async () => {
  await using api = await startTestApi();
  await sendRaw(api.path, "HEAD /v1/events HTTP/1.1\r\n\r\n");
  await until("no client is subscribed", () => api.control.observers === 0);
});
