// Owns: what this executable was built from, as tools/compile.ts wrote it down beside the code. Must not: be read where speed counts.

import { join } from "node:path";

/** Named so in the executable's own files. */
export const buildFile = "build.json";

export interface Build {
  /** Of the last commit that changed what it is built from; ends with `+changes` where uncommitted changes are in it. */
  readonly commit: string;
  /** The Deno that bundled the code; the executable itself runs on `runtime`. */
  readonly bundler: string;
  /** The PyPI package that the substitute runtime was extracted from, as `name==version`. Absent for Deno's own. */
  readonly substitutePin?: string | undefined;
}

/** Says where the runtime inside an executable came from. The first word is `official` or `substitute`. */
export function describeRuntime({ substitutePin }: Pick<Build, "substitutePin">): string {
  return substitutePin === undefined
    ? "official"
    : `substitute (extracted from the third-party PyPI package ${substitutePin})`;
}

/** Undefined where epochd runs from source. */
export function readBuild(directory: string | undefined = import.meta.dirname): Build | undefined {
  try {
    const { commit, bundler, substitutePin } = JSON.parse(Deno.readTextFileSync(join(directory ?? "", buildFile)));
    return { commit: String(commit), bundler: String(bundler), substitutePin };
  } catch {
    return undefined;
  }
}
