import type { LogEntry } from "./describe.ts";
import { sanitiseLine } from "../format.ts";

export interface LineOptions {
  readonly form: "json" | "text";
  readonly colour: boolean;
}

export interface Line {
  readonly wallMs: number;
  readonly event: string;
  readonly service?: string;
  readonly entry: LogEntry;
}

const LEVEL_WIDTH = 5;
const colours = { debug: "\x1b[2m", info: "\x1b[36m", warn: "\x1b[33m", error: "\x1b[31m" } as const;
const reset = "\x1b[0m";

/**
 * Formats a log line as JSON or text, with a trailing newline. The result is one line even if values contain line
 * breaks.
 */
export function formatLine(line: Line, { form, colour }: LineOptions): string {
  const { level, message, fields } = line.entry;
  const time = new Date(line.wallMs).toISOString();
  if (form === "json") {
    return `${
      JSON.stringify({
        time,
        level,
        event: line.event,
        service: line.service,
        msg: message,
        ...fields,
      })
    }\n`;
  }
  const name = level.toUpperCase().padEnd(LEVEL_WIDTH);
  const shown = colour ? `${colours[level]}${name}${reset}` : name;
  const service = line.service === undefined ? "" : `${line.service}: `;
  return `${time.slice(11, 23)} ${shown} ${service}${sanitiseLine(message)}\n`;
}
