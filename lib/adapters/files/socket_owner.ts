/**
 * Drops a CLI command's privileges to those of the user who controls the API socket, so that a malicious socket cannot
 * make root write or execute files.
 *
 * @module
 */

import { dirname } from "node:path";
import { describeError } from "../../base/errors.ts";
import { currentTrustContext, findUntrustedComponent } from "./trusted_path.ts";
import { errno, libc } from "../system/libc.ts";

export type SocketOwner =
  /** Only the current user or root can listen on the socket's path. */
  | { readonly kind: "trusted" }
  /** Only the user `uid` or root can listen on the socket's path. */
  | { readonly kind: "other"; readonly uid: number }
  | { readonly kind: "unknown"; readonly why: string };

const NOBODY_GID = 65_534;
/**
 * Environment variables that are kept when dropping privileges. The others may contain root's secrets, which the other
 * user's programs would inherit.
 */
const KEPT_VARIABLES = ["PATH", "TERM", "NO_COLOR", "KUBERNETES_SERVICE_HOST"];

/**
 * Determines which user controls the path `socket`, and therefore the process that listens on it. Call it before
 * connecting.
 */
export function findUserControllingSocketPath(socket: string): SocketOwner {
  try {
    const realDirectory = dirname(Deno.realPathSync(socket));
    const checkExclusiveControl = (uid: number | null) => {
      const trust = { ...currentTrustContext(), uid };
      return findUntrustedComponent(dirname(socket), trust) ?? findUntrustedComponent(realDirectory, trust);
    };
    if (checkExclusiveControl(Deno.uid()) === undefined) return { kind: "trusted" };
    const uid = Deno.statSync(realDirectory).uid!;
    const why = checkExclusiveControl(uid);
    return why === undefined ? { kind: "other", uid } : { kind: "unknown", why };
  } catch (error) {
    return { kind: "unknown", why: `${socket}: ${describeError(error)}` };
  }
}

/**
 * Irreversibly switches this process to the socket's owner, unless the owner is trusted.
 *
 * @param supervisorPid The pid reported by the API. Its groups are adopted only if that process runs as the owner.
 * @returns An error message if it is unsafe to write or execute the paths that the API reports, or else undefined.
 */
export function dropPrivilegesTo(owner: SocketOwner, supervisorPid: number): string | undefined {
  if (owner.kind === "trusted") return undefined;
  if (owner.kind === "unknown") return `other users could replace the API socket (${owner.why})`;
  const { uid } = owner;
  const [gid = NOBODY_GID, ...groups] = readGroupIdsIfRunningAs(supervisorPid, uid);
  const { setgroups, setgid, setuid } = libc();
  if (setgroups(BigInt(groups.length), new Uint32Array(groups)) !== 0 || setgid(gid) !== 0 || setuid(uid) !== 0) {
    return `the API socket belongs to uid ${uid}, and this process cannot switch to that user (errno ${errno()})`;
  }
  for (const name of Object.keys(Deno.env.toObject())) if (!KEPT_VARIABLES.includes(name)) Deno.env.delete(name);
  return undefined;
}

/**
 * Returns the real and supplementary group ids of a process. Returns an empty list unless all of its user ids are
 * `uid`.
 */
function readGroupIdsIfRunningAs(pid: number, uid: number): readonly number[] {
  try {
    const status = Deno.readTextFileSync(`/proc/${Number(pid)}/status`);
    const ids = (field: string) => new RegExp(`^${field}:(.*)`, "m").exec(status)![1]!.match(/\d+/g)?.map(Number) ?? [];
    return ids("Uid").every((id) => id === uid) ? [ids("Gid")[0]!, ...ids("Groups")] : [];
  } catch {
    return [];
  }
}
