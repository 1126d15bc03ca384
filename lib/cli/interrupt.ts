export interface Interrupt {
  /** Resolves on SIGINT or SIGTERM. */
  readonly received: Promise<void>;
  readonly wasReceived: boolean;
  /** Removes the signal handlers. */
  dispose(): void;
}

/** Handles SIGINT and SIGTERM for a command that runs until it is interrupted. Either signal calls `stop`. */
export function onInterrupt(stop: () => void = () => {}): Interrupt {
  let wasReceived = false;
  let resolve: () => void;
  const received = new Promise<void>((done) => resolve = done);
  const onSignal = () => {
    wasReceived = true;
    stop();
    resolve();
  };
  const signals = ["SIGINT", "SIGTERM"] as const;
  for (const signal of signals) Deno.addSignalListener(signal, onSignal);
  return {
    received,
    get wasReceived() {
      return wasReceived;
    },
    dispose: () => signals.forEach((signal) => Deno.removeSignalListener(signal, onSignal)),
  };
}
