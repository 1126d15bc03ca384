// Owns: what /proc says about a process. Must not: signal it.

export interface ProcState {
  readonly pid: number;
  readonly name: string;
  /** R running, S sleeping, D in the kernel, T stopped, t traced, Z zombie, X dead. */
  readonly state: string;
  readonly parentPid: number;
  /** Clock ticks since boot: with the pid it names a process for ever. */
  readonly startTicks: number;
  /** CPU time in user and kernel mode, in clock ticks of 10 ms. */
  readonly cpuTicks: number;
}

/** /proc/PID/stat; the name stands in parentheses and may hold blanks and parentheses itself. */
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

export async function readProcStat(pid: number, procDir = "/proc"): Promise<ProcState | undefined> {
  try {
    return parseProcStat(await Deno.readTextFile(`${procDir}/${pid}/stat`));
  } catch {
    return undefined;
  }
}

/** For what has to be known before anything else happens. */
export function readProcStatSync(pid: number, procDir = "/proc"): ProcState | undefined {
  try {
    return parseProcStat(Deno.readTextFileSync(`${procDir}/${pid}/stat`));
  } catch {
    return undefined;
  }
}

/** USER_HZ: what the kernel shows ticks in, on every architecture that Envoy is built for. */
const TICKS_PER_SECOND = 100;

/** How long ago it started; undefined where /proc does not say. */
export async function ageMs({ startTicks }: ProcState, procDir = "/proc"): Promise<number | undefined> {
  try {
    const upSeconds = Number((await Deno.readTextFile(`${procDir}/uptime`)).split(" ")[0]);
    const age = (upSeconds - startTicks / TICKS_PER_SECOND) * 1_000;
    return Number.isFinite(age) ? age : undefined;
  } catch {
    return undefined;
  }
}

/**
 * How long its first thread was ready to run and had no CPU, also by a limit of its control group: that says how busy the machine is, and
 * nothing about the program. 0 where the kernel does not tell.
 */
export function waitedForCpuMs(pid: number, procDir = "/proc"): number {
  try {
    return Number(Deno.readTextFileSync(`${procDir}/${pid}/schedstat`).split(" ")[1]) / 1e6 || 0;
  } catch {
    return 0;
  }
}

/** Why such a process can't be serving, or undefined. */
export function deadState(state: string): string | undefined {
  const states: Readonly<Record<string, string>> = { T: "stopped", t: "traced", Z: "a zombie", X: "dead", x: "dead" };
  return states[state];
}
