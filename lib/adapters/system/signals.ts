import { constants } from "node:os";

export type HeardSignal = "SIGHUP" | "SIGTERM" | "SIGINT" | "SIGUSR1";

/**
 * Installs a handler for each given signal. Returns a function that removes the handlers and restores the default
 * actions.
 */
export function onSignals(heard: Readonly<Partial<Record<HeardSignal, () => void>>>): () => void {
  const listening = Object.entries(heard) as [HeardSignal, () => void][];
  for (const [signal, act] of listening) Deno.addSignalListener(signal, act);
  return () => {
    for (const [signal, act] of listening.splice(0)) Deno.removeSignalListener(signal, act);
  };
}

/** Returns the name of a signal number, such as `SIGTERM` for 15, or `signal N` if it has no name. */
export function signalName(number: number): string {
  return Object.entries(constants.signals).find(([, one]) => one === number)?.[0] ?? `signal ${number}`;
}
