/**
 * Locates the library that is preloaded into Envoy and builds its environment. The library saves Envoy's last stderr
 * message. Envoy still starts if the library is missing.
 *
 * @module
 */

import { Buffer } from "node:buffer";
import { join } from "node:path";
import { getTemporaryPath } from "../../base/temporary_name.ts";
import { LIBRARY } from "./library.ts";

const NAME = "libepochd-preload.so";
/**
 * Characters that the dynamic loader treats specially in LD_PRELOAD: separators, and the `$` of `$ORIGIN` and the like.
 */
const SPLITS = /[\s:$]/;

/**
 * Writes the preload library to the first usable directory, unless an identical file is there, and returns its path. If
 * none is usable (/run is `noexec` on Debian), it falls back to a memfd. Returns undefined if that fails too.
 */
export function writeLibrary(directories: Iterable<string>, mountInfo = readMountInfo()): string | undefined {
  const bytes = Buffer.from(LIBRARY[Deno.build.arch], "base64");
  for (const directory of directories) {
    const path = join(directory, NAME);
    const temporary = getTemporaryPath(path);
    try {
      if (SPLITS.test(path) || isNoExec(Deno.realPathSync(directory), mountInfo)) continue;
      if (isOwnFileWithContent(path, bytes)) return path;
      // Replace the library atomically, because another supervisor's Envoy may be loading the existing file.
      Deno.writeFileSync(temporary, bytes, { mode: 0o755, createNew: true });
      Deno.renameSync(temporary, path);
      return path;
    } catch {
      // Try the next directory, which may be writable.
    }
  }
  return inMemory ??= writeToMemfd(bytes);
}

let inMemory: string | undefined;

/**
 * Writes the library to a memfd and returns its /proc path. This is only a fallback: the path disappears if this
 * process dies just before Envoy's exec.
 */
function writeToMemfd(bytes: Buffer): string | undefined {
  try {
    const libc = Deno.dlopen("libc.so.6", { memfd_create: { parameters: ["buffer", "u32"], result: "i32" } });
    const CLOSE_ON_EXEC = 1;
    const descriptor = libc.symbols.memfd_create(new TextEncoder().encode(`${NAME}\0`), CLOSE_ON_EXEC);
    libc.close();
    const path = `/proc/${Deno.pid}/fd/${descriptor}`;
    Deno.writeFileSync(path, bytes, { create: false });
    return path;
  } catch {
    return undefined;
  }
}

/** Whether the path is a regular file with exactly these bytes that this user owns and no other user can write. */
function isOwnFileWithContent(path: string, bytes: Buffer): boolean {
  try {
    const { isFile, uid, mode } = Deno.lstatSync(path);
    return isFile && uid === Deno.uid() && ((mode ?? 0o777) & 0o022) === 0 && bytes.equals(Deno.readFileSync(path));
  } catch {
    return false;
  }
}

/**
 * Returns the environment variables that preload the library into Envoy. It is appended to LD_PRELOAD, because a
 * sanitizer must come first. An operator can set LD_PRELOAD to an empty string to disable preloading.
 *
 * @param lastMessage The file in which the library saves Envoy's last stderr message.
 */
export function preloadEnv(
  library: string | undefined,
  lastMessage: string,
  present = Deno.env.get("LD_PRELOAD"),
): Record<string, string> {
  if (library === undefined || present === "") return {};
  return {
    LD_PRELOAD: present === undefined ? library : `${present}:${library}`,
    EPOCHD_LAST_MESSAGE: lastMessage,
  };
}

/** Whether the directory is on a `noexec` mount, from which the dynamic loader could not map the library. */
export function isNoExec(directory: string, mountInfo: string): boolean {
  let [longest, found] = [-1, false];
  for (const line of mountInfo.split("\n")) {
    const [, , , , point, options = ""] = line.split(" ");
    if (point === undefined) continue;
    // Of several mounts at the same mount point, the last one listed is the visible one.
    const isAbove = point === "/" || directory === point || directory.startsWith(`${point}/`);
    if (!isAbove || point.length < longest) continue;
    [longest, found] = [point.length, options.split(",").includes("noexec")];
  }
  return found;
}

function readMountInfo(): string {
  try {
    return Deno.readTextFileSync("/proc/self/mountinfo");
  } catch {
    return "";
  }
}
