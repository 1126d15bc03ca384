import { deepStrictEqual, strictEqual } from "node:assert/strict";
import {
  applyCpuQuotas,
  countUsableCpus,
  listCgroupAncestors,
  parseAffinity,
  parseCfsQuota,
  parseCgroupMounts,
  parseCgroupPaths,
  parseCpuMax,
} from "../../../../lib/adapters/system/cpus.ts";
import { type TempDir, tempDir } from "../../../support/tempdir.ts";

const MOUNT_V2 = "30 23 0:26 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate";
const MOUNT_V1 = [
  "31 30 0:27 /docker/abc /sys/fs/cgroup/cpu,cpuacct ro,nosuid - cgroup cgroup rw,cpu,cpuacct",
  "32 30 0:28 /docker/abc /sys/fs/cgroup/cpuset ro,nosuid - cgroup cgroup rw,cpuset",
].join("\n");

function writeFakeProc(dir: TempDir, cpus: string, cgroup: string, mountinfo: string): void {
  dir.write("proc/self/status", `Name:\tdeno\nCpus_allowed:\tff\nCpus_allowed_list:\t${cpus}\nMems_allowed_list:\t0\n`);
  dir.write("proc/self/cgroup", cgroup);
  dir.write("proc/self/mountinfo", mountinfo);
}

Deno.test("the CPU affinity list is parsed with ranges and single CPUs", () => {
  strictEqual(parseAffinity("Cpus_allowed_list:\t0-3\n"), 4);
  strictEqual(parseAffinity("A:\t1\nCpus_allowed_list:\t1,3,8-11\nB:\t2"), 6);
  strictEqual(parseAffinity("Cpus_allowed_list:\tnonsense\n"), undefined);
  strictEqual(parseAffinity(""), undefined);
});

Deno.test("cgroup v1 and v2 CPU quotas are converted to a number of CPUs", () => {
  strictEqual(parseCpuMax("150000 100000\n"), 1.5);
  strictEqual(parseCpuMax("max 100000\n"), undefined);
  strictEqual(parseCpuMax(""), undefined);
  strictEqual(parseCfsQuota("50000\n", "100000\n"), 0.5);
  strictEqual(parseCfsQuota("-1\n", "100000\n"), undefined);
  strictEqual(parseCfsQuota("", ""), undefined);
});

Deno.test("the usable CPU count is the tightest limit, rounded up to at least one", () => {
  strictEqual(applyCpuQuotas(8, []), 8);
  strictEqual(applyCpuQuotas(8, [1.5, 4]), 2);
  strictEqual(applyCpuQuotas(8, [0.1]), 1);
  strictEqual(applyCpuQuotas(2, [64]), 2);
});

Deno.test("cgroup paths and mounts are parsed for cgroup v1 and v2", () => {
  deepStrictEqual(parseCgroupPaths("0::/a/b\n"), { v2: "/a/b" });
  deepStrictEqual(parseCgroupPaths("5:cpuset:/x\n4:cpu,cpuacct:/docker/abc\n0::/\n"), { v1: "/docker/abc", v2: "/" });
  deepStrictEqual(parseCgroupPaths("4:cpuacct:/x\n"), {});
  deepStrictEqual(parseCgroupMounts(MOUNT_V2), { v2: { root: "/", point: "/sys/fs/cgroup" } });
  deepStrictEqual(parseCgroupMounts(MOUNT_V1), { v1: { root: "/docker/abc", point: "/sys/fs/cgroup/cpu,cpuacct" } });
});

Deno.test("cgroup ancestors are listed up to the mount point, even if a container sees only a subtree", () => {
  const mount = { root: "/", point: "/cg" };
  deepStrictEqual(listCgroupAncestors(mount, "/a/b"), ["/cg/a/b", "/cg/a", "/cg"]);
  deepStrictEqual(listCgroupAncestors(mount, "/"), ["/cg"]);
  deepStrictEqual(listCgroupAncestors({ root: "/docker/abc", point: "/cg" }, "/docker/abc"), ["/cg"]);
  deepStrictEqual(listCgroupAncestors({ root: "/docker/abc", point: "/cg" }, "/docker/abc/x"), ["/cg/x", "/cg"]);
  // In a cgroup namespace, the path of a cgroup outside the namespace starts with `..`.
  deepStrictEqual(listCgroupAncestors(mount, "/../../x"), ["/cg/x", "/cg"]);
});

Deno.test("with cgroup v2, a CPU limit on any ancestor applies", async () => {
  await using dir = tempDir();
  writeFakeProc(dir, "0-7", "0::/kube/pod/container\n", MOUNT_V2);
  dir.write("sys/fs/cgroup/kube/pod/container/cpu.max", "max 100000\n");
  strictEqual(countUsableCpus(dir.path), 8);
  dir.write("sys/fs/cgroup/kube/pod/cpu.max", "250000 100000\n");
  strictEqual(countUsableCpus(dir.path), 3);
  dir.write("sys/fs/cgroup/kube/pod/container/cpu.max", "10000 100000\n");
  strictEqual(countUsableCpus(dir.path), 1);
});

Deno.test("with cgroup v1, the CPU limit is read from the container's cgroup at the mount point", async () => {
  await using dir = tempDir();
  writeFakeProc(dir, "0,2,4,6", "4:cpu,cpuacct:/docker/abc\n", MOUNT_V1);
  strictEqual(countUsableCpus(dir.path), 4);
  dir.write("sys/fs/cgroup/cpu,cpuacct/cpu.cfs_quota_us", "-1\n");
  dir.write("sys/fs/cgroup/cpu,cpuacct/cpu.cfs_period_us", "100000\n");
  strictEqual(countUsableCpus(dir.path), 4);
  dir.write("sys/fs/cgroup/cpu,cpuacct/cpu.cfs_quota_us", "150000\n");
  strictEqual(countUsableCpus(dir.path), 2);
});

Deno.test("the CPU count falls back to hardwareConcurrency without /proc", async () => {
  await using dir = tempDir();
  strictEqual(countUsableCpus(dir.path), navigator.hardwareConcurrency);
  const count = countUsableCpus();
  strictEqual(count >= 1 && count <= 1024, true, `${count}`);
});
