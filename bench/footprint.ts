/**
 * Measures the compiled epochd with a real Envoy: its file size, the time until it execs Envoy, and its idle resource
 * use.
 *
 *     deno run --allow-all bench/footprint.ts [--starts N] [--idle SECONDS] [--json] [EXECUTABLE]...
 *
 * @module
 */
import { parseArgs } from "node:util";
import { join, resolve } from "node:path";
import { writeBootstrap } from "../tests/support/envoy/bootstrap.ts";
import { type Epochd, startEpochd } from "../tests/support/epochd.ts";
import { freePorts } from "../tests/support/ports.ts";
import { cpuTimeMs, isAlive, rssAnonBytes, threadCount } from "../tests/support/system/procfs.ts";
import { tempDir } from "../tests/support/tempdir.ts";
import { pause, until } from "../tests/support/until.ts";
import { compile, distDir } from "../tools/compile.ts";
import { envoyPath } from "../tools/toolchain.ts";

export interface FootprintFigure {
  readonly executable: string;
  readonly bytes: number;
  /** Median time from starting epochd until its child process has exec'd Envoy. */
  readonly execMs: number;
  /** The fastest start, which is the best estimate of the true startup cost on a busy machine. */
  readonly execLeastMs: number;
  readonly startCpuMs: number;
  readonly starts: number;
  /**
   * RssAnon at the end of the idle period, which follows the last start. `rssAnonMostBytes` is the peak in that period.
   */
  readonly rssAnonBytes: number;
  readonly rssAnonMostBytes: number;
  readonly rssBytes: number;
  readonly threads: number;
  /** CPU use while idle, as a percentage of one core. */
  readonly idleCpuPercent: number;
}

export interface FootprintOptions {
  readonly starts?: number;
  readonly idleMs?: number;
}

/**
 * Measures each executable's footprint. Starts are interleaved, so that background load affects all executables
 * equally.
 */
export async function measureFootprint(
  executables: readonly string[] = [join(distDir, "epochd")],
  { starts = 10, idleMs = 20_000 }: FootprintOptions = {},
): Promise<FootprintFigure[]> {
  await compile();
  const samples = executables.map((): Start[] => []);
  for (let round = 0; round < starts; round++) {
    for (const [at, executable] of executables.entries()) {
      samples[at]!.push(await measureStartupAndIdleUsage(executable, round === starts - 1 ? idleMs : 0));
    }
  }
  return executables.map((executable, at): FootprintFigure => {
    const all = samples[at]!;
    return {
      executable,
      bytes: Deno.statSync(executable).size,
      execMs: median(all.map(({ execMs }) => execMs)),
      execLeastMs: Math.min(...all.map(({ execMs }) => execMs)),
      startCpuMs: median(all.map(({ cpuMs }) => cpuMs)),
      starts,
      ...all.at(-1)!.idle,
    };
  });
}

export function formatFootprint(figures: readonly FootprintFigure[]): string {
  const megabytes = (bytes: number) => `${(bytes / 1e6).toFixed(1)} MB`;
  const rows = figures.map((figure) => [
    figure.executable,
    megabytes(figure.bytes),
    `${figure.execMs.toFixed(0)} ms`,
    `${figure.execLeastMs.toFixed(0)} ms`,
    `${figure.startCpuMs.toFixed(0)} ms`,
    megabytes(figure.rssAnonBytes),
    megabytes(figure.rssAnonMostBytes),
    megabytes(figure.rssBytes),
    String(figure.threads),
    `${figure.idleCpuPercent.toFixed(2)} %`,
  ]);
  const head = [
    "executable",
    "size",
    "start to Envoy's exec",
    "fastest",
    "CPU until LIVE",
    "RssAnon idle",
    "peak",
    "RSS idle",
  ];
  const all = [...head, "threads", "CPU idle"];
  return [all, all.map((_, at) => at === 0 ? "---" : "--:"), ...rows].map((row) => `| ${row.join(" | ")} |\n`).join("");
}

type Idle = Pick<FootprintFigure, "rssAnonBytes" | "rssAnonMostBytes" | "rssBytes" | "threads" | "idleCpuPercent">;

interface Start {
  readonly execMs: number;
  readonly cpuMs: number;
  readonly idle: Idle;
}

async function measureStartupAndIdleUsage(executable: string, idleMs: number): Promise<Start> {
  await using directory = tempDir();
  const [listenPort, adminPort] = freePorts(2) as [number, number];
  const bootstrapPath = writeBootstrap(directory.at("envoy.yaml"), { listenPort, adminPort });
  const startedMs = performance.now();
  await using epochd = startEpochd({
    envoyPath: envoyPath(),
    bootstrapPath,
    directory,
    program: [executable],
  });
  await until("Envoy runs", () => hasEnvoyChild(epochd.pid), { everyMs: 1 });
  const execMs = performance.now() - startedMs;
  await epochd.waitForEvent("epoch_live");
  const cpuMs = cpuTimeMs(epochd.pid);
  const idle = await measureIdleResourceUsage(epochd, idleMs);
  epochd.signal("SIGINT");
  epochd.signal("SIGINT");
  return { execMs, cpuMs, idle };
}

async function measureIdleResourceUsage({ pid }: Epochd, idleMs: number): Promise<Idle> {
  const startMs = performance.now();
  const startCpuMs = cpuTimeMs(pid);
  const seen = [rssAnonBytes(pid)];
  // Sample for a fixed time, since the goal is to measure idle resource use.
  while (performance.now() - startMs < idleMs) {
    await pause(500);
    if (!isAlive(pid)) throw new Error(`epochd ${pid} exited during the idle measurement`);
    seen.push(rssAnonBytes(pid));
  }
  return {
    rssAnonBytes: seen.at(-1)!,
    rssAnonMostBytes: Math.max(...seen),
    rssBytes: 4096 * Number(Deno.readTextFileSync(`/proc/${pid}/statm`).split(" ")[1]),
    threads: threadCount(pid),
    idleCpuPercent: 100 * (cpuTimeMs(pid) - startCpuMs) / Math.max(1, performance.now() - startMs),
  };
}

/**
 * Returns whether a child of `pid` has exec'd Envoy. Between fork and exec, a child still shows its parent's
 * executable.
 */
function hasEnvoyChild(pid: number): boolean {
  const children = Deno.readTextFileSync(`/proc/${pid}/task/${pid}/children`).trim().split(" ");
  return children.some((child) => child !== "" && Deno.readLinkSync(`/proc/${child}/exe`) === envoyPath());
}

function median(values: readonly number[]): number {
  const sorted = values.toSorted((a, b) => a - b);
  const middle = sorted.length >> 1;
  return sorted.length % 2 === 1 ? sorted[middle]! : (sorted[middle - 1]! + sorted[middle]!) / 2;
}

if (import.meta.main) {
  const { values, positionals } = parseArgs({
    args: Deno.args,
    allowPositionals: true,
    options: { starts: { type: "string" }, idle: { type: "string" }, json: { type: "boolean" } },
  });
  const figures = await measureFootprint(
    positionals.length === 0 ? undefined : positionals.map((path) => resolve(path)),
    {
      starts: values.starts === undefined ? undefined : Number(values.starts),
      idleMs: values.idle === undefined ? undefined : 1000 * Number(values.idle),
    },
  );
  const text = values.json ? `${JSON.stringify(figures, null, 2)}\n` : formatFootprint(figures);
  Deno.stdout.writeSync(new TextEncoder().encode(text));
}
