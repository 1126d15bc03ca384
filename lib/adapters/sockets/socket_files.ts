import { identifyFile } from "../../base/content.ts";
import { resolveFromStartDirectory } from "../../base/start_directory.ts";
import { readProcStatSync } from "../system/proc_stat.ts";
import { findListeningPid, isSocketFileDead } from "../system/unix_socket_names.ts";

/** Returns the absolute path in a listener's URL, or undefined if that is not of a socket file. */
export function getSocketFile(url: string): string | undefined {
  const path = /^unix:\/\/(?!@)(.*)$/s.exec(url)?.[1];
  return path && resolveFromStartDirectory(path);
}

/** Whether the URLs of two listeners lead to the same existing file, as /run/a and /var/run/a do. */
export function isSameSocketFile(url: string, otherUrl: string): boolean {
  const [path, other] = [getSocketFile(url), getSocketFile(otherUrl)];
  const id = path && other && identifyFile(path);
  return id !== undefined && id === identifyFile(other!);
}

/** Notices when the file of a unix listener no longer leads to the serving Envoy. */
export class SocketFiles {
  /** By path: the file that was last seen in use, and the pid of the Envoy that it was found not to belong to. */
  readonly #known = new Map<string, { readonly id: string; readonly foreignTo?: number }>();

  /** Returns the paths that are gone or replaced. */
  listLost(paths: readonly string[], pid: number): readonly string[] {
    for (const path of this.#known.keys()) if (!paths.includes(path)) this.#known.delete(path);
    return paths.filter((path) => this.#isLost(path, pid));
  }

  #isLost(path: string, pid: number): boolean {
    const [file, known] = [resolveFromStartDirectory(path), this.#known.get(path)];
    if (isSocketFileDead(file)) return known !== undefined || (path.startsWith("/") && sharesPathsWith(pid));
    const id = identifyFile(file);
    if (id === undefined) return false;
    if (id === known?.id && (known.foreignTo ?? pid) === pid) return known.foreignTo === pid;
    // Envoy may have bound the new file itself. Finding that out takes a connection, so it is done only after a change.
    const owner = known === undefined ? pid : findListeningPid(file);
    if (owner === undefined) return false;
    const isOwn = owner === pid || owner === Deno.pid || readProcStatSync(owner)?.parentPid === pid;
    this.#known.set(path, { id, foreignTo: isOwn ? undefined : pid });
    return !isOwn;
  }
}

/** Whether an absolute path means the same to a process as to epochd. A wrapper script can change that. */
function sharesPathsWith(pid: number): boolean {
  return ["ns/mnt", "root"].every((name) => {
    const id = identifyFile(`/proc/${pid}/${name}`);
    return id !== undefined && id === identifyFile(`/proc/self/${name}`);
  });
}
