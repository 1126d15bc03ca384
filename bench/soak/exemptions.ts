/**
 * Identifies failures in the soak test that are not epochd's fault: those caused by the test itself or by design in
 * Envoy.
 *
 * @module
 */
import type { TrafficFailure } from "../../tests/support/traffic/meter.ts";
import { EMPTY_FOR_MS } from "../../lib/core/model/timing.ts";

/** Matches errors that mean that the client machine has run out of a resource. */
const EXHAUSTED = /cannot assign requested address|too many open files|no buffer space|cannot allocate memory/i;

/**
 * Returns why a failed request does not count against epochd, or undefined if it does count.
 *
 * After the drain time, every response carries `connection: close`. A keep-alive client can therefore only be hit by
 * an epoch's exit if it sent nothing for as long as epochd takes to find that epoch empty, which means that this
 * process was stalled.
 *
 * @param standstillMs Duration of this process's most recent stall.
 */
export function reasonToExcuseFailedRequest(
  failure: TrafficFailure,
  standstillMs: number,
): string | undefined {
  const { kind, detail, client } = failure;
  if (kind === "local" && EXHAUSTED.test(detail)) return "the client machine ran out of resources";
  const mayBeIdleClose = client.startsWith("keep-") && (kind === "reset" || kind === "closed_early");
  if (mayBeIdleClose && standstillMs >= EMPTY_FOR_MS) {
    return `the soak test process was stalled for ${Math.round(standstillMs)} ms`;
  }
  return undefined;
}
