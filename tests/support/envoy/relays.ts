/**
 * Finds the epochd-relay processes of a base id in /proc.
 *
 * @module
 */
import { allPids, argvOf, workingDirectoryOf } from "../system/procfs.ts";
import { hotRestartSocketNumber } from "./base_ids.ts";

export interface RunningRelay {
  readonly pid: number;
  readonly epoch: number;
  /** The epoch's socket directory, as the relay sees it. */
  readonly directory: string;
}

/** Lists the running relays of a base id, oldest epoch first. */
export function listRelays(baseId: number): RunningRelay[] {
  const suffixes = [0, 1, 2].map((socketIndex) => String(hotRestartSocketNumber(baseId, socketIndex)));
  return allPids().flatMap((pid) => {
    const [program = "", , , , suffix = ""] = argvOf(pid);
    if (!program.includes("epochd-relay") || !suffixes.includes(suffix)) return [];
    const directory = workingDirectoryOf(pid)?.replace(/ \(deleted\)$/, "");
    return directory === undefined ? [] : [{ pid, epoch: Number(/\/(\d+)-\w+$/.exec(directory)?.[1]), directory }];
  }).sort((one, other) => one.epoch - other.epoch);
}

/** Returns the pid of an epoch's relay, or undefined while it has none. */
export function findRelayPid(baseId: number, epoch: number): number | undefined {
  return listRelays(baseId).find((relay) => relay.epoch === epoch)?.pid;
}
