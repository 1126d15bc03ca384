/**
 * Builds the deb and rpm packages with nfpm.
 *
 * @module
 */
import { join } from "node:path";
import config from "../../deno.json" with { type: "json" };
import { type Processor, PROCESSORS } from "../processor.ts";
import { run, runPython } from "../run.ts";
import { projectDir, toolsDir } from "../toolchain.ts";
import { listParentDirectories } from "./archive.ts";
import type { ReleaseFile } from "./content.ts";

export const PACKAGERS = ["deb", "rpm"] as const;

export interface PackageOptions {
  readonly processor: Processor;
  readonly content: readonly ReleaseFile[];
  readonly timeSeconds: number;
  /** Scratch directory for nfpm's configuration and for generated files. */
  readonly work: string;
  /** Output directory. nfpm names the packages by the deb and rpm conventions. */
  readonly out: string;
  /** Package version. Defaults to the version in deno.json. */
  readonly version?: string;
}

export async function buildDebAndRpmPackages(options: PackageOptions): Promise<void> {
  const { processor, content, timeSeconds, work, out, version = config.version } = options;
  const time = new Date(timeSeconds * 1000).toISOString();
  const folder = join(projectDir, "deploy/packages");
  const path = join(work, `nfpm-${PROCESSORS[processor].image}.json`);
  const nfpmConfig = {
    name: "epochd",
    arch: PROCESSORS[processor].image,
    version,
    release: "1",
    section: "net",
    maintainer: "The authors of epochd <epochd@localhost>",
    description: "Keeps Envoy serving while its bootstrap, flags, executable or supervisor change",
    license: config.license,
    mtime: time,
    contents: await buildNfpmContents(content, work),
    scripts: {
      postinstall: join(folder, "after-install.sh"),
      preremove: join(folder, "before-remove.sh"),
      postremove: join(folder, "after-remove.sh"),
    },
    overrides: {
      deb: { depends: ["libc6 (>= 2.28)", "passwd"], recommends: ["systemd"] },
      rpm: { depends: ["glibc >= 2.28", "shadow-utils"], recommends: ["systemd"] },
    },
    rpm: { buildhost: "localhost" },
  };
  await Deno.writeTextFile(path, JSON.stringify(nfpmConfig));
  await runPython("tools/setup.py", "--release", "--no-envoy");
  for (const packager of PACKAGERS) {
    await run(join(toolsDir, "bin/nfpm"), ["package", "--config", path, "--packager", packager, "--target", out], {
      env: { SOURCE_DATE_EPOCH: String(timeSeconds) },
    });
  }
}

async function buildNfpmContents(content: readonly ReleaseFile[], work: string): Promise<readonly unknown[]> {
  const installed = content.flatMap(({ installed, ...file }) =>
    installed === undefined ? [] : [{ ...file, installed }]
  );
  const files = await Promise.all(installed.map(async ({ from, mode, installed }, at) => {
    let src = from;
    if (typeof src !== "string") {
      src = join(work, `file-${at}`);
      await Deno.writeFile(src, from as Uint8Array);
    }
    // Mark files in /etc as configuration, so that an upgrade keeps the user's edits.
    const type = installed.startsWith("/etc/") ? { type: "config|noreplace" } : {};
    return { src, dst: installed, ...type, file_info: { mode, owner: "root", group: "root" } };
  }));
  const links = ["epochd", "epochd-probe"].map((name) => {
    return { src: `../lib/epochd/${name}`, dst: `/usr/bin/${name}`, type: "symlink" };
  });
  // List epochd's directories in the package, or they would be left behind on removal.
  const own = new Set(
    installed.flatMap(({ installed }) => listParentDirectories(installed)).filter((path) =>
      /\/epochd(\/|$)/.test(path)
    ),
  );
  return [...[...own].sort().map((dst) => ({ dst, type: "dir", file_info: { mode: 0o755 } })), ...files, ...links];
}
