import { factToLogEntry } from "../../observe/log/describe.ts";
import type { RecordedFact } from "../../observe/record.ts";
import type { Control } from "../../runtime/control.ts";
import { toJsonWithRoundedMs } from "../../http/json.ts";

export interface EventStreamOptions {
  readonly afterSeq?: number;
  readonly heartbeatMs: number;
  /** If false, the stream closes after the buffered events. */
  readonly follow?: boolean;
  readonly backlogEvents: number;
  /** Closes the stream. Aborts when the client disconnects or the server shuts down. */
  readonly signal: AbortSignal;
}

const encoder = new TextEncoder();

/**
 * Formats a supervisor event for server-sent events. Includes the log level and message for clients that do not
 * interpret the event's fields.
 */
export function formatServerSentEvent(record: RecordedFact): string {
  const { level, message } = factToLogEntry(record.fact);
  return `id: ${record.seq}\nevent: ${record.fact.kind}\ndata: ${
    toJsonWithRoundedMs({ ...record, level, message })
  }\n\n`;
}

/**
 * Streams the supervisor's events as server-sent events. A client that falls more than `backlogEvents` behind is
 * disconnected, and can resume with Last-Event-ID.
 */
export function createEventStream(control: Control, options: EventStreamOptions): ReadableStream<Uint8Array> {
  let stop = () => {};
  return new ReadableStream<Uint8Array>({
    start(controller) {
      let ended = false;
      const end = () => {
        if (ended) return;
        ended = true;
        stop();
        controller.close();
      };
      const put = (text: string) => {
        if (ended) return;
        if ((controller.desiredSize ?? 0) <= 0) return end();
        controller.enqueue(encoder.encode(text));
      };
      // Send a comment immediately, so that the client knows that it is subscribed.
      put(": epochd events\n\n");
      const unsubscribe = control.subscribe((record) => put(formatServerSentEvent(record)), options.afterSeq);
      const heartbeat = setInterval(() => put(": alive\n\n"), options.heartbeatMs);
      stop = () => {
        unsubscribe();
        clearInterval(heartbeat);
        options.signal.removeEventListener("abort", end);
      };
      if (options.follow === false) end();
      if (ended) stop();
      options.signal.addEventListener("abort", end);
      if (options.signal.aborted) end();
    },
    cancel: () => stop(),
  }, new CountQueuingStrategy({ highWaterMark: options.backlogEvents }));
}

/**
 * Returns the sequence number to resume after. An id beyond the newest event comes from an earlier supervisor and
 * yields 0, which replays all buffered events.
 */
export function parseLastEventId(lastEventId: string | null, control: Control): number | undefined {
  if (lastEventId === null || !/^\d{1,15}$/.test(lastEventId)) return undefined;
  const newest = control.getRecentFacts().at(-1)?.seq ?? 0;
  return Number(lastEventId) > newest ? 0 : Number(lastEventId);
}
