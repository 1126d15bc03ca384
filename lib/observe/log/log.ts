/**
 * epochd's own log. Writes are asynchronous and go through a bounded queue, so a blocked stderr drops lines instead of
 * stalling the supervisor.
 *
 * @module
 */

import { factToLogEntry } from "./describe.ts";
import { formatLine, type LineOptions } from "./line.ts";
import type { RecordedFact } from "../record.ts";
import type { Level } from "./log_definition.ts";
import type { SupervisorFact } from "./supervisor_fact.ts";

export interface Log {
  /** Logs a fact about a service. */
  fact(record: RecordedFact): void;
  /** Logs a fact about the supervisor itself. */
  supervisor(fact: SupervisorFact): void;
  /** Changes the level and format for subsequent lines. */
  configure(options: LineOptions & { readonly level: Level }): void;
  /** Returns how many lines have been dropped since startup because the output was too slow or failed. */
  countDroppedLines(): number;
  /** Resolves when all queued lines are written, or after `timeoutMs`. */
  flush(timeoutMs: number): Promise<void>;
}

export interface LogOptions extends LineOptions {
  readonly level: Level;
  readonly wallMs?: () => number;
  /** Writes to the output and resolves to the number of bytes written. Defaults to `Deno.stderr.write`. */
  readonly write?: (bytes: Uint8Array) => Promise<number>;
  readonly queueBytes?: number;
}

const ranks = { debug: 0, info: 1, warn: 2, error: 3 } as const;
const DEFAULT_QUEUE_BYTES = 1_048_576;

/** Resolves the configured log format. `auto` means text on a terminal and JSON otherwise. */
export function resolveLineOptions(
  format: "auto" | "text" | "json",
  terminal: boolean,
  noColour: boolean,
): LineOptions {
  const form = format === "auto" ? (terminal ? "text" : "json") : format;
  return { form, colour: form === "text" && terminal && !noColour };
}

/** Creates a log that writes to `options.write`, or to stderr by default. */
export function openLog(options: LogOptions): Log {
  let { level, form, colour } = options;
  const wallMs = options.wallMs ?? Date.now;
  const queue = new WriteQueue(
    options.write ?? ((bytes) => Deno.stderr.write(bytes)),
    options.queueBytes ?? DEFAULT_QUEUE_BYTES,
    (lines) => {
      const kind = "log_lines_dropped";
      return formatLine({ wallMs: wallMs(), event: kind, entry: factToLogEntry({ kind, lines }) }, { form, colour });
    },
  );

  function enqueue(fact: RecordedFact["fact"] | SupervisorFact, atMs: number, service?: string): void {
    const entry = factToLogEntry(fact);
    if (ranks[entry.level] < ranks[level]) return;
    const line = { wallMs: atMs, event: fact.kind, entry, service };
    queue.enqueue(formatLine(line, { form, colour }));
  }

  return {
    fact: (record) => enqueue(record.fact, record.wallMs, record.service),
    supervisor: (fact) => enqueue(fact, wallMs()),
    configure: (next) => void ({ level, form, colour } = next),
    countDroppedLines: () => queue.droppedLines,
    flush: (timeoutMs) => queue.flush(timeoutMs),
  };
}

const encoder = new TextEncoder();

/**
 * Writes lines in order, one write at a time. Lines that do not fit in the queue are dropped, and their number is
 * logged once there is room again.
 */
class WriteQueue {
  readonly #write: (bytes: Uint8Array) => Promise<number>;
  readonly #limitBytes: number;
  readonly #formatDroppedLine: (lines: number) => string;
  #waiting: Uint8Array[] = [];
  #waitingBytes = 0;
  #dropped = 0;
  droppedLines = 0;
  #idle: Promise<void> | undefined;

  constructor(
    write: (bytes: Uint8Array) => Promise<number>,
    limitBytes: number,
    formatDroppedLine: (lines: number) => string,
  ) {
    this.#write = write;
    this.#limitBytes = limitBytes;
    this.#formatDroppedLine = formatDroppedLine;
  }

  enqueue(line: string): void {
    const bytes = encoder.encode(line);
    if (this.#waitingBytes + bytes.length > this.#limitBytes) {
      this.#dropped++;
      this.droppedLines++;
      return;
    }
    this.#waiting.push(bytes);
    this.#waitingBytes += bytes.length;
    this.#idle ??= this.#writeQueuedLines();
  }

  async flush(timeoutMs: number): Promise<void> {
    if (this.#idle === undefined) return;
    let timer: ReturnType<typeof setTimeout> | undefined;
    const timeout = new Promise<void>((resolve) => timer = setTimeout(resolve, timeoutMs));
    await Promise.race([this.#idle, timeout]);
    clearTimeout(timer);
  }

  async #writeQueuedLines(): Promise<void> {
    let ok = true;
    while (this.#waiting.length > 0 || (ok && this.#dropped > 0)) {
      const lines = this.#waiting;
      const dropped = this.#dropped;
      if (dropped > 0) lines.push(encoder.encode(this.#formatDroppedLine(dropped)));
      this.#waiting = [];
      this.#dropped = 0;
      ok = await this.#writeAll(concatBytes(lines));
      // A failed output may recover, for example when a log shipper restarts. Count the lost lines to report them then.
      if (!ok) {
        const own = lines.length - (dropped > 0 ? 1 : 0);
        this.#dropped += own + dropped;
        this.droppedLines += own;
      }
      // Update the size only after the write. Bytes in flight count against the limit, so a blocked output holds at
      // most one queue's worth of memory.
      this.#waitingBytes = this.#waiting.reduce((sum, bytes) => sum + bytes.length, 0);
    }
    this.#idle = undefined;
  }

  async #writeAll(bytes: Uint8Array): Promise<boolean> {
    try {
      for (let done = 0; done < bytes.length;) {
        const taken = await this.#write(bytes.subarray(done));
        if (taken <= 0) return false;
        done += taken;
      }
      return true;
    } catch {
      return false;
    }
  }
}

function concatBytes(parts: readonly Uint8Array[]): Uint8Array {
  const result = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
  let at = 0;
  for (const part of parts) {
    result.set(part, at);
    at += part.length;
  }
  return result;
}

/**
 * Wraps a file log so that fatal errors and bugs are also written to stderr, where operators, systemd and kubelet look
 * first.
 */
export function mirrorFailuresToStderr(log: Log, stderr: Log): Log {
  return {
    ...log,
    fact(record) {
      log.fact(record);
      if (record.fact.kind === "ended" && record.fact.exitCode !== 0) stderr.fact(record);
    },
    supervisor(fact) {
      log.supervisor(fact);
      if (fact.kind === "start_refused" || fact.kind === "bug") stderr.supervisor(fact);
    },
    async flush(timeoutMs) {
      await Promise.all([log.flush(timeoutMs), stderr.flush(timeoutMs)]);
    },
  };
}
