// Owns: the installed executable while another one takes its place: staged beside it, then put in place, the old one kept.
// Must not: run or check either. At every moment, killed wherever it may be, a startable file is at the installed path.

import { basename, dirname, join } from "node:path";
import { readText } from "../base/content.ts";
import { copyToNew, digestOf } from "./file_copy.ts";
import { formatManifest, manifestName, parseManifest } from "./manifest.ts";
import { reason } from "../base/errors.ts";
import { syncDirectory } from "../base/sync_directory.ts";

/** The directory of the staged files, named by the pid of the process that stages them. */
const STAGED = /\.next-(\d{1,10})$/;
/** What the executable finds beside itself; the library may as well be the machine's. */
const BESIDE = ["libgcc_s.so.1", "epochd-stand-in"];

/** The place of a supervisor's file, also where it is still that of an upgrade that was cut short. */
export function installedPath(running: string): string {
  const path = running.replace(/ \(deleted\)$/, "");
  const [above, name] = [dirname(path), basename(path)];
  return STAGED.test(above) && basename(above).startsWith(`${name}.next-`) ? join(dirname(above), name) : path;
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

export function previousPath(installed: string): string {
  return `${installed}.previous`;
}

/** Where the minisign signature of an executable stands. */
export function signatureOf(path: string): string {
  return `${path}.minisig`;
}

export async function isSameFile(one: string, other: string): Promise<boolean> {
  const [a, b] = await Promise.all([one, other].map((path) => Deno.stat(path).catch(() => undefined)));
  return a !== undefined && b !== undefined && a.dev === b.dev && a.ino === b.ino;
}

/**
 * A copy beside the installed one, on disk, in a directory of its own: a process has its file's name for life, and `pidof epochd` is to
 * find it. The problem where it can't be had, and nothing is left then.
 */
export async function stage(file: string, installed: string): Promise<{ readonly path: string } | string> {
  const directory = `${installed}.next-${Deno.pid}`;
  const path = join(directory, basename(installed));
  try {
    await removeLeft(installed);
    makePublicDirectory(directory);
    for (const name of BESIDE) {
      if (await exists(join(dirname(installed), name))) await Deno.symlink(`../${name}`, join(directory, name));
    }
    await copyToNew(file, path, 0o755);
    if (await exists(signatureOf(file))) await copyToNew(signatureOf(file), signatureOf(path), 0o644);
    await syncDirectory(directory);
    return { path };
  } catch (error) {
    await discard(path);
    return `copy ${file} to ${path}: ${reason(error)}`;
  }
}

/** Creates a directory with mode 0755 whatever the umask is, without a chmod that could follow a link. */
function makePublicDirectory(path: string): void {
  const umask = Deno.umask(0);
  try {
    Deno.mkdirSync(path, { mode: 0o755 });
  } finally {
    Deno.umask(umask);
  }
}

/** With its directory, in which nothing else is. */
export async function discard(staged: string): Promise<void> {
  const directory = dirname(staged);
  if (!STAGED.test(directory)) return;
  await Deno.remove(directory, { recursive: true }).catch(() => {});
}

/** The problem, or undefined. */
export async function putInPlace(staged: string, installed: string): Promise<string | undefined> {
  const kept = `${installed}.kept-${Deno.pid}`;
  try {
    await keep(installed, kept);
    await moveSignature(installed, previousPath(installed));
    await Deno.rename(staged, installed);
    await moveSignature(staged, installed);
    await syncDirectory(dirname(installed));
    await retellManifest(installed);
    await discard(staged);
    return undefined;
  } catch (error) {
    return `put ${staged} in the place of ${installed}: ${reason(error)}`;
  } finally {
    // A rename onto another name of the same file leaves both.
    await Deno.remove(kept).catch(() => {});
  }
}

/** A signature goes with its executable; one of another is worth nothing. */
async function moveSignature(from: string, to: string): Promise<void> {
  const [before, after] = [signatureOf(from), signatureOf(to)];
  if (await exists(before)) await Deno.rename(before, after);
  else if (await exists(after)) await Deno.remove(after);
}

async function keep(installed: string, kept: string): Promise<void> {
  try {
    await Deno.link(installed, kept);
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return;
    // A file system without links.
    await copyToNew(installed, kept, 0o755);
  }
  await Deno.rename(kept, previousPath(installed));
}

/** `epochd install` takes from this directory only what the list beside it says. */
async function retellManifest(installed: string): Promise<void> {
  const path = join(dirname(installed), manifestName);
  if (basename(installed) !== "epochd") return;
  const manifest = parseManifest(await readText(path).catch(() => ""));
  const digest = await digestOf(installed);
  if (typeof manifest === "string" || digest === undefined) return;
  const temporary = `${path}.next-${Deno.pid}`;
  await Deno.writeTextFile(temporary, formatManifest({ ...manifest, epochd: digest }), {
    mode: 0o644,
    createNew: true,
  });
  await Deno.rename(temporary, path);
}

/** What killed upgrades have left, and no process runs. */
async function removeLeft(installed: string): Promise<void> {
  const directory = dirname(installed);
  const running = new Set<string>();
  for await (const { name } of Deno.readDir("/proc")) {
    if (!/^\d+$/.test(name)) continue;
    const exe = await Deno.readLink(`/proc/${name}/exe`).catch(() => undefined);
    if (exe !== undefined) running.add(exe);
  }
  for await (const { name, isDirectory } of Deno.readDir(directory)) {
    const pid = isDirectory && name.startsWith(`${basename(installed)}.next-`) ? STAGED.exec(name)?.[1] : undefined;
    if (pid === undefined || await exists(`/proc/${pid}`)) continue;
    const path = join(directory, name, basename(installed));
    if (!running.has(path)) await discard(path);
  }
}

async function exists(path: string): Promise<boolean> {
  return await Deno.stat(path).then(() => true, () => false);
}
