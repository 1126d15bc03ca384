/**
 * Default state directory and API socket of `epochd envoy`.
 *
 * @module
 */

import { join } from "node:path";
import { prepareStateDir } from "../../adapters/files/state_dir.ts";
import { describeError } from "../../base/errors.ts";

export interface DefaultPaths {
  readonly stateDir: string;
  readonly apiSocket: string;
  /** Explains why the standard directories could not be used. */
  readonly warning?: string;
  /** A directory with a random name that holds both paths. The caller removes it at exit. */
  readonly temporaryDir?: string;
}

/**
 * Creates a state directory in the first usable location: /run/epochd, $TMPDIR/epochd-UID, or a new directory in
 * $TMPDIR. The last is needed because any user can create epochd-UID first. Each base ID gets its own paths, since a
 * launcher may start several Envoys. If no location is usable, returns the first, because the settings may still
 * override it.
 */
export async function createDefaultStateDir(
  baseId: string,
  { runDir = "/run/epochd", tempDir = Deno.env.get("TMPDIR") || "/tmp" } = {},
): Promise<DefaultPaths> {
  const suffix = baseId === "0" ? "" : `-${baseId}`;
  const pathsIn = (directory: string) => ({
    stateDir: join(directory, `state${suffix}`),
    apiSocket: join(directory, `api${suffix}.sock`),
  });
  const name = `epochd-${Deno.uid()}`;
  const problems: string[] = [];
  for (const paths of [runDir, join(tempDir, name)].map(pathsIn)) {
    const problem = await prepareStateDir(paths.stateDir);
    if (problem === undefined) return paths;
    problems.push(problem);
  }
  try {
    const directory = await Deno.makeTempDir({ dir: tempDir, prefix: `${name}-` });
    const problem = await prepareStateDir(pathsIn(directory).stateDir);
    if (problem === undefined) {
      return {
        ...pathsIn(directory),
        temporaryDir: directory,
        warning: `using ${directory}: ${problems.at(-1)}`,
      };
    }
    await Deno.remove(directory, { recursive: true });
  } catch (error) {
    problems.push(`cannot create a directory in ${tempDir}: ${describeError(error)}`);
  }
  return { ...pathsIn(runDir), warning: `no default directory is usable: ${problems.join("; ")}` };
}
