/**
 * Measures the cost of one run of the readiness probe relative to /bin/true. Covers the native and the portable probe,
 * each when ready and not ready.
 *
 *     deno run --allow-all bench/probe.ts [--rounds N] [--json]
 *
 * @module
 */
import { join } from "node:path";
import { compile, distDir } from "../tools/compile.ts";
import { compileC, zig } from "../tools/native/probe.ts";

export interface ProbeFigure {
  readonly name: string;
  readonly runs: number;
  readonly bytes: number;
  /** Wall time of one run. This and the next two fields are medians over all runs. */
  readonly wallUs: number;
  readonly cpuUs: number;
  readonly rssBytes: number;
  /** Wall time divided by that of /bin/true in the same round, as the median over all rounds. */
  readonly wallByTrue: number;
  readonly cpuByTrue: number;
}

interface Run {
  readonly wallUs: number;
  readonly cpuUs: number;
  readonly rssBytes: number;
}

const RUNS_PER_ROUND = 25;

/** Measures all probe variants in interleaved rounds, so that background load affects them equally. */
export async function benchmarkReadinessProbe(rounds = 40): Promise<ProbeFigure[]> {
  await compile();
  const dir = await Deno.makeTempDir({ prefix: "epochd-bench-" });
  try {
    const spawner = join(dir, "spawn");
    await compileC(zig, ["cc", "-target", "x86_64-linux-musl", "-O2", "-static", "-s"], sourceOfSpawner, spawner);
    const marker = join(dir, "ready");
    await Deno.writeTextFile(marker, "");
    const ready = ["--ready-marker", marker, "--max-age", "1h"];
    const notReady = ["--ready-marker", join(dir, "none")];
    const native = join(distDir, "epochd-probe");
    const portable = join(distDir, "epochd-probe-portable");
    const subjects: readonly ProbeVariant[] = [
      { name: "/bin/true", command: ["/bin/true"], exitCode: 0 },
      { name: "epochd-probe, ready", command: [native, ...ready], exitCode: 0 },
      { name: "epochd-probe, not ready", command: [native, ...notReady], exitCode: 1 },
      { name: "epochd-probe-portable, ready", command: [portable, ...ready], exitCode: 0 },
      { name: "epochd-probe-portable, not ready", command: [portable, ...notReady], exitCode: 1 },
    ];
    for (const subject of subjects) await timeProbeRuns(spawner, subject, 3);
    const samples = subjects.map((): Run[][] => []);
    for (let round = 0; round < rounds; round++) {
      for (const [at, subject] of subjects.entries()) {
        // The portable probe takes twenty times as long, so a tenth of the runs is enough.
        const runs = subject.command[0] === portable ? Math.ceil(RUNS_PER_ROUND / 10) : RUNS_PER_ROUND;
        samples[at]!.push(await timeProbeRuns(spawner, subject, runs));
      }
    }
    return await Promise.all(subjects.map((subject, at) => summarizeRuns(subject, samples[at]!, samples[0]!)));
  } finally {
    await Deno.remove(dir, { recursive: true });
  }
}

export function formatProbeResultsTable(figures: readonly ProbeFigure[]): string {
  const rows = figures.map((figure) => [
    figure.name,
    figure.bytes < 1_000_000 ? `${(figure.bytes / 1000).toFixed(1)} kB` : `${(figure.bytes / 1e6).toFixed(1)} MB`,
    `${figure.wallUs.toFixed(0)} us`,
    `${figure.wallByTrue.toFixed(2)}x`,
    `${figure.cpuUs.toFixed(0)} us`,
    `${figure.cpuByTrue.toFixed(2)}x`,
    // The kernel reports a peak RSS of 0 for a process this small. Its smaps show 52 kB.
    figure.rssBytes === 0 ? "< 0.1 MB" : `${(figure.rssBytes / 1e6).toFixed(1)} MB`,
    String(figure.runs),
  ]);
  const head = ["command", "size", "wall", "vs /bin/true", "CPU", "vs /bin/true", "RSS", "runs"];
  return [head, head.map((_, at) => at === 0 ? "---" : "--:"), ...rows].map((row) => `| ${row.join(" | ")} |\n`).join(
    "",
  );
}

const sourceOfSpawner = join(import.meta.dirname!, "spawn.c");

interface ProbeVariant {
  readonly name: string;
  readonly command: readonly [string, ...string[]];
  readonly exitCode: number;
}

async function timeProbeRuns(spawner: string, { name, command, exitCode }: ProbeVariant, runs: number): Promise<Run[]> {
  const { success, stdout } = await new Deno.Command(spawner, { args: [String(runs), ...command], stdin: "null" })
    .output();
  const lines = new TextDecoder().decode(stdout).trimEnd().split("\n").map((line) => line.split(" ").map(Number));
  const unexpected = lines.find((line) => line[3] !== exitCode);
  if (!success || lines.length !== runs || unexpected) {
    throw new Error(`${name} exited with ${unexpected?.[3]}, expected ${exitCode}`);
  }
  return lines.map(([wallNs, cpuUs, rssKib]) => ({ wallUs: wallNs! / 1000, cpuUs: cpuUs!, rssBytes: rssKib! * 1024 }));
}

async function summarizeRuns(
  subject: ProbeVariant,
  rounds: readonly Run[][],
  baselineRounds: readonly Run[][],
): Promise<ProbeFigure> {
  const all = rounds.flat();
  const by = (key: "wallUs" | "cpuUs") =>
    median(
      rounds.map((runs, at) =>
        median(runs.map((run) => run[key])) / median(baselineRounds[at]!.map((run) => run[key]))
      ),
    );
  return {
    name: subject.name,
    runs: all.length,
    bytes: (await Deno.stat(subject.command[0])).size,
    wallUs: median(all.map((run) => run.wallUs)),
    cpuUs: median(all.map((run) => run.cpuUs)),
    rssBytes: median(all.map((run) => run.rssBytes)),
    wallByTrue: by("wallUs"),
    cpuByTrue: by("cpuUs"),
  };
}

function median(values: readonly number[]): number {
  const sorted = values.toSorted((a, b) => a - b);
  const middle = sorted.length >> 1;
  return sorted.length % 2 === 1 ? sorted[middle]! : (sorted[middle - 1]! + sorted[middle]!) / 2;
}

if (import.meta.main) {
  const roundsAt = Deno.args.indexOf("--rounds");
  const figures = await benchmarkReadinessProbe(roundsAt < 0 ? undefined : Number(Deno.args[roundsAt + 1]));
  const text = Deno.args.includes("--json")
    ? `${JSON.stringify(figures, null, 2)}\n`
    : formatProbeResultsTable(figures);
  Deno.stdout.writeSync(new TextEncoder().encode(text));
}
