/**
 * Standard output and error for commands. These writes can block, so a running supervisor must use its log instead.
 *
 * @module
 */

import { describeError } from "../../base/errors.ts";

export interface Terminal {
  readonly interactive: boolean;
  readonly colour: boolean;
  /** Whether the reader of stdout has closed the pipe, as `| head -1` does. */
  readonly isPipeClosed?: boolean;
  out(text: string): void;
  err(text: string): void;
}

/** Thrown if a command's output cannot be written, for example because the disk is full. */
export class OutputError extends Error {
  override readonly name = "OutputError";
}

const encoder = new TextEncoder();

/** Returns the process's terminal. Colour is used only on a TTY, and not with NO_COLOR or TERM=dumb. */
export function createStdioTerminal(): Terminal {
  const interactive = Deno.stdout.isTerminal();
  let isPipeClosed = false;
  return {
    interactive,
    get isPipeClosed() {
      return isPipeClosed;
    },
    colour: interactive && (Deno.env.get("NO_COLOR") ?? "") === "" && Deno.env.get("TERM") !== "dumb",
    out: (text) => void (isPipeClosed = !writeAll(Deno.stdout, text) || isPipeClosed),
    err: (text) => void writeAll(Deno.stderr, text),
  };
}

/** Writes the whole text. Returns false if the reader has closed the pipe, and throws `OutputError` on other errors. */
function writeAll(stream: { writeSync(bytes: Uint8Array): number }, text: string): boolean {
  const bytes = encoder.encode(text);
  try {
    for (let done = 0; done < bytes.length;) done += stream.writeSync(bytes.subarray(done));
    return true;
  } catch (error) {
    // A closed pipe, as in `epochd status | head -1`, is not an error.
    if (error instanceof Deno.errors.BrokenPipe) return false;
    throw new OutputError(describeError(error), { cause: error });
  }
}

export type Colour = "bold" | "dim" | "red" | "green" | "yellow";
const codes: Readonly<Record<Colour, number>> = { bold: 1, dim: 2, red: 31, green: 32, yellow: 33 };

export type Paint = (colour: Colour, text: string) => string;

/** Returns a function that wraps text in ANSI colour codes, or leaves it unchanged if `colour` is false. */
export function createPainter(colour: boolean): Paint {
  return (name, text) => colour ? `\x1b[${codes[name]}m${text}\x1b[0m` : text;
}
