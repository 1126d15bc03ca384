import { InvalidArgumentError, Option } from "commander";
import { durationExamples, parseDurationMs } from "../base/duration.ts";

export function sinceOption(): Option {
  return new Option(
    "--since <TIME>",
    "show only entries newer than a timestamp (2026-05-01T08:00:00Z) or a duration (2h30m)",
  )
    .argParser((value) => toSince(value, Date.now()));
}

/**
 * Parses the value of --since into Unix milliseconds. A time of day needs a time zone, so that it means the same on
 * every host.
 *
 * @throws {InvalidArgumentError} If the value is neither a duration nor a timestamp.
 */
export function toSince(value: string, nowMs: number): number {
  const agoMs = parseDurationMs(value);
  if (agoMs !== undefined) return nowMs - agoMs;
  const atMs = /^\d{4}-\d\d-\d\d(T\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d:\d\d))?$/.test(value) ? Date.parse(value) : NaN;
  if (!Number.isNaN(atMs)) return atMs;
  throw new InvalidArgumentError(
    `Expected a duration (${durationExamples}), or a time with its zone (2026-05-01T08:00:00Z).`,
  );
}
