// Owns: whether the files and directories that epochd works with can be used: watched files, state directory, marker, descriptors.
// Must not: create what is missing.

import { hearOf } from "../adapters/system/directory_news.ts";
import { dirname } from "node:path";
import { isMountPoint } from "../adapters/system/mounts.ts";
import { fail, type Found, ok, unknown, warn } from "./finding.ts";
import { type CheckedService, readText } from "./checked_service.ts";
import { reason } from "../base/errors.ts";
import { FILE_POLL_MS } from "../adapters/files/file_watch.ts";
import { distrust, thisTrust } from "../adapters/files/trusted_path.ts";

export function checkWatch({ root, config }: CheckedService): readonly Found[] {
  const { watchConfig, watchBinary, envoyConfig, envoyPath, binaryDir } = config;
  const slots = binaryDir === undefined ? [] : [`${binaryDir}/envoy/current`];
  const watched = [...(watchConfig ? [envoyConfig] : []), ...(watchBinary ? [envoyPath, ...slots] : [])];
  if (watched.length === 0) return [ok("nothing is watched")];
  const findings: Found[] = [];
  // kubelet swaps a ConfigMap's directory; a single file of it (subPath) is mounted once and stays what it was.
  const mountInfo = readText(`${root}/proc/self/mountinfo`) ?? "";
  for (const path of watched) {
    if (!isMountPoint(path, mountInfo)) continue;
    findings.push(warn(
      `${path} is a mount of its own: what replaces it outside is never seen here (a ConfigMap's file by subPath)`,
      "mount its directory instead: a ConfigMap without subPath",
    ));
  }
  const directories = new Set(watched.map((path) => dirname(path)));
  for (const directory of directories) {
    try {
      hearOf([directory], () => {}).close();
    } catch (error) {
      findings.push(warn(
        `${directory} can't be watched (${reason(error)}): epochd looks at its files every ${
          FILE_POLL_MS / 1000
        } s instead`,
        "raise fs.inotify.max_user_instances and fs.inotify.max_user_watches, or check the directory's permissions",
      ));
    }
  }
  return findings.length > 0 ? findings : [ok(`${[...directories].join(" and ")} can be watched`)];
}

export function checkStateDir({ root, supervisor, config: { stateDir } }: CheckedService): Found {
  const info = infoOf(stateDir);
  if (info === undefined) {
    const above = nearestAbove(stateDir);
    const wrong = writeProblem(above);
    if (wrong === undefined) return ok(`${stateDir} does not exist, epochd makes it`);
    return fail(
      `${stateDir} does not exist and can't be made: ${wrong}`,
      `make it with mode 0700, owned by uid ${Deno.uid()}`,
    );
  }
  if (!info.isDirectory) return fail(`${stateDir} is no directory`, "remove it, or use another --state-dir");
  const running = supervisor === undefined ? undefined : infoOf(`${root}/proc/${supervisor.pid}`);
  const uid = running?.uid ?? Deno.uid();
  if (info.uid !== null && info.uid !== uid) {
    return fail(`${stateDir} belongs to uid ${info.uid}, epochd runs as uid ${uid}`, `chown ${uid} ${stateDir}`);
  }
  const foreign = distrust(stateDir, { ...thisTrust(), uid });
  if (foreign !== undefined) {
    return fail(
      `${foreign}: other users could choose what runs`,
      "use a --state-dir that only epochd's user can change",
    );
  }
  const wrong = writeProblem(stateDir);
  if (wrong !== undefined) return fail(wrong, "make room there, mount it writable, or use another --state-dir");
  return ok(`${stateDir} can be written`);
}

export function checkMarker({ config: { readyMarker }, inPod }: CheckedService): Found {
  if (readyMarker === undefined) {
    return inPod
      ? warn(
        "no ready marker in a pod: kubelet can't see that the service is ready",
        "set --ready-marker, and probe it with epochd-probe",
      )
      : ok("no ready marker is asked for");
  }
  const info = infoOf(readyMarker);
  if (info?.isSymlink === true || info?.isDirectory === true) {
    return fail(
      `${readyMarker} is a ${info.isSymlink ? "symbolic link" : "directory"}`,
      "remove it: epochd makes a file there",
    );
  }
  const directory = dirname(readyMarker);
  if (infoOf(directory) === undefined) {
    return fail(`${directory} does not exist`, `make it, writable by uid ${Deno.uid()}`);
  }
  const wrong = writeProblem(directory);
  return wrong === undefined
    ? ok(`${readyMarker} can be written`)
    : fail(wrong, "mount it writable, or use another --ready-marker");
}

/** A soft limit this low is a shell's default, not a proxy's. */
const FEW_DESCRIPTORS = 4_096;

export function checkDescriptors({ root, supervisor, serving }: CheckedService): Found {
  const limits = readText(`${root}/proc/${supervisor?.pid ?? "self"}/limits`);
  const soft = /^Max open files\s+(\S+)\s+(\S+)/m.exec(limits ?? "")?.[1];
  if (soft === undefined) return unknown("the limit of open files can't be seen");
  const limit = soft === "unlimited" ? Infinity : Number(soft);
  const used = serving === undefined ? undefined : openFiles(root, serving.pid);
  const raise = "raise it before epochd starts (systemd: LimitNOFILE, containers: the runtime's ulimit)";
  const said = `each epoch may open ${soft} files${used === undefined ? "" : `, epoch ${serving!.epoch} has ${used}`}`;
  // Each generation has the limit for itself; what both open together counts for the machine.
  if (used !== undefined && used > 0.8 * limit) return fail(`${said}: its successor would reach the limit too`, raise);
  const [allocated = NaN, , most = NaN] = (readText(`${root}/proc/sys/fs/file-nr`) ?? "").trim().split(/\s+/).map(
    Number,
  );
  if (used !== undefined && allocated + used > most) {
    return fail(
      `${said}; the machine has ${allocated} of ${most} open, too many for a second epoch`,
      "raise fs.file-max",
    );
  }
  return limit < FEW_DESCRIPTORS ? warn(said, raise) : ok(said);
}

function openFiles(root: string, pid: number): number | undefined {
  try {
    return [...Deno.readDirSync(`${root}/proc/${pid}/fd`)].length;
  } catch {
    return undefined;
  }
}

function infoOf(path: string): Deno.FileInfo | undefined {
  try {
    return Deno.lstatSync(path);
  } catch {
    return undefined;
  }
}

function nearestAbove(path: string): string {
  let above = path;
  while (infoOf(above) === undefined && above.includes("/")) above = above.slice(0, above.lastIndexOf("/"));
  return above === "" ? "/" : above;
}

function writeProblem(directory: string): string | undefined {
  const probe = `${directory}/.epochd-doctor-${Deno.pid}`;
  try {
    Deno.writeFileSync(probe, new Uint8Array(4096), { createNew: true, mode: 0o600 });
    return undefined;
  } catch (error) {
    return `${directory} can't be written: ${reason(error)}`;
  } finally {
    try {
      Deno.removeSync(probe);
    } catch { /* It was not made. */ }
  }
}
