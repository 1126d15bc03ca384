import assert from "node:assert/strict";
import { checkBaseId, checkHotRestartSockets, checkNetworkNamespace } from "../../../lib/doctor/base_id.ts";
import { checkFileWatches, checkOpenFileLimits, checkReadyMarker, checkStateDir } from "../../../lib/doctor/files.ts";
import type { CheckResult } from "../../../lib/doctor/check.ts";
import { checkMemory } from "../../../lib/doctor/memory.ts";
import { checkReferencedFiles } from "../../../lib/doctor/referenced_files.ts";
import { checkSegment, checkShmDir } from "../../../lib/doctor/shared_memory.ts";
import { checkStandIn } from "../../../lib/doctor/stand_in.ts";
import { checkSupervisorDeath, checkTiming } from "../../../lib/doctor/lifecycle.ts";
import { checkRejectedXdsUpdates } from "../../../lib/doctor/admin.ts";
import { checkThreads, checkWorkers } from "../../../lib/doctor/workers.ts";
import { ENVOY, epoch, EPOCHD, machine, segment, socketLine } from "./machine.ts";

/** Asserts the result and message of a doctor check, and that it suggests a remedy exactly if it warns or fails. */
function says(found: CheckResult, verdict: CheckResult["verdict"], text: RegExp): void {
  assert.equal(found.verdict, verdict, JSON.stringify(found));
  assert.match(found.found, text);
  assert.equal(
    found.todo !== undefined && found.todo !== "",
    verdict === "warn" || verdict === "fail",
    JSON.stringify(found),
  );
}

Deno.test("doctor checks that /dev/shm is a writable tmpfs directory", async () => {
  await using here = machine();
  says(checkShmDir(here.service()), "ok", /dev\/shm is writable/);
  here.write("/proc/self/mountinfo", "31 23 0:28 / /dev/shm rw - ext4 disk rw\n");
  says(checkShmDir(here.service()), "warn", /on ext4/);
  assert.deepEqual([...Deno.readDirSync(here.dir.at("dev/shm"))], [], "the check must leave no files behind");
  Deno.removeSync(here.dir.at("dev/shm"));
  says(checkShmDir(here.service()), "fail", /does not exist/);
  here.write("/dev/shm", "");
  says(checkShmDir(here.service()), "fail", /not a directory/);
});

Deno.test("doctor fails if the serving epoch has rejected an xDS update", async () => {
  await using here = machine();
  says(checkRejectedXdsUpdates(here.service()), "unknown", /no supervisor is running/);
  const by = (rejected: string[]) =>
    here.running({ supervisor: { pid: EPOCHD, epochs: [], loaded: { listeners: 1, clusters: 1, rejected } } });
  says(checkRejectedXdsUpdates(by([])), "ok", /has no outstanding rejected xDS update/);
  says(checkRejectedXdsUpdates(by(["http.a.rds.b"])), "fail", /rejected the last update of http\.a\.rds\.b: /);
});

Deno.test("doctor detects a shared memory segment that is missing, stuck in INITIALIZING, of another layout or corrupt", async () => {
  await using here = machine();
  const path = "/dev/shm/envoy_shared_memory_70";
  says(await checkSegment(here.service()), "ok", /does not exist; epoch 0 will create it/);
  says(await checkSegment(here.running()), "fail", /does not exist although epoch 4 is serving/);
  here.write(path, segment());
  here.link(`/proc/${ENVOY}/root`, here.dir.path);
  says(await checkSegment(here.running()), "ok", /layout 11\.104, no epoch is initializing/);
  here.write(path, segment({ initializing: true }));
  says(await checkSegment(here.running()), "warn", /left set by a successor that died$/);
  const child = { pid: EPOCHD, epochs: [epoch(5, "child"), epoch(4, "newest")] };
  says(await checkSegment(here.running({ supervisor: child })), "ok", /an epoch is initializing now/);
  says(await checkSegment(here.service()), "ok", /left set by a successor that died, but epoch 0 will recreate it/);
  here.write("/proc/net/unix", socketLine(7, 1));
  says(await checkSegment(here.service()), "fail", /every new epoch exits immediately/);
  here.write(path, segment({ layout: 12 }));
  says(await checkSegment(here.service()), "warn", /layout 12\.104/);
  here.write(path, "hello");
  says(await checkSegment(here.service()), "fail", /not created by an Envoy/);
});

Deno.test("doctor warns if the hot restart sockets in use differ from the configured kind", async () => {
  await using here = machine();
  says(checkHotRestartSockets(here.service()), "ok", /^socket files in .*, not accessible to other users$/);
  says(checkHotRestartSockets(here.service({}, { cross_pod: true })), "ok", /^socket files in /);
  const abstract = { hot_restart_sockets: "abstract" } as const;
  says(checkHotRestartSockets(here.service({}, abstract)), "ok", /^abstract sockets: any process/);
  says(checkHotRestartSockets(here.running()), "warn", /^epoch 4 inherited abstract sockets.*configured: files$/);
  says(checkHotRestartSockets(here.running({}, abstract)), "ok", /^abstract sockets/);
});

Deno.test("doctor detects that epochd and Envoy see different /dev/shm mounts", async () => {
  await using here = machine();
  here.write("/dev/shm/envoy_shared_memory_70", segment());
  here.link(`/proc/${ENVOY}/root`, here.dir.at("elsewhere"));
  says(await checkSegment(here.running()), "fail", /does not see .*envoy_shared_memory_70/);
  here.write("/elsewhere/dev/shm/envoy_shared_memory_70", segment());
  says(await checkSegment(here.running()), "fail", /is not the file that epoch 4/);
});

Deno.test("doctor reports whether the base id is free, held by this supervisor or held by another process", async () => {
  await using here = machine();
  says(await checkBaseId(here.service()), "ok", /base id 7 is free/);
  says(await checkBaseId(here.running()), "fail", /epoch 4 is serving, but its hot restart sockets are not visible/);
  here.write("/proc/net/unix", socketLine(7, 1));
  says(await checkBaseId(here.running()), "ok", /this supervisor's epoch 4/);
  says(await checkBaseId(here.service()), "fail", /not visible to epochd/);
  here.link("/proc/4711/fd/3", "socket:[99]");
  here.write("/proc/4711/comm", "envoy\n");
  says(await checkBaseId(here.service()), "fail", /held by process 4711 \(envoy\)/);
  says(await checkBaseId(here.service({}, { cross_pod: true })), "ok", /takes over from/);
  here.write("/proc/net/unix", socketLine(7, 1) + socketLine(7, 2, 98));
  says(await checkBaseId(here.running()), "fail", /in addition to this supervisor's own epochs/);
});

Deno.test("doctor detects that epochd and Envoy are in different network namespaces", async () => {
  await using here = machine();
  says(checkNetworkNamespace(here.service()), "ok", /\[1\]/);
  says(checkNetworkNamespace(here.service({}, { cross_pod: true })), "warn", /cannot be checked until that pod runs/);
  says(checkNetworkNamespace(here.running()), "unknown", /cannot determine/);
  here.link(`/proc/${EPOCHD}/ns/net`, "net:[1]");
  here.link(`/proc/${ENVOY}/ns/net`, "net:[2]");
  says(checkNetworkNamespace(here.running()), "fail", /epochd is in network namespace \[1\] and epoch 4 in \[2\]/);
  Deno.removeSync(here.dir.at(`proc/${ENVOY}/ns/net`));
  here.link(`/proc/${ENVOY}/ns/net`, "net:[1]");
  says(checkNetworkNamespace(here.running()), "ok", /share/);
});

Deno.test("doctor detects drain and shutdown times that conflict with each other or with the grace period", async () => {
  await using here = machine();
  const of = (config: Record<string, unknown>, inPod = false) => checkTiming(here.service({ inPod }, config));
  says(of({})[0]!, "ok", /drain_time 30s < parent_shutdown_time 45s, shutdown has no deadline/);
  says(of({ grace_period: "60s" }, true)[0]!, "ok", /grace_period 60s|grace_period 1m/);
  says(of({}, true)[0]!, "warn", /grace_period is not set in this pod/);
  says(of({ drain_time: "45s" })[0]!, "fail", /must be greater than drain_time \(45s\)/);
  says(of({ grace_period: "50s" })[0]!, "fail", /kubelet kills an old epoch/);
  says(
    of({ grace_period: "55s", pre_drain_delay: "30s" })[0]!,
    "fail",
    /kubelet kills Envoy while it is still draining at shutdown/,
  );
  says(of({ min_gap: "0s" })[0]!, "warn", /min_gap is 0/);
});

Deno.test("doctor compares the worker count with the usable CPUs and with the serving epoch", async () => {
  await using here = machine();
  says(checkWorkers(here.service()), "ok", /4 workers on 4 usable CPUs/);
  says(
    checkWorkers(here.service({}, { concurrency: 8 })),
    "warn",
    /8 workers on 4 usable CPUs: the workers are throttled/,
  );
  says(checkWorkers(here.running({}, { concurrency: 4 })), "fail", /runs 2 workers, the next one would run 4/);
  says(checkWorkers(here.running()), "warn", /2 workers on 4 usable CPUs: the CPU limit was raised/);
  says(checkWorkers(here.running({}, { concurrency: 2 })), "ok", /2 workers on 4/);
  here.write("/proc/self/cgroup", "0::/\n");
  here.write("/proc/self/mountinfo", "41 31 0:38 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw\n");
  here.write("/sys/fs/cgroup/cpu.max", "100000 100000\n");
  says(checkWorkers(here.running()), "warn", /2 workers on 1 usable CPU: the workers are throttled/);
});

Deno.test("doctor checks that pids.max leaves room for the threads of a second Envoy", async () => {
  await using here = machine();
  says(checkThreads(here.service()), "unknown", /no serving Envoy was found/);
  here.write(`/proc/${ENVOY}/status`, "Threads:\t20\n");
  says(checkThreads(here.running()), "ok", /20 threads, no limit/);
  here.write("/proc/self/cgroup", "0::/\n");
  here.write("/proc/self/mountinfo", "41 31 0:38 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw\n");
  here.write("/sys/fs/cgroup/pids.max", "64\n");
  here.write("/sys/fs/cgroup/pids.current", "30\n");
  says(checkThreads(here.running()), "ok", /room for 34 more/);
  here.write("/sys/fs/cgroup/pids.current", "50\n");
  says(checkThreads(here.running()), "fail", /50 of the 64/);
});

Deno.test("doctor checks that two Envoys fit into the memory limit of cgroup v1 and v2", async () => {
  await using here = machine();
  says(checkMemory(here.service()), "unknown", /no serving Envoy was found/);
  here.write(`/proc/${ENVOY}/status`, "VmRSS:\t  102400 kB\n");
  here.write(`/proc/${EPOCHD}/status`, "VmRSS:\t  51200 kB\n");
  here.write("/proc/meminfo", "MemAvailable:    900000 kB\n");
  says(checkMemory(here.running()), "ok", /two epochs of 100 MiB and epochd take 250 MiB; no limit/);
  here.write("/proc/meminfo", "MemAvailable:    90000 kB\n");
  says(checkMemory(here.running()), "fail", /88 MiB available/);
  here.write(`/proc/${EPOCHD}/cgroup`, "4:memory:/pod/x\n0::/\n");
  here.write("/proc/self/mountinfo", "35 31 0:32 /pod/x /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n");
  const limit = (bytes: number) => here.write("/sys/fs/cgroup/memory/memory.limit_in_bytes", `${bytes}\n`);
  limit(512 * 1_048_576);
  says(checkMemory(here.running()), "ok", /250 MiB of 512 MiB/);
  limit(270 * 1_048_576);
  says(checkMemory(here.running()), "warn", /of 270 MiB/);
  limit(200 * 1_048_576);
  says(checkMemory(here.running()), "fail", /the next handoff would run out of memory/);
  here.write(`/proc/${EPOCHD}/cgroup`, "0::/\n");
  here.write("/proc/self/mountinfo", "41 31 0:38 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw\n");
  here.write("/sys/fs/cgroup/memory.max", `${200 * 1_048_576}\n`);
  says(checkMemory(here.running()), "fail", /of 200 MiB/);
});

Deno.test("doctor checks the open file limits of the process and the system", async () => {
  await using here = machine();
  says(checkOpenFileLimits(here.service()), "ok", /20000 files/);
  const limit = (soft: number) =>
    here.write(`/proc/${EPOCHD}/limits`, `Max open files            ${soft}   1048576  files\n`);
  limit(1024);
  says(checkOpenFileLimits(here.running()), "warn", /1024 files/);
  for (let fd = 0; fd < 90; fd++) here.write(`/proc/${ENVOY}/fd/${fd}`, "");
  limit(100);
  says(checkOpenFileLimits(here.running()), "fail", /epoch 4 has 90: its successor would reach the limit/);
  limit(20_000);
  here.write("/proc/sys/fs/file-nr", "950\t0\t1000\n");
  says(checkOpenFileLimits(here.running()), "fail", /950 of 1000 open/);
});

Deno.test("doctor warns if the watched bootstrap is a subPath mount or its directory is missing", async () => {
  await using here = machine();
  const bootstrap = here.dir.write("envoy.yaml", "{}");
  says(checkFileWatches(here.service({}, { envoy_config: bootstrap }))[0]!, "ok", /can be watched/);
  says(checkFileWatches(here.service({}, { watch_config: false }))[0]!, "ok", /no files are watched/);
  here.write("/proc/self/mountinfo", `50 23 0:28 / ${bootstrap} ro - ext4 disk rw\n`);
  says(
    checkFileWatches(here.service({}, { envoy_config: bootstrap }))[0]!,
    "warn",
    /never sees it being replaced \(as with a ConfigMap mounted by subPath\)/,
  );
  says(
    checkFileWatches(here.service({}, { envoy_config: here.dir.at("absent/envoy.yaml") }))[0]!,
    "warn",
    /cannot watch/,
  );
});

Deno.test("doctor reports whether changes to the files that the bootstrap references take effect", async () => {
  await using here = machine();
  const { dir } = here;
  const found = (text: string, more = {}) =>
    checkReferencedFiles(here.service({}, { envoy_config: dir.write("envoy.yaml", text), ...more }));
  says(found("{}")[0]!, "ok", /refers to no files/);
  const lds = (path: string) => `lds_config: {path_config_source: {path: ${path}}}\n`;
  says(found("a: {filename: /etc/tls.crt}")[0]!, "ok", /reads \/etc\/tls\.crt only at startup/);
  says(found(lds(dir.write("lds.yaml", "{}")))[0]!, "ok", /lds\.yaml when a new file is renamed into place/);
  here.link("/linked.yaml", dir.at("lds.yaml"));
  const linked = lds(dir.at("linked.yaml"));
  says(found(linked)[0]!, "warn", /never reloads \S+linked\.yaml/);
  says(found(linked, { watch_files: true })[0]!, "ok", /epochd watches 1 file and hot restarts/);
});

Deno.test("doctor checks that the state directory and ready marker are writable, and leaves no files behind", async () => {
  await using here = machine();
  const at = (path: string) => ({ state_dir: here.dir.at(path), ready_marker: here.dir.at(`${path}/ready`) });
  says(checkStateDir(here.service({}, at("new/state"))), "ok", /does not exist; epochd will create it/);
  says(checkReadyMarker(here.service({}, at("new/state"))), "fail", /does not exist/);
  here.write("/file", "");
  says(checkStateDir(here.service({}, at("file"))), "fail", /not a directory/);
  Deno.mkdirSync(here.dir.at("state"));
  says(checkStateDir(here.service({}, at("state"))), "ok", /is writable/);
  says(checkReadyMarker(here.service({}, at("state"))), "ok", /is writable/);
  assert.deepEqual([...Deno.readDirSync(here.dir.at("state"))], []);
  here.link("/state/ready", "/etc/passwd");
  says(checkReadyMarker(here.service({}, at("state"))), "fail", /symbolic link/);
  says(checkReadyMarker(here.service({ inPod: true })), "warn", /no ready marker is configured in this pod/);
  // Nobody can create a directory under /proc, not even root.
  says(checkStateDir(here.service({}, { state_dir: "/proc/1/epochd" })), "fail", /cannot be created/);
});

Deno.test("doctor warns if epochd-stand-in is missing or not executable", async () => {
  await using here = machine();
  const program = here.dir.write("epochd-stand-in", "");
  says(checkStandIn(program), "warn", /can't be executed/);
  Deno.chmodSync(program, 0o755);
  says(checkStandIn(program), "ok", /is there/);
  says(checkStandIn(`${program}-not`), "warn", /is not there: a predecessor that dies/);
});

Deno.test("doctor uses Envoy's actual parent pid to check whether Envoy outlives epochd", async () => {
  await using here = machine();
  const serve = { on_supervisor_death: "serve" };
  says(checkSupervisorDeath(here.running()), "ok", /exits when epochd does/);
  says(checkSupervisorDeath(here.running({}, serve)), "unknown", /cannot determine/);
  here.write(`/proc/${ENVOY}/status`, `Name:\tenvoy\nPPid:\t${EPOCHD}\n`);
  says(checkSupervisorDeath(here.running({}, serve)), "fail", /a child of epochd and exits with it/);
  here.write(`/proc/${ENVOY}/status`, "Name:\tenvoy\nPPid:\t1\n");
  says(checkSupervisorDeath(here.running({}, serve)), "ok", /child of process 1 and outlives epochd/);
  says(checkSupervisorDeath(here.service({ inPod: true }, serve)), "fail", /Kubernetes pod/);
});
