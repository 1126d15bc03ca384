/**
 * `deno task faults`: runs every fault scenario against a real Envoy and writes a table of the results. The scenarios
 * are in the `scenarios` folders under tests/integration and are shared with the tests.
 *
 *     main.ts [TEXT]...   run only the scenarios whose name contains one of the texts
 *
 * @module
 */

import { globSync } from "node:fs";
import { basename, join } from "node:path";
import { runScenario, type Scenario, type ScenarioResult } from "../../tests/integration/faults/support/scenario.ts";
import { projectDir } from "../../tools/toolchain.ts";

const REPORT = "bench/faults/report.md";
/** Number of scenarios to run in parallel. They spend most of their time waiting for drains. */
const PARALLELISM = 3;

interface Case {
  /** Name of the file that defines the scenario. */
  readonly subject: string;
  readonly scenario: Scenario;
}

type Result = ScenarioResult & Pick<Case, "subject">;

Deno.exit(await main(Deno.args));

async function main(nameFilters: readonly string[]): Promise<number> {
  const cases = (await loadScenarios()).filter(({ scenario }) =>
    nameFilters.length === 0 || nameFilters.some((text) => scenario.name.includes(text))
  ).filter(({ scenario: { name, skipReason } }) => {
    if (skipReason !== undefined) print(`skipped: ${name} (${skipReason})`);
    return skipReason === undefined;
  });
  const startMs = performance.now();
  const rows: Result[] = [];
  const waiting = [...cases];
  const work = async () => {
    for (let next = waiting.shift(); next !== undefined; next = waiting.shift()) {
      const row = { subject: next.subject, ...await runScenario(next.scenario) };
      rows.push(row);
      print(formatResult(row));
      if (row.error !== undefined) print(row.error);
    }
  };
  await Promise.all(Array.from({ length: PARALLELISM }, work));
  const names = cases.map(({ scenario }) => scenario.name);
  rows.sort((a, b) => names.indexOf(a.name) - names.indexOf(b.name));
  const minutes = ((performance.now() - startMs) / 60_000).toFixed(1);
  const failed = rows.filter(({ error }) => error !== undefined).length;
  const requests = rows.reduce((sum, row) => sum + row.requests, 0);
  const summary = `${rows.length} cases, ${failed} failed, ${requests} requests, ${minutes} minutes`;
  // Write the report only after a full run.
  if (nameFilters.length === 0) await Deno.writeTextFile(join(projectDir, REPORT), formatReport(rows, summary));
  print(`\n${summary}`);
  return failed > 0 || rows.length === 0 ? 1 : 0;
}

async function loadScenarios(): Promise<readonly Case[]> {
  const files = globSync("tests/integration/*/scenarios/*.ts", { cwd: projectDir }).sort();
  const found = await Promise.all(files.map(async (file) => {
    const { scenarios = [] }: { readonly scenarios?: readonly Scenario[] } = await import(`../../${file}`);
    const subject = basename(file, ".ts").replaceAll("_", " ");
    return scenarios.map((scenario) => ({ subject, scenario }));
  }));
  return found.flat();
}

function formatResult({ subject, name, requests, failed, streamsBroken, outcome, durationMs }: Result): string {
  const seconds = (durationMs / 1000).toFixed(1).padStart(5);
  const broken = streamsBroken === 0 ? "" : `, ${streamsBroken} streams broken`;
  return `${seconds} s  ${subject}: ${name}\n         ${requests} requests, ${failed} failed${broken}: ${outcome}`;
}

function formatReport(rows: readonly Result[], summary: string): string {
  const cell = (text: string) => text.replaceAll("|", "\\|");
  const lines = rows.map((row) =>
    `| ${row.subject} | ${cell(row.name)} | ${row.requests} | ${row.failed} | ${row.streamsBroken} | ${
      cell(row.outcome)
    } |`
  );
  return [
    "# Faults",
    "",
    `Written by \`deno task faults\`: ${summary}. Requests failed only when the fault left no Envoy to serve them.`,
    "",
    "| subject | case | requests | failed | streams broken | outcome |",
    "|---|---|---|---|---|---|",
    ...lines,
    "",
  ].join("\n");
}

function print(text: string): void {
  Deno.stdout.writeSync(new TextEncoder().encode(`${text}\n`));
}
