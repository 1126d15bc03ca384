import { tempDir } from "../../../support/tempdir.ts";
import type { ScenarioContext } from "./stage.ts";

export interface BlockingEnvoy {
  readonly path: string;
  /** Lets one Envoy start: the one that is blocked now, or else the next one. */
  releaseOne(): void;
  releaseAll(): void;
}

/**
 * Creates a wrapper script that blocks each Envoy start until the scenario releases it, so that a fault cannot be
 * injected too late. Epoch 0 starts immediately unless `holdsEpoch0` is set.
 */
export function createBlockingEnvoy(context: ScenarioContext, envoyPath: string, { holdsEpoch0 = false } = {}): BlockingEnvoy {
  const directory = context.use(tempDir());
  const [one, all] = [directory.at("one"), directory.at("all")];
  const wait = `until rm '${one}' 2>/dev/null || [ -e '${all}' ]; do sleep 0.02; done`;
  const exempt = holdsEpoch0 ? "" : "*' --restart-epoch 0 '*) ;;\n";
  const path = directory.write(
    "envoy",
    `#!/bin/sh\ncase " $* " in\n${exempt}*' --restart-epoch '*) ${wait} ;;\nesac\nexec '${envoyPath}' "$@"\n`,
  );
  Deno.chmodSync(path, 0o755);
  return {
    path,
    releaseOne: () => Deno.writeTextFileSync(one, ""),
    releaseAll: () => Deno.writeTextFileSync(all, ""),
  };
}
