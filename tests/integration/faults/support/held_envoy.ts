// Owns: an Envoy whose successors start when the scenario lets them, so that what is done to a start can't come too late.
// Must not: change what they do then.

import { tempDir } from "../../../support/tempdir.ts";
import type { Stage } from "./stage.ts";

export interface HeldEnvoy {
  readonly path: string;
  /** The next successor, or the one that waits. */
  letOneGo(): void;
  letAllGo(): void;
}

/** Epoch 0 starts immediately, unless `holdsEpoch0` is set. */
export function heldEnvoy(stage: Stage, envoyPath: string, { holdsEpoch0 = false } = {}): HeldEnvoy {
  const directory = stage.use(tempDir());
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
    letOneGo: () => Deno.writeTextFileSync(one, ""),
    letAllGo: () => Deno.writeTextFileSync(all, ""),
  };
}
