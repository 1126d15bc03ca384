/**
 * Parses and formats durations such as `500ms`, `10s` and `1m30s`.
 *
 * @module
 */

const unitMs: Readonly<Record<string, number>> = { ms: 1, s: 1_000, m: 60_000, h: 3_600_000 };
const wholePattern = /^(?:\d+(?:\.\d+)?(?:ms|s|m|h))+$/;
const partPattern = /(\d+(?:\.\d+)?)(ms|s|m|h)/g;

/** The syntax of a duration, for the JSON Schema and for error messages. */
export const durationPattern = wholePattern;
/** Examples of valid durations, for help and error messages. */
export const durationExamples = "500ms, 10s or 1m30s";
/**
 * The longest duration that a setting may have, 24 hours. It keeps timers from overflowing, which makes them fire
 * immediately.
 */
export const MAX_DURATION_MS = 24 * unitMs.h!;

/**
 * Parses a duration into whole milliseconds, or returns undefined if it is invalid. Each unit may appear once, in
 * descending order.
 */
export function parseDurationMs(text: string): number | undefined {
  if (text === "0") return 0;
  if (!wholePattern.test(text)) return undefined;
  let totalMs = 0;
  let previousUnitMs = Infinity;
  for (const [, amount, unit] of text.matchAll(partPattern)) {
    const partUnitMs = unitMs[unit!]!;
    if (partUnitMs >= previousUnitMs) return undefined;
    previousUnitMs = partUnitMs;
    totalMs += Number(amount) * partUnitMs;
  }
  const rounded = Math.round(totalMs);
  // Tolerate floating-point error, but reject real fractions of a millisecond.
  return Math.abs(rounded - totalMs) < 1e-6 ? rounded : undefined;
}

/** Formats milliseconds as a duration that `parseDurationMs` accepts. For example, `90000` becomes `1m30s`. */
export function formatDuration(ms: number): string {
  if (ms === 0) return "0s";
  let rest = ms;
  let text = "";
  for (const unit of ["h", "m", "s", "ms"]) {
    const amount = Math.floor(rest / unitMs[unit]!);
    if (amount > 0) text += `${amount}${unit}`;
    rest -= amount * unitMs[unit]!;
  }
  return text;
}
