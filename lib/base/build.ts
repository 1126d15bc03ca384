/**
 * Reads the build information that tools/compile.ts embeds in the executable.
 *
 * @module
 */

import { join } from "node:path";

/** The name of the embedded file that holds the build information. */
export const buildFile = "build.json";

/** The source commit and the toolchain that an executable was built from. */
export interface Build {
  /**
   * The last commit that changed the executable's sources, with the suffix `+changes` if the working tree was dirty.
   */
  readonly commit: string;
  /** The version of the Deno that bundled the code. It can differ from the runtime in the executable. */
  readonly bundler: string;
  /**
   * The PyPI package, as `name==version`, that supplied the executable's Deno runtime. Absent if the official Deno
   * runtime was used.
   */
  readonly substitutePin?: string;
  /** The SHA-256 of the epochd-relay that was built with this executable. */
  readonly relaySha256?: string;
}

/** Describes where the Deno runtime in an executable came from. The first word is `official` or `substitute`. */
export function describeRuntime({ substitutePin }: Pick<Build, "substitutePin">): string {
  return substitutePin === undefined
    ? "official"
    : `substitute (extracted from the third-party PyPI package ${substitutePin})`;
}

/** Reads the embedded build information. Returns undefined if epochd runs from source. */
export function readBuild(directory: string | undefined = import.meta.dirname): Build | undefined {
  try {
    const { commit, bundler, substitutePin, relaySha256 } = JSON.parse(
      Deno.readTextFileSync(join(directory ?? "", buildFile)),
    );
    return { commit: String(commit), bundler: String(bundler), substitutePin, relaySha256 };
  } catch {
    return undefined;
  }
}
