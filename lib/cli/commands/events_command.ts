import { type Client, createApiClient } from "../../api/client/client.ts";
import { factToLogEntry } from "../../observe/log/describe.ts";
import { formatLine } from "../../observe/log/line.ts";
import type { RecordedFact } from "../../observe/record.ts";
import { exitCode } from "../exit_code.ts";
import { reportFailure } from "../output/failure.ts";
import { onInterrupt } from "../interrupt.ts";
import type { Terminal } from "../output/terminal.ts";

export interface EventsOptions {
  readonly socket: string;
  readonly follow: boolean;
  readonly json: boolean;
  /** Show only this service's events. If undefined, show all. */
  readonly service?: string;
  /** Maximum number of past events to show. */
  readonly last: number;
  /** Omit events before this time, in Unix milliseconds. */
  readonly sinceMs?: number;
}

/** Runs `epochd events`, which prints past events and with --follow new ones. Resolves to the exit code. */
export async function eventsCommand(options: EventsOptions, terminal: Terminal): Promise<number> {
  const client = createApiClient(options.socket);
  const status = await client.status();
  if (status.kind !== "ok") return reportFailure(status, terminal, options.json);
  const services = Object.keys(status.value.services);
  if (options.service !== undefined && !services.includes(options.service)) {
    terminal.err(`error: no service ${options.service}, expected one of: ${services.join(", ")}\n`);
    return exitCode.usage;
  }
  const past = await client.events({ afterSeq: 0, follow: false });
  if (past.kind !== "ok") return reportFailure(past, terminal, options.json);
  const pastEvents: RecordedFact[] = [];
  for await (const record of past.value.records) pastEvents.push(record);
  const shown = pastEvents.filter((record) =>
    matchesService(record, options) && record.wallMs >= (options.sinceMs ?? 0)
  );
  const oldest = pastEvents[0];
  if (oldest !== undefined && oldest.seq > 1 && options.sinceMs !== undefined && oldest.wallMs > options.sinceMs) {
    terminal.err(`epochd no longer has events from before ${new Date(oldest.wallMs).toISOString()}; see its log\n`);
  }
  // `slice(-last)` would return every event if `last` is 0.
  for (const record of shown.slice(Math.max(0, shown.length - options.last))) {
    terminal.out(formatEvent(record, options, terminal));
  }
  if (!options.follow) return exitCode.ok;
  return await followEvents(client, status.value.pid, pastEvents.at(-1)?.seq ?? 0, options, terminal);
}

async function followEvents(
  client: Client,
  supervisorPid: number,
  startAfterSeq: number,
  options: EventsOptions,
  terminal: Terminal,
): Promise<number> {
  let afterSeq = startAfterSeq;
  let close = () => {};
  const interrupt = onInterrupt(() => close());
  try {
    for (;;) {
      const events = await client.events({ afterSeq });
      if (interrupt.wasReceived) break;
      if (events.kind !== "ok") {
        // The supervisor has exited, which is the normal end of --follow.
        if (events.kind === "absent") return reportSupervisorExit(terminal);
        return reportFailure(events, terminal, options.json);
      }
      close = () => events.value.close();
      for await (const record of events.value.records) {
        afterSeq = record.seq;
        if (matchesService(record, options)) terminal.out(formatEvent(record, options, terminal));
        if (terminal.isPipeClosed === true) break;
      }
      close();
      if (interrupt.wasReceived || terminal.isPipeClosed === true) break;
      // The server disconnects slow readers, so resume the stream, but only if the same supervisor is still running.
      const status = await client.status();
      if (status.kind !== "ok" || status.value.pid !== supervisorPid) return reportSupervisorExit(terminal);
      await new Promise((resolve) => setTimeout(resolve, RECONNECT_DELAY_MS));
    }
    return exitCode.ok;
  } finally {
    interrupt.dispose();
  }
}

/** Delay before reconnecting to the event stream. A stopping supervisor closes its API before it exits. */
const RECONNECT_DELAY_MS = 250;

function reportSupervisorExit(terminal: Terminal): number {
  terminal.err("the supervisor has exited\n");
  return exitCode.ok;
}

function matchesService(record: RecordedFact, { service }: EventsOptions): boolean {
  return service === undefined || record.service === service;
}

/** Formats an event like a line of the supervisor's log. The JSON form adds the sequence number. */
function formatEvent(
  { seq, service, wallMs, fact }: RecordedFact,
  { json }: EventsOptions,
  { colour }: Terminal,
): string {
  const described = factToLogEntry(fact);
  if (!json) {
    // Omit the service label if the event has its own `service` field, because its message already names the service.
    const of = service === "" || "service" in fact ? {} : { service };
    return formatLine({ wallMs, event: fact.kind, ...of, entry: described }, { form: "text", colour });
  }
  const { level, message, fields } = described;
  const time = new Date(wallMs).toISOString();
  return `${JSON.stringify({ seq, time, level, event: fact.kind, service, msg: message, ...fields })}\n`;
}
