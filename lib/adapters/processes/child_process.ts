// Owns: starting Envoy processes, signalling them and telling how they ended. Must not: decide, or read what they print.
// Use from the main isolate only: Envoy sets PR_SET_PDEATHSIG and ends with the thread that spawned it.

import { existsSync } from "node:fs";
import type { ChildSignal } from "../../core/model/effect.ts";
import type { Exit, Plan } from "../../core/model/epoch.ts";
import { type Refusal, refusal } from "../../core/model/refusal.ts";
import type { ChildProcess, Processes, SocketKind, Spawned, SpawnRequest } from "../../runtime/service/ports.ts";
import { ELF_HEADER_BYTES, elfSize, foreignHeader, notElf } from "../binary_store/elf.ts";
import { endAsOthers, endFirst } from "./first_to_end.ts";
import { OpenBinaries } from "./open_binaries.ts";
import { buildEpochArgs, buildEpochEnv, type EpochFlags } from "../envoy/argv.ts";
import type { SocketNames } from "../envoy/socket_names.ts";
import { ownSession } from "../../base/start_directory.ts";
import { errnoOf, reason } from "../../base/errors.ts";

export interface EnvoyProcessesOptions {
  readonly flagsOf: (plan: Plan) => EpochFlags;
  /** Whether the file is still, by its stat, the one that had this digest. */
  readonly isStill: (path: string, digest: string) => boolean;
  /** The bootstrap may have been removed since it was checked. */
  readonly restore?: (bootstrapPath: string) => void;
  /** More of the environment, asked for at each spawn. */
  readonly environment?: (epoch: number) => Readonly<Record<string, string>>;
  /** What an epoch that has ended said of it. */
  readonly lastMessage?: (epoch: number, plan: Plan) => Promise<string | undefined>;
  /** Absent: Envoy's default, abstract names. */
  readonly sockets?: SocketNames;
  /** What starts the process. Default: this process, as its parent. */
  readonly starter?: Starter;
}

export class EnvoyProcesses implements Processes {
  readonly #kept: OpenBinaries;
  readonly #living = new Set<number>();

  constructor(private readonly options: EnvoyProcessesOptions) {
    this.#kept = new OpenBinaries(options.isStill);
  }

  spawn(request: SpawnRequest): Spawned {
    const { epoch, plan } = request;
    const path = this.#executable(request);
    const foreign = headerProblem(path);
    if (foreign !== undefined) return { kind: "failed", refusal: foreign };
    this.options.restore?.(plan.bootstrapPath);
    const { sockets, starter = ownChildren } = this.options;
    const socketPath = sockets?.getSocketPath(epoch);
    const args = buildEpochArgs(this.options.flagsOf(plan), epoch, plan.bootstrapPath, socketPath);
    const env = { ...buildEpochEnv(epoch), ...this.options.environment?.(epoch) };
    const start = () => starter.start(path, args, env, epoch);
    try {
      const outcome = sockets?.start(epoch, socketPath, start) ?? { started: start() };
      if ("refusal" in outcome) return { kind: "failed", refusal: outcome.refusal };
      const { started } = outcome;
      endFirst(started.pid);
      this.#living.add(started.pid);
      void started.exit.then(() => this.#living.delete(started.pid));
      const whyEnded = async (exit: Exit) => {
        const said = await this.options.lastMessage?.(epoch, plan);
        // For a socket that it can't have (exit code 1) or reach (SIGABRT) Envoy's own words do not say who has it.
        const isOfSockets = exit.code === 1 || exit.signal === "SIGABRT";
        return (isOfSockets ? await sockets?.explainExit(epoch, socketPath) : undefined) ?? said;
      };
      return {
        kind: "spawned",
        process: new ExplainedProcess(started, whyEnded, sockets?.getKindIfNotConfigured(socketPath)),
      };
    } catch (error) {
      return { kind: "failed", refusal: execRefusal(path, error) };
    }
  }

  get living(): Iterable<number> {
    return this.#living;
  }

  serves(pid: number): void {
    endAsOthers(pid);
  }

  keepBinary(
    { digest, path, pid }: { readonly digest: string; readonly path: string; readonly pid: number },
    keepDigests: readonly string[],
  ): string | undefined {
    this.#kept.prune(keepDigests);
    return this.#kept.keep(digest, path, pid);
  }

  /**
   * The file; where that is no longer the one (replaced or unlinked), what was kept of it or the living process' own image (verified
   * 1.38 to 1.40).
   */
  #executable({ plan, sameBinaryAsPid }: SpawnRequest): string {
    if (this.options.isStill(plan.binaryPath, plan.binaryDigest)) return plan.binaryPath;
    const kept = this.#kept.find(plan.binaryDigest);
    if (kept !== undefined) return kept;
    return sameBinaryAsPid === undefined ? plan.binaryPath : `/proc/${sameBinaryAsPid}/exe`;
  }
}

/** How a program and its arguments become a process. Throws as Deno.Command does. */
export interface Starter {
  start(path: string, args: readonly string[], env: Readonly<Record<string, string>>, epoch: number): ChildProcess;
}

/** Envoy (1.38 to 1.40) ends at once by SIGINT, so it has a session of its own. */
export const ownChildren: Starter = {
  start: (path, args, env) =>
    new EnvoyProcess(new Deno.Command(path, { args: [...args], env: { ...env }, ...ownSession() }).spawn()),
};

class EnvoyProcess implements ChildProcess {
  readonly pid: number;
  readonly exit: Promise<Exit>;
  #ended = false;

  constructor({ pid, status }: Deno.ChildProcess) {
    this.pid = pid;
    this.exit = status.then(
      ({ code, signal }): Exit => signal === null ? { code } : { code, signal },
      // Deno rejects if the child was killed by a signal that it has no name for, such as a real-time signal.
      () => ({ code: 255 }),
    ).then((exit) => {
      this.#ended = true;
      return exit;
    });
  }

  signal(signal: ChildSignal): boolean {
    if (this.#ended) return false;
    try {
      Deno.kill(this.pid, signal);
      return true;
    } catch {
      return false;
    }
  }
}

/** One whose exit comes with its reason, where one can be had. */
class ExplainedProcess implements ChildProcess {
  readonly exit: Promise<Exit>;
  readonly keptSockets?: SocketKind;

  constructor(
    private readonly process: ChildProcess,
    whyEnded: (exit: Exit) => Promise<string | undefined>,
    kept: SocketKind | undefined,
  ) {
    if (kept !== undefined) this.keptSockets = kept;
    this.exit = process.exit.then(async (exit) => {
      const why = await whyEnded(exit).catch(() => undefined);
      return why === undefined || exit.code === 0 ? exit : { ...exit, why };
    });
  }

  get pid(): number {
    return this.process.pid;
  }

  signal(signal: ChildSignal): boolean {
    return this.process.signal(signal);
  }
}

/** Why this binary can't be executed, in the words of a refusal; undefined when the kernel may try. */
export function headerProblem(path: string): Refusal | undefined {
  try {
    using file = Deno.openSync(path);
    const header = new Uint8Array(ELF_HEADER_BYTES);
    const read = file.readSync(header) ?? 0;
    const why = foreignHeader(header.subarray(0, read), Deno.build.arch);
    if (why !== undefined) {
      return refusal(why === notElf ? "binary_not_elf" : "binary_wrong_architecture", `run ${path}: ${why}`);
    }
    const [whole, size] = [elfSize(header.subarray(0, read)), file.statSync().size];
    if (size >= whole) return undefined;
    return refusal("binary_not_executable", `run ${path}: is cut short: ${size} of at least ${whole} bytes`);
  } catch (error) {
    // Executable and unreadable (mode 0111) is fine for exec; a missing file is exec's to tell.
    if (error instanceof Deno.errors.PermissionDenied) return undefined;
    return execRefusal(path, error);
  }
}

export function execRefusal(path: string, error: unknown): Refusal {
  const errno = errnoOf(error);
  const why = reason(error);
  if (errno === 2 && path.startsWith("/proc/")) {
    return refusal("spawn_failed", `run ${path}: the process whose binary it is has ended`);
  }
  if (errno === 2) {
    // ENOENT for a file that is there: its ELF interpreter isn't.
    return existsSync(path)
      ? refusal("spawn_failed", `run ${path}: the loader or interpreter that it names is missing`)
      : refusal("binary_missing", `run ${path}: no such file`);
  }
  if (errno === 20) return refusal("binary_missing", `run ${path}: a part of the path is not a directory`);
  if (errno === 13 || errno === 21) return refusal("binary_not_executable", `run ${path}: ${why}`);
  if (errno === 8) return refusal("binary_wrong_architecture", `run ${path}: ${why}`);
  return refusal("spawn_failed", `run ${path}: ${why}`);
}
