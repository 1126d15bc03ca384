import { formatDuration, sanitiseLine } from "../../observe/format.ts";
import { createPainter, type Terminal } from "./terminal.ts";

export interface Progress {
  /** Prints the completed step `done`, and shows `next` as the current activity. */
  step(done: string, next: string | undefined): void;
  /** Clears the progress line from the terminal and stops redrawing it. */
  end(): void;
}

const REDRAW_MS = 100;

/**
 * Starts a progress display that prints one line per step. On a terminal it also shows a timer for the current step.
 */
export function startProgressDisplay(terminal: Terminal, nowMs: () => number = () => performance.now()): Progress {
  const paint = createPainter(terminal.colour);
  const beganMs = nowMs();
  let current: string | undefined;
  let sinceMs = beganMs;
  let timer: ReturnType<typeof setInterval> | undefined;
  const clear = () => {
    if (terminal.interactive && current !== undefined) terminal.out("\r\x1b[K");
  };
  const draw = () => {
    if (current !== undefined) {
      terminal.out(`\r\x1b[K${paint("dim", `... ${current}, ${formatDuration(nowMs() - sinceMs)}`)}`);
    }
  };
  return {
    step(done, next) {
      clear();
      terminal.out(`${paint("dim", formatDuration(nowMs() - beganMs).padStart(8))}  ${sanitiseLine(done)}\n`);
      current = next;
      sinceMs = nowMs();
      if (!terminal.interactive) return;
      draw();
      timer ??= setInterval(draw, REDRAW_MS);
    },
    end() {
      clearInterval(timer);
      clear();
      current = undefined;
    },
  };
}
