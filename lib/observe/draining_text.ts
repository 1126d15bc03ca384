/**
 * Describes a draining epoch, for `epochd status` and the service manager.
 *
 * @module
 */

import type { DrainingStatus } from "../core/status/status.ts";
import { formatBytes, formatCount, formatDuration } from "./format.ts";

/** Explains why a draining epoch is still running. The status page has the same texts. */
export function explainDrain({ connections, busyConnections, sharesUdp, isTerminating }: DrainingStatus): string {
  if (isTerminating) return "being terminated";
  if (sharesUdp) return "shares UDP sockets until its deadline";
  if (connections === undefined) return "has not reported its connections";
  if (connections === 0) return "empty; exits soon, or after drain_time if it buffers telemetry";
  if (busyConnections === 0) return "only idle HTTP connections, closed after drain_time";
  return `${formatCount(busyConnections ?? connections, "connection")} in use`;
}

/** Formats a draining epoch's age, connections, memory and deadline on one line. */
export function summarizeDrain({ epoch, drainingForMs, connections, memoryBytes, endsInMs }: DrainingStatus): string {
  const details = [
    connections === undefined ? "connections unknown" : formatCount(connections, "connection"),
    ...(memoryBytes === undefined ? [] : [formatBytes(memoryBytes)]),
    `deadline in ${formatDuration(endsInMs)}`,
  ];
  return `epoch ${epoch} draining for ${formatDuration(drainingForMs)} (${details.join(", ")})`;
}
