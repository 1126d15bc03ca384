/**
 * `epochd doctor` checks of Envoy's worker count and of the cgroup's thread limit.
 *
 * @module
 */

import { countUsableCpus, listCgroupAncestors } from "../adapters/system/cpus.ts";
import { type CheckedService, type CheckResult, fail, ok, tryReadText, unknown, warn } from "./check.ts";

/** Checks that Envoy's worker count fits the usable CPUs and will be the same in the next epoch. */
export function checkWorkerCount({ root, config: { concurrency }, serving }: CheckedService): CheckResult {
  const usable = countUsableCpus(root);
  const running = serving?.identity?.concurrency;
  const wanted = concurrency ?? running ?? usable;
  if (running !== undefined && running !== wanted) {
    return fail(
      `epoch ${
        serving!.epoch
      } runs ${running} workers, the next one would run ${wanted}: no worker would accept on the surplus listen sockets`,
      `set concurrency to ${running}, or stop and start the service`,
    );
  }
  const summary = `${wanted} worker${wanted === 1 ? "" : "s"} on ${usable} usable CPU${usable === 1 ? "" : "s"}`;
  if (wanted > usable) {
    return warn(
      `${summary}: the workers are throttled, and twice as much while two epochs run`,
      running === undefined
        ? `set concurrency to ${usable}, or raise the CPU limit`
        : `raise the CPU limit, or stop and start the service; a hot restart keeps the worker count`,
    );
  }
  if (wanted < usable && concurrency === undefined && running !== undefined) {
    return warn(
      `${summary}: the CPU limit was raised after the first epoch started, and a hot restart keeps the worker count`,
      "stop and start the service to use all CPUs",
    );
  }
  return ok(summary);
}

/** Checks that the cgroup's pids limit leaves room for the threads of a second Envoy. */
export function checkPidLimitFitsTwoEnvoys({ root, serving }: CheckedService): CheckResult {
  if (serving === undefined) return unknown("no serving Envoy was found, so its threads cannot be counted");
  const threads = Number(
    /^Threads:\s+(\d+)$/m.exec(tryReadText(`${root}/proc/${serving.pid}/status`) ?? "")?.[1] ?? NaN,
  );
  const limits = readCgroupPidLimits(root);
  if (Number.isNaN(threads)) return unknown(`cannot read the thread count of process ${serving.pid}`);
  const tight = limits.find(({ max, current }) => current + threads > max);
  if (tight === undefined) {
    const least = limits.map(({ max, current }) => max - current).sort((a, b) => a - b)[0];
    return ok(`Envoy has ${threads} threads, ${least === undefined ? "no limit" : `room for ${least} more`}`);
  }
  return fail(
    `Envoy has ${threads} threads, and ${tight.current} of the ${tight.max} that ${tight.dir} allows are used: a second epoch has no room`,
    "raise the limit (systemd: TasksMax, Kubernetes: podPidsLimit)",
  );
}

function readCgroupPidLimits(
  root: string,
): readonly { readonly dir: string; readonly max: number; readonly current: number }[] {
  const cgroups = tryReadText(`${root}/proc/self/cgroup`) ?? "";
  const mounts = tryReadText(`${root}/proc/self/mountinfo`) ?? "";
  const found = [];
  for (const line of mounts.split("\n")) {
    const [left, right] = line.split(" - ");
    const [, , , base, point] = left?.split(" ") ?? [];
    const [type, , options] = right?.split(" ") ?? [];
    if (base === undefined || point === undefined) continue;
    const isPids = type === "cgroup" && options?.split(",").includes("pids") === true;
    if (type !== "cgroup2" && !isPids) continue;
    const path = (isPids ? /^\d+:[^:]*\bpids\b[^:]*:(.*)$/m : /^0::(.*)$/m).exec(cgroups)?.[1];
    if (path === undefined) continue;
    for (const dir of listCgroupAncestors({ root: base, point }, path)) {
      const [max, current] = [tryReadText(`${root}${dir}/pids.max`), tryReadText(`${root}${dir}/pids.current`)].map(
        Number,
      );
      if (Number.isFinite(max) && Number.isFinite(current)) found.push({ dir, max: max!, current: current! });
    }
  }
  return found;
}
