/**
 * Reads information about processes from /proc.
 *
 * @module
 */

export interface ProcessInfo {
  readonly pid: number;
  readonly parentPid: number;
  /** Process state from /proc/PID/stat, such as R, S, D, Z (zombie) or T (stopped). */
  readonly state: string;
  readonly name: string;
}

/** Reads /proc/PID/stat. Returns undefined if the process does not exist. */
export function readProcessInfo(pid: number): ProcessInfo | undefined {
  const stat = readProc(pid, "stat");
  if (stat === undefined) return undefined;
  const fields = statFields(stat);
  return {
    pid,
    state: fields[0] ?? "?",
    parentPid: Number(fields[1]),
    name: stat.slice(stat.indexOf("(") + 1, stat.lastIndexOf(")")),
  };
}

/** Returns whether the process exists and is not a zombie. */
export function isAlive(pid: number): boolean {
  const info = readProcessInfo(pid);
  return info !== undefined && info.state !== "Z" && info.state !== "X";
}

export function childrenOf(pid: number): ProcessInfo[] {
  return allProcesses().filter((info) => info.parentPid === pid);
}

export function zombiesOf(pid: number): ProcessInfo[] {
  return childrenOf(pid).filter((info) => info.state === "Z");
}

/** Returns the pids of running processes whose argv contains `flag` followed by `value`, such as `--base-id 7`. */
export function processesWithArgument(flag: string, value: string): number[] {
  return allPids().filter((pid) => {
    const argv = argvOf(pid);
    const at = argv.indexOf(flag);
    return at >= 0 && argv[at + 1] === value && isAlive(pid);
  });
}

export function argvOf(pid: number): string[] {
  const text = readProc(pid, "cmdline") ?? "";
  return text === "" ? [] : text.replace(/\0$/, "").split("\0");
}

export function environmentOf(pid: number): Record<string, string> {
  const environment: Record<string, string> = {};
  for (const item of (readProc(pid, "environ") ?? "").split("\0")) {
    const at = item.indexOf("=");
    if (at > 0) environment[item.slice(0, at)] = item.slice(at + 1);
  }
  return environment;
}

export function rssAnonBytes(pid: number): number {
  return 1024 * Number(/^RssAnon:\s+(\d+) kB/m.exec(readProc(pid, "status") ?? "")?.[1] ?? 0);
}

/** Returns the user plus system CPU time of all threads. The resolution is one kernel tick (10 ms). */
export function cpuTimeMs(pid: number): number {
  const stat = readProc(pid, "stat");
  if (stat === undefined) return 0;
  const fields = statFields(stat);
  return 10 * (Number(fields[11]) + Number(fields[12]));
}

export function openFileCount(pid: number): number {
  try {
    return [...Deno.readDirSync(`/proc/${pid}/fd`)].length;
  } catch {
    return 0;
  }
}

export function threadCount(pid: number): number {
  return Number(/^Threads:\s+(\d+)/m.exec(readProc(pid, "status") ?? "")?.[1] ?? 0);
}

export function allPids(): number[] {
  const pids: number[] = [];
  for (const entry of Deno.readDirSync("/proc")) if (/^\d+$/.test(entry.name)) pids.push(Number(entry.name));
  return pids;
}

function allProcesses(): ProcessInfo[] {
  return allPids().map(readProcessInfo).filter((info) => info !== undefined);
}

/** Splits /proc/PID/stat after the process name, which may contain spaces and parentheses. Field 0 is the state. */
function statFields(stat: string): string[] {
  return stat.slice(stat.lastIndexOf(")") + 2).trim().split(" ");
}

function readProc(pid: number, file: string): string | undefined {
  try {
    return Deno.readTextFileSync(`/proc/${pid}/${file}`);
  } catch {
    return undefined;
  }
}

/**
 * Counts threads that are not waiting on a futex. This excludes idle threads in Deno's pool, which grows with bursts of
 * I/O.
 */
export function busyThreadCount(pid: number): number {
  const threads = [...Deno.readDirSync(`/proc/${pid}/task`)];
  return threads.filter(({ name }) => readProc(pid, `task/${name}/wchan`)?.includes("futex") === false).length;
}

/** Returns the pids of running processes whose working directory is `path`, which must have no symbolic links. */
export function processesInDirectory(path: string): number[] {
  return allPids().filter((pid) => workingDirectoryOf(pid) === path);
}

export function workingDirectoryOf(pid: number): string | undefined {
  try {
    return Deno.readLinkSync(`/proc/${pid}/cwd`);
  } catch {
    return undefined;
  }
}
