/**
 * Writes the release's tar.gz archives, for epochd and for the Helm chart. Each has one top-level directory.
 *
 * @module
 */
import { globSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { projectDir } from "../toolchain.ts";
import { type TarEntry, writeTar } from "../tar.ts";
import type { ReleaseFile } from "./content.ts";
import { gzipFile } from "./image.ts";

export type ArchiveFile = Required<Pick<ReleaseFile, "path" | "from" | "mode">>;

export async function writeTarGz(folder: string, files: readonly ArchiveFile[], out: string): Promise<void> {
  const entries = new Map<string, TarEntry>();
  for (const { path, from, mode } of files.toSorted((a, b) => a.path < b.path ? -1 : 1)) {
    const name = `${folder}/${path}`;
    for (const parent of listParentDirectories(name)) entries.set(parent, { name: parent, mode: 0o755 });
    entries.set(name, { name, from, mode });
  }
  const raw = `${out}.tar`;
  await writeTar(raw, [...entries.values()]);
  await gzipFile(raw, out);
  await Deno.remove(raw);
}

/** Packages the Helm chart like `helm package`, but with fixed timestamps. */
export async function packageHelmChart(out: string): Promise<void> {
  const chart = join(projectDir, "charts/epochd");
  const paths = globSync(`${chart}/**/*`, { withFileTypes: true }).filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name));
  await writeTarGz("epochd", paths.map((from) => ({ path: relative(chart, from), from, mode: 0o644 })), out);
}

/** Returns all parent directories of a path, outermost first. */
export function listParentDirectories(path: string): readonly string[] {
  const parent = dirname(path);
  return parent === "." || parent === "/" ? [] : [...listParentDirectories(parent), parent];
}
