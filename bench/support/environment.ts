/**
 * Describes the machine and the program versions that a benchmark ran with.
 *
 * @module
 */
import { NEWEST_ENVOY } from "../../tests/support/envoy/envoys.ts";
import { runEpochd } from "../../tests/support/epochd.ts";
import type { Environment } from "./report.ts";

export type Machine = Pick<Environment, "date" | "cores" | "cpu" | "kernel" | "memoryMb" | "scheduling">;

export async function describeEnvironment(loadBefore: number): Promise<Environment> {
  const version = async (program: "source" | "dist") => (await runEpochd(["--version"], program)).stdout.trim();
  return {
    ...describeMachine(),
    load: [loadBefore, loadAverage()],
    epochd: await version("source"),
    compiled: await version("dist"),
    envoy: NEWEST_ENVOY,
  };
}

export function describeMachine(): Machine {
  const read = (path: string) => Deno.readTextFileSync(path);
  return {
    date: new Date().toISOString().slice(0, 16).replace("T", " ") + " UTC",
    cores: navigator.hardwareConcurrency,
    cpu: /^model name\s*: (.*)$/m.exec(read("/proc/cpuinfo"))?.[1] ?? "unknown",
    kernel: Deno.osRelease(),
    memoryMb: Math.round(Deno.systemMemoryInfo().total / 1e6),
    // Field 41 of /proc/PID/stat is the scheduling policy; 1 and 2 are real-time. Skip the name, which may contain
    // spaces.
    scheduling: /^[12]$/.test(read("/proc/self/stat").split(") ")[1]?.split(" ")[38] ?? "") ? "real-time" : "normal",
  };
}

/** Returns the one-minute load average. */
export function loadAverage(): number {
  return Number(Deno.loadavg()[0]?.toFixed(2));
}
