// Owns: whether the socket that listens at an admin's address is the Envoy's that is asked. Must not: connect to it, or judge the Envoy.
// The admin's port is free for a moment in each handoff, between parent and child (1.38 to 1.40): any user may take it and answer there.

import { dirname } from "node:path";
import { addressText } from "../../base/address.ts";
import { distrust, thisTrust } from "../files/trusted_path.ts";
import { reason } from "../../base/errors.ts";
import type { AdminAddress } from "../../core/model/epoch.ts";
import { type InetRow, listeningUnixRows, reached, readTable, tcpListeners, type UnixRow } from "./socket_tables.ts";
import { descriptorLink } from "../processes/descriptor_link.ts";

/**
 * `own`: the socket is that Envoy's, by a descriptor of its process, or by its user where the descriptors can't be read (another PID
 * namespace, file capabilities). `other`: it is not, or nothing listens. `unseen`: the kernel's tables can't be read, nothing is proven.
 */
export type Holder =
  | { readonly kind: "own"; readonly by: "descriptor" | "user" }
  | { readonly kind: "other"; readonly detail: string }
  | { readonly kind: "unseen"; readonly why: string };

export interface AdminHolderOptions {
  /** Who may be an Envoy of this base id, where only the user can be seen. Default: this process' own user, and root. */
  readonly uids?: () => readonly number[];
  readonly procDir?: string;
}

/** The descriptor that was the proof: one look shows whether it still is. */
interface Seen {
  readonly address: string;
  readonly path: string;
  readonly link: string;
}

/** After this the tables are read for an Envoy that loads too: they say which user listens instead. */
const LOADING_MS = 500;

export class AdminHolder {
  readonly #procDir: string;
  readonly #uids: () => readonly number[];
  readonly #seen = new Map<number, Seen>();
  /** By pid. */
  readonly #loadsSinceMs = new Map<number, number>();

  constructor(options: AdminHolderOptions = {}) {
    this.#procDir = options.procDir ?? "/proc";
    this.#uids = options.uids ?? ownUids;
  }

  /** `pid`: the Envoy's process; undefined where it is not known, as of another pod's. */
  async look(admin: AdminAddress, pid?: number): Promise<Holder> {
    if (pid !== undefined && this.#isStill(admin, pid)) return { kind: "own", by: "descriptor" };
    if (pid !== undefined && this.#isLoading(pid)) return { kind: "other", detail: "connection refused" };
    try {
      const rows = admin.kind === "tcp" ? await this.#tcp(admin.host, admin.port) : await this.#unix(admin.path);
      if (rows.length === 0) return { kind: "other", detail: "connection refused" };
      const held = pid === undefined ? undefined : descriptors(`${this.#procDir}/${pid}/fd`, rows);
      if (pid === undefined || held === undefined) return this.#byUser(admin, rows);
      return this.#byDescriptor(admin, pid, rows, held);
    } catch (error) {
      return { kind: "unseen", why: reason(error) };
    }
  }

  /** An Envoy opens no socket for the first two thirds of its start (1.40.0). It is asked every 10 ms, and a table in /proc costs 2 ms. */
  #isLoading(pid: number): boolean {
    if (mayHaveAdmin(`${this.#procDir}/${pid}/fd`)) return false;
    const nowMs = performance.now();
    const sinceMs = this.#loadsSinceMs.get(pid) ?? nowMs;
    if (this.#loadsSinceMs.size > 16) this.#loadsSinceMs.clear();
    this.#loadsSinceMs.set(pid, sinceMs);
    return nowMs - sinceMs < LOADING_MS;
  }

  #isStill(admin: AdminAddress, pid: number): boolean {
    const seen = this.#seen.get(pid);
    if (seen === undefined) return false;
    try {
      if (seen.address === addressText(admin) && descriptorLink(seen.path) === seen.link) return true;
    } catch {
      // Looked at anew.
    }
    this.#seen.delete(pid);
    return false;
  }

  #byDescriptor(
    admin: AdminAddress,
    pid: number,
    rows: readonly (InetRow | UnixRow)[],
    held: ReadonlyMap<string, string>,
  ): Holder {
    const own = rows.find(({ inode }) => held.has(inode));
    const others = rows.filter(({ inode }) => !held.has(inode));
    if (own === undefined || (admin.kind === "tcp" && others.length > 0)) {
      const users = others.flatMap((row) => "uid" in row ? [row.uid] : []);
      const of = users.length === 0 ? "" : ` of uid ${[...new Set(users)].join(" and ")}`;
      return { kind: "other", detail: `a process${of} listens there, which is not Envoy ${pid}` };
    }
    if (admin.kind === "unix" && !isPrivate(dirname(admin.path))) {
      // Its name in the table is what it was bound by; what has this path now may be another one, or lead to it.
      const wrong = others.length > 0 ? `more than Envoy ${pid} listens there` : this.#fileProblem(admin.path);
      if (wrong === undefined) return { kind: "own", by: "descriptor" };
      return { kind: "other", detail: `${wrong}, in a directory that is not its user's alone` };
    }
    // Envoys come and go; one that ended is never asked for again.
    if (this.#seen.size > 16) this.#seen.clear();
    this.#seen.set(pid, {
      address: addressText(admin),
      path: held.get(own.inode)!,
      link: `socket:[${own.inode}]`,
    });
    return { kind: "own", by: "descriptor" };
  }

  #fileProblem(path: string): string | undefined {
    try {
      const { isSymlink, uid } = Deno.lstatSync(path);
      if (isSymlink) return `${path} is a symbolic link`;
      return uid === null || this.#uids().includes(uid) ? undefined : `${path} belongs to uid ${uid}`;
    } catch (error) {
      return reason(error);
    }
  }

  #byUser(admin: AdminAddress, rows: readonly (InetRow | UnixRow)[]): Holder {
    const uids = this.#uids();
    if (admin.kind === "unix") {
      const detail = this.#fileProblem(admin.path);
      return detail === undefined ? { kind: "own", by: "user" } : { kind: "other", detail };
    }
    const found = rows.flatMap((row) => "uid" in row ? [row.uid] : []);
    const foreign = found.find((uid) => !uids.includes(uid));
    if (foreign === undefined) return { kind: "own", by: "user" };
    return {
      kind: "other",
      detail: `a process of uid ${foreign} listens there, Envoy runs as uid ${uids.join(" or ")}`,
    };
  }

  async #tcp(host: string, port: number): Promise<readonly InetRow[]> {
    const netDir = `${this.#procDir}/net`;
    const tcp = await tcpListeners(netDir, "tcp", port);
    const found = /^[\d.]+$/.test(host) ? reached(host, tcp ?? []) : [];
    if (found.length > 0) return found;
    const tcp6 = await tcpListeners(netDir, "tcp6", port);
    if (tcp === undefined && tcp6 === undefined) throw new Error(`${netDir}/tcp is not there`);
    return reached(host, [...tcp ?? [], ...tcp6 ?? []]);
  }

  async #unix(path: string): Promise<UnixRow[]> {
    const text = await readTable(`${this.#procDir}/net/unix`);
    if (text === "") throw new Error(`${this.#procDir}/net/unix is not there`);
    return listeningUnixRows(text).filter((row) => row.path === path);
  }
}

/** A directory that no other user may change, nor replace. */
export function isPrivate(path: string): boolean {
  return distrust(path, thisTrust()) === undefined;
}

function ownUids(): readonly number[] {
  const uid = Deno.uid() ?? -1;
  return uid === 0 ? [0] : [uid, 0];
}

/**
 * One socket is no sign of an admin: an Envoy may inherit one (socket_names.ts), and it opens its hot restart sockets first. The standard
 * streams don't count, they are sockets under systemd.
 */
function mayHaveAdmin(dir: string): boolean {
  try {
    let sockets = 0;
    for (const { name } of Deno.readDirSync(dir)) {
      if (Number(name) > 2 && descriptorLink(`${dir}/${name}`).startsWith("socket:") && ++sockets > 1) return true;
    }
    return false;
  } catch {
    return true;
  }
}

/** The process' descriptors of these sockets, by inode; undefined where its descriptors are not for this user to see. */
function descriptors(dir: string, rows: readonly { readonly inode: string }[]): Map<string, string> | undefined {
  const wanted = new Set(rows.map(({ inode }) => inode));
  const held = new Map<string, string>();
  try {
    for (const { name } of Deno.readDirSync(dir)) {
      const inode = /^socket:\[(\d+)\]$/.exec(descriptorLink(`${dir}/${name}`))?.[1];
      if (inode === undefined || !wanted.has(inode)) continue;
      held.set(inode, `${dir}/${name}`);
      // Listening sockets come early; a process may hold 100,000 others.
      if (held.size === wanted.size) break;
    }
  } catch (error) {
    if (error instanceof Deno.errors.PermissionDenied) return undefined;
    // It has ended, and holds nothing.
    if (!(error instanceof Deno.errors.NotFound)) throw error;
  }
  return held;
}
