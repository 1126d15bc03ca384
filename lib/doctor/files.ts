/**
 * `epochd doctor` checks of the watched files, the state directory, the ready marker and the open file limit.
 *
 * @module
 */

import { watchDirectories } from "../adapters/system/inotify.ts";
import { dirname } from "node:path";
import { isMountPoint } from "../adapters/system/mounts.ts";
import { type CheckedService, type CheckResult, fail, ok, tryReadText, unknown, warn } from "./check.ts";
import { describeError } from "../base/errors.ts";
import { FILE_POLL_MS } from "../adapters/files/file_watch.ts";
import { currentTrustContext, findUntrustedComponent } from "../adapters/files/trusted_path.ts";

/** Checks that epochd can detect changes to the bootstrap and the binary that it is configured to watch. */
export function checkFileWatches({ root, config }: CheckedService): readonly CheckResult[] {
  const { watchConfig, watchBinary, envoyConfig, envoyPath, binaryDir } = config;
  const storeLinks = binaryDir === undefined ? [] : [`${binaryDir}/envoy/current`];
  const watched = [...(watchConfig ? [envoyConfig] : []), ...(watchBinary ? [envoyPath, ...storeLinks] : [])];
  if (watched.length === 0) return [ok("no files are watched")];
  const findings: CheckResult[] = [];
  // kubelet updates a ConfigMap by swapping its directory. A single file mounted with subPath is never updated.
  const mountInfo = tryReadText(`${root}/proc/self/mountinfo`) ?? "";
  for (const path of watched) {
    if (!isMountPoint(path, mountInfo)) continue;
    findings.push(warn(
      `${path} is a mount point, so epochd never sees it being replaced (as with a ConfigMap mounted by subPath)`,
      "mount its directory instead: a ConfigMap without subPath",
    ));
  }
  const directories = new Set(watched.map((path) => dirname(path)));
  for (const directory of directories) {
    try {
      watchDirectories([directory], () => {}).close();
    } catch (error) {
      findings.push(warn(
        `cannot watch ${directory} (${describeError(error)}): epochd polls its files every ${
          FILE_POLL_MS / 1000
        } s instead`,
        "raise fs.inotify.max_user_instances and fs.inotify.max_user_watches, or check the directory's permissions",
      ));
    }
  }
  return findings.length > 0 ? findings : [ok(`${[...directories].join(" and ")} can be watched`)];
}

/** Checks that the state directory is writable or can be created, and that other users cannot modify it. */
export function checkStateDir({ root, supervisor, config: { stateDir } }: CheckedService): CheckResult {
  const info = tryLstat(stateDir);
  if (info === undefined) {
    const above = findExistingAncestor(stateDir);
    const problem = findWriteProblem(above);
    if (problem === undefined) return ok(`${stateDir} does not exist; epochd will create it`);
    return fail(
      `${stateDir} does not exist and cannot be created: ${problem}`,
      `create it with mode 0700, owned by uid ${Deno.uid()}`,
    );
  }
  if (!info.isDirectory) return fail(`${stateDir} is not a directory`, "remove it, or use another --state-dir");
  const running = supervisor === undefined ? undefined : tryLstat(`${root}/proc/${supervisor.pid}`);
  const uid = running?.uid ?? Deno.uid();
  if (info.uid !== null && info.uid !== uid) {
    return fail(`${stateDir} belongs to uid ${info.uid}, epochd runs as uid ${uid}`, `chown ${uid} ${stateDir}`);
  }
  const untrusted = findUntrustedComponent(stateDir, { ...currentTrustContext(), uid });
  if (untrusted !== undefined) {
    return fail(
      `${untrusted}: other users could control what epochd runs`,
      "use a --state-dir that only epochd's user can change",
    );
  }
  const problem = findWriteProblem(stateDir);
  if (problem !== undefined) return fail(problem, "free some space, mount it writable, or use another --state-dir");
  return ok(`${stateDir} is writable`);
}

/** Checks that the ready marker file can be written, and that one is configured when running in a pod. */
export function checkReadyMarker({ config: { readyMarker }, inPod }: CheckedService): CheckResult {
  if (readyMarker === undefined) {
    return inPod
      ? warn(
        "no ready marker is configured in this pod, so kubelet cannot tell when the service is ready",
        "set --ready-marker, and probe it with epochd-probe",
      )
      : ok("no ready marker is configured");
  }
  const info = tryLstat(readyMarker);
  if (info?.isSymlink === true || info?.isDirectory === true) {
    return fail(
      `${readyMarker} is a ${info.isSymlink ? "symbolic link" : "directory"}`,
      "remove it; epochd needs to create a regular file there",
    );
  }
  const directory = dirname(readyMarker);
  if (tryLstat(directory) === undefined) {
    return fail(`${directory} does not exist`, `create it, writable by uid ${Deno.uid()}`);
  }
  const problem = findWriteProblem(directory);
  return problem === undefined
    ? ok(`${readyMarker} is writable`)
    : fail(problem, "mount it writable, or use another --ready-marker");
}

/** An open file limit below this is probably a shell's default, and too low for a proxy. */
const MIN_OPEN_FILE_LIMIT = 4_096;

/** Checks that the per-process and system-wide open file limits leave room for a second Envoy. */
export function checkOpenFileLimits({ root, supervisor, serving }: CheckedService): CheckResult {
  const limits = tryReadText(`${root}/proc/${supervisor?.pid ?? "self"}/limits`);
  const soft = /^Max open files\s+(\S+)\s+(\S+)/m.exec(limits ?? "")?.[1];
  if (soft === undefined) return unknown("cannot read the open file limit");
  const limit = soft === "unlimited" ? Infinity : Number(soft);
  const used = serving === undefined ? undefined : countOpenFiles(root, serving.pid);
  const raise = "raise it before epochd starts (systemd: LimitNOFILE, containers: the runtime's ulimit)";
  const summary = `each epoch may open ${soft} files${
    used === undefined ? "" : `, epoch ${serving!.epoch} has ${used}`
  }`;
  // The soft limit applies to each Envoy separately, while fs.file-max must cover both together.
  if (used !== undefined && used > 0.8 * limit) {
    return fail(`${summary}: its successor would reach the limit too`, raise);
  }
  const [allocated = NaN, , systemLimit = NaN] = (tryReadText(`${root}/proc/sys/fs/file-nr`) ?? "").trim().split(/\s+/)
    .map(
      Number,
    );
  if (used !== undefined && allocated + used > systemLimit) {
    return fail(
      `${summary}; the machine has ${allocated} of ${systemLimit} open, too many for a second epoch`,
      "raise fs.file-max",
    );
  }
  return limit < MIN_OPEN_FILE_LIMIT ? warn(summary, raise) : ok(summary);
}

function countOpenFiles(root: string, pid: number): number | undefined {
  try {
    return [...Deno.readDirSync(`${root}/proc/${pid}/fd`)].length;
  } catch {
    return undefined;
  }
}

function tryLstat(path: string): Deno.FileInfo | undefined {
  try {
    return Deno.lstatSync(path);
  } catch {
    return undefined;
  }
}

function findExistingAncestor(path: string): string {
  let above = path;
  while (tryLstat(above) === undefined && above.includes("/")) above = above.slice(0, above.lastIndexOf("/"));
  return above === "" ? "/" : above;
}

function findWriteProblem(directory: string): string | undefined {
  const probe = `${directory}/.epochd-doctor-${Deno.pid}`;
  try {
    Deno.writeFileSync(probe, new Uint8Array(4096), { createNew: true, mode: 0o600 });
    return undefined;
  } catch (error) {
    return `${directory} is not writable: ${describeError(error)}`;
  } finally {
    try {
      Deno.removeSync(probe);
    } catch { /* The probe file was not created. */ }
  }
}
