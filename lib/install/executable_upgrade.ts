/**
 * Replaces the installed epochd executable during an upgrade, and keeps the old one as `<path>.previous`. The installed
 * path always holds a runnable file, even if epochd is killed halfway.
 *
 * @module
 */

import { basename, dirname, join } from "node:path";
import { readText } from "../base/content.ts";
import { copyToNewFile, sha256File } from "./file_copy.ts";
import { formatManifest, manifestName, parseManifest } from "./manifest.ts";
import { describeError } from "../base/errors.ts";
import { syncDirectory } from "../base/sync_directory.ts";

/** Matches a staging directory. Its name ends with the pid of the process that created it. */
const STAGING_DIRECTORY = /\.next-(\d{1,10})$/;
/** The library that epochd loads from its own directory. It may be absent if the system provides it. */
const LIBRARY = "libgcc_s.so.1";

/**
 * Returns the installed path for a running executable, even if the file has been deleted or is still in the staging
 * directory of an interrupted upgrade.
 */
export function installedPath(running: string): string {
  const path = running.replace(/ \(deleted\)$/, "");
  const [above, name] = [dirname(path), basename(path)];
  return STAGING_DIRECTORY.test(above) && basename(above).startsWith(`${name}.next-`)
    ? join(dirname(above), name)
    : path;
}

/** The path of this process's executable according to the kernel, or "" when epochd runs from source. */
export function runningExecutable(): string {
  if (!Deno.build.standalone) return "";
  try {
    return Deno.readLinkSync("/proc/self/exe");
  } catch {
    return Deno.execPath();
  }
}

/** Returns the path at which an upgrade keeps the replaced executable. */
export function previousExecutablePath(installed: string): string {
  return `${installed}.previous`;
}

/** Returns the path of an executable's minisign signature. */
export function signaturePath(path: string): string {
  return `${path}.minisig`;
}

/** Returns whether both paths exist and refer to the same inode. */
export async function isSameFile(one: string, other: string): Promise<boolean> {
  const [a, b] = await Promise.all([one, other].map((path) => Deno.stat(path).catch(() => undefined)));
  return a !== undefined && b !== undefined && a.dev === b.dev && a.ino === b.ino;
}

/**
 * Copies `file` and its signature into a staging directory next to the installed executable. The copy keeps the
 * installed base name, because a process is named after its file and `pidof epochd` must find it. On failure, removes
 * the directory and returns an error message.
 */
export async function stageExecutable(file: string, installed: string): Promise<{ readonly path: string } | string> {
  const directory = `${installed}.next-${Deno.pid}`;
  const path = join(directory, basename(installed));
  try {
    await removeAbandonedStaging(installed);
    makeWorldReadableDirectory(directory);
    if (await exists(join(dirname(installed), LIBRARY))) await Deno.symlink(`../${LIBRARY}`, join(directory, LIBRARY));
    await copyToNewFile(file, path, 0o755);
    if (await exists(signaturePath(file))) await copyToNewFile(signaturePath(file), signaturePath(path), 0o644);
    await syncDirectory(directory);
    return { path };
  } catch (error) {
    await discardStagedExecutable(path);
    return `cannot copy ${file} to ${path}: ${describeError(error)}`;
  }
}

/** Creates a directory with mode 0755 whatever the umask is, without a chmod that could follow a link. */
function makeWorldReadableDirectory(path: string): void {
  const umask = Deno.umask(0);
  try {
    Deno.mkdirSync(path, { mode: 0o755 });
  } finally {
    Deno.umask(umask);
  }
}

/** Removes a staged executable together with its staging directory. */
export async function discardStagedExecutable(staged: string): Promise<void> {
  const directory = dirname(staged);
  if (!STAGING_DIRECTORY.test(directory)) return;
  await Deno.remove(directory, { recursive: true }).catch(() => {});
}

/**
 * Renames the staged executable over the installed one, keeps the old one as `.previous`, and updates the signatures
 * and SHA256SUMS. Returns an error message, or undefined on success.
 */
export async function installStagedExecutable(staged: string, installed: string): Promise<string | undefined> {
  const kept = `${installed}.kept-${Deno.pid}`;
  try {
    await saveAsPrevious(installed, kept);
    await moveSignature(installed, previousExecutablePath(installed));
    await Deno.rename(staged, installed);
    await moveSignature(staged, installed);
    await syncDirectory(dirname(installed));
    await updateManifestDigest(installed);
    await discardStagedExecutable(staged);
    return undefined;
  } catch (error) {
    return `cannot replace ${installed} with ${staged}: ${describeError(error)}`;
  } finally {
    // rename(2) leaves the source in place if both names are hard links to the same file.
    await Deno.remove(kept).catch(() => {});
  }
}

/** Moves an executable's signature along with it. If it has none, removes the stale signature at the destination. */
async function moveSignature(from: string, to: string): Promise<void> {
  const [before, after] = [signaturePath(from), signaturePath(to)];
  if (await exists(before)) await Deno.rename(before, after);
  else if (await exists(after)) await Deno.remove(after);
}

async function saveAsPrevious(installed: string, backupPath: string): Promise<void> {
  try {
    await Deno.link(installed, backupPath);
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return;
    // The file system does not support hard links, so copy the file.
    await copyToNewFile(installed, backupPath, 0o755);
  }
  await Deno.rename(backupPath, previousExecutablePath(installed));
}

/**
 * Updates the digest of `epochd` in SHA256SUMS. Otherwise a later `epochd install` from this directory would reject the
 * new file.
 */
async function updateManifestDigest(installed: string): Promise<void> {
  const path = join(dirname(installed), manifestName);
  if (basename(installed) !== "epochd") return;
  const manifest = parseManifest(await readText(path).catch(() => ""));
  const digest = await sha256File(installed);
  if (typeof manifest === "string" || digest === undefined) return;
  const temporary = `${path}.next-${Deno.pid}`;
  await Deno.writeTextFile(temporary, formatManifest({ ...manifest, epochd: digest }), {
    mode: 0o644,
    createNew: true,
  });
  await Deno.rename(temporary, path);
}

/** Removes the staging directories left by killed upgrades, unless a process is still running from them. */
async function removeAbandonedStaging(installed: string): Promise<void> {
  const directory = dirname(installed);
  const running = new Set<string>();
  for await (const { name } of Deno.readDir("/proc")) {
    if (!/^\d+$/.test(name)) continue;
    const exe = await Deno.readLink(`/proc/${name}/exe`).catch(() => undefined);
    if (exe !== undefined) running.add(exe);
  }
  for await (const { name, isDirectory } of Deno.readDir(directory)) {
    const pid = isDirectory && name.startsWith(`${basename(installed)}.next-`)
      ? STAGING_DIRECTORY.exec(name)?.[1]
      : undefined;
    if (pid === undefined || await exists(`/proc/${pid}`)) continue;
    const path = join(directory, name, basename(installed));
    if (!running.has(path)) await discardStagedExecutable(path);
  }
}

async function exists(path: string): Promise<boolean> {
  return await Deno.stat(path).then(() => true, () => false);
}
