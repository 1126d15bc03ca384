import { maxFutureMs, statErrorMessages } from "./messages.ts";

export interface MarkerCheck {
  readonly path: string;
  readonly maxAgeMs: number;
  /** The current time in Unix milliseconds. By default it is read after the marker, which may be newer otherwise. */
  readonly nowMs?: number;
}

/**
 * Checks the ready marker's modification time, exactly as probe.c does. Returns a one-line reason if the service is not
 * ready, or undefined if it is.
 */
export function checkReadyMarker({ path, maxAgeMs, nowMs }: MarkerCheck): string | undefined {
  let info: Deno.FileInfo;
  try {
    info = Deno.statSync(path);
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return `${path} does not exist`;
    return `${path} cannot be accessed: ${describeStatError(error)}`;
  }
  if (!info.isFile) return `${path} is not a regular file`;
  // An mtime outside the range of Date is NaN, which would pass both age checks below.
  const writtenMs = info.mtime?.getTime() ?? NaN;
  if (Number.isNaN(writtenMs)) return `${path} has no usable modification time`;
  const ageMs = (nowMs ?? Date.now()) - writtenMs;
  if (ageMs < -maxFutureMs) return `${path} was modified ${-ageMs} ms in the future`;
  if (ageMs > maxAgeMs) {
    return `${path} is too old by ${ageMs - maxAgeMs} ms: written ${ageMs} ms ago, expected ${maxAgeMs} ms at most`;
  }
  return undefined;
}

function describeStatError(error: unknown): string {
  const { code, message } = error as { readonly code?: keyof typeof statErrorMessages; readonly message?: string };
  const number = /\(os error (\d+)\)/.exec(message ?? "")?.[1];
  return code !== undefined && code in statErrorMessages ? statErrorMessages[code] : `error ${number ?? String(error)}`;
}
