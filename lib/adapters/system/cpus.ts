/**
 * Determines how many CPUs this process can use, from its CPU affinity and its cgroup quotas.
 *
 * @module
 */

/** Returns the smallest of the affinity count and the quotas, but at least 1. Quotas are in CPUs and are rounded up. */
export function applyCpuQuotas(affinity: number, quotas: readonly number[]): number {
  return Math.max(1, Math.min(affinity, ...quotas.map((quota) => Math.ceil(quota))));
}

/**
 * Counts the CPUs in the `Cpus_allowed_list: 0-3,8` line of /proc/self/status. Returns undefined if the line is missing
 * or malformed.
 */
export function parseAffinity(status: string): number | undefined {
  const list = /^Cpus_allowed_list:\s*(\S+)$/m.exec(status)?.[1];
  if (list === undefined) return undefined;
  let count = 0;
  for (const part of list.split(",")) {
    const match = /^(\d+)(?:-(\d+))?$/.exec(part);
    if (match === null) return undefined;
    count += Number(match[2] ?? match[1]) - Number(match[1]) + 1;
  }
  return count;
}

/**
 * Parses the cgroup v2 file cpu.max, such as `"150000 100000"`, into a number of CPUs. Returns undefined if there is no
 * limit (`"max 100000"`).
 */
export function parseCpuMax(text: string): number | undefined {
  const match = /^(\d+) (\d+)\s*$/.exec(text);
  return match === null ? undefined : quotaToCpus(Number(match[1]), Number(match[2]));
}

/**
 * Converts the cgroup v1 files cpu.cfs_quota_us and cpu.cfs_period_us into a number of CPUs. Returns undefined if there
 * is no limit (a quota of -1).
 */
export function parseCfsQuota(quota: string, period: string): number | undefined {
  return quotaToCpus(Number(quota.trim()), Number(period.trim()));
}

/** Extracts a controller's cgroup from /proc/self/cgroup: `0::/path` for v2, `4:cpu,cpuacct:/path` for v1. */
export function parseCgroupPaths(text: string, controller = "cpu"): { readonly v2?: string; readonly v1?: string } {
  let found: { v2?: string; v1?: string } = {};
  for (const line of text.split("\n")) {
    const match = /^(\d+):([^:]*):(.*)$/.exec(line);
    if (match?.[3] === undefined) continue;
    if (match[1] === "0" && match[2] === "") found = { ...found, v2: match[3] };
    else if (match[2]?.split(",").includes(controller)) found = { ...found, v1: match[3] };
  }
  return found;
}

/**
 * Extracts from /proc/self/mountinfo where the v2 and a controller's v1 hierarchy are mounted, and which cgroup is
 * the root of each mount.
 */
export function parseCgroupMounts(
  text: string,
  controller = "cpu",
): { readonly v2?: CgroupMount; readonly v1?: CgroupMount } {
  let found: { v2?: CgroupMount; v1?: CgroupMount } = {};
  for (const line of text.split("\n")) {
    const [left, right] = line.split(" - ");
    const [, , , root, point] = left?.split(" ") ?? [];
    const [type, , options] = right?.split(" ") ?? [];
    if (root === undefined || point === undefined) continue;
    if (type === "cgroup2") found = { v2: { root, point }, ...found };
    else if (type === "cgroup" && options?.split(",").includes(controller)) found = { v1: { root, point }, ...found };
  }
  return found;
}

export interface CgroupMount {
  readonly root: string;
  readonly point: string;
}

/**
 * Lists the directories from the process's own cgroup up to the mount point. The lowest quota in any of them applies.
 */
export function listCgroupAncestors(mount: CgroupMount, path: string): string[] {
  // In a container, the mount's root is the container's own cgroup, and `mount.root` is its path on the host. `path` is
  // then either relative to that cgroup or the full host path.
  const below = mount.root !== "/" && (path === mount.root || path.startsWith(`${mount.root}/`))
    ? path.slice(mount.root.length)
    : path;
  const parts = below.split("/").filter((part) => part !== "" && part !== "..");
  return Array.from(
    { length: parts.length + 1 },
    (_, i) => [mount.point, ...parts.slice(0, parts.length - i)].join("/"),
  );
}

/**
 * Returns the number of CPUs that this process can use. It is synchronous, because it runs once at startup.
 *
 * @param root A prefix for every path that is read. For tests.
 */
export function countUsableCpus(root = ""): number {
  const read = (path: string): string => {
    try {
      return Deno.readTextFileSync(root + path);
    } catch {
      return "";
    }
  };
  const affinity = parseAffinity(read("/proc/self/status")) ?? navigator.hardwareConcurrency;
  const paths = parseCgroupPaths(read("/proc/self/cgroup"));
  const mounts = parseCgroupMounts(read("/proc/self/mountinfo"));
  const quotas: (number | undefined)[] = [];
  if (paths.v2 !== undefined && mounts.v2 !== undefined) {
    for (const dir of listCgroupAncestors(mounts.v2, paths.v2)) quotas.push(parseCpuMax(read(`${dir}/cpu.max`)));
  }
  if (paths.v1 !== undefined && mounts.v1 !== undefined) {
    for (const dir of listCgroupAncestors(mounts.v1, paths.v1)) {
      quotas.push(parseCfsQuota(read(`${dir}/cpu.cfs_quota_us`), read(`${dir}/cpu.cfs_period_us`)));
    }
  }
  return applyCpuQuotas(affinity, quotas.filter((quota) => quota !== undefined));
}

function quotaToCpus(quota: number, period: number): number | undefined {
  return quota > 0 && period > 0 ? quota / period : undefined;
}
