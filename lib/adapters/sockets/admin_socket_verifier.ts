/**
 * Verifies that the socket listening on the admin address belongs to the expected Envoy. The admin port is briefly
 * unbound during every hot restart (Envoy 1.38 to 1.40), so any local user could bind it and send fake responses.
 *
 * @module
 */

import { dirname } from "node:path";
import { formatAddress } from "../../base/address.ts";
import { currentTrustContext, findUntrustedComponent } from "../files/trusted_path.ts";
import { describeError } from "../../base/errors.ts";
import type { AdminAddress } from "../../core/model/epoch.ts";
import {
  type InetRow,
  parseListeningUnixRows,
  readProcTable,
  readTcpListeners,
  selectListenersForHost,
  type UnixRow,
} from "./socket_tables.ts";
import { readDescriptorLink } from "../processes/descriptor_link.ts";

/**
 * Who owns the socket on the admin address.
 * - `own`: the expected Envoy. This is verified by its descriptors, or only by uid if those cannot be read (another PID
 *   namespace, file capabilities).
 * - `other`: another process, or nothing is listening.
 * - `unseen`: unknown, because the kernel's socket tables cannot be read.
 */
export type AdminOwnership =
  | { readonly kind: "own"; readonly by: "descriptor" | "user" }
  | { readonly kind: "other"; readonly detail: string }
  | { readonly kind: "unseen"; readonly why: string };

export interface AdminSocketVerifierOptions {
  /**
   * Returns the uids that Envoy may run as, for when only a socket's uid can be checked. Default: epochd's uid and
   * root.
   */
  readonly uids?: () => readonly number[];
  readonly procDir?: string;
}

/** The descriptor that last proved that an Envoy owns its admin socket. One readlink confirms that it still does. */
interface VerifiedDescriptor {
  readonly address: string;
  readonly path: string;
  readonly link: string;
}

/**
 * How long the socket tables are skipped for a starting Envoy that has no sockets yet. After that they are read anyway,
 * to report who else is listening on the admin address.
 */
const STARTUP_GRACE_MS = 500;
/** The sockets that Envoy inherits from epochd: three of its relay, and the base id reservation. */
const INHERITED_SOCKETS = 4;

/** Checks through /proc which process listens on an Envoy's admin address, without connecting to it. */
export class AdminSocketVerifier {
  readonly #procDir: string;
  readonly #uids: () => readonly number[];
  readonly #verified = new Map<number, VerifiedDescriptor>();
  /** For each pid, when that Envoy was first seen starting up without sockets. */
  readonly #startingSinceMs = new Map<number, number>();

  constructor(options: AdminSocketVerifierOptions = {}) {
    this.#procDir = options.procDir ?? "/proc";
    this.#uids = options.uids ?? defaultEnvoyUids;
  }

  /**
   * Checks who listens on the admin address.
   *
   * @param pid The expected Envoy. Omit it if it is unknown, as for an Envoy in another pod.
   */
  async checkOwner(admin: AdminAddress, pid?: number): Promise<AdminOwnership> {
    if (pid !== undefined && this.#isStillVerified(admin, pid)) return { kind: "own", by: "descriptor" };
    if (pid !== undefined && this.#isTooEarlyForAdminSocket(pid)) {
      return { kind: "other", detail: "connection refused" };
    }
    try {
      const rows = admin.kind === "tcp"
        ? await this.#findTcpListeners(admin.host, admin.port)
        : await this.#findUnixListeners(admin.path);
      if (rows.length === 0) return { kind: "other", detail: "connection refused" };
      const held = pid === undefined ? undefined : findSocketDescriptors(`${this.#procDir}/${pid}/fd`, rows);
      if (pid === undefined || held === undefined) return this.#verifyByUid(admin, rows);
      return this.#verifyByDescriptor(admin, pid, rows, held);
    } catch (error) {
      return { kind: "unseen", why: describeError(error) };
    }
  }

  /**
   * Returns whether Envoy is too early in its startup to have an admin socket. It opens no socket in the first two
   * thirds of its startup (1.40.0). Skipping the socket tables then saves 2 ms on each poll, and polls come every 10
   * ms.
   */
  #isTooEarlyForAdminSocket(pid: number): boolean {
    if (mayHaveAdminSocket(`${this.#procDir}/${pid}/fd`)) return false;
    const nowMs = performance.now();
    const sinceMs = this.#startingSinceMs.get(pid) ?? nowMs;
    if (this.#startingSinceMs.size > 16) this.#startingSinceMs.clear();
    this.#startingSinceMs.set(pid, sinceMs);
    return nowMs - sinceMs < STARTUP_GRACE_MS;
  }

  #isStillVerified(admin: AdminAddress, pid: number): boolean {
    const seen = this.#verified.get(pid);
    if (seen === undefined) return false;
    try {
      if (seen.address === formatAddress(admin) && readDescriptorLink(seen.path) === seen.link) return true;
    } catch {
      // The descriptor cannot be read any more, so fall back to the full check.
    }
    this.#verified.delete(pid);
    return false;
  }

  #verifyByDescriptor(
    admin: AdminAddress,
    pid: number,
    rows: readonly (InetRow | UnixRow)[],
    descriptorsByInode: ReadonlyMap<string, string>,
  ): AdminOwnership {
    const own = rows.find(({ inode }) => descriptorsByInode.has(inode));
    const others = rows.filter(({ inode }) => !descriptorsByInode.has(inode));
    if (own === undefined || (!isSocketFile(admin) && others.length > 0)) {
      const users = others.flatMap((row) => "uid" in row ? [row.uid] : []);
      const uidText = users.length === 0 ? "" : ` with uid ${[...new Set(users)].join(" and ")}`;
      return { kind: "other", detail: `a process${uidText} other than Envoy ${pid} is listening on the admin address` };
    }
    if (admin.kind === "unix" && isSocketFile(admin) && !isDirectorySafeFromOtherWriters(dirname(admin.path))) {
      // The socket table shows the path at bind time. In a shared directory, the path may since have been replaced by
      // another socket or a symlink.
      const problem = others.length > 0
        ? `another process besides Envoy ${pid} is listening on the admin address`
        : this.#checkSocketFileOwner(admin.path);
      if (problem === undefined) return { kind: "own", by: "descriptor" };
      return { kind: "other", detail: `${problem}, and other users can write to the socket's directory` };
    }
    // Limit the cache size, because entries for exited Envoys are never removed.
    if (this.#verified.size > 16) this.#verified.clear();
    this.#verified.set(pid, {
      address: formatAddress(admin),
      path: descriptorsByInode.get(own.inode)!,
      link: `socket:[${own.inode}]`,
    });
    return { kind: "own", by: "descriptor" };
  }

  #checkSocketFileOwner(path: string): string | undefined {
    try {
      const { isSymlink, uid } = Deno.lstatSync(path);
      if (isSymlink) return `${path} is a symbolic link`;
      return uid === null || this.#uids().includes(uid) ? undefined : `${path} belongs to uid ${uid}`;
    } catch (error) {
      return describeError(error);
    }
  }

  #verifyByUid(admin: AdminAddress, rows: readonly (InetRow | UnixRow)[]): AdminOwnership {
    const uids = this.#uids();
    if (admin.kind === "unix") {
      if (!isSocketFile(admin)) return { kind: "unseen", why: "the kernel does not show who owns an abstract socket" };
      const detail = this.#checkSocketFileOwner(admin.path);
      return detail === undefined ? { kind: "own", by: "user" } : { kind: "other", detail };
    }
    const found = rows.flatMap((row) => "uid" in row ? [row.uid] : []);
    const otherUid = found.find((uid) => !uids.includes(uid));
    if (otherUid === undefined) return { kind: "own", by: "user" };
    return {
      kind: "other",
      detail: `a process with uid ${otherUid} is listening on the admin address, but Envoy runs as uid ${
        uids.join(" or ")
      }`,
    };
  }

  async #findTcpListeners(host: string, port: number): Promise<readonly InetRow[]> {
    const netDir = `${this.#procDir}/net`;
    const tcp = await readTcpListeners(netDir, "tcp", port);
    const found = /^[\d.]+$/.test(host) ? selectListenersForHost(host, tcp ?? []) : [];
    if (found.length > 0) return found;
    const tcp6 = await readTcpListeners(netDir, "tcp6", port);
    if (tcp === undefined && tcp6 === undefined) throw new Error(`${netDir}/tcp does not exist`);
    return selectListenersForHost(host, [...tcp ?? [], ...tcp6 ?? []]);
  }

  async #findUnixListeners(path: string): Promise<UnixRow[]> {
    const text = await readProcTable(`${this.#procDir}/net/unix`);
    if (text === "") throw new Error(`${this.#procDir}/net/unix does not exist`);
    const rows = parseListeningUnixRows(text);
    const exact = rows.filter((row) => row.path === path);
    // The table shows a relative path as it was bound, while `epochd doctor` has resolved it.
    return exact.length > 0 ? exact : rows.filter((row) => path.endsWith(`/${row.path.replace(/^(\.\.?\/)+/, "")}`));
  }
}

/** Whether the address is a unix socket in the file system, which someone else might replace. */
export function isSocketFile(admin: AdminAddress): boolean {
  return admin.kind === "unix" && !admin.path.startsWith("@");
}

/** Returns whether no other user can modify or replace the directory. */
export function isDirectorySafeFromOtherWriters(path: string): boolean {
  return findUntrustedComponent(path, currentTrustContext()) === undefined;
}

function defaultEnvoyUids(): readonly number[] {
  const uid = Deno.uid() ?? -1;
  return uid === 0 ? [0] : [uid, 0];
}

/**
 * Returns whether the process has enough sockets open to include an admin listener. An Envoy that has inherited none
 * opens four hot restart sockets first. The standard streams are ignored, because they are sockets under systemd.
 */
function mayHaveAdminSocket(dir: string): boolean {
  try {
    let sockets = 0;
    for (const { name } of Deno.readDirSync(dir)) {
      if (Number(name) > 2 && readDescriptorLink(`${dir}/${name}`).startsWith("socket:")) sockets++;
      if (sockets > INHERITED_SOCKETS) return true;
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
function findSocketDescriptors(
  dir: string,
  rows: readonly { readonly inode: string }[],
): Map<string, string> | undefined {
  const wanted = new Set(rows.map(({ inode }) => inode));
  const held = new Map<string, string>();
  try {
    for (const { name } of Deno.readDirSync(dir)) {
      const inode = /^socket:\[(\d+)\]$/.exec(readDescriptorLink(`${dir}/${name}`))?.[1];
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
