// Owns: the state directory as a place: that it exists, is ours alone and can be written. Must not: know what lies in it.

import { dirname, join } from "node:path";
import { temporaryFor } from "../../base/temporary_name.ts";
import { reason } from "../../base/errors.ts";
import { distrustAbove, octal, thisTrust } from "./trusted_path.ts";

/** Resolves to the problem, or undefined when the directory can be used. What runs as epochd and as Envoy lies in it. */
export async function prepareStateDir(path: string, trust = thisTrust()): Promise<string | undefined> {
  const problem = (why: string) => `use state directory ${path}: ${why}`;
  // Before it is made: nothing of epochd's is left in a directory of others.
  const wrong = distrustAbove(path, trust);
  if (wrong !== undefined) return problem(wrong);
  try {
    await Deno.mkdir(path, { recursive: true, mode: 0o700 });
  } catch (error) {
    // The path, or a part of it, is something else.
    if (error instanceof Deno.errors.AlreadyExists) return problem("is not a directory");
    return problem(reason(error));
  }
  // Again: another user may have created a missing part first.
  const replaced = distrustAbove(path, trust);
  if (replaced !== undefined) return problem(replaced);
  try {
    const info = await Deno.stat(path);
    if (!info.isDirectory) return problem("is not a directory");
    const { uid } = trust;
    if (info.uid !== null && info.uid !== uid) {
      return problem(`belongs to uid ${info.uid}, epochd runs as uid ${uid}`);
    }
    // A user who may write here may choose what runs. It is refused, not mended: /tmp with 0700 would lock all other users out. Others may read its
    // names: what lies in it has 0600.
    const mode = (info.mode ?? 0) & 0o7777;
    // fsGroup gives a pod's volume to a group each time it is mounted, and all that lies in it.
    if ((mode & 0o022) === 0o020 && trust.inPod && !isVolumeRoot(path)) await Deno.chmod(path, 0o700);
    else if ((mode & 0o022) !== 0) {
      const expected = trust.inPod ? `0700, or a directory below it such as ${join(path, "state")}` : "0700";
      return problem(`has mode ${octal(mode)}, others may write to it: expected ${expected}`);
    }
    const probe = temporaryFor(join(path, ".write"));
    await Deno.writeTextFile(probe, "");
    await Deno.remove(probe);
    await sweep(path);
    return undefined;
  } catch (error) {
    return problem(reason(error));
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

/** Removes what a killed supervisor was writing; what is young, another one may be writing. */
async function sweep(path: string): Promise<void> {
  for await (const { name, isFile } of Deno.readDir(path)) {
    if (!isFile || !name.endsWith(".tmp")) continue;
    const file = join(path, name);
    const writtenMs = (await Deno.lstat(file).catch(() => undefined))?.mtime?.getTime() ?? Infinity;
    if (Date.now() - writtenMs > ABANDONED_MS) await Deno.remove(file).catch(() => {});
  }
}
