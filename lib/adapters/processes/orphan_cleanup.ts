/**
 * Finds and terminates the Envoys that a killed supervisor has left: those that hang, and those that had not yet set
 * their parent-death signal, which takes about 20 ms after the spawn. They are recognized by an environment variable.
 *
 * @module
 */

import { hasExited, isAlive, type ProcessIdentity, signalProcess } from "./process_identity.ts";
import { listNames } from "../relay/epoch_directories.ts";
import { readProcStatSync } from "../system/proc_stat.ts";

const SUPERVISOR_VARIABLE = "EPOCHD_SUPERVISOR";
const KILL_AFTER_MS = 5_000;
/** How long to wait for orphans to exit after SIGKILL, which can be slow on a busy machine. */
const KILL_TIMEOUT_MS = 30_000;
const POLL_MS = 25;

export interface OrphanCleanupOptions {
  readonly baseId: number;
  /** The boot id and PID namespace in which pids are valid, from `readPidScope`. */
  readonly pidScope: string;
  readonly procDir?: string;
}

/** Tags each Envoy with its supervisor, and terminates tagged Envoys whose supervisor is dead. */
export class OrphanCleanup {
  readonly #procDir: string;

  constructor(private readonly options: OrphanCleanupOptions) {
    this.#procDir = options.procDir ?? "/proc";
  }

  /**
   * Returns the environment variable that tags an Envoy with this supervisor. Unlike a file written after the spawn, it
   * is present from the moment of the exec.
   */
  getSupervisorTagEnv(): Readonly<Record<string, string>> {
    const self = this.#identifyProcess(Deno.pid);
    if (self === undefined) return {};
    const { baseId, pidScope } = this.options;
    return { [SUPERVISOR_VARIABLE]: `${baseId} ${pidScope} ${self.pid} ${self.startTicks}` };
  }

  /** Returns the Envoys with this base id whose supervisor is dead. */
  findOrphans(): readonly ProcessIdentity[] {
    const { baseId, pidScope } = this.options;
    const found: ProcessIdentity[] = [];
    for (const name of listNames(this.#procDir)) {
      if (!/^\d+$/.test(name) || Number(name) === Deno.pid) continue;
      const owner = this.#readSupervisorTag(Number(name), `${SUPERVISOR_VARIABLE}=${baseId} ${pidScope} `);
      if (owner === undefined || !hasExited(owner, this.#procDir)) continue;
      const process = this.#identifyProcess(Number(name));
      if (process !== undefined && isAlive(process, this.#procDir)) found.push(process);
    }
    return found;
  }

  /**
   * Sends SIGTERM to all orphaned Envoys, and SIGKILL to those still running after 5 s. Waits for them to exit and
   * returns their pids.
   */
  async terminateOrphans(): Promise<readonly number[]> {
    const orphans = this.findOrphans();
    for (const orphan of orphans) signalProcess(orphan, "SIGTERM", this.#procDir);
    const waitUntilExited = async (withinMs: number) => {
      for (const beganMs = performance.now(); performance.now() - beganMs < withinMs;) {
        if (!orphans.some((orphan) => isAlive(orphan, this.#procDir))) return true;
        await new Promise((resolve) => setTimeout(resolve, POLL_MS));
      }
      return false;
    };
    if (orphans.length > 0 && !await waitUntilExited(KILL_AFTER_MS)) {
      for (const orphan of orphans) signalProcess(orphan, "SIGKILL", this.#procDir);
      await waitUntilExited(KILL_TIMEOUT_MS);
    }
    return orphans.map(({ pid }) => pid);
  }

  #readSupervisorTag(pid: number, prefix: string): ProcessIdentity | undefined {
    try {
      const text = Deno.readTextFileSync(`${this.#procDir}/${pid}/environ`);
      const owner = text.split("\0").find((variable) => variable.startsWith(prefix));
      const [supervisor, startTicks] = owner?.slice(prefix.length).split(" ").map(Number) ?? [];
      return supervisor === undefined || startTicks === undefined ? undefined : { pid: supervisor, startTicks };
    } catch {
      // The process belongs to another user or has exited.
      return undefined;
    }
  }

  #identifyProcess(pid: number): ProcessIdentity | undefined {
    const stat = readProcStatSync(pid, this.#procDir);
    return stat === undefined ? undefined : { pid, startTicks: stat.startTicks };
  }
}
