import { readProcStatSync } from "./proc_stat.ts";

/** 100 ms of CPU time. An idle or blocked Envoy uses far less between two calls. */
const MIN_BUSY_TICKS = 10;

/**
 * Returns a function that reports whether the main thread of a process is working: it is runnable right now, or it has
 * used a CPU since the previous call. The function returns false if /proc cannot be read.
 */
export function watchMainThread(pid: number): () => boolean {
  const read = () => readProcStatSync(pid, `/proc/${pid}/task`);
  let before = read();
  return () => {
    const now = read();
    const usedTicks = now === undefined || before === undefined ? 0 : now.cpuTicks - before.cpuTicks;
    before = now;
    return now?.state === "R" || usedTicks >= MIN_BUSY_TICKS;
  };
}
