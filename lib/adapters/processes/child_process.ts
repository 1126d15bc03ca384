/**
 * Spawns Envoy processes, signals them and reports how they exit. Use it only from the main isolate: Envoy sets
 * PR_SET_PDEATHSIG, so it terminates when the thread that spawned it exits.
 *
 * @module
 */

import { existsSync } from "node:fs";
import type { ChildSignal } from "../../core/model/effect.ts";
import type { Exit, Plan } from "../../core/model/epoch.ts";
import { type Refusal, refusal } from "../../core/model/refusal.ts";
import type { ChildProcess, Processes, SpawnRequest, SpawnResult } from "../../runtime/service/ports.ts";
import { ELF_HEADER_BYTES, findElfHeaderProblem, minimumElfSize, NOT_ELF_MESSAGE } from "../files/elf.ts";
import { raiseOomScore, resetOomScore } from "../system/oom_score.ts";
import { buildEpochArgs, buildEpochEnv, type EpochFlags } from "../bootstrap/argv.ts";
import { buildPrivateAdminArgs, writeAdminAddressFile } from "../bootstrap/admin_address.ts";
import { getPrivateAdmin } from "../relay/epoch_directories.ts";
import type { Relays } from "../relay/relays.ts";
import { getDetachedSpawnOptions } from "../../base/start_directory.ts";
import { describeError, getErrno } from "../../base/errors.ts";
import { signalName } from "../system/signals.ts";

export interface EnvoyProcessesOptions {
  readonly getFlags: (plan: Plan) => EpochFlags;
  /** Returns a path that still has the plan's binary (`BinaryFinder.findUnchanged`). */
  readonly findBinary: (plan: Plan) => string | undefined;
  /** Recreates the bootstrap snapshot before a spawn, in case it was deleted after the preflight. */
  readonly restoreBootstrap?: (bootstrapPath: string) => void;
  /** Extra environment variables for Envoy. */
  readonly environment?: Readonly<Record<string, string>>;
  /** Called if the file that the user has named with `--admin-address-path` cannot be written. */
  readonly onAdminAddressNotWritten?: (problem: string) => void;
  readonly relays: Pick<Relays, "startEnvoy">;
}

/** Spawns the Envoy processes of one service. */
export class EnvoyProcesses implements Processes {
  readonly #runningPids = new Set<number>();

  constructor(private readonly options: EnvoyProcessesOptions) {}

  spawn(request: SpawnRequest): SpawnResult {
    const { epoch, plan } = request;
    const path = this.options.findBinary(plan);
    if (path === undefined) {
      const detail = `${plan.binaryPath} is no longer the binary that was checked, and there is no copy of that`;
      return { kind: "failed", refusal: refusal("binary_missing", detail) };
    }
    const headerRefusal = checkBinaryHeader(path);
    if (headerRefusal !== undefined) return { kind: "failed", refusal: headerRefusal };
    const bootstrapPath = plan.derivedBootstrapPath ?? plan.bootstrapPath;
    this.options.restoreBootstrap?.(plan.bootstrapPath);
    if (bootstrapPath !== plan.bootstrapPath) this.options.restoreBootstrap?.(bootstrapPath);
    const { relays } = this.options;
    const flags = this.options.getFlags(plan);
    const onCommit = (port: number | undefined) =>
      void writeAdminAddressFile(flags.userArgs, plan, port).then((problem) => {
        if (problem !== undefined) this.options.onAdminAddressNotWritten?.(problem);
      });
    const parentShutdownTimeMs = request.terminatesParentAfterMs ?? flags.parentShutdownTimeMs;
    const env = { ...buildEpochEnv(epoch), ...this.options.environment };
    try {
      const started = relays.startEnvoy({ ...request, workers: flags.concurrency, onCommit }, (directory) => {
        const userArgs = buildPrivateAdminArgs(flags.userArgs, plan, getPrivateAdmin(directory).path);
        const args = buildEpochArgs(
          { ...flags, userArgs, parentShutdownTimeMs },
          epoch,
          bootstrapPath,
          directory.socketPath,
        );
        return spawnChild(path, args, env);
      });
      if ("name" in started) return { kind: "failed", refusal: started };
      const { process, directory, adminPort } = started;
      raiseOomScore(process.pid);
      this.#runningPids.add(process.pid);
      void process.exit.then(() => this.#runningPids.delete(process.pid));
      return {
        kind: "spawned",
        process: { pid: process.pid, exit: process.exit.then(addLogHint), signal: (signal) => process.signal(signal) },
        admin: getPrivateAdmin(directory),
        publicAdmin: plan.admin.kind === "tcp" ? { ...plan.admin, port: adminPort ?? plan.admin.port } : plan.admin,
      };
    } catch (error) {
      return { kind: "failed", refusal: execErrorToRefusal(path, error) };
    }
  }

  get living(): Iterable<number> {
    return this.#runningPids;
  }

  markServing(pid: number): void {
    resetOomScore(pid);
  }
}

/**
 * Starts a child in its own session, because Ctrl-C in the terminal would make Envoy (1.38 to 1.40) exit immediately.
 *
 * @throws The errors of Deno.Command.
 */
export function spawnChild(path: string, args: readonly string[], env: Readonly<Record<string, string>>): ChildProcess {
  return new EnvoyProcess(new Deno.Command(path, { args: [...args], env, ...getDetachedSpawnOptions() }).spawn());
}

/**
 * Recovers the exit status of a child that was killed by a signal for which Deno has no name, such as a real-time
 * signal. Deno 2.6.10 and 2.9.8 then reject `status` with "Invalid signal: 34".
 */
function exitFromStatusError(error: unknown): Exit {
  const number = Number(/Invalid signal: (\d+)/.exec(String(error))?.[1]);
  return Number.isNaN(number) ? { code: 255, why: String(error) } : { code: 128 + number, signal: signalName(number) };
}

class EnvoyProcess implements ChildProcess {
  readonly pid: number;
  readonly exit: Promise<Exit>;
  #hasExited = false;

  constructor({ pid, status }: Deno.ChildProcess) {
    this.pid = pid;
    this.exit = status.then(
      ({ code, signal }): Exit => signal === null ? { code } : { code, signal },
      exitFromStatusError,
    ).then((exit) => {
      this.#hasExited = true;
      return exit;
    });
  }

  signal(signal: ChildSignal): boolean {
    if (this.#hasExited) return false;
    try {
      Deno.kill(this.pid, signal);
      return true;
    } catch {
      return false;
    }
  }
}

/** Envoy exits with 1 after it has logged an error (1.38 to 1.40). epochd does not read that log. */
function addLogHint(exit: Exit): Exit {
  return exit.code === 1 ? { why: "see Envoy's log", ...exit } : exit;
}

/** Returns a refusal if the file is missing, is not an executable for this machine, or is truncated. */
export function checkBinaryHeader(path: string): Refusal | undefined {
  try {
    using file = Deno.openSync(path);
    const header = new Uint8Array(ELF_HEADER_BYTES);
    const read = file.readSync(header) ?? 0;
    const problem = findElfHeaderProblem(header.subarray(0, read), Deno.build.arch);
    if (problem !== undefined) {
      return refusal(
        problem === NOT_ELF_MESSAGE ? "binary_not_elf" : "binary_wrong_architecture",
        `cannot run ${path}: ${problem}`,
      );
    }
    const [minimumSize, size] = [minimumElfSize(header.subarray(0, read)), file.statSync().size];
    if (size >= minimumSize) return undefined;
    return refusal(
      "binary_not_executable",
      `cannot run ${path}: is truncated: ${size} of at least ${minimumSize} bytes`,
    );
  } catch (error) {
    // A binary that is executable but not readable (mode 0111) can still run, so let exec decide.
    if (error instanceof Deno.errors.PermissionDenied) return undefined;
    return execErrorToRefusal(path, error);
  }
}

/** Converts an error from spawning `path` into a refusal, based on its errno. */
export function execErrorToRefusal(path: string, error: unknown): Refusal {
  const errno = getErrno(error);
  const detail = describeError(error);
  if (errno === 2) {
    // If the file exists, ENOENT means that its ELF interpreter is missing.
    return existsSync(path)
      ? refusal("spawn_failed", `cannot run ${path}: the loader or interpreter that it names is missing`)
      : refusal("binary_missing", `cannot run ${path}: no such file`);
  }
  if (errno === 20) return refusal("binary_missing", `cannot run ${path}: a part of the path is not a directory`);
  if (errno === 13 || errno === 21) return refusal("binary_not_executable", `cannot run ${path}: ${detail}`);
  if (errno === 8) return refusal("binary_wrong_architecture", `cannot run ${path}: ${detail}`);
  return refusal("spawn_failed", `cannot run ${path}: ${detail}`);
}
