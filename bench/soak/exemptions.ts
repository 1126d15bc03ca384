/**
 * Identifies failures in the soak test that are not epochd's fault: those caused by the test itself or by design in
 * Envoy.
 *
 * @module
 */
import type { TrafficFailure } from "../../tests/support/traffic/meter.ts";

export interface Times {
  readonly drainMs: number;
  readonly parentShutdownMs: number;
}

/** Matches errors that mean that the client machine has run out of a resource. */
const EXHAUSTED = /cannot assign requested address|too many open files|no buffer space|cannot allocate memory/i;

/**
 * Returns why a failed request does not count against epochd, or undefined if it does count.
 *
 * After the drain time, every response carries `connection: close`. A keep-alive client can therefore only be hit by
 * the parent's shutdown if it sent nothing between the end of the drain time and that shutdown, which means that this
 * process was stalled.
 *
 * @param standstillMs Duration of this process's most recent stall.
 */
export function reasonToExcuseFailedRequest(
  failure: TrafficFailure,
  standstillMs: number,
  times: Times,
): string | undefined {
  const { kind, detail, client } = failure;
  if (kind === "local" && EXHAUSTED.test(detail)) return "the client machine ran out of resources";
  const mayBeIdleClose = client.startsWith("keep-") && (kind === "reset" || kind === "closed_early");
  if (mayBeIdleClose && standstillMs >= times.parentShutdownMs - times.drainMs) {
    return `the soak test process was stalled for ${Math.round(standstillMs)} ms`;
  }
  return undefined;
}

/**
 * Returns why a broken stream does not count against epochd, or undefined if it does count. Envoy closes all streams at
 * parent-shutdown-time, and a slow machine can make a stream last that long.
 */
export function reasonToExcuseBrokenStream(detail: string, lastedMs: number, times: Times): string | undefined {
  if (/^timeout/.test(detail) || lastedMs < times.parentShutdownMs) return undefined;
  return `lasted ${Math.round(lastedMs)} ms, longer than the parent shutdown time`;
}
