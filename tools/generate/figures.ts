/**
 * Generates the tables of the README and docs/design/benchmarks.md from the reports of `make bench` and `make soak`.
 *
 * @module
 */
import { join } from "node:path";
import { projectDir } from "../toolchain.ts";
import { renderTable } from "./markdown.ts";

interface Figure {
  readonly name: string;
  readonly unit: string;
  readonly value: number;
  readonly bound: string;
  readonly passed: boolean;
  readonly table?: readonly (readonly (string | number)[])[];
}

interface Soak {
  readonly load: {
    readonly traffic: { readonly requests: number };
    readonly requestsFailed: number;
    readonly streamsBroken: number;
  };
  readonly byTrigger: readonly { readonly asked: number; readonly done: number }[];
}

/** The benchmark results to show, by name. Each pattern must match at least one result in the report. */
const CLAIMS: readonly RegExp[] = [
  /^dropped in /,
  /^failed of .* held open/,
  /^SIGHUP to LIVE, compiled$/,
  /^SIGHUP to LIVE with /,
  /^SIGHUP to the last LIVE of /,
  /^cross-pod start to LIVE/,
  /^start of epochd run to Envoy's exec/,
  /^kill -9 of Envoy to exit 1, compiled$/,
  /^CPU of an idle epochd/,
  /^RssAnon after /,
];

const COMPILED = ", compiled";

/** Generates the complete comparison with other proxies. */
export function generateReloadsTable(): string {
  const [head, ...rows] = readReloadResults();
  return renderTable(head!, rows);
}

/** Generates the README's excerpt of that comparison: the runs with three changes. */
export function generateComparisonTable(): string {
  const [head = [], ...rows] = readReloadResults();
  const shorten = (row: readonly string[]) => row.filter((_, at) => !["changes", "slowest"].includes(head[at]!));
  return renderTable(shorten(head), rows.filter((row) => row[head.indexOf("changes")] === "3").map(shorten));
}

function readReloadResults(): readonly (readonly string[])[] {
  const table = readFigures().find(({ name }) => name.startsWith("lost in changes in a row"))?.table;
  if (table === undefined) throw new Error("bench/report.json has no comparison of reloads: run make bench");
  return table.map((row) => row.map(String));
}

function readFigures(): readonly Figure[] {
  return readJson<{ readonly figures: readonly Figure[] }>("bench/report.json").figures;
}

/** Generates the table of the selected results and of every result that missed its target. */
export function generateFiguresTable(): string {
  const figures = readFigures();
  const claimed = CLAIMS.flatMap((claim) => {
    const found = figures.filter(({ name }) => claim.test(name));
    if (found.length === 0) throw new Error(`bench/report.json has no figure ${claim}: run make bench`);
    return found;
  });
  const rows = [...claimed, ...findFiguresThatMissedLimit(figures, claimed)].map((
    { name, value, unit, bound, passed },
  ) => [
    name.replace(COMPILED, ""),
    `${Number(value.toFixed(2))} ${unit}`,
    passed ? bound : `${bound}: **missed**`,
  ]);
  return renderTable(["measurement", "result", "target"], [
    buildSoakTestFailuresRow(readJson<Soak>("bench/soak.json")),
    ...rows,
  ]);
}

/**
 * Returns the benchmark results that missed their limit, except those already selected. If a result was
 * also measured with the compiled binary, only that one counts.
 */
function findFiguresThatMissedLimit(figures: readonly Figure[], alreadyShown: readonly Figure[]): readonly Figure[] {
  const hasCompiled = ({ name }: Figure) => figures.some((other) => other.name === name + COMPILED);
  return figures.filter((figure) => !figure.passed && !alreadyShown.includes(figure) && !hasCompiled(figure));
}

function buildSoakTestFailuresRow({ load, byTrigger }: Soak): string[] {
  const sum = (of: "asked" | "done") => byTrigger.reduce((total, one) => total + one[of], 0);
  const failed = load.requestsFailed + load.streamsBroken + sum("asked") - sum("done");
  const what = `failed in ${formatCount(sum("asked"))} handoffs under load, ${
    formatCount(load.traffic.requests)
  } requests`;
  return [what, `${failed} requests, streams and handoffs`, "0"];
}

function formatCount(count: number): string {
  return count.toLocaleString("en");
}

function readJson<T>(path: string): T {
  return JSON.parse(Deno.readTextFileSync(join(projectDir, path)));
}
