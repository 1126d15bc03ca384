export interface Interrupt {
  /** Resolves on SIGINT or SIGTERM. */
  readonly received: Promise<void>;
  readonly wasReceived: boolean;
  /** Removes the signal handlers. */
  dispose(): void;
}

/** Handles SIGINT and SIGTERM for a command that runs until it is interrupted. Either signal calls `stop`. */
export function onInterrupt(stop: () => void = () => {}): Interrupt {
  let wasAsked = false;
  let resolve: () => void;
  const asked = new Promise<void>((done) => resolve = done);
  const onSignal = () => {
    wasAsked = true;
    stop();
    resolve();
  };
  const signals = ["SIGINT", "SIGTERM"] as const;
  for (const signal of signals) Deno.addSignalListener(signal, onSignal);
  return {
    received: asked,
    get wasReceived() {
      return wasAsked;
    },
    dispose: () => signals.forEach((signal) => Deno.removeSignalListener(signal, onSignal)),
  };
}
