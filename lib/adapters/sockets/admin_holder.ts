/**
 * Verifies that the socket listening on the admin address belongs to the expected Envoy. The admin port is briefly
 * unbound during every hot restart (Envoy 1.38 to 1.40), so any local user could bind it and send fake responses.
 *
 * @module
 */

import { dirname } from "node:path";
import { addressText } from "../../base/address.ts";
import { distrust, thisTrust } from "../files/trusted_path.ts";
import { reason } from "../../base/errors.ts";
import type { AdminAddress } from "../../core/model/epoch.ts";
import { type InetRow, listeningUnixRows, reached, readTable, tcpListeners, type UnixRow } from "./socket_tables.ts";
import { descriptorLink } from "../processes/descriptor_link.ts";

/**
 * Who owns the socket on the admin address.
 * - `own`: the expected Envoy. This is verified by its descriptors, or only by uid if those cannot be read (another PID
 *   namespace, file capabilities).
 * - `other`: another process, or nothing is listening.
 * - `unseen`: unknown, because the kernel's socket tables cannot be read.
 */
export type Holder =
  | { readonly kind: "own"; readonly by: "descriptor" | "user" }
  | { readonly kind: "other"; readonly detail: string }
  | { readonly kind: "unseen"; readonly why: string };

export interface AdminHolderOptions {
  /**
   * Returns the uids that Envoy may run as, for when only a socket's uid can be checked. Default: epochd's uid and
   * root.
   */
  readonly uids?: () => readonly number[];
  readonly procDir?: string;
}

/** The descriptor that last proved that an Envoy owns its admin socket. One readlink confirms that it still does. */
interface Seen {
  readonly address: string;
  readonly path: string;
  readonly link: string;
}

/**
 * How long the socket tables are skipped for a starting Envoy that has no sockets yet. After that they are read anyway,
 * to report who else is listening on the admin address.
 */
const LOADING_MS = 500;

/** Checks through /proc which process listens on an Envoy's admin address, without connecting to it. */
export class AdminHolder {
  readonly #procDir: string;
  readonly #uids: () => readonly number[];
  readonly #seen = new Map<number, Seen>();
  /** For each pid, when that Envoy was first seen starting up without sockets. */
  readonly #loadsSinceMs = new Map<number, number>();

  constructor(options: AdminHolderOptions = {}) {
    this.#procDir = options.procDir ?? "/proc";
    this.#uids = options.uids ?? ownUids;
  }

  /**
   * Checks who listens on the admin address.
   *
   * @param pid The expected Envoy. Omit it if it is unknown, as for an Envoy in another pod.
   */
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

  /**
   * Returns whether Envoy is too early in its startup to have an admin socket. It opens no socket in the first two
   * thirds of its startup (1.40.0). Skipping the socket tables then saves 2 ms on each poll, and polls come every 10
   * ms.
   */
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
      // The descriptor cannot be read any more, so fall back to the full check.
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
      const of = users.length === 0 ? "" : ` with uid ${[...new Set(users)].join(" and ")}`;
      return { kind: "other", detail: `a process${of} other than Envoy ${pid} is listening on the admin address` };
    }
    if (admin.kind === "unix" && !isPrivate(dirname(admin.path))) {
      // The socket table shows the path at bind time. In a shared directory, the path may since have been replaced by
      // another socket or a symlink.
      const wrong = others.length > 0
        ? `another process besides Envoy ${pid} is listening on the admin address`
        : this.#fileProblem(admin.path);
      if (wrong === undefined) return { kind: "own", by: "descriptor" };
      return { kind: "other", detail: `${wrong}, and other users can write to the socket's directory` };
    }
    // Limit the cache size, because entries for exited Envoys are never removed.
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
      detail: `a process with uid ${foreign} is listening on the admin address, but Envoy runs as uid ${
        uids.join(" or ")
      }`,
    };
  }

  async #tcp(host: string, port: number): Promise<readonly InetRow[]> {
    const netDir = `${this.#procDir}/net`;
    const tcp = await tcpListeners(netDir, "tcp", port);
    const found = /^[\d.]+$/.test(host) ? reached(host, tcp ?? []) : [];
    if (found.length > 0) return found;
    const tcp6 = await tcpListeners(netDir, "tcp6", port);
    if (tcp === undefined && tcp6 === undefined) throw new Error(`${netDir}/tcp does not exist`);
    return reached(host, [...tcp ?? [], ...tcp6 ?? []]);
  }

  async #unix(path: string): Promise<UnixRow[]> {
    const text = await readTable(`${this.#procDir}/net/unix`);
    if (text === "") throw new Error(`${this.#procDir}/net/unix does not exist`);
    return listeningUnixRows(text).filter((row) => row.path === path);
  }
}

/** Returns whether no other user can modify or replace the directory. */
export function isPrivate(path: string): boolean {
  return distrust(path, thisTrust()) === undefined;
}

function ownUids(): readonly number[] {
  const uid = Deno.uid() ?? -1;
  return uid === 0 ? [0] : [uid, 0];
}

/**
 * Returns whether the process has enough sockets open to include an admin listener. One is not enough: Envoy may
 * inherit one from epochd, and it opens its hot restart sockets first. The standard streams are ignored, because they
 * are sockets under systemd.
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

/**
 * Maps the inode of each of these sockets that the process holds to its /proc/PID/fd path. Returns undefined if this
 * user cannot read the process's descriptors.
 */
function descriptors(dir: string, rows: readonly { readonly inode: string }[]): Map<string, string> | undefined {
  const wanted = new Set(rows.map(({ inode }) => inode));
  const held = new Map<string, string>();
  try {
    for (const { name } of Deno.readDirSync(dir)) {
      const inode = /^socket:\[(\d+)\]$/.exec(descriptorLink(`${dir}/${name}`))?.[1];
      if (inode === undefined || !wanted.has(inode)) continue;
      held.set(inode, `${dir}/${name}`);
      // Stop early: listening sockets have low descriptor numbers, and the process may hold 100,000 connections.
      if (held.size === wanted.size) break;
    }
  } catch (error) {
    if (error instanceof Deno.errors.PermissionDenied) return undefined;
    // NotFound means that the process has exited and holds no sockets.
    if (!(error instanceof Deno.errors.NotFound)) throw error;
  }
  return held;
}
