/** Interval for probing an idle listener. A single failed probe may only mean that the process was busy. */
const PROBE_INTERVAL_MS = 2_000;
const MAX_FAILED_PROBES = 2;

/**
 * Detects a node:tls listener that has stopped accepting connections, by connecting to it while it is idle. Deno 2.9.8
 * silently exits its accept loop on the first EMFILE.
 */
export class AcceptWatchdog {
  #acceptedMs = performance.now();
  #wake = () => {};
  #failed = 0;
  #timer: ReturnType<typeof setTimeout> | undefined;
  #closed = false;

  /** @param onStalled Called once, when the listener is found to have stopped accepting. */
  constructor(readonly host: string, readonly port: number, readonly onStalled: (problem: string) => void) {
    this.#scheduleProbe();
  }

  /** Must be called for every accepted connection, including this watchdog's own probes. */
  onAccepted(): void {
    this.#acceptedMs = performance.now();
    this.#failed = 0;
    this.#wake();
  }

  close(): void {
    this.#closed = true;
    clearTimeout(this.#timer);
  }

  #scheduleProbe(): void {
    if (this.#closed) return;
    this.#timer = setTimeout(async () => {
      if (performance.now() - this.#acceptedMs >= PROBE_INTERVAL_MS) await this.#probeByConnectingToListener();
      if (this.#failed < MAX_FAILED_PROBES || this.#closed) return this.#scheduleProbe();
      this.close();
      this.onStalled(
        "the listener stopped accepting connections, probably after running out of file descriptors; reopening it",
      );
    }, PROBE_INTERVAL_MS);
    Deno.unrefTimer(this.#timer as unknown as number);
  }

  async #probeByConnectingToListener(): Promise<void> {
    const hostname = this.host === "0.0.0.0" ? "127.0.0.1" : this.host === "::" ? "::1" : this.host;
    const startMs = performance.now();
    let connection: Deno.Conn;
    try {
      connection = await Deno.connect({ hostname, port: this.port });
    } catch (error) {
      // Other errors, such as running out of file descriptors, reveal nothing about the listener.
      if (error instanceof Deno.errors.ConnectionRefused) this.#failed++;
      return;
    }
    if (this.#acceptedMs < startMs) {
      let timer: ReturnType<typeof setTimeout> | undefined;
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
        timer = setTimeout(resolve, PROBE_INTERVAL_MS);
      });
      clearTimeout(timer);
    }
    connection.close();
    if (this.#acceptedMs < startMs) this.#failed++;
  }
}
