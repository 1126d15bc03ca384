/**
 * `epochd status --watch`: redraws the status on a terminal, and otherwise prints a line per change. It polls once a
 * second and after each event.
 *
 * @module
 */

import { type Client, createApiClient } from "../../api/client/client.ts";
import type { ServiceStatus } from "../../core/status/status.ts";
import type { ConnectionCount } from "../../observe/telemetry_source.ts";
import { summarizeDrain } from "../../observe/draining_text.ts";
import { formatDuration, sanitiseLine } from "../../observe/format.ts";
import type { SupervisorStatus } from "../../runtime/control.ts";
import { exitCode } from "../exit_code.ts";
import { reportFailure } from "./failure.ts";
import { type Interrupt, onInterrupt } from "../interrupt.ts";
import { formatEpochConnections, formatStatus } from "./status_text.ts";
import { formatTable } from "./table.ts";
import { createPainter, type Paint, type Terminal } from "./terminal.ts";
import type { PastHandoff } from "../../runtime/journal/history.ts";

const POLL_INTERVAL_MS = 1_000;
const SHOWN_HANDOFFS = 8;
/**
 * How long to keep polling the handoff history after a status change, because its entries are completed slightly later.
 */
const HISTORY_SETTLE_MS = 3_000;

export interface WatchOptions {
  readonly socket: string;
  readonly json: boolean;
}

/** Runs `epochd status --watch` until it is interrupted. Resolves to the exit code. */
export async function watchStatus(options: WatchOptions, terminal: Terminal): Promise<number> {
  const client = createApiClient(options.socket);
  const first = await client.status({ connections: true });
  if (first.kind !== "ok") return reportFailure(first, terminal, options.json);
  const renderer = options.json
    ? createJsonRenderer(terminal)
    : terminal.interactive
    ? createScreenRenderer(terminal)
    : createLineRenderer(terminal);
  const notifier = createNotifier();
  const interrupt = onInterrupt(() => notifier.notify());
  const changes = subscribeToEvents(client, () => notifier.notify());
  try {
    return await pollAndRender(client, renderer, notifier, interrupt, options, terminal);
  } finally {
    changes.close();
    interrupt.dispose();
    renderer.end();
  }
}

async function pollAndRender(
  client: Client,
  renderer: Renderer,
  notifier: Notifier,
  interrupt: Interrupt,
  { json }: WatchOptions,
  terminal: Terminal,
): Promise<number> {
  let history: readonly PastHandoff[] = [];
  let handoffs = "";
  let historyUntilMs = 0;
  for (;;) {
    const response = await client.status({ connections: true });
    if (response.kind === "problem") return reportFailure(response, terminal, json);
    if (response.kind === "ok") {
      const now = JSON.stringify(
        Object.values(response.value.services).map((
          service,
        ) => [service.handoffs, service.step, service.draining.length]),
      );
      if (now !== handoffs) historyUntilMs = performance.now() + HISTORY_SETTLE_MS;
      handoffs = now;
      if (performance.now() < historyUntilMs) {
        const past = await client.history("handoff");
        if (past.kind === "ok") history = past.value.entries.filter((row) => row.kind === "handoff");
      }
      renderer.renderStatus(response.value, history.slice(0, SHOWN_HANDOFFS));
    } else if (!terminal.interactive || json) {
      terminal.err("the supervisor has exited\n");
      return exitCode.ok;
    } else renderer.renderUnreachable(response.why);
    if (!interrupt.wasReceived && terminal.isPipeClosed !== true) await notifier.wait(POLL_INTERVAL_MS);
    if (interrupt.wasReceived || terminal.isPipeClosed === true) return exitCode.ok;
  }
}

interface Notifier {
  notify(): void;
  /** Waits for `notify` or the timeout. Returns immediately if `notify` was called since the last wait. */
  wait(timeoutMs: number): Promise<void>;
}

function createNotifier(): Notifier {
  let isNotified = false;
  let wake = () => {};
  return {
    notify() {
      isNotified = true;
      wake();
    },
    async wait(timeoutMs) {
      if (!isNotified) {
        await new Promise<void>((resolve) => {
          const timer = setTimeout(resolve, timeoutMs);
          wake = () => {
            clearTimeout(timer);
            resolve();
          };
        });
      }
      isNotified = false;
    },
  };
}

/** Calls `notify` for each supervisor event, and reconnects to the event stream until it is closed. */
function subscribeToEvents(client: Client, notify: () => void): { close(): void } {
  let closed = false;
  let close = () => {};
  void (async () => {
    while (!closed) {
      const events = await client.events();
      if (events.kind === "ok") {
        close = () => events.value.close();
        if (closed) close();
        for await (const _ of events.value.records) notify();
      }
      if (!closed) await new Promise((resolve) => setTimeout(resolve, POLL_INTERVAL_MS));
    }
  })();
  return {
    close() {
      closed = true;
      close();
    },
  };
}

interface Renderer {
  renderStatus(status: SupervisorStatus, handoffs: readonly PastHandoff[]): void;
  renderUnreachable(reason: string): void;
  end(): void;
}

function createJsonRenderer(terminal: Terminal): Renderer {
  return {
    renderStatus: (status) => terminal.out(`${JSON.stringify(status)}\n`),
    renderUnreachable: () => {},
    end: () => {},
  };
}

/** Returns a renderer that draws on the terminal's alternate screen, with the cursor hidden and line wrapping off. */
function createScreenRenderer(terminal: Terminal): Renderer {
  const paint = createPainter(terminal.colour);
  terminal.out("\x1b[?1049h\x1b[?25l\x1b[?7l");
  const draw = (text: string) => {
    const rows = getTerminalHeight();
    const lines = text.trimEnd().split("\n").slice(0, rows).map((line) => `${line}\x1b[K`);
    terminal.out(`\x1b[H${lines.join("\r\n")}\x1b[J`);
  };
  return {
    renderStatus: (status, handoffs) =>
      draw(
        `${formatStatus(status, Date.now(), paint)}${formatDrainCountdowns(status, paint)}${
          formatRecentHandoffs(handoffs, paint)
        }`,
      ),
    renderUnreachable: (reason) =>
      draw(`${paint("red", "no response")}: ${sanitiseLine(reason)}\n\nretrying every second, press Ctrl-C to exit\n`),
    end: () => terminal.out("\x1b[?7h\x1b[?25h\x1b[?1049l"),
  };
}

function getTerminalHeight(): number {
  try {
    return Math.max(5, Deno.consoleSize().rows);
  } catch {
    return 24;
  }
}

const BAR_CELLS = 30;

function formatDrainCountdowns({ services }: SupervisorStatus, paint: Paint): string {
  return Object.entries(services).flatMap(([name, { draining }]) =>
    draining.map(({ epoch, endsInMs, drainingForMs }) => {
      const totalMs = endsInMs + drainingForMs;
      const left = totalMs === 0 ? 0 : Math.round(BAR_CELLS * endsInMs / totalMs);
      const bar = `${"#".repeat(left)}${".".repeat(BAR_CELLS - left)}`;
      return `\n${name}: epoch ${epoch} drains  ${paint("yellow", bar)}  ends in ${formatDuration(endsInMs)}\n`;
    })
  ).join("");
}

function formatRecentHandoffs(handoffs: readonly PastHandoff[], paint: Paint): string {
  if (handoffs.length === 0) return "";
  const rows = handoffs.map((entry) => [
    entry.at.slice(11, 19),
    `${entry.service} ${entry.from} -> ${entry.to}`,
    entry.outcome.replace("_", " "),
    entry.source,
    entry.liveMs === undefined ? "-" : formatDuration(entry.liveMs),
    entry.drainMs === undefined ? "-" : formatDuration(entry.drainMs),
    entry.refusal === undefined ? "" : `${entry.refusal.name}: ${sanitiseLine(entry.refusal.detail)}`,
  ]);
  const table = formatTable([["UTC", "HANDOFF", "OUTCOME", "BY", "LIVE", "DRAIN", ""], ...rows]);
  return `\n${paint("bold", "last handoffs")}\n${table.map((row) => `  ${row}\n`).join("")}`;
}

/**
 * Returns a renderer that prints a line whenever a service's state changes. Elapsed time does not count as a change.
 */
function createLineRenderer(terminal: Terminal): Renderer {
  const before = new Map<string, string>();
  return {
    renderStatus({ services, connections = {} }) {
      for (const [name, service] of Object.entries(services)) {
        const text = summarizeService(service, connections[name]);
        if (before.get(name) === text) continue;
        before.set(name, text);
        const drains = service.draining.map((one) => `; ${summarizeDrain(one)}`);
        terminal.out(`${new Date().toISOString()} ${name}: ${text}${drains.join("")}\n`);
      }
    },
    renderUnreachable: () => {},
    end: () => {},
  };
}

function summarizeService(service: ServiceStatus, connectionCount: ConnectionCount | undefined): string {
  const { phase, step, ready, note, epochs } = service;
  const refused = service.refused;
  const each = epochs.map((one) => {
    const count = connectionCount === undefined
      ? ""
      : ` (${formatEpochConnections(one, service, connectionCount)} connections)`;
    return `${one.role} ${one.epoch}${count}`;
  });
  const ofPeers = service.draining.filter(({ pid }) => pid === undefined).map(({ epoch, connections }) =>
    `another supervisor's predecessor ${epoch} (${connections ?? "-"} connections)`
  );
  return [
    `${phase}${step === undefined ? "" : ` (${step})`}`,
    ready ? "ready" : "not ready",
    ...each,
    ...ofPeers,
    ...(note === undefined ? [] : [sanitiseLine(note)]),
    ...(refused.length === 0 ? [] : [`refused ${refused[0]!.refusal.name}`]),
  ].join(", ");
}
