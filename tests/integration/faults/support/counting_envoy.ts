import { tempDir } from "../../../support/tempdir.ts";
import type { ScenarioContext } from "./stage.ts";

export interface CountingEnvoy {
  readonly path: string;
  countValidations(): number;
  /** Returns how often Envoy was started to serve, as opposed to validating. */
  countStarts(): number;
}

/** Creates a wrapper script around Envoy that records each invocation's arguments. */
export function createCountingEnvoy(context: ScenarioContext, envoyPath: string): CountingEnvoy {
  const directory = context.use(tempDir());
  const calls = directory.write("calls", "");
  const path = directory.write("envoy", `#!/bin/sh\necho "$*" >> '${calls}'\nexec '${envoyPath}' "$@"\n`);
  Deno.chmodSync(path, 0o755);
  const count = (flag: string) =>
    Deno.readTextFileSync(calls).split("\n").filter((line) => ` ${line} `.includes(` ${flag} `)).length;
  return { path, countValidations: () => count("--mode validate"), countStarts: () => count("--restart-epoch") };
}
