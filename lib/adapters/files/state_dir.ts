import { dirname, join } from "node:path";
import { getTemporaryPath } from "../../base/temporary_name.ts";
import { describeError } from "../../base/errors.ts";
import { currentTrustContext, findUntrustedParent, formatMode } from "./trusted_path.ts";

/**
 * Creates the state directory if needed, and checks that it is writable by this user and by no other. Its files
 * determine what epochd and Envoy run. Returns an error message, or undefined if the directory is usable.
 */
export async function prepareStateDir(path: string, trust = currentTrustContext()): Promise<string | undefined> {
  const problem = (detail: string) => `cannot use state directory ${path}: ${detail}`;
  // Check the parents first, so that epochd creates nothing inside another user's directory.
  const untrustedParent = findUntrustedParent(path, trust);
  if (untrustedParent !== undefined) return problem(untrustedParent);
  try {
    await Deno.mkdir(path, { recursive: true, mode: 0o700 });
  } catch (error) {
    // The path or one of its parents exists but is not a directory.
    if (error instanceof Deno.errors.AlreadyExists) return problem("is not a directory");
    return problem(describeError(error));
  }
  // Check the parents again: another user may have created a missing one first.
  const replaced = findUntrustedParent(path, trust);
  if (replaced !== undefined) return problem(replaced);
  try {
    const info = await Deno.stat(path);
    if (!info.isDirectory) return problem("is not a directory");
    const { uid } = trust;
    if (info.uid !== null && info.uid !== uid) {
      return problem(`belongs to uid ${info.uid}, epochd runs as uid ${uid}`);
    }
    // A user who can write here can choose what runs. Refuse such a directory instead of changing its mode: chmod 0700
    // on /tmp would lock out all other users. Read access is harmless, because the files inside have mode 0600.
    const mode = (info.mode ?? 0) & 0o7777;
    // One exception: a pod's fsGroup makes everything in a volume group-writable on every mount, so undo that.
    if ((mode & 0o022) === 0o020 && trust.inPod && !isVolumeRoot(path)) await Deno.chmod(path, 0o700);
    else if ((mode & 0o022) !== 0) {
      const expected = trust.inPod ? `0700, or a directory below it such as ${join(path, "state")}` : "0700";
      return problem(`has mode ${formatMode(mode)}, others may write to it: expected ${expected}`);
    }
    const probe = getTemporaryPath(join(path, ".write"));
    await Deno.writeTextFile(probe, "");
    await Deno.remove(probe);
    await removeAbandonedTempFiles(path);
    return undefined;
  } catch (error) {
    return problem(describeError(error));
  }
}

function isVolumeRoot(path: string): boolean {
  try {
    return Deno.statSync(path).dev !== Deno.statSync(dirname(path)).dev;
  } catch {
    return false;
  }
}

const ABANDONED_MS = 60_000;

/**
 * Removes temporary files left by a killed supervisor. Recent ones are kept, because another supervisor may be writing
 * them.
 */
async function removeAbandonedTempFiles(path: string): Promise<void> {
  for await (const { name, isFile } of Deno.readDir(path)) {
    if (!isFile || !name.endsWith(".tmp")) continue;
    const file = join(path, name);
    const writtenMs = (await Deno.lstat(file).catch(() => undefined))?.mtime?.getTime() ?? Infinity;
    if (Date.now() - writtenMs > ABANDONED_MS) await Deno.remove(file).catch(() => {});
  }
}
