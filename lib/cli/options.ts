/**
 * Options that several commands share.
 *
 * @module
 */

import { InvalidArgumentError, Option } from "commander";
import { findDefaultApiSocket } from "../adapters/files/default_paths.ts";
import { type Client, createApiClient } from "../api/client/client.ts";
import { durationExamples, parseDurationMs } from "../base/duration.ts";

/** Returns the --api-socket option, for commands that contact a supervisor. */
export function apiSocketOption(): Option {
  return new Option(
    "--api-socket <FILE>",
    "path of the supervisor's API socket (default $EPOCHD_API_SOCKET, else the system's or this user's supervisor)",
  );
}

/** Thrown if several supervisors run and the user has not selected one. */
export class AmbiguousSupervisorError extends Error {}

/**
 * Returns the API socket's path from --api-socket or EPOCHD_API_SOCKET, or else searches the default directories.
 *
 * @throws {AmbiguousSupervisorError} If the search finds several supervisors and prefers none.
 */
export function getApiSocketPath(options: { readonly apiSocket?: string }): string {
  const given = options.apiSocket ?? (Deno.env.get("EPOCHD_API_SOCKET") || undefined);
  if (given !== undefined) return given;
  // With an epochd.yaml, the socket's path need not contain the base id.
  const baseId = Deno.env.get("EPOCHD_CONFIG") ? "" : Deno.env.get("EPOCHD_BASE_ID") ?? "";
  const found = findDefaultApiSocket(/^\d{1,9}$/.test(baseId) ? Number(baseId) : undefined);
  if (found.kind === "found") return found.path;
  throw new AmbiguousSupervisorError(
    `several supervisors are running; select one with --api-socket or EPOCHD_BASE_ID: ${found.paths.join(", ")}`,
  );
}

/** Returns the --reason option, for commands that change something. */
export function reasonOption(): Option {
  return new Option("--reason <TEXT>", "reason to record in the audit log and the history").argParser(
    validateAuditReason,
  );
}

/** Returns an API client for --api-socket that sends the --reason text with its requests. */
export function createClientWithAuditReason(flags: { readonly apiSocket?: string; readonly reason?: string }): Client {
  return createApiClient(getApiSocketPath(flags), { reason: flags.reason });
}

const MAX_REASON_LENGTH = 200;

function validateAuditReason(value: string): string {
  // deno-lint-ignore no-control-regex
  if (value.length > 0 && value.length <= MAX_REASON_LENGTH && !/[\x00-\x1f\x7f]/.test(value)) return value;
  throw new InvalidArgumentError(`Expected 1 to ${MAX_REASON_LENGTH} characters in one line.`);
}

/** Returns the --since option, whose value is parsed into Unix milliseconds. */
export function sinceOption(): Option {
  return new Option(
    "--since <TIME>",
    "show only entries newer than a timestamp (2026-05-01T08:00:00Z) or a duration (2h30m)",
  )
    .argParser((value) => parseSince(value, Date.now()));
}

/**
 * Parses the value of --since into Unix milliseconds. A time of day needs a time zone, so that it means the same on
 * every host.
 *
 * @throws {InvalidArgumentError} If the value is neither a duration nor a timestamp.
 */
export function parseSince(value: string, nowMs: number): number {
  const agoMs = parseDurationMs(value);
  if (agoMs !== undefined) return nowMs - agoMs;
  const atMs = /^\d{4}-\d\d-\d\d(T\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d:\d\d))?$/.test(value) ? Date.parse(value) : NaN;
  if (!Number.isNaN(atMs)) return atMs;
  throw new InvalidArgumentError(
    `Expected a duration (${durationExamples}), or a time with its zone (2026-05-01T08:00:00Z).`,
  );
}
