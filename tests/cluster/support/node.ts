/**
 * Inspects and kills the test cluster's nodes through /proc, bypassing the Kubernetes API.
 *
 * @module
 */
import { clusterDir } from "./binaries.ts";

export interface NodeProcess {
  readonly pid: number;
  readonly command: string;
  readonly zombie: boolean;
}

/** Lists the processes of a pod, including its pause process. */
export function processesOfPod(uid: string): NodeProcess[] {
  const found: NodeProcess[] = [];
  for (const { name } of Deno.readDirSync("/proc")) {
    if (!/^\d+$/.test(name)) continue;
    try {
      if (!Deno.readTextFileSync(`/proc/${name}/cgroup`).includes(`pod${uid}`)) continue;
      const zombie = /^State:\s+Z/m.test(Deno.readTextFileSync(`/proc/${name}/status`));
      const command = Deno.readTextFileSync(`/proc/${name}/cmdline`).replaceAll("\0", " ").trim();
      found.push({ pid: Number(name), command, zombie });
    } catch { /* the process has exited */ }
  }
  return found;
}

/** Lists a directory in a node's mount namespace. Each node has its own /run and /dev/shm. */
export function listDirectoryOnNode(path: string, node = "node1"): string[] {
  try {
    return Array.from(Deno.readDirSync(`/proc/${nodeInitPid(node)}/root${path}`), ({ name }) => name).sort();
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return [];
    throw error;
  }
}

/**
 * Simulates a power failure by killing pid 1 of the node's namespaces. Do not use it on node1, which runs the control
 * plane.
 */
export function killNode(node: string): void {
  Deno.kill(nodeInitPid(node), "SIGKILL");
}

function nodeInitPid(node: string): number {
  const directory = node === "node1" ? clusterDir : `${clusterDir}/${node}`;
  const outer = Deno.readTextFileSync(`${directory}/run/ns.pid`).trim();
  return Number(Deno.readTextFileSync(`/proc/${outer}/task/${outer}/children`).trim().split(" ")[0]);
}
