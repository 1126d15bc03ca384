/**
 * Extracts handoff phase durations from the epochd and Envoy logs, and resource usage from /proc.
 *
 * @module
 */
import type { Epochd } from "../../tests/support/epochd.ts";
import type { LogEvent } from "../../tests/support/log_lines.ts";
import { rssAnonBytes } from "../../tests/support/system/procfs.ts";
import { cpuMs } from "../support/observe.ts";

/** Durations of the consecutive phases of one handoff, in milliseconds. */
export interface Phases {
  /** From the trigger until the handoff starts, including the debounce. */
  readonly turn: number;
  readonly preflight: number;
  /** Querying the serving Envoy and forking the new one. */
  readonly fork: number;
  /** From the fork to Envoy's first log line, which covers exec and library initialisation. */
  readonly exec: number;
  /** From Envoy's first log line until its main loop starts. */
  readonly initialising: number;
  /** From the start of Envoy's main loop until epochd detects that it is LIVE. */
  readonly live: number;
  /** From LIVE until the predecessor starts to shut down. `end` is from then until it is reaped. */
  readonly drain: number;
  readonly end: number;
}

export const PHASES = ["turn", "preflight", "fork", "exec", "initialising", "live", "drain", "end"] as const;

/** Returns the phase durations of a handoff, or undefined if a required log line is missing. */
export function readHandoffPhaseDurations(epochd: Epochd, handoff: number, triggeredAtMs: number): Phases | undefined {
  const { events, envoyLines } = epochd.log;
  const began = events.find((event) => event.event === "handoff_began" && event.handoff === handoff);
  if (began === undefined) return undefined;
  const after = events.slice(events.indexOf(began));
  const at = (name: string, where: (event: LogEvent) => boolean = () => true) => {
    const found = after.find((event) => event.event === name && where(event));
    return found === undefined ? NaN : Date.parse(String(found.time));
  };
  const [from, to] = [Number(began.from), Number(began.to)];
  // The id of Envoy's main thread, which its log lines include, is its pid.
  const getLogLines = (epoch: number) => {
    const pid = events.findLast((event) => event.event === "epoch_spawned" && event.epoch === epoch)?.pid;
    return envoyLines.filter((line) => line.includes(`][${pid}][`));
  };
  const envoy = envoyStartupTimes(getLogLines(to));
  const parent = getLogLines(from).findLast((line) => line.includes("caught ENVOY_SIGTERM"));
  const times = [
    triggeredAtMs,
    Date.parse(String(began.time)),
    at("preflight_passed"),
    at("epoch_spawned", ({ epoch }) => epoch === to),
    envoy.firstAtMs,
    envoy.loopAtMs,
    at("epoch_live", ({ epoch }) => epoch === to),
    parseEnvoyLogTime(parent ?? ""),
    at("epoch_exited", ({ epoch }) => epoch === from),
  ];
  if (times.some(Number.isNaN)) return undefined;
  return Object.fromEntries(
    PHASES.map((name, index) => [name, times[index + 1]! - times[index]!]),
  ) as unknown as Phases;
}

/** Returns the Unix times in milliseconds of Envoy's first log line and of the start of its main loop. */
export function envoyStartupTimes(lines: readonly string[]): { readonly firstAtMs: number; readonly loopAtMs: number } {
  return {
    firstAtMs: parseEnvoyLogTime(lines.find((line) => line.includes("initializing epoch")) ?? ""),
    loopAtMs: parseEnvoyLogTime(lines.find((line) => line.includes("starting main dispatch loop")) ?? ""),
  };
}

/** Parses the timestamp of an Envoy log line, which is in local time without a zone. Returns NaN if there is none. */
function parseEnvoyLogTime(line: string): number {
  const match = /^\[(\d{4}-\d\d-\d\d) (\d\d:\d\d:\d\d\.\d{3})\]/.exec(line);
  return match === null ? NaN : new Date(`${match[1]}T${match[2]}`).getTime();
}

export interface ResourceUsage {
  readonly rssAnonMb: number;
  /** Proportional set size from /proc/PID/smaps_rollup, which includes the process's share of shared pages. */
  readonly pssMb: number;
  readonly cpuMs: number;
}

/** Reads a process's memory and CPU use. Returns zeros if it has exited. */
export function readResourceUsage(pid: number): ResourceUsage {
  try {
    const pss = /^Pss:\s+(\d+) kB/m.exec(Deno.readTextFileSync(`/proc/${pid}/smaps_rollup`))?.[1] ?? 0;
    return { rssAnonMb: rssAnonBytes(pid) / 1e6, pssMb: Number(pss) * 1024 / 1e6, cpuMs: cpuMs(pid) };
  } catch {
    return { rssAnonMb: 0, pssMb: 0, cpuMs: 0 };
  }
}
