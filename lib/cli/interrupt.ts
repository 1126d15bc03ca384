export interface Interrupt {
  /** Resolves on SIGINT or SIGTERM. */
  readonly asked: Promise<void>;
  readonly wasAsked: boolean;
  /** Removes the signal handlers. */
  end(): void;
}

/** Handles SIGINT and SIGTERM for a command that runs until it is interrupted. Either signal calls `stop`. */
export function onInterrupt(stop: () => void = () => {}): Interrupt {
  let wasAsked = false;
  let resolve: () => void;
  const asked = new Promise<void>((done) => resolve = done);
  const hear = () => {
    wasAsked = true;
    stop();
    resolve();
  };
  const signals = ["SIGINT", "SIGTERM"] as const;
  for (const signal of signals) Deno.addSignalListener(signal, hear);
  return {
    asked,
    get wasAsked() {
      return wasAsked;
    },
    end: () => signals.forEach((signal) => Deno.removeSignalListener(signal, hear)),
  };
}
