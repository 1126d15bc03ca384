// Owns: by which names a new epoch finds its predecessor, and what stands in for one its successor: those that their chain has.
// Must not: start a process itself, or know why one is started.

import { type Refusal, refusal } from "../../core/model/refusal.ts";
import type { SocketKind } from "../../runtime/service/ports.ts";
import { isMissing } from "../../base/errors.ts";
import { EADDRINUSE } from "../system/libc.ts";
import { boundFiles, startWithName } from "../system/unix_names.ts";
import { abstractName, holders, parseHotRestartSockets, socketFile, socketPathIn } from "./hot_restart_sockets.ts";

export interface SocketNamesOptions {
  readonly baseId: number;
  /** Closed to other users. */
  readonly stateDir: string;
  /** What a chain gets that begins here. */
  readonly kind: SocketKind;
  /** Another supervisor may have begun the chain that is joined, with other names. */
  readonly isShared: boolean;
  readonly procDir?: string;
}

export class SocketNames {
  readonly #path: string;

  constructor(private readonly options: SocketNamesOptions) {
    this.#path = socketPathIn(options.stateDir);
  }

  /** `--socket-path` for an epoch that starts now; undefined: abstract names. */
  pathFor(epoch: number): string | undefined {
    return epoch === 0 ? this.#begun() : this.#pathOf("parent", epoch - 1);
  }

  /** Of an epoch that starts with this path: what it has instead of what is asked for. */
  kept(path: string | undefined): SocketKind | undefined {
    const kind = path === undefined ? "abstract" : "files";
    return kind === this.options.kind ? undefined : kind;
  }

  /** That of the successor of `epoch`, which lives. */
  successorPath(epoch: number): string | undefined {
    return this.#pathOf("child", epoch + 1);
  }

  #begun(): string | undefined {
    return this.options.kind === "files" ? this.#path : undefined;
  }

  #pathOf(role: "parent" | "child", epoch: number): string | undefined {
    const { baseId, isShared, procDir = "/proc" } = this.options;
    if (!isShared) return this.#begun();
    if (boundFiles([socketFile(this.#path, baseId, role, epoch)]).length > 0) return this.#path;
    const isAbstract = parseHotRestartSockets(Deno.readTextFileSync(`${procDir}/net/unix`), baseId)
      .some((one) => one.role === role && !one.udp && one.slot === epoch % 3);
    return isAbstract ? undefined : this.#begun();
  }

  /**
   * Starts an Envoy. One that has files takes the place of a file without looking whether it is in use, and other
   * supervisors and a bare Envoy look for abstract names alone. So it inherits a socket of the abstract name that it would have had, which
   * is not read: for as long as it lives, another epoch of that name ends with errno 98, and a supervisor finds the base id held.
   */
  start<T>(
    epoch: number,
    path: string | undefined,
    start: () => T,
  ): { readonly started: T } | { readonly refusal: Refusal } {
    if (path === undefined) return { started: start() };
    const { baseId } = this.options;
    const name = abstractName(baseId, "child", epoch);
    const outcome = startWithName(name, start);
    if ("started" in outcome) return outcome;
    if (outcome.errno !== EADDRINUSE) {
      return { refusal: refusal("spawn_failed", `take the name ${name}: errno ${outcome.errno}`) };
    }
    // To take it is all that another user can do, and must not keep this chain from its next epoch.
    if (epoch > 0 && boundFiles([socketFile(this.#path, baseId, "child", epoch)]).length === 0) {
      return { started: start() };
    }
    const why = `start on base id ${baseId}: another process has the name ${name}`;
    return { refusal: refusal(epoch === 0 ? "base_id_held" : "spawn_failed", why) };
  }

  /** What these names had to do with the end of an epoch before it was LIVE, or of one whose predecessor drained. */
  async whyEnded(epoch: number, path: string | undefined): Promise<string | undefined> {
    const { baseId, procDir = "/proc" } = this.options;
    if (path !== undefined) {
      const file = socketFile(path, baseId, "parent", epoch - 1);
      return epoch === 0 || isThere(file) ? undefined : `${file}, by which it reaches its predecessor, was removed`;
    }
    const all = parseHotRestartSockets(await Deno.readTextFile(`${procDir}/net/unix`), baseId);
    const taken = all.filter(({ slot }) => slot === epoch % 3);
    if (taken.length === 0) return undefined;
    const pids = await holders(taken, procDir);
    const who = pids.length > 0
      ? `process ${pids.join(" and ")}`
      : "a process that can't be seen from here (another user or container)";
    return `${who} has its name ${abstractName(baseId, taken[0]!.role, epoch)}`;
  }
}

function isThere(path: string): boolean {
  try {
    return Deno.lstatSync(path) !== undefined;
  } catch (error) {
    return !isMissing(error);
  }
}
