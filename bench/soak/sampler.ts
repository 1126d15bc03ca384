/**
 * Samples epochd's resource usage from /proc and the file system during the soak test.
 *
 * @module
 */
import type { Epochd } from "../../tests/support/epochd.ts";
import { sharedMemoryPath } from "../../tests/support/envoy/base_ids.ts";
import { openFileCount, readProcessInfo, rssAnonBytes, threadCount } from "../../tests/support/system/procfs.ts";
import { childPids, cpuMs } from "../support/observe.ts";
import type { Load } from "./load.ts";
import type { Sample } from "./tally.ts";

/** Takes one sample of epochd's resource usage and of the load. Returns undefined if epochd has exited. */
export function takeSample(
  epochd: Epochd,
  load: Load,
  at: { startedMs: number; handoffs: number },
): Sample | undefined {
  const rssAnon = rssAnonBytes(epochd.pid);
  if (rssAnon === 0) return undefined;
  const stateFiles = filesUnder(epochd.stateDir);
  const children = childPids(epochd.pid).map((pid) => readProcessInfo(pid)).filter((facts) => facts !== undefined);
  const { p50Ms, p99Ms, maxMs } = load.takeLatencySinceLastCall();
  const { traffic } = load.report();
  return {
    atS: Math.round((performance.now() - at.startedMs) / 100) / 10,
    handoffs: at.handoffs,
    requests: traffic.requests,
    rssAnonKb: rssAnon / 1024,
    openFiles: openFileCount(epochd.pid),
    threads: threadCount(epochd.pid),
    cpuMs: Math.round(cpuMs(epochd.pid)),
    envoys: children.filter(({ name, state }) => name.startsWith("envoy") && state !== "Z").length,
    zombies: children.filter(({ state }) => state === "Z").length,
    segmentBytes: sharedMemoryFiles(epochd.baseId).reduce((sum, path) => sum + sizeOf(path), 0),
    stateFiles: stateFiles.length,
    stateBytes: stateFiles.reduce((sum, path) => sum + sizeOf(path), 0),
    ledgerBytes: sizeOf(`${epochd.stateDir}/journal.v2.json`),
    p50Ms,
    p99Ms,
    maxMs,
  };
}

/** Lists the files in /dev/shm that belong to this base id. */
function sharedMemoryFiles(baseId: number): string[] {
  return filesUnder("/dev/shm").filter((path) => path.startsWith(sharedMemoryPath(baseId)));
}

/** Lists files recursively. Tolerates directories that are removed during the walk. */
function filesUnder(directory: string): string[] {
  try {
    return [...Deno.readDirSync(directory)].flatMap(({ name, isDirectory }) =>
      isDirectory ? filesUnder(`${directory}/${name}`) : [`${directory}/${name}`]
    );
  } catch {
    return [];
  }
}

function sizeOf(path: string): number {
  try {
    return Deno.lstatSync(path).size;
  } catch {
    return 0;
  }
}
