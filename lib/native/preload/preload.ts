/**
 * Locates the library that is preloaded into Envoy and builds its environment. The library saves Envoy's last stderr
 * message and changes its parent-death signal. Envoy still starts if the library is missing.
 *
 * @module
 */

import { Buffer } from "node:buffer";
import { join } from "node:path";
import { getTemporaryPath } from "../../base/temporary_name.ts";
import { LIBRARY } from "./library.ts";

const NAME = "libepochd-preload.so";
/** What the loader takes LD_PRELOAD apart by, and `$ORIGIN` and the like, which it replaces. */
const SPLITS = /[\s:$]/;

/**
 * The library in the first of these directories that lets programs run, compared byte by byte and written where it is another one. Where none
 * does (/run is `noexec` on Debian), in this process' memory; undefined where that can't be had either.
 */
export function writeLibrary(directories: Iterable<string>, mountInfo = readMountInfo()): string | undefined {
  const bytes = Buffer.from(LIBRARY[Deno.build.arch], "base64");
  for (const directory of directories) {
    const path = join(directory, NAME);
    const temporary = getTemporaryPath(path);
    try {
      if (SPLITS.test(path) || isNoExec(Deno.realPathSync(directory), mountInfo)) continue;
      if (holds(path, bytes)) return path;
      // Anew by rename: another supervisor's Envoy may be starting with the one that is there.
      Deno.writeFileSync(temporary, bytes, { mode: 0o755, createNew: true });
      Deno.renameSync(temporary, path);
      return path;
    } catch {
      // The next one may be writable.
    }
  }
  return inMemory ??= keepInMemory(bytes);
}

let inMemory: string | undefined;

/** Only the second choice: the loader does not find it if this process dies just before Envoy's exec. */
function keepInMemory(bytes: Buffer): string | undefined {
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

/** Its own file, and no link to one of others. */
function holds(path: string, bytes: Buffer): boolean {
  try {
    const { isFile, uid, mode } = Deno.lstatSync(path);
    return isFile && uid === Deno.uid() && ((mode ?? 0o777) & 0o022) === 0 && bytes.equals(Deno.readFileSync(path));
  } catch {
    return false;
  }
}

export interface Preloaded {
  /** The file for its last message. */
  readonly lastMessage: string;
  /** Gets SIGKILL, not SIGTERM, when this process dies. */
  readonly followsSupervisor: boolean;
}

/**
 * The environment that preloads it, behind what is preloaded already: a sanitizer has to be the first. LD_PRELOAD that is set and empty is
 * an operator's wish that nothing is preloaded.
 */
export function preloadEnv(
  library: string | undefined,
  { lastMessage, followsSupervisor }: Preloaded,
  present = Deno.env.get("LD_PRELOAD"),
): Record<string, string> {
  if (library === undefined || present === "") return {};
  return {
    LD_PRELOAD: present === undefined ? library : `${present}:${library}`,
    EPOCHD_LAST_MESSAGE: lastMessage,
    ...(followsSupervisor ? followSupervisorEnv() : {}),
  };
}

/** Makes the preloaded library request SIGKILL instead of SIGTERM for Envoy when this process dies. */
export function followSupervisorEnv(): Record<string, string> {
  return { EPOCHD_SUPERVISOR_PID: String(Deno.pid) };
}

/** By the mount that is nearest above the directory: the loader could not map the library from a `noexec` one. */
export function isNoExec(directory: string, mountInfo: string): boolean {
  let [longest, found] = [-1, false];
  for (const line of mountInfo.split("\n")) {
    const [, , , , point, options = ""] = line.split(" ");
    if (point === undefined) continue;
    // Later ones of the same place lie on top.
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
