/**
 * Finds the running Envoys of a base id. Each has a private directory `EPOCH-RANDOM` for its hot restart sockets and
 * those of its relay. A file there records that the epoch is draining (docs/design/adr/0014-relay.md).
 *
 * @module
 */

import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import type { ObservedEpoch } from "../../core/model/draining.ts";
import { isDatagramSocketBound, MAX_SOCKET_NAME_BYTES } from "../system/unix_socket_names.ts";
import type { AdminAddress } from "../../core/model/epoch.ts";

/** Envoy's default `--socket-path`, which an Envoy that epochd did not start is expected to have. */
export const ABSTRACT_SOCKET_PATH = "@envoy_domain_socket";
/** Envoy names its sockets after the epoch modulo 3. */
export const SOCKET_INDEXES = [0, 1, 2];

const DIRECTORY_NAME = /^(\d{1,10})-(\w+)$/;
const FOREIGN = "foreign";

/** The socket directory of one Envoy. */
export interface EpochDirectory {
  readonly number: number;
  readonly path: string;
  /** That Envoy's `--socket-path`. */
  readonly socketPath: string;
}

/** A running Envoy. One that epochd did not start has a directory only while it has a relay. */
export interface RunningEpoch extends ObservedEpoch {
  readonly directory?: EpochDirectory;
}

export type SocketRole = "parent" | "child" | "udp_parent" | "udp_child";

/**
 * Returns the number at the end of an epoch's socket names. Envoy stores it as a signed 32-bit integer but prints it as
 * unsigned 64-bit, so from 2^31 on it differs from the number in the shared memory segment's name.
 */
export function getSocketSuffix(baseId: number, epoch: number): string {
  return String(BigInt.asUintN(64, BigInt.asIntN(32, BigInt(baseId) * 10n + BigInt(epoch % 3))));
}

/** Returns the name of an epoch's hot restart socket, given its `--socket-path`. */
export function getSocketName(socketPath: string, role: SocketRole, baseId: number, epoch: number): string {
  return `${socketPath}_${role}_${getSocketSuffix(baseId, epoch)}`;
}

/** How long a start waits for a leftover relay. An idle one checks its Envoy once a second. */
const LEFTOVER_RELAY_TIMEOUT_MS = 3_000;
const LEFTOVER_RELAY_POLL_MS = 10;

/** The socket directories of one base id. Its methods only probe files and sockets. */
export class EpochDirectories {
  /** Where new directories are created: in the state directory, unless socket paths would be too long there. */
  readonly root: string;
  readonly #inStateDir: string;
  readonly #inSharedMemory: string;

  constructor(stateDir: string, readonly baseId: number) {
    this.#inStateDir = join(stateDir, `sockets-${baseId}`);
    this.#inSharedMemory = `/dev/shm/epochd_sockets_${baseId}`;
    const longest = getSocketName(`${this.#inStateDir}/9999999-ffff/e`, "udp_parent", baseId, 2);
    const fits = new TextEncoder().encode(longest).length <= MAX_SOCKET_NAME_BYTES;
    this.root = fits ? this.#inStateDir : this.#inSharedMemory;
  }

  /**
   * Creates the directory for a new Envoy, or for the relay of one that epochd did not start.
   *
   * @throws {Error} If it cannot be created, or if other users could access it.
   */
  create(number: number, { isForeign = false } = {}): EpochDirectory {
    Deno.mkdirSync(this.root, { recursive: true, mode: 0o700 });
    if (!this.#isTrusted(this.root)) throw new Error(`${this.root} is not a private directory of this user`);
    const path = join(this.root, `${number}-${isForeign ? FOREIGN : crypto.randomUUID().slice(0, 4)}`);
    // The suffix is short, because the path of a socket is limited, and aborted successors share a number.
    if (!isForeign && existsSync(path)) return this.create(number);
    Deno.mkdirSync(path, { mode: 0o700 });
    return toDirectory(path, number, isForeign);
  }

  remove({ path }: EpochDirectory): void {
    try {
      Deno.removeSync(path, { recursive: true });
      if (dirname(path) === this.#inSharedMemory) Deno.removeSync(this.#inSharedMemory);
    } catch {
      // It is already gone, or other epochs still have their directories.
    }
  }

  /** Removes what killed supervisors have left. Call it only while no other supervisor can be starting an Envoy. */
  removeUnused(): void {
    for (const one of this.listAll()) if (!hasRelay(one) && !this.#isRunning(one)) this.remove(one);
  }

  /** Waits until no relay of a killed supervisor outlives its Envoy, because such a relay still holds the admin address. */
  async waitForLeftoverRelays(): Promise<void> {
    const deadlineMs = performance.now() + LEFTOVER_RELAY_TIMEOUT_MS;
    while (performance.now() < deadlineMs && this.listAll().some((one) => hasRelay(one) && !this.#isRunning(one))) {
      await new Promise((resolve) => setTimeout(resolve, LEFTOVER_RELAY_POLL_MS));
    }
  }

  /** Removes the directories of epochs that have drained and exited. Their supervisor may have died. */
  removeDrained(): void {
    for (const one of this.listAll()) {
      const isDrained = isDraining(one) && !this.#isRunning(one);
      if (isDrained && one.socketPath !== ABSTRACT_SOCKET_PATH) this.remove(one);
    }
  }

  /** Lists the roots of all supervisors. A peer may have mounted the state directory at a path of another length. */
  listRoots(): readonly string[] {
    return [this.#inStateDir, this.#inSharedMemory].filter((root) => this.#isTrusted(root));
  }

  /** Lists the directories, including those of Envoys that have exited. */
  listAll(): readonly EpochDirectory[] {
    return this.listRoots().flatMap((root) =>
      listNames(root).flatMap((name) => {
        const [, number, id] = DIRECTORY_NAME.exec(name) ?? [];
        return number === undefined ? [] : [toDirectory(join(root, name), Number(number), id === FOREIGN)];
      })
    );
  }

  /**
   * Lists the running Envoys, newest first. An aborted successor is left out, because it is no part of the chain.
   *
   * @param reportedEpoch The epoch that an admin endpoint or a heartbeat names. The socket names of an Envoy that
   *   epochd did not start show only its epoch modulo 3.
   */
  listRunning(reportedEpoch?: number): readonly RunningEpoch[] {
    const known = this.listAll().filter((one) => this.#isRunning(one) && !isAborted(one)).map(describeRunningEpoch);
    // Any user can bind an abstract name, and no foreign Envoy can succeed one with private sockets.
    const isChainPrivate = known.some(({ isForeign }) => !isForeign);
    const indexes = SOCKET_INDEXES.filter((index) =>
      !isChainPrivate && isDatagramSocketBound(getSocketName(ABSTRACT_SOCKET_PATH, "parent", this.baseId, index)) &&
      !known.some(({ number }) => number % 3 === index)
    );
    const foreign = numberForeignEpochs(indexes, reportedEpoch).map((number) => ({ number, isForeign: true }));
    return [...known, ...foreign].sort((one, other) => other.number - one.number);
  }

  #isRunning(directory: EpochDirectory): boolean {
    const { socketPath, number } = directory;
    // Without its relay, the directory of a foreign Envoy may describe an earlier one with the same socket names.
    if (socketPath === ABSTRACT_SOCKET_PATH && !hasRelay(directory)) return false;
    return isDatagramSocketBound(getSocketName(socketPath, "parent", this.baseId, number));
  }

  /** The state directory is checked at startup, but any user can create a directory in /dev/shm. */
  #isTrusted(root: string): boolean {
    if (root === this.#inStateDir) return true;
    const info = tryStat(root);
    return info?.isDirectory === true && info.uid === Deno.uid() && ((info.mode ?? 0) & 0o077) === 0;
  }
}

/** Whether the epoch's relay is running, or its supervisor is, which restarts it. */
export function hasRelay({ path }: EpochDirectory): boolean {
  return isDatagramSocketBound(join(path, "signal"));
}

/** Returns the private admin socket of an Envoy that epochd has started. */
export function getPrivateAdmin({ path, number }: EpochDirectory): AdminAddress & { kind: "unix" } {
  return { kind: "unix", path: join(path, "admin"), epoch: number };
}

/** Whether the epoch has sent DrainListeners, which Envoy does once its workers have started, or was committed. */
export function isLive({ path }: Pick<EpochDirectory, "path">): boolean {
  return tryStat(join(path, "live")) !== undefined;
}

/** Whether the handoff from this epoch to a successor has been committed. */
export function isDraining({ path }: Pick<EpochDirectory, "path">): boolean {
  return tryStat(join(path, "draining")) !== undefined;
}

/** Whether this epoch was LIVE, but is draining instead of being committed. */
export function isAborted({ path }: EpochDirectory): boolean {
  return tryStat(join(path, "aborted")) !== undefined;
}

/** Returns the target of a symlink, or undefined if there is none. Small records are symlinks, which need no space. */
export function readLink(path: string): string | undefined {
  try {
    return Deno.readLinkSync(path);
  } catch {
    return undefined;
  }
}

/** Returns the names in a directory, or none if it cannot be read. */
export function listNames(path: string): readonly string[] {
  try {
    return [...Deno.readDirSync(path)].map(({ name }) => name);
  } catch {
    return [];
  }
}

/** Returns the epochs with these socket indexes, newest first, that are closest to `reportedEpoch`. */
export function numberForeignEpochs(indexes: readonly number[], reportedEpoch?: number): readonly number[] {
  // The newest Envoy is the one that no other follows.
  const newestIndex = indexes.find((index) => !indexes.includes((index + 1) % 3)) ?? indexes.at(-1);
  if (newestIndex === undefined) return [];
  const reported = reportedEpoch ?? newestIndex;
  const ahead = (newestIndex - reported % 3 + 3) % 3;
  const nearest = ahead === 2 && reported > 0 ? reported - 1 : reported + ahead;
  const newest = nearest < indexes.length - 1 ? nearest + 3 : nearest;
  return indexes.map((_, age) => newest - age);
}

function toDirectory(path: string, number: number, isForeign: boolean): EpochDirectory {
  return { number, path, socketPath: isForeign ? ABSTRACT_SOCKET_PATH : join(path, "e") };
}

function describeRunningEpoch(directory: EpochDirectory): RunningEpoch {
  const { number, path, socketPath } = directory;
  const drainingSince = tryStat(join(path, "draining"))?.mtime ?? undefined;
  return {
    number,
    directory,
    admin: socketPath === ABSTRACT_SOCKET_PATH ? undefined : getPrivateAdmin(directory),
    drainingForMs: drainingSince && Math.max(0, Date.now() - drainingSince.getTime()),
    sharesUdp: tryStat(join(path, "shares-udp")) !== undefined,
    isForeign: socketPath === ABSTRACT_SOCKET_PATH,
  };
}

function tryStat(path: string): Deno.FileInfo | undefined {
  try {
    return Deno.lstatSync(path);
  } catch {
    return undefined;
  }
}
