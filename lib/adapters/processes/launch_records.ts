/**
 * Reads the files `launched-EPOCH` in the state directory. Before epochd-launch starts an Envoy, it records the
 * process and its supervisor in one of these files.
 *
 * @module
 */

import { join } from "node:path";
import { readTextSync } from "../../base/content.ts";
import type { ChildSignal } from "../../core/model/effect.ts";
import type { Launches } from "../../core/model/peer_observation.ts";
import { readProcStatSync } from "../system/proc_stat.ts";
import type { ObservedEpoch } from "../../core/model/draining.ts";
import { listNames } from "../relay/epoch_directories.ts";

/** Identifies a process by its pid and start time (clock ticks since boot). The pid alone could have been reused. */
export interface ProcessIdentity {
  readonly pid: number;
  readonly startTicks: number;
}

export interface LaunchRecord extends ProcessIdentity {
  /** Launch time in nanoseconds since boot. Used to order the records. */
  readonly atNs: bigint;
  readonly supervisor: ProcessIdentity;
  readonly epoch: number;
  /** The boot id and PID namespace in which the pids are valid. */
  readonly pidScope: string;
}

/**
 * Parses `"<pid> <start> <time> <supervisor pid> <supervisor start> <epoch> <pid scope>\n"`. Returns undefined if the
 * text is malformed.
 */
export function parseLaunchRecord(text: string): LaunchRecord | undefined {
  const match = /^(\d{1,10}) (\d{1,18}) (\d{1,19}) (\d{1,10}) (\d{1,18}) (\d{1,10}) (\S{1,200})\n$/.exec(text);
  if (match === null) return undefined;
  const [pid, startTicks, , supervisor, supervisorStartTicks, epoch] = match.slice(1, 7).map(Number) as [
    number,
    number,
    number,
    number,
    number,
    number,
  ];
  return {
    pid,
    startTicks,
    atNs: BigInt(match[3]!),
    supervisor: { pid: supervisor, startTicks: supervisorStartTicks },
    epoch,
    pidScope: match[7]!,
  };
}

/**
 * Returns `<boot id>/<PID namespace>`, the scope in which this process's pids are valid, or undefined if either part is
 * unknown.
 */
export function readPidScope(bootId: string | undefined, procDir = "/proc"): string | undefined {
  try {
    const namespace = Deno.readLinkSync(`${procDir}/self/ns/pid`).replaceAll(/\D/g, "");
    return bootId === undefined ? undefined : `${bootId}/${namespace}`;
  } catch {
    return undefined;
  }
}

export interface LaunchRecordsOptions {
  readonly stateDir: string;
  readonly pidScope: string;
  /** Returns whether the INITIALIZING flag is set in Envoy's shared memory segment. */
  readonly isInitializing: () => Promise<boolean>;
  readonly procDir?: string;
}

/** Uses the launch records to find and signal Envoys whose supervisor has died. */
export class LaunchRecords {
  readonly #procDir: string;

  constructor(private readonly options: LaunchRecordsOptions) {
    this.#procDir = options.procDir ?? "/proc";
  }

  getRecordPath(epoch: number): string {
    return join(this.options.stateDir, `launched-${epoch}`);
  }

  formatEpochAndPidScope(epoch: number): string {
    return `${epoch} ${this.options.pidScope}`;
  }

  /** Returns the records from this boot and PID namespace, newest first. Their processes may have exited. */
  readAll(): readonly LaunchRecord[] {
    return this.#listEpochs().map((epoch) => this.readOne(epoch)).filter((record) => record !== undefined)
      .sort((a, b) => a.atNs < b.atNs ? 1 : -1);
  }

  /** Removes the records of Envoys that have exited. */
  removeObsolete(): void {
    for (const epoch of this.#listEpochs()) {
      const record = this.readOne(epoch);
      try {
        if (record === undefined || !isAlive(record, this.#procDir)) Deno.removeSync(this.getRecordPath(epoch));
      } catch {
        // A record that is left over does no harm.
      }
    }
  }

  #listEpochs(): readonly number[] {
    return listNames(this.options.stateDir).flatMap((name) => /^launched-(\d{1,10})$/.exec(name)?.[1] ?? []).map(
      Number,
    );
  }

  readOne(epoch: number): LaunchRecord | undefined {
    try {
      const record = parseLaunchRecord(readTextSync(this.getRecordPath(epoch)));
      return record?.pidScope === this.options.pidScope ? record : undefined;
    } catch {
      return undefined;
    }
  }

  /**
   * Finds the launched Envoys that have lost their supervisor, and the newest Envoy if it is still initializing.
   */
  async findOrphanedAndStartingEnvoys(epochs: readonly ObservedEpoch[]): Promise<Launches> {
    const records = this.readAll();
    const running = records.filter((record) => isAlive(record, this.#procDir));
    const isOrphan = ({ supervisor }: LaunchRecord) => !isAlive(supervisor, this.#procDir);
    const isDraining = ({ epoch }: LaunchRecord) =>
      epochs.some(({ number, drainingForMs }) => number === epoch && drainingForMs !== undefined);
    const isOwned = running.some((record) => !isOrphan(record) && !isDraining(record)) ||
      epochs.some(({ number, drainingForMs }) =>
        drainingForMs === undefined && !running.some(({ epoch }) => epoch === number)
      );
    const orphans = isOwned ? [] : running.filter(isOrphan).map(({ epoch, pid }) => ({ epoch, pid }));
    const [newest] = records;
    // Only the newest launch can still be initializing: earlier ones were LIVE or dead when it started.
    if (newest === undefined || newest !== running[0]) return { orphans };
    // Check for worker threads before reading the INITIALIZING flag in shared memory. Envoy sets the flag before it
    // starts workers, so a clear flag then means that initialization has finished.
    const isFinished = hasWorkerThreads(newest.pid, this.#procDir) && !await this.options.isInitializing();
    if (isFinished) return { orphans };
    const { epoch, pid } = newest;
    return { unfinished: { epoch, pid, ageMs: this.#ageMs(newest), isOrphan: isOrphan(newest) }, orphans };
  }

  /** Kills a launched Envoy, but only if its supervisor is dead and it is still initializing. */
  async killStartingOrphan(pid: number): Promise<void> {
    const record = this.readAll().find((one) => one.pid === pid);
    const { unfinished } = await this.findOrphanedAndStartingEnvoys([]);
    if (record !== undefined && unfinished?.pid === pid && unfinished.isOrphan) {
      signalProcess(record, "SIGKILL", this.#procDir);
    }
  }

  #ageMs({ atNs }: LaunchRecord): number {
    try {
      const upMs = Number(Deno.readTextFileSync(`${this.#procDir}/uptime`).split(" ")[0]) * 1_000;
      return Math.max(0, upMs - Number(atNs / 1_000_000n));
    } catch {
      return 0;
    }
  }
}

/** Returns whether the process with this pid and start time is still running. A zombie does not count. */
export function isAlive({ pid, startTicks }: ProcessIdentity, procDir = "/proc"): boolean {
  const stat = readProcStatSync(pid, procDir);
  return stat?.startTicks === startTicks && !/[ZXx]/.test(stat.state);
}

/**
 * Returns whether an Envoy has started its worker threads. Envoy binds its hot restart sockets, sets INITIALIZING,
 * starts its workers and clears the flag, in that order (1.38.3 to 1.40.0). Until it has workers, a clear flag may just
 * not have been set yet.
 */
function hasWorkerThreads(pid: number, procDir: string): boolean {
  const tasks = `${procDir}/${pid}/task`;
  try {
    return Array.from(Deno.readDirSync(tasks)).some(({ name }) => isWorker(`${tasks}/${name}/comm`));
  } catch {
    return false;
  }
}

function isWorker(commPath: string): boolean {
  try {
    return Deno.readTextFileSync(commPath).startsWith("wrk:");
  } catch {
    return false; // The thread has exited.
  }
}

/**
 * Sends a signal to a process. Returns false if the process has exited; a new process with the same pid is never
 * signalled.
 */
export function signalProcess(process: ProcessIdentity, signal: ChildSignal, procDir = "/proc"): boolean {
  if (!isAlive(process, procDir)) return false;
  try {
    Deno.kill(process.pid, signal);
    return true;
  } catch {
    return false;
  }
}
