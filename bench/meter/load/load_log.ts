/**
 * Parses the load generator's request log and error summary.
 *
 * @module
 */
import type { TimedResponse } from "../results/timeline.ts";

export interface LoadLog {
  readonly responses: readonly TimedResponse[];
  readonly wrong: readonly { readonly sentAtMs: number; readonly atMs: number; readonly status: number }[];
  readonly closeNotices: number;
}

/**
 * Parses log lines with four tab-separated fields: start (µs), status, duration (µs), and 1 if the response had
 * `connection: close`. Truncated lines are skipped.
 */
export function parseRequestLog(text: string): LoadLog {
  const responses: TimedResponse[] = [];
  const wrong: { sentAtMs: number; atMs: number; status: number }[] = [];
  let closeNotices = 0;
  for (const line of text.split("\n")) {
    const fields = line.split("\t").map(Number);
    if (fields.length !== 4 || fields.some(Number.isNaN)) continue;
    const [sentUs, status, tookUs, closing] = fields as [number, number, number, number];
    const [sentAtMs, tookMs] = [sentUs / 1000, tookUs / 1000];
    const atMs = sentAtMs + tookMs;
    if (status === 200) responses.push({ atMs, tookMs });
    else wrong.push({ sentAtMs, atMs, status });
    closeNotices += closing;
  }
  return { responses, wrong, closeNotices };
}

export interface LoadErrors {
  readonly refused: number;
  readonly reset: number;
  readonly unanswered: number;
}

/**
 * Parses the socket errors in wrk's final summary. wrk reports a failed connect as `connect`, or as `write` if noticed
 * late.
 */
export function parseWrkErrors(text: string): LoadErrors {
  const match = /Socket errors: connect (\d+), read (\d+), write (\d+), timeout (\d+)/.exec(text);
  const [connect = 0, read = 0, write = 0, timeout = 0] = (match ?? []).slice(1).map(Number);
  return { refused: connect + write, reset: read, unanswered: timeout };
}
