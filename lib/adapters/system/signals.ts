import { constants } from "node:os";

export type HandledSignal = "SIGHUP" | "SIGTERM" | "SIGINT" | "SIGUSR1";

/**
 * Installs a handler for each given signal. Returns a function that removes the handlers and restores the default
 * actions.
 */
export function installSignalHandlers(handlers: Readonly<Partial<Record<HandledSignal, () => void>>>): () => void {
  const listening = Object.entries(handlers) as [HandledSignal, () => void][];
  for (const [signal, handler] of listening) Deno.addSignalListener(signal, handler);
  return () => {
    for (const [signal, handler] of listening.splice(0)) Deno.removeSignalListener(signal, handler);
  };
}

/** Returns the name of a signal number, such as `SIGTERM` for 15, or `signal N` if it has no name. */
export function signalName(number: number): string {
  return Object.entries(constants.signals).find(([, one]) => one === number)?.[0] ?? `signal ${number}`;
}
