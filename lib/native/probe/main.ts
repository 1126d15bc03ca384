/**
 * The TypeScript implementation of epochd-probe, the readiness probe.
 *
 * @module
 */

import { runtime, version } from "../../base/version.ts";
import { parseArguments } from "./arguments.ts";
import { checkReadyMarker } from "./marker_check.ts";
import { help } from "./messages.ts";

export interface ProbeResult {
  readonly exitCode: 0 | 1 | 2;
  readonly stdout: string;
  readonly stderr: string;
  /** If set, the process must keep running until it receives SIGTERM or SIGINT (`--hold`). */
  readonly waitsForSignal?: true;
}

/** Runs the probe and returns its output and exit code: 0 if ready, 1 if not ready, 2 for a usage error. */
export function runProbe(args: readonly string[], nowMs?: number): ProbeResult {
  const parsed = parseArguments(args);
  switch (parsed.kind) {
    case "help":
      return { exitCode: 0, stdout: help, stderr: "" };
    case "hold":
      return { exitCode: 0, stdout: "", stderr: "", waitsForSignal: true };
    case "version":
      return { exitCode: 0, stdout: `epochd-probe ${version} (${runtime})\n`, stderr: "" };
    case "misuse":
      return { exitCode: 2, stdout: "", stderr: `error: ${toSingleLine(parsed.problem)}\n` };
    case "probe": {
      const problem = checkReadyMarker({ path: parsed.path, maxAgeMs: parsed.maxAgeMs, nowMs });
      if (problem === undefined) return { exitCode: 0, stdout: "", stderr: "" };
      return { exitCode: 1, stdout: `not ready: ${toSingleLine(problem)}\n`, stderr: "" };
    }
  }
}

/**
 * Replaces control characters with spaces. A path may contain any character, and kubelet shows the output in a
 * Kubernetes event.
 */
function toSingleLine(text: string): string {
  return text.replaceAll(/\p{Cc}+/gu, " ");
}
