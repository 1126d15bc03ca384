/**
 * Formats durations, sizes, digests and counts for log messages and command output.
 *
 * @module
 */

/** Formats a duration, for example `312 ms`, `4.5 s`, `45 s`, `1m30s` or `2h5m`. */
export function formatDuration(ms: number): string {
  // The thresholds allow for rounding, so that 999.7 ms is shown as 1 s and not as 1000 ms.
  if (ms < 999.5) return `${Math.round(ms)} ms`;
  if (ms < 59_950) return `${Number((ms / 1000).toFixed(1))} s`;
  const seconds = Math.round(ms / 1000);
  const [hours, minutes, rest] = [Math.floor(seconds / 3600), Math.floor(seconds / 60) % 60, seconds % 60];
  if (hours >= 48) return `${Math.floor(hours / 24)}d${hours % 24}h`;
  return hours > 0 ? `${hours}h${minutes}m` : `${minutes}m${rest}s`;
}

/** Formats a size as `512 MiB` or `1.5 GiB`. */
export function formatBytes(bytes: number): string {
  const mebi = bytes / 1_048_576;
  return mebi >= 1024 ? `${(mebi / 1024).toFixed(1)} GiB` : `${mebi.toFixed(0)} MiB`;
}

/** Returns the first 12 characters of a digest. */
export function shortDigest(digest: string): string {
  return digest.slice(0, 12);
}

/** Formats a count with its noun, for example `1 request` or `2 requests`. */
export function formatCount(count: number, singularNoun: string): string {
  return `${count} ${singularNoun}${count === 1 ? "" : "s"}`;
}

/**
 * Replaces control characters, line breaks and bidirectional controls with spaces, so that untrusted text is safe to
 * print on a terminal.
 */
export function sanitiseLine(text: string): string {
  return text.replaceAll(/[\p{Cc}\p{Bidi_Control}\u2028\u2029]+/gu, " ");
}

const FORCE = "`epochd restart --force`";
/** The advice for a change that the user wants although its probation has failed. */
export const HOW_TO_FORCE = `run ${FORCE}, which skips the error check`;
/** The advice for a file whose content was rolled back. */
export const HOW_TO_REAPPLY = `change the file, or run ${FORCE} to apply it again`;
/** The advice for a change that has failed its probation and still serves. */
export const HOW_TO_ROLL_BACK = "nothing was rolled back: run `epochd rollback` to undo the change";
