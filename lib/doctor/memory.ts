import { ancestry } from "../adapters/system/cpus.ts";
import { fail, type Found, ok, unknown, warn } from "./finding.ts";
import { type CheckedService, readText, showBytes } from "./checked_service.ts";

/**
 * Doctor warns if two Envoys would use more than this fraction of the memory limit, since a load spike could then
 * exceed it.
 */
const NEAR_PART = 0.85;

/**
 * Checks that two Envoys of the current size fit into the cgroup's memory limit, or into available memory if there is
 * no limit.
 */
export function checkMemory({ root, serving, supervisor }: CheckedService): Found {
  if (serving === undefined || supervisor === undefined) {
    return unknown("no serving Envoy was found, so its memory cannot be measured");
  }
  const envoyBytes = rssBytes(root, serving.pid);
  if (envoyBytes === undefined) return unknown(`cannot read the memory usage of process ${serving.pid}`);
  const ownBytes = rssBytes(root, supervisor.pid) ?? 0;
  const needBytes = 2 * envoyBytes + ownBytes;
  const limit = memoryLimit(root, supervisor.pid);
  const said = `two epochs of ${showBytes(envoyBytes)} and epochd take ${showBytes(needBytes)}`;
  if (limit !== undefined) {
    const found = `${said} of ${showBytes(limit.bytes)} (${limit.dir})`;
    const todo = `raise the memory limit above ${showBytes(needBytes / NEAR_PART)}`;
    if (needBytes > limit.bytes) return fail(`${found}: the next handoff would run out of memory`, todo);
    return needBytes > NEAR_PART * limit.bytes ? warn(found, todo) : ok(found);
  }
  const availableBytes =
    Number(/^MemAvailable:\s+(\d+) kB$/m.exec(readText(`${root}/proc/meminfo`) ?? "")?.[1] ?? NaN) * 1024;
  if (Number.isNaN(availableBytes)) return unknown(`${said}; cannot read the available memory`);
  const isDraining = supervisor.epochs.some(({ role }) => role === "predecessor");
  const found = `${said}; no limit, ${showBytes(availableBytes)} available`;
  if (!isDraining && envoyBytes > availableBytes) return fail(found, "free memory before the next handoff");
  return ok(found);
}

function rssBytes(root: string, pid: number): number | undefined {
  const kib = /^VmRSS:\s+(\d+) kB$/m.exec(readText(`${root}/proc/${pid}/status`) ?? "")?.[1];
  return kib === undefined ? undefined : Number(kib) * 1024;
}

/** Limits above this mean "no limit", which cgroup v1 reports as the largest multiple of the page size. */
const unlimited = 2 ** 60;

/** Returns the lowest memory limit of the process's cgroup and its ancestors, or undefined if there is none. */
function memoryLimit(root: string, pid: number): { readonly bytes: number; readonly dir: string } | undefined {
  const cgroups = readText(`${root}/proc/${pid}/cgroup`) ?? "";
  const mounts = readText(`${root}/proc/self/mountinfo`) ?? "";
  let tightest: { readonly bytes: number; readonly dir: string } | undefined;
  for (const line of mounts.split("\n")) {
    const [left, right] = line.split(" - ");
    const [, , , base, point] = left?.split(" ") ?? [];
    const [type, , options] = right?.split(" ") ?? [];
    if (base === undefined || point === undefined) continue;
    const isOld = type === "cgroup" && options?.split(",").includes("memory") === true;
    if (type !== "cgroup2" && !isOld) continue;
    const path = (isOld ? /^\d+:[^:]*\bmemory\b[^:]*:(.*)$/m : /^0::(.*)$/m).exec(cgroups)?.[1];
    if (path === undefined) continue;
    for (const dir of ancestry({ root: base, point }, path)) {
      const bytes = Number(readText(`${root}${dir}/${isOld ? "memory.limit_in_bytes" : "memory.max"}`)?.trim() || NaN);
      if (bytes > 0 && bytes < unlimited && bytes < (tightest?.bytes ?? Infinity)) tightest = { bytes, dir };
    }
  }
  return tightest;
}
