// Owns: whether another user could replace what lies at a path: by its owner, and by each directory on the way to it.
// Must not: read content, or change anything.

import { dirname, isAbsolute, join, resolve } from "node:path";
import { reason } from "../../base/errors.ts";

/** As the kernel: more links on one way are a loop. */
const MAX_LINKS = 40;
const WRITABLE_BY_OTHERS = 0o022;
const STICKY = 0o1000;

export interface Trust {
  readonly uid: number | null;
  /** kubelet makes the root of an emptyDir 0777; the pod decides which of its containers get it. */
  readonly inPod: boolean;
}

export function thisTrust(): Trust {
  return { uid: Deno.uid(), inPod: Deno.env.get("KUBERNETES_SERVICE_HOST") !== undefined };
}

/**
 * Why other users could change what the path leads to, named by the part where they could; undefined where they can't, or where a part
 * is missing. `isLink`: what to do where the last part is a symbolic link.
 */
export function distrust(path: string, trust: Trust, isLink: "followed" | "refused" = "followed"): string | undefined {
  return walk(path, trust, { isLink, hasEnd: true });
}

/**
 * Like {@link distrust}, but without judging the file or directory that the path finally leads to. Every symbolic link
 * on the way counts, including one in the last position, because its owner can point it elsewhere later.
 */
export function distrustAbove(path: string, trust: Trust): string | undefined {
  return walk(path, trust, { isLink: "followed", hasEnd: false });
}

/**
 * Checks the path of a log file by owners alone, because the group of /var/log may write there (Ubuntu). Another user's
 * link anywhere in the path would let root append to any file on the machine.
 */
export function foreignLink(path: string, trust = thisTrust(), linksLeft = MAX_LINKS): string | undefined {
  const names = splitPath(resolve(path));
  for (const at of names.keys()) {
    const part = join("/", ...names.slice(0, at + 1));
    try {
      const info = Deno.lstatSync(part);
      const isJudged = info.isSymlink || (!info.isFile && at >= names.length - 2);
      const problem = isJudged ? ownerProblem(info, trust) : undefined;
      if (problem !== undefined) return `${part} ${problem}`;
      if (!info.isSymlink) continue;
      if (linksLeft === 0) return `${part}: too many levels of symbolic links`;
      return foreignLink(resolve(dirname(part), Deno.readLinkSync(part), ...names.slice(at + 1)), trust, linksLeft - 1);
    } catch (error) {
      if (!(error instanceof Deno.errors.NotFound)) return `${part}: ${reason(error)}`;
    }
  }
  return undefined;
}

/** `hasEnd`: the last part is what is asked about, and must be a directory that only its owner writes to. */
function walk(
  path: string,
  trust: Trust,
  { isLink, hasEnd }: { readonly isLink: "followed" | "refused"; readonly hasEnd: boolean },
): string | undefined {
  // Not normalized: after a symbolic link, ".." leads to the parent of the link's target.
  let parts = splitPath(isAbsolute(path) ? path : `${resolve()}/${path}`);
  let at = "/";
  let device = -1;
  for (let links = 0; parts.length > 0;) {
    const [part = "", ...rest] = parts;
    const here = join(at, part);
    const isLast = rest.length === 0;
    try {
      const info = Deno.lstatSync(here);
      if (isLast && !hasEnd && !info.isSymlink) return undefined;
      const foreign = ownerProblem(info, trust);
      if (foreign !== undefined) return `${here} ${foreign}`;
      if (info.isSymlink) {
        if ((isLast && isLink === "refused") || ++links > MAX_LINKS) {
          return `${here} is a symbolic link, expected a directory`;
        }
        const target = Deno.readLinkSync(here);
        parts = [...splitPath(isAbsolute(target) ? target : `${at}/${target}`), ...rest];
        at = "/";
        device = -1;
        continue;
      }
      if (!info.isDirectory) return hasEnd ? `${here} is not a directory` : undefined;
      const mode = info.mode ?? 0;
      // In a directory such as /tmp no user can replace what belongs to another one.
      const isVolume = trust.inPod && device !== -1 && info.dev !== device;
      const isGuarded = !isLast && ((mode & STICKY) !== 0 || isVolume);
      device = info.dev;
      if ((mode & WRITABLE_BY_OTHERS) !== 0 && !isGuarded) return `${here} ${modeProblem(mode)}`;
    } catch (error) {
      if (error instanceof Deno.errors.NotFound) return undefined;
      return `${here}: ${reason(error)}`;
    }
    at = here;
    parts = rest;
  }
  return undefined;
}

export function ownerProblem({ uid }: Deno.FileInfo, trust: Pick<Trust, "uid">): string | undefined {
  if (uid === null || uid === 0 || uid === trust.uid || uid === rootUid()) return undefined;
  return `belongs to uid ${uid}: expected root or uid ${trust.uid}, as which epochd runs`;
}

export function modeProblem(mode: number): string {
  return `has mode ${octal(mode)}, others may write to it: expected 0755 or less`;
}

export function octal(mode: number): string {
  return (mode & 0o7777).toString(8).padStart(4, "0");
}

/** In a user namespace the machine's root has another number. */
function rootUid(): number | null {
  return Deno.statSync("/").uid;
}

function splitPath(path: string): string[] {
  return path.split("/").filter((name) => name !== "" && name !== ".");
}
