/**
 * Writes the benchmark results as report.md and report.json.
 *
 * @module
 */
import { round, type Spread } from "./sample.ts";

export interface Figure {
  readonly name: string;
  /** What was measured, and how. */
  readonly how: string;
  readonly unit: string;
  readonly value: number;
  /** The limit as it is displayed in the report, such as "< 32 MB". */
  readonly bound: string;
  readonly limit: number;
  readonly passed: boolean;
  readonly samples?: Spread;
  /** Additional details, such as a breakdown of the time. */
  readonly notes?: readonly string[];
  /** An optional table of detailed results. The first row is the header. */
  readonly table?: readonly (readonly (string | number)[])[];
}

export interface Environment {
  readonly date: string;
  readonly cores: number;
  readonly cpu: string;
  readonly kernel: string;
  readonly memoryMb: number;
  /** Scheduling policy of the benchmark and its children: `normal`, or `real-time` under `chrt --fifo 10`. */
  readonly scheduling: string;
  /** The one-minute load average at the start and at the end of the run. */
  readonly load: readonly [number, number];
  readonly epochd: string;
  readonly compiled: string;
  readonly envoy: string;
}

export interface Report {
  readonly environment: Environment;
  readonly figures: readonly Figure[];
  /** Extra Markdown sections with tables and plots. Their headings start at level 2. */
  readonly sections: readonly string[];
}

/** The result of a benchmark that adds a Markdown section to the report as well as figures. */
export interface Part {
  readonly figures: readonly Figure[];
  readonly section: string;
}

export function figureWithLimit(figure: Omit<Figure, "passed" | "limit">, limit: number): Figure {
  return { ...figure, limit, passed: figure.value <= limit };
}

export function toMarkdown({ environment, figures, sections }: Report): string {
  const { date, cores, cpu, kernel, memoryMb, load, scheduling, epochd, compiled, envoy } = environment;
  const failed = figures.filter(({ passed }) => !passed).length;
  const rows = figures.map(({ name, value, unit, bound, passed, samples }) => {
    const range = samples === undefined ? "" : `${round(samples.min)} - ${round(samples.max)} (${samples.count})`;
    return `| ${name} | ${round(value, 2)} ${unit} | ${range} | ${bound} | ${passed ? "yes" : "**no**"} |`;
  });
  const details = figures.map((
    { name, how, notes = [] },
  ) => [`- **${name}**: ${how}`, ...notes.map((note) => `  - ${note}`)]);
  const tables = figures.map(({ name, table }) =>
    table === undefined ? [] : ["", `### ${name}`, "", ...formatTable(table)]
  );
  return [
    "# Figures",
    "",
    failed === 0
      ? "All figures are within their limits."
      : `${failed} of ${figures.length} figures exceed their limits.`,
    "",
    `${date}; ${cores} cores (${cpu}), ${memoryMb} MB, Linux ${kernel}, load ${
      load.join(" to ")
    }, ${scheduling} scheduling; ` +
    `${epochd}; compiled: ${compiled}; Envoy ${envoy}. Medians; written by \`make bench\`.`,
    "",
    "| figure | median | range (samples) | bound | within |",
    "|---|---|---|---|---|",
    ...rows,
    "",
    "## How",
    "",
    ...details.flat(),
    ...tables.flat(),
    "",
    ...sections,
  ].join("\n");
}

function formatTable([head = [], ...rows]: NonNullable<Figure["table"]>): string[] {
  const line = (cells: readonly (string | number)[]) => `| ${cells.join(" | ")} |`;
  return [line(head), line(head.map((_, at) => at === 0 ? "---" : "--:")), ...rows.map(line)];
}

export async function writeReport(directory: string, report: Report): Promise<void> {
  await Deno.writeTextFile(`${directory}/report.md`, toMarkdown(report));
  await Deno.writeTextFile(
    `${directory}/report.json`,
    JSON.stringify({ ...report, sections: undefined }, null, 2) + "\n",
  );
}
