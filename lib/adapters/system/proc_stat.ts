/**
 * Reads the state, start time and CPU usage of a process, and the kernel's boot id, from /proc.
 *
 * @module
 */

export interface ProcState {
  readonly pid: number;
  readonly name: string;
  /** Process state: R running, S sleeping, D uninterruptible sleep, T stopped, t traced, Z zombie, X dead. */
  readonly state: string;
  readonly parentPid: number;
  /** Start time in clock ticks since boot. Together with the pid, it identifies a process uniquely. */
  readonly startTicks: number;
  /** CPU time in user and kernel mode, in clock ticks of 10 ms. */
  readonly cpuTicks: number;
}

/**
 * Parses /proc/PID/stat, or returns undefined if it is malformed. The command name is in parentheses and may itself
 * contain spaces and parentheses.
 */
export function parseProcStat(text: string): ProcState | undefined {
  const [open, close] = [text.indexOf("("), text.lastIndexOf(")")];
  if (open < 0 || close < open) return undefined;
  const rest = text.slice(close + 1).trim().split(/\s+/);
  const [state, parentPid] = rest;
  const [pid, ticks] = [Number(text.slice(0, open)), Number(rest[19])];
  if (state === undefined || !Number.isInteger(pid) || !Number.isInteger(ticks)) return undefined;
  const cpuTicks = Number(rest[11]) + Number(rest[12]);
  return { pid, name: text.slice(open + 1, close), state, parentPid: Number(parentPid), startTicks: ticks, cpuTicks };
}

/** Reads /proc/PID/stat. Returns undefined if the process does not exist or the file cannot be read. */
export async function readProcStat(pid: number, procDir = "/proc"): Promise<ProcState | undefined> {
  try {
    return parseProcStat(await Deno.readTextFile(`${procDir}/${pid}/stat`));
  } catch {
    return undefined;
  }
}

/** Synchronous version of {@link readProcStat}. */
export function readProcStatSync(pid: number, procDir = "/proc"): ProcState | undefined {
  try {
    return parseProcStat(Deno.readTextFileSync(`${procDir}/${pid}/stat`));
  } catch {
    return undefined;
  }
}

/** USER_HZ, the unit of times in /proc. It is 100 on every architecture that Envoy supports. */
const TICKS_PER_SECOND = 100;

/** Returns the time since the process started, or undefined if /proc/uptime cannot be read. */
export async function readProcessAgeMs({ startTicks }: ProcState, procDir = "/proc"): Promise<number | undefined> {
  try {
    const upSeconds = Number((await Deno.readTextFile(`${procDir}/uptime`)).split(" ")[0]);
    const age = (upSeconds - startTicks / TICKS_PER_SECOND) * 1_000;
    return Number.isFinite(age) ? age : undefined;
  } catch {
    return undefined;
  }
}

/**
 * Returns how long the main thread of a process has been runnable but waiting for a CPU, including cgroup throttling.
 * This measures the load on the machine, not the program. Returns 0 if /proc/PID/schedstat is unavailable.
 */
export function readRunQueueWaitMs(pid: number, procDir = "/proc"): number {
  try {
    return Number(Deno.readTextFileSync(`${procDir}/${pid}/schedstat`).split(" ")[1]) / 1e6 || 0;
  } catch {
    return 0;
  }
}

/** Whether a signal or a debugger has stopped a whole process. Its own state is only that of its main thread. */
export function areAllThreadsStopped({ pid, state }: ProcState): boolean {
  const isStopped = (state = "") => state.toUpperCase() === "T";
  const tasks = `/proc/${pid}/task`;
  try {
    return isStopped(state) &&
      [...Deno.readDirSync(tasks)].every(({ name }) => isStopped(readProcStatSync(Number(name), tasks)?.state));
  } catch {
    return false;
  }
}

/** 100 ms of CPU time. An idle or blocked Envoy uses far less between two calls. */
const MIN_BUSY_TICKS = 10;

/**
 * Returns a function that reports whether the main thread of a process is working: it is runnable right now, or it has
 * used a CPU since the previous call. The function returns false if /proc cannot be read.
 */
export function createMainThreadBusyCheck(pid: number): () => boolean {
  const read = () => readProcStatSync(pid, `/proc/${pid}/task`);
  let before = read();
  return () => {
    const now = read();
    const usedTicks = now === undefined || before === undefined ? 0 : now.cpuTicks - before.cpuTicks;
    before = now;
    return now?.state === "R" || usedTicks >= MIN_BUSY_TICKS;
  };
}

/**
 * Returns the kernel's boot id, or undefined if it cannot be read. State files with another boot id describe processes
 * that no longer exist.
 */
export async function readBootId(procDir = "/proc"): Promise<string | undefined> {
  try {
    const id = (await Deno.readTextFile(`${procDir}/sys/kernel/random/boot_id`)).trim();
    return id === "" ? undefined : id;
  } catch {
    return undefined;
  }
}
