import { listCgroupAncestors } from "../adapters/system/cpus.ts";
import { formatBytes } from "../observe/format.ts";
import { type CheckedService, type CheckResult, fail, ok, tryReadText, unknown, warn } from "./check.ts";

/**
 * Doctor warns if two Envoys would use more than this fraction of the memory limit, since a load spike could then
 * exceed it.
 */
const WARN_FRACTION = 0.85;

/**
 * Checks that two Envoys of the current size fit into the cgroup's memory limit, or into available memory if there is
 * no limit.
 */
export function checkMemoryFitsTwoEnvoys({ root, serving, supervisor }: CheckedService): CheckResult {
  if (serving === undefined || supervisor === undefined) {
    return unknown("no serving Envoy was found, so its memory cannot be measured");
  }
  const envoyBytes = readRssBytes(root, serving.pid);
  if (envoyBytes === undefined) return unknown(`cannot read the memory usage of process ${serving.pid}`);
  const ownBytes = readRssBytes(root, supervisor.pid) ?? 0;
  const needBytes = 2 * envoyBytes + ownBytes;
  const limit = readCgroupMemoryLimit(root, supervisor.pid);
  const summary = `two epochs of ${formatBytes(envoyBytes)} and epochd take ${formatBytes(needBytes)}`;
  if (limit !== undefined) {
    const found = `${summary} of ${formatBytes(limit.bytes)} (${limit.dir})`;
    const todo = `raise the memory limit above ${formatBytes(needBytes / WARN_FRACTION)}`;
    if (needBytes > limit.bytes) return fail(`${found}: the next handoff would run out of memory`, todo);
    return needBytes > WARN_FRACTION * limit.bytes ? warn(found, todo) : ok(found);
  }
  const availableBytes =
    Number(/^MemAvailable:\s+(\d+) kB$/m.exec(tryReadText(`${root}/proc/meminfo`) ?? "")?.[1] ?? NaN) * 1024;
  if (Number.isNaN(availableBytes)) return unknown(`${summary}; cannot read the available memory`);
  const isDraining = supervisor.epochs.some(({ role }) => role === "predecessor");
  const found = `${summary}; no limit, ${formatBytes(availableBytes)} available`;
  if (!isDraining && envoyBytes > availableBytes) return fail(found, "free memory before the next handoff");
  return ok(found);
}

function readRssBytes(root: string, pid: number): number | undefined {
  const kib = /^VmRSS:\s+(\d+) kB$/m.exec(tryReadText(`${root}/proc/${pid}/status`) ?? "")?.[1];
  return kib === undefined ? undefined : Number(kib) * 1024;
}

/** Limits above this mean "no limit", which cgroup v1 reports as the largest multiple of the page size. */
const unlimited = 2 ** 60;

/** Returns the lowest memory limit of the process's cgroup and its ancestors, or undefined if there is none. */
function readCgroupMemoryLimit(
  root: string,
  pid: number,
): { readonly bytes: number; readonly dir: string } | undefined {
  const cgroups = tryReadText(`${root}/proc/${pid}/cgroup`) ?? "";
  const mounts = tryReadText(`${root}/proc/self/mountinfo`) ?? "";
  let tightest: { readonly bytes: number; readonly dir: string } | undefined;
  for (const line of mounts.split("\n")) {
    const [left, right] = line.split(" - ");
    const [, , , base, point] = left?.split(" ") ?? [];
    const [type, , options] = right?.split(" ") ?? [];
    if (base === undefined || point === undefined) continue;
    const isCgroupV1 = type === "cgroup" && options?.split(",").includes("memory") === true;
    if (type !== "cgroup2" && !isCgroupV1) continue;
    const path = (isCgroupV1 ? /^\d+:[^:]*\bmemory\b[^:]*:(.*)$/m : /^0::(.*)$/m).exec(cgroups)?.[1];
    if (path === undefined) continue;
    for (const dir of listCgroupAncestors({ root: base, point }, path)) {
      const bytes = Number(
        tryReadText(`${root}${dir}/${isCgroupV1 ? "memory.limit_in_bytes" : "memory.max"}`)?.trim() || NaN,
      );
      if (bytes > 0 && bytes < unlimited && bytes < (tightest?.bytes ?? Infinity)) tightest = { bytes, dir };
    }
  }
  return tightest;
}
