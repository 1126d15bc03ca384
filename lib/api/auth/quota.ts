export interface QuotaLimits {
  readonly requestsPerClient: number;
  readonly streams: number;
  readonly streamsPerClient: number;
}

/** Limits the concurrent requests and event streams of one listener, in total and per client. */
export class Quota {
  readonly #requests = new Map<string, number>();
  readonly #streams = new Map<string, number>();

  constructor(readonly limits: QuotaLimits) {}

  /**
   * Counts a request against the client's concurrency limit until the signal aborts. Returns false if the client is at
   * its limit.
   */
  acquireRequest(clientName: string, requestEnded: AbortSignal): boolean {
    if ((this.#requests.get(clientName) ?? 0) >= this.limits.requestsPerClient) return false;
    incrementCountUntilAborted(this.#requests, clientName, requestEnded);
    return true;
  }

  /**
   * Counts an event stream against the concurrency limits until the signal aborts. Returns an error message if a limit
   * has been reached.
   */
  acquireStream(clientName: string, requestEnded: AbortSignal): string | undefined {
    const all = [...this.#streams.values()].reduce((sum, count) => sum + count, 0);
    const own = this.#streams.get(clientName) ?? 0;
    if (all >= this.limits.streams) return `${all} event streams are open`;
    if (own >= this.limits.streamsPerClient) return `${own} event streams of ${clientName} are open`;
    incrementCountUntilAborted(this.#streams, clientName, requestEnded);
    return undefined;
  }
}

function incrementCountUntilAborted(counts: Map<string, number>, clientName: string, requestEnded: AbortSignal): void {
  counts.set(clientName, (counts.get(clientName) ?? 0) + 1);
  const release = () => {
    const left = (counts.get(clientName) ?? 1) - 1;
    if (left > 0) counts.set(clientName, left);
    else counts.delete(clientName);
  };
  if (requestEnded.aborted) release();
  else requestEnded.addEventListener("abort", release, { once: true });
}
