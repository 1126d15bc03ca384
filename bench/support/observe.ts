/**
 * Low-overhead polling of processes and of Envoy's admin interface, which works the same with and without epochd.
 *
 * @module
 */

/**
 * Returns the `performance.now()` time at which the admin interface first reports this epoch as LIVE. Polls every few
 * milliseconds on a new connection, and reads only the start of the 125 kB response. Under epochd that is the commit, so
 * the time includes the successor check.
 */
export async function waitForEpochLiveTimeMs(port: number, epoch: number, timeoutMs = 30_000): Promise<number> {
  const deadlineMs = performance.now() + timeoutMs;
  while (performance.now() < deadlineMs) {
    if (await isLive(port, epoch)) return performance.now();
    await pause(3);
  }
  throw new Error(`epoch ${epoch} was not LIVE within ${timeoutMs} ms`);
}

const REQUEST = new TextEncoder().encode("GET /server_info HTTP/1.1\r\nhost: admin\r\nconnection: close\r\n\r\n");

async function isLive(port: number, epoch: number): Promise<boolean> {
  let text = "";
  try {
    using conn = await Deno.connect({ hostname: "127.0.0.1", port });
    await conn.write(REQUEST);
    const decoder = new TextDecoder();
    const bytes = new Uint8Array(16_384);
    while (!/"restart_epoch": \d+/.test(text)) {
      const count = await conn.read(bytes);
      if (count === null) break;
      text += decoder.decode(bytes.subarray(0, count), { stream: true });
    }
  } catch {
    return false;
  }
  return /"state": "LIVE"/.test(text) && Number(/"restart_epoch": (\d+)/.exec(text)?.[1]) === epoch;
}

/** Returns the `performance.now()` time at which a child of `parentPid` is first seen to have exec'd `path`. */
export async function waitForChildExecTimeMs(parentPid: number, path: string, timeoutMs = 30_000): Promise<number> {
  const deadlineMs = performance.now() + timeoutMs;
  const real = Deno.realPathSync(path);
  while (performance.now() < deadlineMs) {
    for (const pid of childPids(parentPid)) if (exeOf(pid) === real) return performance.now();
    await pause(1);
  }
  throw new Error(`no child of ${parentPid} executed ${path} within ${timeoutMs} ms`);
}

export function childPids(pid: number): number[] {
  try {
    const threads = [...Deno.readDirSync(`/proc/${pid}/task`)].map(({ name }) => name);
    const lists = threads.map((thread) => Deno.readTextFileSync(`/proc/${pid}/task/${thread}/children`));
    return lists.flatMap((list) => list.split(" ").filter((item) => item !== "").map(Number));
  } catch {
    return [];
  }
}

function exeOf(pid: number): string | undefined {
  try {
    return Deno.readLinkSync(`/proc/${pid}/exe`);
  } catch {
    return undefined;
  }
}

/** Returns the CPU time of a process's running threads, from the scheduler's nanosecond counters. */
export function cpuMs(pid: number): number {
  let ns = 0;
  for (const { name } of Deno.readDirSync(`/proc/${pid}/task`)) {
    ns += Number(Deno.readTextFileSync(`/proc/${pid}/task/${name}/schedstat`).split(" ")[0]);
  }
  return ns / 1e6;
}

export function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}
