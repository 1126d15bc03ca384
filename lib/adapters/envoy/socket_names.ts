import { type Refusal, refusal } from "../../core/model/refusal.ts";
import type { SocketKind } from "../../runtime/service/ports.ts";
import { isNotFoundError } from "../../base/errors.ts";
import { EADDRINUSE } from "../system/libc.ts";
import { filterBoundSocketFiles, spawnWithReservedSocketName } from "../system/unix_socket_names.ts";
import {
  findSocketOwnerPids,
  getAbstractSocketName,
  getSocketFilePath,
  getSocketPathPrefix,
  parseHotRestartSockets,
} from "./hot_restart_sockets.ts";

/** The settings that determine an Envoy's hot restart socket names. */
export interface SocketNamesOptions {
  readonly baseId: number;
  /** The directory for socket files. Other users must not have access to it. */
  readonly stateDir: string;
  /** The configured kind of hot restart socket. It applies when this supervisor starts epoch 0. */
  readonly kind: SocketKind;
  /** Whether the base id is shared with another supervisor, whose Envoy may use the other kind of socket. */
  readonly isShared: boolean;
  readonly procDir?: string;
}

/**
 * Chooses between abstract and file-based hot restart sockets for a new epoch. A successor must use the same kind as
 * its predecessor, whatever is configured, or it cannot reach it.
 */
export class SocketNames {
  readonly #path: string;

  constructor(private readonly options: SocketNamesOptions) {
    this.#path = getSocketPathPrefix(options.stateDir);
  }

  /** Returns the `--socket-path` for a new epoch, or undefined if it must use abstract sockets. */
  getSocketPath(epoch: number): string | undefined {
    return epoch === 0 ? this.#getConfiguredPath() : this.#detectSocketPath("parent", epoch - 1);
  }

  /**
   * Returns the kind of socket that this `--socket-path` implies if it differs from the configured kind, else
   * undefined.
   */
  getKindIfDiffersFromConfig(path: string | undefined): SocketKind | undefined {
    const kind = path === undefined ? "abstract" : "files";
    return kind === this.options.kind ? undefined : kind;
  }

  /** Returns the `--socket-path` of the running successor of `epoch`, or undefined if it uses abstract sockets. */
  getSuccessorSocketPath(epoch: number): string | undefined {
    return this.#detectSocketPath("child", epoch + 1);
  }

  #getConfiguredPath(): string | undefined {
    return this.options.kind === "files" ? this.#path : undefined;
  }

  #detectSocketPath(role: "parent" | "child", epoch: number): string | undefined {
    const { baseId, isShared, procDir = "/proc" } = this.options;
    if (!isShared) return this.#getConfiguredPath();
    if (filterBoundSocketFiles([getSocketFilePath(this.#path, baseId, role, epoch)]).length > 0) return this.#path;
    const isAbstract = parseHotRestartSockets(Deno.readTextFileSync(`${procDir}/net/unix`), baseId)
      .some((one) => one.role === role && !one.udp && one.socketIndex === epoch % 3);
    return isAbstract ? undefined : this.#getConfiguredPath();
  }

  /**
   * Calls `start` to spawn an Envoy. If it uses socket files, it also inherits an unused socket bound to the abstract
   * name that it would otherwise have.
   *
   * That reserves the base id: Envoy overwrites socket files without checking whether they are in use, and other
   * supervisors and standalone Envoys check only abstract names. While the name is held, a second Envoy with that name
   * exits with EADDRINUSE.
   */
  startWithReservedName<T>(
    epoch: number,
    path: string | undefined,
    spawnEnvoy: () => T,
  ): { readonly started: T } | { readonly refusal: Refusal } {
    if (path === undefined) return { started: spawnEnvoy() };
    const { baseId } = this.options;
    const name = getAbstractSocketName(baseId, "child", epoch);
    const outcome = spawnWithReservedSocketName(name, spawnEnvoy);
    if ("started" in outcome) return outcome;
    if (outcome.errno !== EADDRINUSE) {
      return { refusal: refusal("spawn_failed", `bind the abstract socket ${name}: errno ${outcome.errno}`) };
    }
    // Any local user can take the abstract socket name that reserves this base id. That must not block a hot restart,
    // so start without the reservation if no Envoy has bound the socket file.
    if (epoch > 0 && filterBoundSocketFiles([getSocketFilePath(this.#path, baseId, "child", epoch)]).length === 0) {
      return { started: spawnEnvoy() };
    }
    const detail = `start on base id ${baseId}: another process has bound the abstract socket ${name}`;
    return { refusal: refusal(epoch === 0 ? "base_id_held" : "spawn_failed", detail) };
  }

  /**
   * Explains an epoch's unexpected exit if its hot restart sockets were the cause: the predecessor's socket file was
   * removed, or another process holds the abstract name. Otherwise returns undefined.
   */
  async diagnoseSocketFailure(epoch: number, path: string | undefined): Promise<string | undefined> {
    const { baseId, procDir = "/proc" } = this.options;
    if (path !== undefined) {
      const file = getSocketFilePath(path, baseId, "parent", epoch - 1);
      return epoch === 0 || pathExists(file)
        ? undefined
        : `${file}, the hot restart socket of its predecessor, was removed`;
    }
    const all = parseHotRestartSockets(await Deno.readTextFile(`${procDir}/net/unix`), baseId);
    const taken = all.filter(({ socketIndex }) => socketIndex === epoch % 3);
    if (taken.length === 0) return undefined;
    const pids = await findSocketOwnerPids(taken, procDir);
    const owner = pids.length > 0
      ? `process ${pids.join(" and ")}`
      : "a process that is not visible to epochd (another user or container)";
    return `${owner} has bound its hot restart socket ${getAbstractSocketName(baseId, taken[0]!.role, epoch)}`;
  }
}

function pathExists(path: string): boolean {
  try {
    return Deno.lstatSync(path) !== undefined;
  } catch (error) {
    return !isNotFoundError(error);
  }
}
