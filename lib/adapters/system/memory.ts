import { statfsSync } from "node:fs";
import { listCgroupAncestors, parseCgroupMounts, parseCgroupPaths } from "./cpus.ts";
import { libc } from "./libc.ts";

/** The `f_type` values of tmpfs and ramfs in statfs(2). */
const MEMORY_FILE_SYSTEMS = [0x01021994, 0x858458f6];

/** The files of the memory controller, and the lines of its memory.stat that count the reclaimable page cache. */
const CONTROLLERS = [
  { version: "v2", limit: "memory.max", usage: "memory.current", cache: /^(?:in)?active_file (\d+)$/gm },
  {
    version: "v1",
    limit: "memory.limit_in_bytes",
    usage: "memory.usage_in_bytes",
    cache: /^total_(?:in)?active_file (\d+)$/gm,
  },
] as const;

/**
 * Returns whether the memory limits of this process's cgroups leave room for another process with as much anonymous
 * memory as `pid`. Returns undefined if that process's memory cannot be read.
 *
 * @param root A prefix for every path that is read. For tests.
 */
export function hasMemoryForCopyOf(pid: number, root = ""): boolean | undefined {
  const neededKib = /^RssAnon:\s*(\d+) kB$/m.exec(readOrEmpty(`${root}/proc/${pid}/status`))?.[1];
  return neededKib === undefined ? undefined : hasFreeMemory(Number(neededKib) * 1024, root);
}

/** Returns whether the memory limits of this process's cgroups leave room for `neededBytes`. */
export function hasFreeMemory(neededBytes: number, root = ""): boolean {
  const read = (path: string) => readOrEmpty(root + path);
  const paths = parseCgroupPaths(read("/proc/self/cgroup"), "memory");
  const mounts = parseCgroupMounts(read("/proc/self/mountinfo"), "memory");
  return CONTROLLERS.every(({ version, limit, usage, cache }) => {
    const [mount, path] = [mounts[version], paths[version]];
    return mount === undefined || path === undefined || listCgroupAncestors(mount, path).every((directory) => {
      const limitBytes = Number.parseInt(read(`${directory}/${limit}`));
      if (Number.isNaN(limitBytes)) return true;
      const cacheBytes = read(`${directory}/memory.stat`).matchAll(cache).reduce((sum, [, n]) => sum + Number(n), 0);
      return limitBytes - Number(read(`${directory}/${usage}`)) + cacheBytes >= neededBytes;
    });
  });
}

/** Returns whether the files in a directory are kept in memory. */
export function isInMemory(directory: string): boolean {
  try {
    return MEMORY_FILE_SYSTEMS.includes(statfsSync(directory).type);
  } catch {
    return false;
  }
}

function readOrEmpty(path: string): string {
  try {
    return Deno.readTextFileSync(path);
  } catch {
    return "";
  }
}

/**
 * Returns malloc's free pages to the kernel. By itself glibc does that only at the top of a heap, so the buffers of many
 * handoffs would stay resident (docs/design/benchmarks.md).
 */
export function releaseFreeMemory(): void {
  libc().malloc_trim(0n);
}
