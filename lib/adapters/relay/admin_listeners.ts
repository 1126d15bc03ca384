/**
 * Binds the admin address of the bootstrap in Envoy's place. All epochs with the same address share one listening
 * socket, on which the relay of the serving epoch accepts (docs/design/adr/0027-private-admin.md).
 *
 * @module
 */

import { Buffer } from "node:buffer";
import { join } from "node:path";
import { formatAddress } from "../../base/address.ts";
import { describeError, getErrno } from "../../base/errors.ts";
import { resolveFromStartDirectory } from "../../base/start_directory.ts";
import { type Refusal, refusal } from "../../core/model/refusal.ts";
import type { AdminListener, StaticListener } from "../../core/model/sockets.ts";
import { isSameSocketFile } from "../sockets/socket_files.ts";
import { encodeInetAddress } from "../system/bind_attempt.ts";
import { createOsError, EADDRINUSE, errno, libc, SOCK_CLOEXEC, SOCK_NONBLOCK, SOCK_STREAM } from "../system/libc.ts";
import { AF_UNIX, encodeUnixAddress, isListening, openShortName } from "../system/unix_socket_names.ts";
import { type EpochDirectories, type EpochDirectory, readLink, type RunningEpoch } from "./epoch_directories.ts";
import { requestAdminListener } from "./relay_client.ts";

/** The symlink in a socket directory that describes the epoch's admin address. */
const RECORD = "admin-address";
const BACKLOG = 4_096;
const REBIND_INTERVAL_MS = 10;
/** How long the predecessor may take to release the address before that is reported. */
const REBIND_REPORT_MS = 5_000;
const REBIND_SLOW_INTERVAL_MS = 1_000;
const SOL_SOCKET = 1;
const SO_REUSEADDR = 2;
const IPPROTO_IPV6 = 41;
const IPV6_V6ONLY = 26;

/** The admin sockets of this supervisor's Envoys that are not draining. */
export class AdminListeners {
  /** By the path of the socket directory. `fd` is undefined while the predecessor has the address. */
  readonly #held = new Map<string, { readonly listener: AdminListener; fd: number | undefined }>();
  /** The port that the kernel last chose. A launcher reads it only once, so it is chosen again after a crash. */
  #chosenPort = 0;
  /** The admin addresses of the peers' epochs that were running last, and when they were seen. */
  #lastSeen: { readonly records: readonly (string | undefined)[]; readonly atMs: number } | undefined;

  constructor(private readonly directories: EpochDirectories) {}

  /** Gets the socket for a new epoch from its predecessor, or binds it. Returns a refusal if that fails. */
  open({ path }: EpochDirectory, listener: AdminListener): Refusal | undefined {
    let fd = this.#findShared(listener);
    // Binding a socket file would take it away from a running Envoy, which may know it by another path.
    const isFileInUse = () => isSocketFile(listener) && isFileListening(listener.path);
    try {
      if (fd === undefined && !isFileInUse()) fd = this.#bind(listener);
    } catch (error) {
      const isInUse = getErrno(error) === EADDRINUSE;
      if (!isInUse || !this.mayBeHeldByPredecessor(listener)) {
        return refusal(isInUse ? "address_in_use" : "address_unavailable", describeBindError(listener, error));
      }
    }
    // A shared socket may have been bound by another supervisor.
    if (fd !== undefined && listener.kind === "tcp" && listener.port === 0) this.#chosenPort = readPort(fd) ?? 0;
    this.#held.set(path, { listener, fd });
    Deno.symlinkSync(describe(listener), join(path, RECORD));
    return undefined;
  }

  /**
   * Returns a refusal if a listener would replace the socket file of a running admin, even if its Envoy then failed.
   */
  checkFilesNotTaken(listeners: readonly StaticListener[]): Refusal | undefined {
    const files = [...this.#held.values()].map(({ listener }) => listener).filter(isSocketFile);
    const taken = files.find(({ path }) => listeners.some(({ url }) => isSameSocketFile(url, `unix://${path}`)));
    return taken &&
      refusal("address_in_use", `bind unix:${taken.path} for a listener: in use by the admin; move that first`);
  }

  getDescriptor({ path }: EpochDirectory): number | undefined {
    return this.#held.get(path)?.fd;
  }

  /** Returns the bound port of a TCP address, which differs from the configured one if that is 0. */
  getPort(directory: EpochDirectory): number | undefined {
    const fd = this.getDescriptor(directory);
    return fd === undefined ? undefined : readPort(fd);
  }

  /** Whether a running Envoy has an admin address that may conflict with this one, and releases it at the commit. */
  mayBeHeldByPredecessor(address: Pick<AdminListener & { kind: "tcp" }, "port"> | { readonly path: string }): boolean {
    const prefix = "port" in address ? `${address.port} ` : `${address.path} `;
    const mayHold = ({ isForeign, directory }: RunningEpoch) =>
      isForeign || (directory !== undefined && readLink(join(directory.path, RECORD))?.startsWith(prefix));
    const { records = [], atMs = 0 } = this.#lastSeen ?? {};
    const wasJustHeld = performance.now() - atMs < REBIND_REPORT_MS && records.some((one) => one?.startsWith(prefix));
    // These are known even if someone has removed the socket directories.
    const isOwn = this.#held.values().some(({ listener, fd }) =>
      fd !== undefined && describe(listener).startsWith(prefix)
    );
    return isOwn || wasJustHeld || this.directories.listRunning().some(mayHold);
  }

  /** Remembers the addresses of peers' epochs. A peer releases its address only some time after its Envoy has exited. */
  recordPeers(directories: readonly EpochDirectory[]): void {
    const records = directories.map(({ path }) => readLink(join(path, RECORD)));
    if (records.some((one) => one !== undefined)) this.#lastSeen = { records, atMs: performance.now() };
  }

  /**
   * Applies the mode of a socket file, and binds an address that the predecessor had as soon as that has released it.
   *
   * @param onBound Called after such a late bind.
   */
  async commit({ path }: EpochDirectory, onBound: () => void, onProblem: (problem: string) => void): Promise<void> {
    const held = this.#held.get(path);
    const startedAtMs = performance.now();
    for (let isReported = false; held !== undefined && this.#held.get(path) === held;) {
      try {
        if (held.fd !== undefined) return applyMode(held.listener);
        held.fd = this.#bind(held.listener);
        return onBound();
      } catch (error) {
        if (!isReported && performance.now() - startedAtMs >= REBIND_REPORT_MS) {
          isReported = true;
          onProblem(describeBindError(held.listener, error));
        }
      }
      await new Promise((resolve) => setTimeout(resolve, isReported ? REBIND_SLOW_INTERVAL_MS : REBIND_INTERVAL_MS));
    }
  }

  /** Closes this process's descriptor for an epoch that is draining or has exited. */
  close({ path }: EpochDirectory): void {
    const fd = this.#held.get(path)?.fd;
    this.#held.delete(path);
    if (fd !== undefined) libc().close(fd);
  }

  #findShared(listener: AdminListener): number | undefined {
    // The file has been removed, or the predecessor is in a container that has another file at this path.
    if (isSocketFile(listener) && !isFileListening(listener.path)) return undefined;
    const wanted = describe(listener);
    for (const { listener, fd } of this.#held.values()) {
      if (fd !== undefined && describe(listener) === wanted) return duplicate(fd);
    }
    for (const directory of this.directories.listAll()) {
      const fd = readLink(join(directory.path, RECORD)) === wanted ? requestAdminListener(directory) : undefined;
      if (fd !== undefined) return fd;
    }
    return undefined;
  }

  #bind(listener: AdminListener): number {
    if (listener.kind === "unix" || listener.port !== 0) return bindAndListen(listener);
    try {
      return bindAndListen({ ...listener, port: this.#chosenPort });
    } catch (error) {
      if (this.#chosenPort === 0) throw error;
      this.#chosenPort = 0;
      return this.#bind(listener);
    }
  }
}

/** Returns a text that starts with the port or the path, and is equal for listeners that can share a socket. */
function describe(listener: AdminListener): string {
  const address = listener.kind === "unix" ? [listener.path] : [listener.port, listener.host, listener.acceptsIpv4];
  // The predecessor may be in a pod with another network namespace.
  const namespace = isSocketFile(listener) ? "" : readLink("/proc/self/ns/net");
  return [...address, JSON.stringify(listener.options), namespace].join(" ");
}

function describeBindError(listener: AdminListener, error: unknown): string {
  return `bind ${formatAddress(listener)} for admin: ${describeError(error)}`;
}

function isSocketFile(listener: AdminListener): listener is AdminListener & { kind: "unix" } {
  return listener.kind === "unix" && !listener.path.startsWith("@");
}

function isFileListening(path: string): boolean {
  using short = openShortName(resolveFromStartDirectory(path));
  return isListening(short.name);
}

/** Creates the socket as Envoy would (1.38 to 1.40), which includes replacing an existing file. */
function bindAndListen(listener: AdminListener): number {
  const { socket, setsockopt, bind, listen, close } = libc();
  using cleanup = new DisposableStack();
  const file = isSocketFile(listener) ? resolveFromStartDirectory(listener.path) : undefined;
  const address = listener.kind === "tcp" ? encodeInetAddress(listener.host, listener.port) : file === undefined
    // Unlike the names of its hot restart sockets, Envoy does not pad this one.
    ? encodeUnixAddress(listener.path).subarray(0, 2 + Buffer.byteLength(listener.path))
    : encodeUnixAddress(cleanup.use(openShortName(file)).name);
  if (address === undefined) throw new Error("expected a numeric IP address");
  const check = (result: number) => {
    if (result < 0) throw createOsError(errno());
    return result;
  };
  const fd = check(socket(address[0]!, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
  const setOption = (level: number, name: number, value: number | string) => {
    const bytes = typeof value === "number" ? Int32Array.of(value) : Uint8Array.from(Buffer.from(value, "base64"));
    check(setsockopt(fd, level, name, bytes, bytes.byteLength));
  };
  try {
    if (listener.kind === "tcp") setOption(SOL_SOCKET, SO_REUSEADDR, 1);
    if (listener.kind === "tcp" && listener.host.includes(":")) {
      setOption(IPPROTO_IPV6, IPV6_V6ONLY, listener.acceptsIpv4 ? 0 : 1);
    }
    for (const { level, name, value } of listener.options) setOption(level, name, value);
    if (file !== undefined) removeFile(file);
    check(bind(fd, address, address.length));
    applyMode(listener);
    check(listen(fd, BACKLOG));
    return fd;
  } catch (error) {
    close(fd);
    throw error;
  }
}

function applyMode(listener: AdminListener): void {
  if (isSocketFile(listener) && listener.mode) Deno.chmodSync(resolveFromStartDirectory(listener.path), listener.mode);
}

function removeFile(path: string): void {
  try {
    if (!Deno.lstatSync(path).isDirectory) Deno.removeSync(path);
  } catch {
    // The bind reports any obstacle that is left.
  }
}

function duplicate(fd: number): number {
  const F_DUPFD_CLOEXEC = 1_030;
  const copy = libc().fcntl(fd, F_DUPFD_CLOEXEC, 0);
  if (copy < 0) throw createOsError(errno());
  return copy;
}

function readPort(fd: number): number | undefined {
  const address = new Uint8Array(128);
  if (libc().getsockname(fd, address, Uint32Array.of(address.length)) !== 0 || address[0] === AF_UNIX) return undefined;
  return new DataView(address.buffer).getUint16(2);
}
