import assert from "node:assert/strict";
import { createEventParser } from "../../../lib/api/client/event_reader.ts";
import { formatServerSentEvent } from "../../../lib/api/routes/event_stream.ts";
import type { RecordedFact } from "../../../lib/observe/record.ts";

const records: readonly RecordedFact[] = [
  {
    seq: 1,
    service: "edge",
    wallMs: 0,
    fact: { kind: "content_unusable", subject: "bootstrap", problem: "a\n\nb: ü" },
  },
  { seq: 2, service: "edge", wallMs: 0, fact: { kind: "marker_restored" } },
];

Deno.test("the event stream parser returns the same records however the stream is split into chunks", () => {
  const text = `: hello\n\n${formatServerSentEvent(records[0]!)}: alive\n\n${formatServerSentEvent(records[1]!)}`;
  for (let size = 1; size < text.length; size += 7) {
    const read = createEventParser();
    const found: RecordedFact[] = [];
    for (let at = 0; at < text.length; at += size) found.push(...read(text.slice(at, at + size)));
    assert.deepEqual(
      found.map(({ seq, service, wallMs, fact }) => ({ seq, service, wallMs, fact })),
      records,
      `chunk size ${size}`,
    );
  }
});

Deno.test("a record is formatted as a server-sent event with id, event and data", () => {
  assert.equal(
    formatServerSentEvent(records[1]!),
    'id: 2\nevent: marker_restored\ndata: {"seq":2,"service":"edge","wallMs":0,"fact":{"kind":"marker_restored"},"level":"info","message":"the ready marker file can be written again"}\n\n',
  );
});
