import { listCgroupAncestors, parseCgroupMounts, parseCgroupPaths } from "./cpus.ts";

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
  const read = (path: string): string => {
    try {
      return Deno.readTextFileSync(root + path);
    } catch {
      return "";
    }
  };
  const neededKib = /^RssAnon:\s*(\d+) kB$/m.exec(read(`/proc/${pid}/status`))?.[1];
  if (neededKib === undefined) return undefined;
  const paths = parseCgroupPaths(read("/proc/self/cgroup"), "memory");
  const mounts = parseCgroupMounts(read("/proc/self/mountinfo"), "memory");
  return CONTROLLERS.every(({ version, limit, usage, cache }) => {
    const [mount, path] = [mounts[version], paths[version]];
    return mount === undefined || path === undefined || listCgroupAncestors(mount, path).every((directory) => {
      const limitBytes = Number.parseInt(read(`${directory}/${limit}`));
      if (Number.isNaN(limitBytes)) return true;
      const cacheBytes = read(`${directory}/memory.stat`).matchAll(cache).reduce((sum, [, n]) => sum + Number(n), 0);
      return limitBytes - Number(read(`${directory}/${usage}`)) + cacheBytes >= Number(neededKib) * 1024;
    });
  });
}
