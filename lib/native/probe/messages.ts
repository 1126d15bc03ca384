/**
 * Messages and constants shared by the TypeScript and C probes. tools/native/probe.ts generates a C header from them.
 * Keep imports minimal, because the probe must start quickly.
 *
 * @module
 */

import { durationExamples } from "../../base/duration.ts";

export const help = `Usage: epochd-probe --ready-marker FILE [--max-age 1m]

Readiness probe: checks that \`epochd run --ready-marker FILE\` has recently updated the file.

Options:
  --ready-marker FILE   the file whose modification time is checked
  --max-age DURATION    report not ready if the file is older than this (default 1m)
  --hold                only wait for SIGTERM, as the main process of a container that exists to run the probe
  --version, --help

Exit codes: 0 ready, 1 not ready (the reason is printed), 2 usage error.
`;

/** Only a hung supervisor leaves an old marker. One that knows that Envoy does not serve removes it. */
export const defaultMaxAge = "1m";
export const maxAgeExpected = `: expected a duration over 0 such as ${durationExamples}`;
export const pathMissing = "--ready-marker is missing: expected the same path as for epochd run --ready-marker";

/**
 * How far in the future the marker's mtime may be. A small backward clock adjustment should not make the pod unready.
 */
export const maxFutureMs = 2_000;

/** Messages for common stat errors, by errno name. Other errors are reported by number. */
export const statErrorMessages = {
  EACCES: "permission denied",
  ENOTDIR: "a part of the path is not a directory",
  ENAMETOOLONG: "the name is too long",
  ELOOP: "too many symbolic links",
} as const;
