import assert from "node:assert/strict";
import { EpochDirectories, getSocketName } from "../../../lib/adapters/relay/epoch_directories.ts";
import { libc, SOCK_DGRAM } from "../../../lib/adapters/system/libc.ts";
import { bindUnixSocket } from "../../../lib/adapters/system/unix_socket_names.ts";
import { freeBaseId } from "../../support/envoy/base_ids.ts";
import { checkBaseId, checkNetworkNamespace } from "../../../lib/doctor/base_id.ts";
import { checkFileWatches, checkOpenFileLimits, checkReadyMarker, checkStateDir } from "../../../lib/doctor/files.ts";
import type { CheckResult } from "../../../lib/doctor/check.ts";
import { checkMemoryFitsTwoEnvoys } from "../../../lib/doctor/memory.ts";
import { checkReferencedFilesAreReloaded } from "../../../lib/doctor/referenced_files.ts";
import { checkSharedMemorySegment, checkShmDir } from "../../../lib/doctor/shared_memory.ts";
import { checkRelayInstalled } from "../../../lib/doctor/relay.ts";
import { checkBinaryCanBeRestored, checkDrainAndShutdownTimeouts } from "../../../lib/doctor/lifecycle.ts";
import { checkRejectedXdsUpdates } from "../../../lib/doctor/admin.ts";
import { checkPidLimitFitsTwoEnvoys, checkWorkerCount } from "../../../lib/doctor/workers.ts";
import {
  createFakeMachine,
  ENVOY_PID,
  EPOCHD_PID,
  makeEpochStatus,
  makeProcNetUnixLine,
  makeSegmentBytes,
} from "./fake_machine.ts";

/** Asserts the result and message of a doctor check, and that it suggests a remedy exactly if it warns or fails. */
function assertFinding(result: CheckResult, verdict: CheckResult["verdict"], text: RegExp): void {
  assert.equal(result.verdict, verdict, JSON.stringify(result));
  assert.match(result.found, text);
  assert.equal(
    result.todo !== undefined && result.todo !== "",
    verdict === "warn" || verdict === "fail",
    JSON.stringify(result),
  );
}

Deno.test("doctor checks that /dev/shm is a writable tmpfs directory", async () => {
  await using host = createFakeMachine();
  assertFinding(await checkShmDir(host.service()), "ok", /dev\/shm is writable/);
  host.write("/proc/self/mountinfo", "31 23 0:28 / /dev/shm rw - ext4 disk rw\n");
  assertFinding(await checkShmDir(host.service()), "warn", /on ext4/);
  assert.deepEqual([...Deno.readDirSync(host.dir.at("dev/shm"))], [], "the check must leave no files behind");
  Deno.removeSync(host.dir.at("dev/shm"));
  assertFinding(await checkShmDir(host.service()), "fail", /cannot create a file in .*no such file/);
  host.write("/dev/shm", "");
  assertFinding(await checkShmDir(host.service()), "fail", /not a directory/);
});

Deno.test("doctor fails if the serving epoch has rejected an xDS update", async () => {
  await using host = createFakeMachine();
  assertFinding(checkRejectedXdsUpdates(host.service()), "unknown", /only on a running service/);
  const starting = host.running({ supervisor: { pid: EPOCHD_PID, epochs: [] } });
  assertFinding(checkRejectedXdsUpdates(starting), "unknown", /^the supervisor has not read/);
  const serviceWithRejected = (rejected: string[]) =>
    host.running({ supervisor: { pid: EPOCHD_PID, epochs: [], loaded: { listeners: 1, clusters: 1, rejected } } });
  assertFinding(checkRejectedXdsUpdates(serviceWithRejected([])), "ok", /has no outstanding rejected xDS update/);
  assertFinding(
    checkRejectedXdsUpdates(serviceWithRejected(["http.a.rds.b"])),
    "fail",
    /rejected the last update of http\.a\.rds\.b: /,
  );
});

Deno.test("doctor detects a shared memory segment that is missing, stuck in INITIALIZING, of another layout or corrupt", async () => {
  await using host = createFakeMachine();
  const path = "/dev/shm/envoy_shared_memory_70";
  assertFinding(await checkSharedMemorySegment(host.service()), "ok", /does not exist; epoch 0 will create it/);
  assertFinding(await checkSharedMemorySegment(host.running()), "fail", /does not exist although epoch 4 is serving/);
  host.write(path, makeSegmentBytes());
  host.link(`/proc/${ENVOY_PID}/root`, host.dir.path);
  assertFinding(await checkSharedMemorySegment(host.running()), "ok", /layout 11\.104, no epoch is initializing/);
  host.write(path, makeSegmentBytes({ initializing: true }));
  assertFinding(await checkSharedMemorySegment(host.running()), "warn", /left set by a successor that died$/);
  const child = { pid: EPOCHD_PID, epochs: [makeEpochStatus(5, "child"), makeEpochStatus(4, "newest")] };
  assertFinding(
    await checkSharedMemorySegment(host.running({ supervisor: child })),
    "ok",
    /an epoch is initializing now/,
  );
  assertFinding(
    await checkSharedMemorySegment(host.service()),
    "ok",
    /left set by a successor that died, but epoch 0 will recreate it/,
  );
  host.write("/proc/net/unix", makeProcNetUnixLine(7, 1));
  assertFinding(await checkSharedMemorySegment(host.service()), "fail", /every new epoch exits immediately/);
  host.write(path, makeSegmentBytes({ layout: 12 }));
  assertFinding(await checkSharedMemorySegment(host.service()), "warn", /layout 12\.104/);
  host.write(path, "hello");
  assertFinding(await checkSharedMemorySegment(host.service()), "fail", /not created by an Envoy/);
});

Deno.test("doctor detects that epochd and Envoy see different /dev/shm mounts", async () => {
  await using host = createFakeMachine();
  host.write("/dev/shm/envoy_shared_memory_70", makeSegmentBytes());
  host.link(`/proc/${ENVOY_PID}/root`, host.dir.at("elsewhere"));
  assertFinding(await checkSharedMemorySegment(host.running()), "fail", /does not see .*envoy_shared_memory_70/);
  host.write("/elsewhere/dev/shm/envoy_shared_memory_70", makeSegmentBytes());
  assertFinding(await checkSharedMemorySegment(host.running()), "fail", /is not the file that epoch 4/);
});

Deno.test("doctor reports whether the base id is free, held by this supervisor or held by another process", async () => {
  await using host = createFakeMachine();
  assertFinding(await checkBaseId(host.service()), "ok", /base id 7 is free/);
  assertFinding(
    await checkBaseId(host.running()),
    "fail",
    /epoch 4 is serving, but its hot restart sockets are not visible/,
  );
  host.write("/proc/net/unix", makeProcNetUnixLine(7, 1));
  assertFinding(await checkBaseId(host.service()), "fail", /not visible to epochd/);
  host.link("/proc/4711/fd/3", "socket:[99]");
  host.write("/proc/4711/comm", "envoy\n");
  assertFinding(await checkBaseId(host.service()), "fail", /held by process 4711 \(envoy\)/);
  assertFinding(await checkBaseId(host.service({}, { cross_pod: true })), "ok", /takes over from/);
});

Deno.test("doctor tells this supervisor's epochs from another's draining epoch and from an unknown one", async () => {
  await using host = createFakeMachine();
  using sockets = new DisposableStack();
  const config = { state_dir: host.dir.path, base_id: freeBaseId() };
  const directories = new EpochDirectories(config.state_dir, config.base_id);
  const startEpoch = (epoch: number) => {
    const path = getSocketName(directories.create(epoch).socketPath, "parent", config.base_id, epoch);
    sockets.adopt(bindUnixSocket(path, SOCK_DGRAM), (fd) => libc().close(fd));
  };
  startEpoch(4);
  assertFinding(await checkBaseId(host.running({}, config)), "ok", /held by this supervisor's epoch 4$/);
  startEpoch(3);
  assertFinding(await checkBaseId(host.running({}, config)), "fail", /in addition to this supervisor's own epochs/);
  const draining = [{ epoch: 3, drainingForMs: 1, endsInMs: 1 }];
  const supervisor = { ...host.running().supervisor!, draining };
  assertFinding(
    await checkBaseId(host.running({ supervisor }, config)),
    "ok",
    /another supervisor's draining epoch 3$/,
  );
});

Deno.test("doctor detects that epochd and Envoy are in different network namespaces", async () => {
  await using host = createFakeMachine();
  assertFinding(checkNetworkNamespace(host.service()), "ok", /\[1\]/);
  assertFinding(
    checkNetworkNamespace(host.service({}, { cross_pod: true })),
    "warn",
    /cannot be checked until that pod runs/,
  );
  assertFinding(checkNetworkNamespace(host.running()), "unknown", /cannot determine/);
  host.link(`/proc/${EPOCHD_PID}/ns/net`, "net:[1]");
  host.link(`/proc/${ENVOY_PID}/ns/net`, "net:[2]");
  assertFinding(
    checkNetworkNamespace(host.running()),
    "fail",
    /epochd is in network namespace \[1\] and epoch 4 in \[2\]/,
  );
  Deno.removeSync(host.dir.at(`proc/${ENVOY_PID}/ns/net`));
  host.link(`/proc/${ENVOY_PID}/ns/net`, "net:[1]");
  assertFinding(checkNetworkNamespace(host.running()), "ok", /share/);
});

Deno.test("doctor detects drain and shutdown times that conflict with each other or with the grace period", async () => {
  await using host = createFakeMachine();
  const checkTimingWith = (config: Record<string, unknown>, inPod = false) =>
    checkDrainAndShutdownTimeouts(host.service({ inPod }, config));
  assertFinding(checkTimingWith({})[0]!, "ok", /drain_time 15s < parent_shutdown_time 15m, shutdown has no deadline/);
  assertFinding(checkTimingWith({ grace_period: "60s" }, true)[0]!, "ok", /grace_period 60s|grace_period 1m/);
  assertFinding(checkTimingWith({}, true)[0]!, "warn", /grace_period is not set in this pod/);
  const parent_shutdown_time = "45s";
  assertFinding(
    checkTimingWith({ drain_time: "45s", parent_shutdown_time })[0]!,
    "fail",
    /must be greater than drain_time \(45s\)/,
  );
  assertFinding(
    checkTimingWith({ grace_period: "50s", parent_shutdown_time })[0]!,
    "fail",
    /kubelet kills an old epoch/,
  );
  assertFinding(
    checkTimingWith({ grace_period: "55s", pre_drain_delay: "45s" })[0]!,
    "fail",
    /kubelet kills Envoy while it is still draining at shutdown/,
  );
});

Deno.test("doctor compares the worker count with the usable CPUs and with the serving epoch", async () => {
  await using host = createFakeMachine();
  assertFinding(checkWorkerCount(host.service()), "ok", /4 workers on 4 usable CPUs/);
  assertFinding(
    checkWorkerCount(host.service({}, { concurrency: 8 })),
    "warn",
    /8 workers on 4 usable CPUs: the workers are throttled/,
  );
  assertFinding(
    checkWorkerCount(host.running({}, { concurrency: 4 })),
    "fail",
    /runs 2 workers, the next one would run 4/,
  );
  assertFinding(checkWorkerCount(host.running()), "warn", /2 workers on 4 usable CPUs: the CPU limit was raised/);
  assertFinding(checkWorkerCount(host.running({}, { concurrency: 2 })), "ok", /2 workers on 4/);
  host.write("/proc/self/cgroup", "0::/\n");
  host.write("/proc/self/mountinfo", "41 31 0:38 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw\n");
  host.write("/sys/fs/cgroup/cpu.max", "100000 100000\n");
  assertFinding(checkWorkerCount(host.running()), "warn", /2 workers on 1 usable CPU: the workers are throttled/);
});

Deno.test("doctor checks that pids.max leaves room for the threads of a second Envoy", async () => {
  await using host = createFakeMachine();
  assertFinding(checkPidLimitFitsTwoEnvoys(host.service()), "unknown", /no serving Envoy was found/);
  host.write(`/proc/${ENVOY_PID}/status`, "Threads:\t20\n");
  assertFinding(checkPidLimitFitsTwoEnvoys(host.running()), "ok", /20 threads, no limit/);
  host.write("/proc/self/cgroup", "0::/\n");
  host.write("/proc/self/mountinfo", "41 31 0:38 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw\n");
  host.write("/sys/fs/cgroup/pids.max", "64\n");
  host.write("/sys/fs/cgroup/pids.current", "30\n");
  assertFinding(checkPidLimitFitsTwoEnvoys(host.running()), "ok", /room for 34 more/);
  host.write("/sys/fs/cgroup/pids.current", "50\n");
  assertFinding(checkPidLimitFitsTwoEnvoys(host.running()), "fail", /50 of the 64/);
});

Deno.test("doctor checks that two Envoys fit into the memory limit of cgroup v1 and v2", async () => {
  await using host = createFakeMachine();
  assertFinding(checkMemoryFitsTwoEnvoys(host.service()), "unknown", /no serving Envoy was found/);
  host.write(`/proc/${ENVOY_PID}/status`, "VmRSS:\t  102400 kB\n");
  host.write(`/proc/${EPOCHD_PID}/status`, "VmRSS:\t  51200 kB\n");
  host.write("/proc/meminfo", "MemAvailable:    900000 kB\n");
  assertFinding(
    checkMemoryFitsTwoEnvoys(host.running()),
    "ok",
    /two epochs of 100 MiB and epochd take 250 MiB; no limit/,
  );
  host.write("/proc/meminfo", "MemAvailable:    90000 kB\n");
  assertFinding(checkMemoryFitsTwoEnvoys(host.running()), "fail", /88 MiB available/);
  host.write(`/proc/${EPOCHD_PID}/cgroup`, "4:memory:/pod/x\n0::/\n");
  host.write("/proc/self/mountinfo", "35 31 0:32 /pod/x /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n");
  const limit = (bytes: number) => host.write("/sys/fs/cgroup/memory/memory.limit_in_bytes", `${bytes}\n`);
  limit(512 * 1_048_576);
  assertFinding(checkMemoryFitsTwoEnvoys(host.running()), "ok", /250 MiB of 512 MiB/);
  limit(270 * 1_048_576);
  assertFinding(checkMemoryFitsTwoEnvoys(host.running()), "warn", /of 270 MiB/);
  limit(200 * 1_048_576);
  assertFinding(checkMemoryFitsTwoEnvoys(host.running()), "fail", /the next handoff would run out of memory/);
  host.write(`/proc/${EPOCHD_PID}/cgroup`, "0::/\n");
  host.write("/proc/self/mountinfo", "41 31 0:38 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw\n");
  host.write("/sys/fs/cgroup/memory.max", `${200 * 1_048_576}\n`);
  assertFinding(checkMemoryFitsTwoEnvoys(host.running()), "fail", /of 200 MiB/);
});

Deno.test("doctor checks the open file limits of the process and the system", async () => {
  await using host = createFakeMachine();
  assertFinding(checkOpenFileLimits(host.service()), "ok", /20000 files/);
  const limit = (soft: number) =>
    host.write(`/proc/${EPOCHD_PID}/limits`, `Max open files            ${soft}   1048576  files\n`);
  limit(1024);
  assertFinding(checkOpenFileLimits(host.running()), "warn", /1024 files/);
  for (let fd = 0; fd < 90; fd++) host.write(`/proc/${ENVOY_PID}/fd/${fd}`, "");
  limit(100);
  assertFinding(checkOpenFileLimits(host.running()), "fail", /epoch 4 has 90: its successor would reach the limit/);
  limit(20_000);
  host.write("/proc/sys/fs/file-nr", "950\t0\t1000\n");
  assertFinding(checkOpenFileLimits(host.running()), "fail", /950 of 1000 open/);
});

Deno.test("doctor warns if the watched bootstrap is a subPath mount or its directory is missing", async () => {
  await using host = createFakeMachine();
  const bootstrap = host.dir.write("envoy.yaml", "{}");
  assertFinding(checkFileWatches(host.service({}, { envoy_config: bootstrap }))[0]!, "ok", /can be watched/);
  assertFinding(checkFileWatches(host.service({}, { watch_config: false }))[0]!, "ok", /no files are watched/);
  host.write("/proc/self/mountinfo", `50 23 0:28 / ${bootstrap} ro - ext4 disk rw\n`);
  assertFinding(
    checkFileWatches(host.service({}, { envoy_config: bootstrap }))[0]!,
    "warn",
    /never sees it being replaced \(as with a ConfigMap mounted by subPath\)/,
  );
  assertFinding(
    checkFileWatches(host.service({}, { envoy_config: host.dir.at("absent/envoy.yaml") }))[0]!,
    "warn",
    /cannot watch/,
  );
});

Deno.test("doctor reports whether changes to the files that the bootstrap references take effect", async () => {
  await using host = createFakeMachine();
  const { dir } = host;
  const checkBootstrapText = (text: string, more = {}) =>
    checkReferencedFilesAreReloaded(host.service({}, { envoy_config: dir.write("envoy.yaml", text), ...more }));
  assertFinding(checkBootstrapText("{}")[0]!, "ok", /refers to no files/);
  const makeLdsYaml = (path: string) => `lds_config: {path_config_source: {path: ${path}}}\n`;
  assertFinding(checkBootstrapText("a: {filename: /etc/tls.crt}")[0]!, "ok", /reads \/etc\/tls\.crt only at startup/);
  assertFinding(
    checkBootstrapText(makeLdsYaml(dir.write("lds.yaml", "{}")))[0]!,
    "ok",
    /lds\.yaml when a new file is renamed into place/,
  );
  host.link("/linked.yaml", dir.at("lds.yaml"));
  const linked = makeLdsYaml(dir.at("linked.yaml"));
  assertFinding(checkBootstrapText(linked)[0]!, "warn", /never reloads \S+linked\.yaml/);
  assertFinding(checkBootstrapText(linked, { watch_files: true })[0]!, "ok", /epochd watches 1 file and hot restarts/);
});

Deno.test("doctor checks that the state directory and ready marker are writable, and leaves no files behind", async () => {
  await using host = createFakeMachine();
  const pathsUnder = (path: string) => ({ state_dir: host.dir.at(path), ready_marker: host.dir.at(`${path}/ready`) });
  assertFinding(
    checkStateDir(host.service({}, pathsUnder("new/state"))),
    "ok",
    /does not exist; epochd will create it/,
  );
  assertFinding(checkReadyMarker(host.service({}, pathsUnder("new/state"))), "fail", /does not exist/);
  host.write("/file", "");
  assertFinding(checkStateDir(host.service({}, pathsUnder("file"))), "fail", /not a directory/);
  Deno.mkdirSync(host.dir.at("state"));
  assertFinding(checkStateDir(host.service({}, pathsUnder("state"))), "ok", /is writable/);
  assertFinding(checkReadyMarker(host.service({}, pathsUnder("state"))), "ok", /is writable/);
  assert.deepEqual([...Deno.readDirSync(host.dir.at("state"))], []);
  host.link("/state/ready", "/etc/passwd");
  assertFinding(checkReadyMarker(host.service({}, pathsUnder("state"))), "fail", /symbolic link/);
  assertFinding(checkReadyMarker(host.service({ inPod: true })), "warn", /no ready marker is configured in this pod/);
  // Nobody can create a directory under /proc, not even root.
  assertFinding(checkStateDir(host.service({}, { state_dir: "/proc/1/epochd" })), "fail", /cannot be created/);
});

Deno.test("doctor fails if epochd-relay is missing or not executable", async () => {
  await using host = createFakeMachine();
  const program = host.dir.write("epochd-relay", "");
  assertFinding(checkRelayInstalled(program), "fail", /cannot be executed/);
  Deno.chmodSync(program, 0o755);
  assertFinding(checkRelayInstalled(program), "ok", /is installed/);
  assertFinding(checkRelayInstalled(`${program}-not`), "fail", /is missing: no hot restart/);
});

Deno.test("doctor warns without binary_dir, except in a pod", async () => {
  await using host = createFakeMachine();
  assertFinding(checkBinaryCanBeRestored(host.service())[0]!, "warn", /cannot be rolled back to/);
  assert.deepEqual(checkBinaryCanBeRestored({ ...host.service(), inPod: true }), []);
  assert.deepEqual(checkBinaryCanBeRestored(host.service({}, { binary_dir: "/binaries" })), []);
});
