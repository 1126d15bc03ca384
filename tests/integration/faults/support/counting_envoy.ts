import { tempDir } from "../../../support/tempdir.ts";
import type { Stage } from "./stage.ts";

export interface CountingEnvoy {
  readonly path: string;
  validations(): number;
  /** Returns how often Envoy was started to serve, as opposed to validating. */
  starts(): number;
}

/** Creates a wrapper script around Envoy that records each invocation's arguments. */
export function countingEnvoy(stage: Stage, envoyPath: string): CountingEnvoy {
  const directory = stage.use(tempDir());
  const calls = directory.write("calls", "");
  const path = directory.write("envoy", `#!/bin/sh\necho "$*" >> '${calls}'\nexec '${envoyPath}' "$@"\n`);
  Deno.chmodSync(path, 0o755);
  const count = (flag: string) =>
    Deno.readTextFileSync(calls).split("\n").filter((line) => ` ${line} `.includes(` ${flag} `)).length;
  return { path, validations: () => count("--mode validate"), starts: () => count("--restart-epoch") };
}
