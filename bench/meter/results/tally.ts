/**
 * Counts the requests, responses and losses of all long-lived clients of one protocol.
 *
 * @module
 */
import { LatencyHistogram, type LatencySummary } from "../../../tests/support/traffic/latency.ts";

/** How a request, a message or a stream can be lost. */
export type LossKind =
  /** The server reset the connection, or closed it before the response was complete. */
  | "reset"
  /** The connection was refused because nothing was listening. */
  | "refused"
  /** No response arrived before the timeout. */
  | "unanswered"
  /** The response had an unexpected status, such as 503, or an unexpected body. */
  | "wrong"
  /** The meter's machine ran out of ports or file descriptors, which is not the server's fault. */
  | "local";

export interface Loss {
  readonly kind: LossKind;
  /** Unix time at which the lost request was sent. `atMs` is when the loss was detected. */
  readonly sentAtMs: number;
  readonly atMs: number;
  readonly detail: string;
}

/** The lifetime of one connection, from opening to its last successful response, in Unix milliseconds. */
export interface Session {
  readonly openedAtMs: number;
  readonly lastAtMs: number;
}

export interface Counts {
  readonly sent: number;
  readonly answered: number;
  /** Reconnects requested by the server with GOAWAY or `connection: close`. These are not losses. */
  readonly closeNotices: number;
  /**
   * Reconnects after the server silently closed an idle connection. Not a loss, although a request could race with the
   * close.
   */
  readonly idleClosed: number;
  readonly losses: readonly Loss[];
  readonly sessions: readonly Session[];
  readonly latency: LatencySummary;
  readonly longestGapMs: number;
}

export class Tally {
  readonly #latency = new LatencyHistogram();
  readonly #losses: Loss[] = [];
  readonly #sessions: Session[] = [];
  #sent = 0;
  #answered = 0;
  #closeNotices = 0;
  #idleClosed = 0;
  #longestGapMs = 0;
  /** Time of the last response. Gaps are measured from the first response on, to exclude the clients' startup time. */
  #lastGoodMs: number | undefined;
  #ended = false;

  recordSent(): void {
    this.#sent++;
  }

  /** Undoes `recordSent` for a request that the client abandoned, or that the server refused without processing it. */
  undoSent(): void {
    this.#sent--;
  }

  recordResponse(tookMs: number, atMs: number): void {
    this.#answered++;
    this.recordChunk(tookMs, atMs);
  }

  /**
   * Records one chunk of an unfinished stream. The chunk counts towards latency and resets the time without a response,
   * but is not counted as a response.
   */
  recordChunk(tookMs: number, atMs: number): void {
    this.#latency.add(tookMs);
    this.#updateLongestResponseGap(atMs);
  }

  recordGracefulClose(): void {
    this.#closeNotices++;
  }

  recordIdleClose(): void {
    this.#idleClosed++;
  }

  recordConnectionLifetime(session: Session): void {
    this.#sessions.push(session);
  }

  recordLoss(loss: Loss): void {
    this.#losses.push(loss);
  }

  /** Ends the measurement of the longest time without a response at `atMs`. Later calls have no effect. */
  stopMeasuringResponseGaps(atMs: number): void {
    if (!this.#ended && this.#lastGoodMs !== undefined) this.#updateLongestResponseGap(atMs);
    this.#ended = true;
  }

  counts(): Counts {
    return {
      sent: this.#sent,
      answered: this.#answered,
      closeNotices: this.#closeNotices,
      idleClosed: this.#idleClosed,
      losses: [...this.#losses],
      sessions: [...this.#sessions],
      latency: this.#latency.summary(),
      longestGapMs: Math.round(this.#longestGapMs),
    };
  }

  #updateLongestResponseGap(atMs: number): void {
    const lastMs = this.#lastGoodMs ?? atMs;
    this.#longestGapMs = Math.max(this.#longestGapMs, atMs - lastMs);
    this.#lastGoodMs = Math.max(lastMs, atMs);
  }
}
