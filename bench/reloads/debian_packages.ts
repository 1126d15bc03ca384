/**
 * Unpacks Debian packages into .tools/. Unlike installing them, that needs no root and starts no service.
 *
 * @module
 */
import { existsSync, globSync } from "node:fs";
import { join } from "node:path";
import { captureStdout, run } from "../../tools/run.ts";
import { toolsDir } from "../../tools/toolchain.ts";

export interface UnpackedPackages {
  /** The directory that corresponds to `/`. */
  readonly root: string;
  /** The environment in which the programs find their libraries. */
  readonly environment: Readonly<Record<string, string>>;
}

/**
 * Downloads and unpacks the packages and their missing dependencies, unless an earlier run has.
 *
 * @throws With apt-get's error output, for example if `apt-get update` has never run.
 */
export async function unpackDebianPackages(names: readonly string[]): Promise<UnpackedPackages> {
  const root = join(toolsDir, `debian-${names.join("-")}`);
  if (!existsSync(root)) {
    const downloads = Deno.makeTempDirSync({ dir: toolsDir, prefix: "debian-download-" });
    try {
      const plan = await captureStdout("apt-get", ["install", "--simulate", "--no-install-recommends", ...names]);
      const missing = plan.matchAll(/^Inst (\S+)/gm).map(([, name]) => name!);
      await run("apt-get", ["download", ...new Set([...names, ...missing])], { cwd: downloads });
      for (const file of globSync(`${downloads}/*.deb`)) {
        await run("dpkg-deb", ["--extract", file, `${downloads}/root`]);
      }
      Deno.renameSync(`${downloads}/root`, root);
    } finally {
      Deno.removeSync(downloads, { recursive: true });
    }
  }
  return { root, environment: { LD_LIBRARY_PATH: globSync(`${root}/{,usr/}lib/{,*-linux-gnu}`).join(":") } };
}
