import { envoyPath } from "../tests/support/envoy/envoys.ts";
import { type Epochd, startEpochd } from "../tests/support/epochd.ts";
import type { TempDir } from "../tests/support/tempdir.ts";

/** Starts the epochd that most benchmarks measure: compiled, with short drain times, and watching the Envoy binary. */
export function startCompiledEpochd(directory: TempDir, bootstrapPath: string, flags: readonly string[] = []): Epochd {
  return startEpochd({
    envoyPath: envoyPath(),
    bootstrapPath,
    directory,
    program: "dist",
    drainTimeMs: 1_000,
    parentShutdownTimeMs: 2_000,
    extraArguments: ["--watch-binary", ...flags],
  });
}
