/**
 * Implements `epochd install`, which copies epochd's executables and library into a directory.
 *
 * @module
 */

import { dirname, join } from "node:path";
import { readText } from "../base/content.ts";
import { copyToNewFile, sha256File } from "./file_copy.ts";
import {
  installedFileMode,
  type InstalledName as Name,
  type Manifest,
  manifestName,
  parseManifest,
  programFiles,
} from "./manifest.ts";
import { describeError } from "../base/errors.ts";
import { syncDirectory } from "../base/sync_directory.ts";

export interface InstalledFile {
  readonly name: Name;
  /**
   * What the installation did. `current` means that the content and mode were already correct and the file was not
   * touched.
   */
  readonly action: "installed" | "replaced" | "current";
  readonly bytes: number;
  readonly sha256: string;
}

export type Installation =
  | { readonly kind: "installed"; readonly files: readonly InstalledFile[] }
  | { readonly kind: "failed"; readonly problem: string };

class InstallError extends Error {}

/**
 * Suffix of staged files. It is specific to epochd, so that cleaning up after a killed installation never deletes other
 * files.
 */
const STAGED_SUFFIX = ".epochd-install.tmp";

/**
 * Installs the files listed in `sourceDir`'s SHA256SUMS into `targetDir`. All files are verified and staged before the
 * first one is renamed into place. Concurrent installations are serialized by a lock on `targetDir`.
 */
export async function install(sourceDir: string, targetDir: string): Promise<Installation> {
  try {
    const wanted = await verifySourceChecksums(sourceDir);
    await makeDirectory(targetDir);
    using lock = await withErrorContext(`open ${targetDir}`, () => Deno.open(targetDir));
    await withErrorContext(`lock ${targetDir}`, () => lock.lock(true));
    return { kind: "installed", files: await installAll(sourceDir, targetDir, wanted) };
  } catch (error) {
    if (error instanceof InstallError) return { kind: "failed", problem: error.message };
    throw error;
  }
}

async function makeDirectory(path: string): Promise<void> {
  const info = await Deno.stat(path).catch(() => undefined);
  if (info !== undefined && !info.isDirectory) {
    throw new InstallError(`cannot install into ${path}: it is not a directory`);
  }
  await withErrorContext(`create ${path}`, () => Deno.mkdir(path, { recursive: true, mode: 0o755 }));
}

interface SourceFile {
  readonly name: Name;
  readonly sha256: string;
}

/**
 * Verifies the source files against SHA256SUMS, so that a truncated copy is not installed. Returns the files to
 * install.
 */
async function verifySourceChecksums(sourceDir: string): Promise<readonly SourceFile[]> {
  const path = join(sourceDir, manifestName);
  const text = await withErrorContext(`read ${path}`, () => readText(path));
  const manifest: Manifest | string = parseManifest(text);
  if (typeof manifest === "string") throw new InstallError(`cannot read ${path}: ${manifest}`);
  for (const name of programFiles) {
    const source = join(sourceDir, name);
    const found = await withErrorContext(`read ${source}`, () => sha256File(source));
    if (found === undefined) {
      throw new InstallError(`cannot read ${source}: it does not exist, expected it next to ${path}`);
    }
    if (found !== manifest[name]) {
      const { size } = await Deno.stat(source);
      throw new InstallError(
        `${source} is truncated or modified: ${size} bytes with sha256 ${found}, expected ${manifest[name]}`,
      );
    }
  }
  const own = await sha256File(path);
  return [...programFiles.map((name) => ({ name, sha256: manifest[name] })), { name: manifestName, sha256: own! }];
}

async function installAll(
  sourceDir: string,
  dir: string,
  wanted: readonly SourceFile[],
): Promise<readonly InstalledFile[]> {
  await removeStagedFiles(dir);
  const files: InstalledFile[] = [];
  try {
    for (const { name, sha256 } of wanted) {
      const target = join(dir, name);
      const action = await chooseInstallAction(target, name, sha256);
      const source = join(sourceDir, name);
      if (action !== "current") await copyAndVerifyStagedFile(source, target + STAGED_SUFFIX, name, sha256);
      files.push({ name, action, bytes: (await Deno.stat(source)).size, sha256 });
    }
    for (const { name, action } of files) {
      const target = join(dir, name);
      if (action !== "current") {
        await withErrorContext(`install ${target}`, () => Deno.rename(target + STAGED_SUFFIX, target));
      }
    }
    await withErrorContext(`sync ${dir}`, () => syncDirectory(dir));
    return files;
  } catch (error) {
    await removeStagedFiles(dir).catch(() => {});
    throw error;
  }
}

async function chooseInstallAction(target: string, name: Name, sha256: string): Promise<InstalledFile["action"]> {
  const info = await Deno.lstat(target).catch((error) => {
    if (error instanceof Deno.errors.NotFound) return undefined;
    throw new InstallError(`cannot stat ${target}: ${describeError(error)}`);
  });
  if (info === undefined) return "installed";
  if (info.isDirectory) throw new InstallError(`cannot install ${target}: a directory exists at that path`);
  const isRight = info.isFile && ((info.mode ?? 0) & 0o7777) === installedFileMode(name) &&
    await withErrorContext(`read ${target}`, () => sha256File(target)) === sha256;
  return isRight ? "current" : "replaced";
}

async function copyAndVerifyStagedFile(source: string, staged: string, name: Name, sha256: string): Promise<void> {
  const { size } = await Deno.stat(source);
  await withErrorContext(
    `write ${staged} (${size} bytes)`,
    () => copyToNewFile(source, staged, installedFileMode(name)),
  );
  const written = await withErrorContext(`read ${staged}`, () => sha256File(staged));
  if (written !== sha256) {
    throw new InstallError(`cannot write ${staged}: it reads back with sha256 ${written}, expected ${sha256}`);
  }
}

async function removeStagedFiles(dir: string): Promise<void> {
  const names = await withErrorContext(`list ${dir}`, () => Array.fromAsync(Deno.readDir(dir), ({ name }) => name));
  for (const name of names.filter((name) => name.endsWith(STAGED_SUFFIX))) {
    await withErrorContext(`remove ${join(dir, name)}`, () => Deno.remove(join(dir, name)));
  }
}

async function withErrorContext<T>(description: string, operation: () => Promise<T>): Promise<T> {
  try {
    return await operation();
  } catch (error) {
    throw new InstallError(`cannot ${description}: ${describeError(error)}`);
  }
}

/** Returns the directory of the running epochd executable, or undefined if epochd runs from source. */
export async function findExecutableDirectory(): Promise<string | undefined> {
  return Deno.build.standalone ? dirname(await Deno.realPath(Deno.execPath())) : undefined;
}
