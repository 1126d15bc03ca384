/**
 * Checks whether another user could replace a file, based on the owner and mode of every component of its path.
 *
 * @module
 */

import { dirname, isAbsolute, join, resolve } from "node:path";
import { describeError } from "../../base/errors.ts";

/** The kernel's limit on symlinks in one path resolution (ELOOP). */
const MAX_LINKS = 40;
const WRITABLE_BY_OTHERS = 0o022;
const STICKY = 0o1000;

export interface TrustContext {
  readonly uid: number | null;
  /**
   * Whether epochd runs in a Kubernetes pod. kubelet creates an emptyDir with mode 0777, which is safe because only the
   * containers that mount it can write to it.
   */
  readonly inPod: boolean;
}

/** Returns the uid of this process and whether it runs in a Kubernetes pod. */
export function currentTrustContext(): TrustContext {
  return { uid: Deno.uid(), inPod: Deno.env.get("KUBERNETES_SERVICE_HOST") !== undefined };
}

/**
 * Returns a message that names the first component of a directory's path that another user could modify. Returns
 * undefined if there is none, or if a component does not exist.
 *
 * @param finalSymlink Whether the last component may be a symlink.
 */
export function findUntrustedComponent(
  path: string,
  trust: TrustContext,
  finalSymlink: "followed" | "refused" = "followed",
): string | undefined {
  return findPathPermissionProblem(path, trust, { finalSymlink, checksTarget: true });
}

/**
 * Like {@link findUntrustedComponent}, but does not check the file or directory that the path finally resolves to.
 * Every symlink is checked, including one in the last position, because its owner can retarget it later.
 */
export function findUntrustedParent(path: string, trust: TrustContext): string | undefined {
  return findPathPermissionProblem(path, trust, { finalSymlink: "followed", checksTarget: false });
}

/**
 * Returns a message if another user owns a symlink in a log file's path, or the file's directory. Such a symlink could
 * make root append to any file on the machine. Modes are not checked, because /var/log is group-writable on Ubuntu.
 */
export function findLogPathOwnerProblem(
  path: string,
  trust = currentTrustContext(),
  linksLeft = MAX_LINKS,
): string | undefined {
  const names = splitPath(resolve(path));
  for (const at of names.keys()) {
    const part = join("/", ...names.slice(0, at + 1));
    try {
      const info = Deno.lstatSync(part);
      const needsOwnerCheck = info.isSymlink || (!info.isFile && at >= names.length - 2);
      const problem = needsOwnerCheck ? checkOwnedByRootOrTrustedUser(info, trust) : undefined;
      if (problem !== undefined) return `${part} ${problem}`;
      if (!info.isSymlink) continue;
      if (linksLeft === 0) return `${part}: too many levels of symbolic links`;
      return findLogPathOwnerProblem(
        resolve(dirname(part), Deno.readLinkSync(part), ...names.slice(at + 1)),
        trust,
        linksLeft - 1,
      );
    } catch (error) {
      if (!(error instanceof Deno.errors.NotFound)) return `${part}: ${describeError(error)}`;
    }
  }
  return undefined;
}

/**
 * Resolves `path` one component at a time and returns the first ownership or mode problem. With `checksTarget`, the
 * last component must be a directory that only its owner can write to.
 */
function findPathPermissionProblem(
  path: string,
  trust: TrustContext,
  { finalSymlink, checksTarget }: {
    readonly finalSymlink: "followed" | "refused";
    readonly checksTarget: boolean;
  },
): string | undefined {
  // Do not normalize the path: after a symlink, ".." refers to the parent of the link's target.
  let parts = splitPath(isAbsolute(path) ? path : `${resolve()}/${path}`);
  let at = "/";
  let device = -1;
  for (let links = 0; parts.length > 0;) {
    const [part = "", ...rest] = parts;
    const here = join(at, part);
    const isLast = rest.length === 0;
    try {
      const info = Deno.lstatSync(here);
      if (isLast && !checksTarget && !info.isSymlink) return undefined;
      const ownerError = checkOwnedByRootOrTrustedUser(info, trust);
      if (ownerError !== undefined) return `${here} ${ownerError}`;
      if (info.isSymlink) {
        if ((isLast && finalSymlink === "refused") || ++links > MAX_LINKS) {
          return `${here} is a symbolic link, expected a directory`;
        }
        const target = Deno.readLinkSync(here);
        parts = [...splitPath(isAbsolute(target) ? target : `${at}/${target}`), ...rest];
        at = "/";
        device = -1;
        continue;
      }
      if (!info.isDirectory) return checksTarget ? `${here} is not a directory` : undefined;
      const mode = info.mode ?? 0;
      // In a sticky directory such as /tmp, users cannot replace each other's files.
      const isVolume = trust.inPod && device !== -1 && info.dev !== device;
      const isGuarded = !isLast && ((mode & STICKY) !== 0 || isVolume);
      device = info.dev;
      if ((mode & WRITABLE_BY_OTHERS) !== 0 && !isGuarded) return `${here} ${describeUnsafeMode(mode)}`;
    } catch (error) {
      if (error instanceof Deno.errors.NotFound) return undefined;
      return `${here}: ${describeError(error)}`;
    }
    at = here;
    parts = rest;
  }
  return undefined;
}

/** Returns an error message unless the file belongs to root or to the trusted user. */
export function checkOwnedByRootOrTrustedUser(
  { uid }: Deno.FileInfo,
  trust: Pick<TrustContext, "uid">,
): string | undefined {
  if (uid === null || uid === 0 || uid === trust.uid || uid === readRootDirectoryUid()) return undefined;
  return `belongs to uid ${uid}: expected root or epochd's uid ${trust.uid}`;
}

/** Returns the error message for a mode that lets other users write. */
export function describeUnsafeMode(mode: number): string {
  return `has mode ${formatMode(mode)}, others may write to it: expected 0755 or less`;
}

/** Formats the permission bits of a file mode as four octal digits, such as `0755`. */
export function formatMode(mode: number): string {
  return (mode & 0o7777).toString(8).padStart(4, "0");
}

/** Returns the owner of `/`. Inside a user namespace, the host's root user has a uid other than 0. */
function readRootDirectoryUid(): number | null {
  return Deno.statSync("/").uid;
}

function splitPath(path: string): string[] {
  return path.split("/").filter((name) => name !== "" && name !== ".");
}
