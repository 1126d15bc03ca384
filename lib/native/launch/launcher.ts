/**
 * Locates epochd-launch and checks whether Envoy can outlive epochd in this environment.
 *
 * @module
 */

import { dirname, join } from "node:path";

export const launcherName = "epochd-launch";

/** Container init programs that exit when their only child does, which kills every process in the container. */
const CONTAINER_INITS = ["tini", "docker-init", "podman-init", "catatonit", "dumb-init"];

/** Returns the path of epochd-launch: EPOCHD_LAUNCHER if it is set, or else the file next to the epochd executable. */
export function launcherPath(): string {
  return Deno.env.get("EPOCHD_LAUNCHER") ?? join(dirname(Deno.execPath()), launcherName);
}

export interface LaunchEnvironment {
  readonly pid: number;
  readonly parentPid: number;
  readonly inPod: boolean;
  readonly initName: string | undefined;
  readonly launcher: string;
}

/** Collects the facts about this process that decide whether Envoy can outlive it. */
export function readLaunchEnvironment(): LaunchEnvironment {
  return {
    pid: Deno.pid,
    parentPid: Deno.ppid,
    inPod: Deno.env.get("KUBERNETES_SERVICE_HOST") !== undefined,
    initName: tryReadTrimmedFile("/proc/1/comm"),
    launcher: launcherPath(),
  };
}

/**
 * Returns an error message if `on_supervisor_death: serve` cannot work in this environment, and undefined if it can.
 */
export function explainWhyEnvoyCannotOutliveEpochd(environment: LaunchEnvironment): string | undefined {
  const problem = (detail: string) => `--on-supervisor-death serve: ${detail}`;
  const advice = 'use "end" instead, or run epochd directly on a host, under its init or systemd';
  if (environment.pid === 1) return problem(`epochd is PID 1, so Envoy is killed when epochd exits: ${advice}`);
  if (environment.inPod) {
    return problem(`epochd runs in a Kubernetes pod, so Envoy is killed when the container exits: ${advice}`);
  }
  if (environment.parentPid === 1 && CONTAINER_INITS.includes(environment.initName ?? "")) {
    return problem(`PID 1 is ${environment.initName}, which exits with epochd, so Envoy is killed too: ${advice}`);
  }
  try {
    const { isFile, mode } = Deno.statSync(environment.launcher);
    if (isFile && ((mode ?? 0) & 0o111) !== 0) return undefined;
  } catch {
    // A launcher that cannot be accessed is reported below.
  }
  return problem(
    `${environment.launcher} is not an executable file: expected ${launcherName} next to epochd, where \`epochd install\` puts it`,
  );
}

function tryReadTrimmedFile(path: string): string | undefined {
  try {
    return Deno.readTextFileSync(path).trim();
  } catch {
    return undefined;
  }
}
