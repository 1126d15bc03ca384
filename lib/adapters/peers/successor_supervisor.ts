/**
 * Starts the new epochd process during `epochd upgrade`, and inspects the environment that epochd runs in.
 *
 * @module
 */

import type { ProcessEnvironment } from "../../runtime/upgrade/upgrade_blocker.ts";
import type { Successor } from "../../runtime/upgrade/upgrade.ts";
import { readCommandLineArguments } from "../system/command_line.ts";
import { getDetachedSpawnOptions } from "../../base/start_directory.ts";
import { describeError } from "../../base/errors.ts";
import { readProcStatSync } from "../system/proc_stat.ts";
import { signalName } from "../system/signals.ts";
import { formatPredecessorsOfSuccessor, PREDECESSORS_VARIABLE } from "./predecessor_supervisors.ts";

/**
 * Shell script that runs the new supervisor and waits for it. systemd stops a main process gracefully only if it is
 * systemd's own child, and otherwise kills it immediately (seen on 252). Killing this shell reparents the new
 * supervisor to systemd while the old one is still running and can report the new main pid.
 */
const WRAPPER_SCRIPT = '"$@" & wait "$!"';
const FIND_CHILD_TIMEOUT_MS = 60_000;
const FIND_CHILD_INTERVAL_MS = 2;

/** Starts `executable` as the new supervisor, with the arguments and environment of this process. */
export async function startSuccessorSupervisor(executable: string): Promise<Successor | { readonly problem: string }> {
  const predecessors = formatPredecessorsOfSuccessor();
  const env: Record<string, string> = { ...Deno.env.toObject(), [PREDECESSORS_VARIABLE]: predecessors };
  // WATCHDOG_PID names the old process. The new supervisor would conclude from it that systemd's watchdog is disabled.
  delete env.WATCHDOG_PID;
  let wrapper: Deno.ChildProcess;
  try {
    wrapper = new Deno.Command("/bin/sh", {
      args: ["-c", WRAPPER_SCRIPT, "sh", executable, ...readCommandLineArguments()],
      env,
      clearEnv: true,
      // Use the same working directory, so that relative paths in the arguments keep their meaning.
      ...getDetachedSpawnOptions(),
    }).spawn();
  } catch (error) {
    return { problem: describeError(error) };
  }
  let hasExited = false;
  const exit = wrapper.status.then(({ code }) => {
    hasExited = true;
    // The shell reports a child that was killed by a signal as 128 plus the signal number.
    return code > 128 ? { code, signal: signalName(code - 128) } : { code };
  });
  const pid = await waitForChildPid(wrapper.pid, () => hasExited);
  if (pid === undefined) {
    return {
      problem: hasExited ? `it exited immediately with code ${(await exit).code}` : "its process was not found",
    };
  }
  return {
    pid,
    exit,
    signal(name) {
      if (!hasExited) sendSignal(pid, name);
    },
    killOrphans: () => killProcessesWithEnvVariable(`${PREDECESSORS_VARIABLE}=${predecessors}`, pid),
    async release() {
      sendSignal(wrapper.pid, "SIGKILL");
      await wrapper.status;
    },
  };
}

async function waitForChildPid(parent: number, shouldStop: () => boolean): Promise<number | undefined> {
  for (const beganMs = performance.now(); performance.now() - beganMs < FIND_CHILD_TIMEOUT_MS && !shouldStop();) {
    for (const { name } of Deno.readDirSync("/proc")) {
      const found = /^\d+$/.test(name) ? readProcStatSync(Number(name)) : undefined;
      if (found?.parentPid === parent && found.state !== "Z") return found.pid;
    }
    await new Promise((resolve) => setTimeout(resolve, FIND_CHILD_INTERVAL_MS));
  }
  return undefined;
}

function sendSignal(pid: number, signal: Deno.Signal): void {
  try {
    Deno.kill(pid, signal);
  } catch {
    // The process has already exited.
  }
}

/**
 * Kills every process that has `variable` in its environment, except the new supervisor. These are the Envoys that it
 * started.
 */
function killProcessesWithEnvVariable(variable: string, successor: number): void {
  for (const { name } of Deno.readDirSync("/proc")) {
    if (!/^\d+$/.test(name) || Number(name) === Deno.pid || Number(name) === successor) continue;
    try {
      if (Deno.readTextFileSync(`/proc/${name}/environ`).split("\0").includes(variable)) {
        Deno.kill(Number(name), "SIGKILL");
      }
    } catch {
      // The process belongs to another user or has exited.
    }
  }
}

/**
 * Collects the facts that decide whether this process can be upgraded in place, such as its parent and its systemd
 * setup.
 */
export async function inspectUpgradeEnvironment(inPod: boolean): Promise<ProcessEnvironment> {
  const parentInit = Deno.ppid === 1 ? (await Deno.readTextFile("/proc/1/comm").catch(() => "")).trim() : undefined;
  const isMain = Deno.env.get("SYSTEMD_EXEC_PID") === String(Deno.pid);
  return {
    pid: Deno.pid,
    inPod,
    parentInit,
    isSystemdMainWithoutNotify: isMain && (Deno.env.get("NOTIFY_SOCKET") ?? "") === "",
  };
}
