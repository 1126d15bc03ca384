/**
 * Regenerates the files that are derived from the code. With `--check` it writes nothing and fails if any is out of
 * date.
 *
 * @module
 */
import { join } from "node:path";
import { generateApiDoc } from "./generate/api.ts";
import { generateChartSettings } from "./generate/chart_settings.ts";
import { generateCommandSections } from "./generate/commands.ts";
import { generateConfigurationDoc, generateLogFieldsTable } from "./generate/configuration.ts";
import { generateCrd } from "./generate/crd.ts";
import { generateDashboard } from "./generate/dashboard.ts";
import { generateComparisonTable, generateFiguresTable, generateReloadsTable } from "./generate/figures.ts";
import { generateHiddenStatsTable } from "./generate/hidden_stats.ts";
import { generateMetricsDoc } from "./generate/metrics.ts";
import { generateValuesSchema } from "./generate/values_schema.ts";
import config from "../deno.json" with { type: "json" };
import { configJsonSchema } from "../lib/config/fields/json_schema.ts";
import { projectDir } from "./toolchain.ts";

interface GeneratedFile {
  /** Relative to the project root. */
  readonly path: string;
  /** Returns the new content. It receives the current content, for files that are only partly generated. */
  readonly generate: (current: string) => string | Promise<string>;
}

const generated: readonly GeneratedFile[] = [
  section("README.md", "comparison", generateComparisonTable),
  section("docs/design/benchmarks.md", "reloads", generateReloadsTable),
  section("docs/design/benchmarks.md", "figures", generateFiguresTable),
  section("docs/reference/commands.md", "commands", generateCommandSections),
  section("docs/reference/error-check.md", "simulation", readSimulation),
  section("docs/reference/log-events.md", "fields", generateLogFieldsTable),
  section("docs/reference/statistics.md", "protections", generateHiddenStatsTable),
  { path: "lib/base/version.ts", generate: updateVersionModule },
  { path: "charts/epochd/Chart.yaml", generate: updateChartVersion },
  { path: "deploy/kustomize/epochd/workload.yaml", generate: updateImageTags },
  { path: "deploy/kustomize/epochd/ready.yaml", generate: updateImageTags },
  { path: "deploy/kustomize/cross-pod/workload.yaml", generate: updateImageTags },
  { path: "deploy/compose/compose.yaml", generate: updateImageTags },
  { path: "deploy/gateways/contour.yaml", generate: updateImageTags },
  { path: "deploy/gateways/contour_slots.yaml", generate: updateImageTags },
  { path: "deploy/gateways/envoy_gateway.yaml", generate: updateImageTags },
  { path: "docs/guides/kubernetes.md", generate: updateImageTags },
  { path: "docs/guides/launchers.md", generate: updateImageTags },
  { path: "docs/reference/settings.md", generate: generateConfigurationDoc },
  { path: "docs/reference/metrics.md", generate: generateMetricsDoc },
  { path: "docs/reference/api.md", generate: generateApiDoc },
  { path: "docs/epochd.schema.json", generate: () => `${JSON.stringify(configJsonSchema(), undefined, 2)}\n` },
  { path: "charts/epochd/values.schema.json", generate: generateValuesSchema },
  { path: "charts/epochd/files/settings.json", generate: generateChartSettings },
  { path: "charts/epochd/crds/envoyfleet.yaml", generate: generateCrd },
  { path: "charts/epochd/files/dashboard.json", generate: generateDashboard },
];

/** Describes the generated part of a handwritten page, between `<!-- NAME: ... -->` and `<!-- /NAME -->`. */
function section(path: string, name: string, generate: () => string | Promise<string>): GeneratedFile {
  return { path, generate: async (current) => replaceBetweenMarkers(current, name, await generate()) };
}

/** Returns the report of the error check's simulation without its title, with its headings one level lower. */
function readSimulation(): string {
  const report = Deno.readTextFileSync(join(projectDir, "bench/error_check.md"));
  return report.replace(/^# .*\n+/, "").replaceAll(/^#/gm, "##");
}

function updateVersionModule(current: string): string {
  return current.replace(/^export const version = .*$/m, `export const version = "${config.version}";`);
}

function updateChartVersion(current: string): string {
  return current.replace(/^(version|appVersion): .*$/gm, `$1: ${config.version}`);
}

/** Updates the tag in every `epochd:1.2.3` image reference. */
function updateImageTags(current: string): string {
  return current.replace(/\bepochd:\d+\.\d+\.\d+\b/g, `epochd:${config.version}`);
}

function replaceBetweenMarkers(text: string, name: string, content: string): string {
  const [start, end] = [text.indexOf(`<!-- ${name}:`), text.indexOf(`<!-- /${name} -->`)];
  const from = text.indexOf("\n", start) + 1;
  if (start < 0 || end < from) throw new Error(`missing markers <!-- ${name}: ... --> and <!-- /${name} -->`);
  return `${text.slice(0, from)}\n${content}\n${text.slice(end)}`;
}

/** Formats generated text with `deno fmt`, so that the formatter never changes a generated file. */
async function formatWithDeno(text: string, path: string): Promise<string> {
  const args = ["fmt", "--quiet", `--ext=${path.slice(path.lastIndexOf(".") + 1)}`, "-"];
  const child = new Deno.Command(Deno.execPath(), { args, cwd: projectDir, stdin: "piped", stdout: "piped" }).spawn();
  const writer = child.stdin.getWriter();
  await writer.write(new TextEncoder().encode(text));
  await writer.close();
  const { success, stdout } = await child.output();
  if (!success) throw new Error(`deno fmt failed on the generated content of ${path}`);
  return new TextDecoder().decode(stdout);
}

async function readOrEmpty(path: string): Promise<string> {
  try {
    return await Deno.readTextFile(path);
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return "";
    throw error;
  }
}

const isCheck = Deno.args[0] === "--check";
const encoder = new TextEncoder();
let staleCount = 0;
for (const { path, generate } of generated) {
  const current = await readOrEmpty(join(projectDir, path));
  const fresh = await formatWithDeno(await generate(current), path);
  if (fresh === current) continue;
  staleCount++;
  if (!isCheck) await Deno.writeTextFile(join(projectDir, path), fresh);
  Deno.stdout.writeSync(
    encoder.encode(`${path} ${isCheck ? "is out of date: run `deno run -A tools/generate.ts`" : "written"}\n`),
  );
}
Deno.exit(isCheck && staleCount > 0 ? 1 : 0);
