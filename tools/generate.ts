/**
 * Regenerates the files that are derived from the code. With `--check` it writes nothing and fails if any is out of
 * date.
 *
 * @module
 */
import { join } from "node:path";
import { apiDocument } from "./generate/api.ts";
import { settingsInFile } from "./generate/chart_settings.ts";
import { configurationDocument } from "./generate/configuration.ts";
import { crdYaml } from "./generate/crd.ts";
import { dashboardDocument } from "./generate/dashboard.ts";
import { figuresTable } from "./generate/figures.ts";
import { metricsDocument } from "./generate/metrics.ts";
import { valuesSchema } from "./generate/values_schema.ts";
import config from "../deno.json" with { type: "json" };
import { configJsonSchema } from "../lib/config/fields/json_schema.ts";
import { projectDir } from "./toolchain.ts";

interface Generated {
  /** Relative to the project root. */
  readonly path: string;
  /** Returns the new content. It receives the current content, for files that are only partly generated. */
  readonly make: (present: string) => string;
}

const generated: readonly Generated[] = [
  {
    path: "README.md",
    make: (present) => replaceBetween(present, "figures", figuresTable()),
  },
  { path: "lib/base/version.ts", make: updateVersionModule },
  { path: "charts/epochd/Chart.yaml", make: updateChartVersion },
  { path: "deploy/kustomize/epochd/workload.yaml", make: updateImageTags },
  { path: "deploy/kustomize/epochd/ready.yaml", make: updateImageTags },
  { path: "deploy/kustomize/cross-pod/workload.yaml", make: updateImageTags },
  { path: "deploy/compose/compose.yaml", make: updateImageTags },
  { path: "deploy/gateways/contour.yaml", make: updateImageTags },
  { path: "deploy/gateways/contour_slots.yaml", make: updateImageTags },
  { path: "deploy/gateways/envoy_gateway.yaml", make: updateImageTags },
  { path: "docs/kubernetes.md", make: updateImageTags },
  { path: "docs/integrations.md", make: updateImageTags },
  { path: "docs/configuration.md", make: configurationDocument },
  { path: "docs/metrics.md", make: metricsDocument },
  { path: "docs/api.md", make: apiDocument },
  { path: "docs/epochd.schema.json", make: () => `${JSON.stringify(configJsonSchema(), undefined, 2)}\n` },
  { path: "charts/epochd/values.schema.json", make: valuesSchema },
  { path: "charts/epochd/files/settings.json", make: settingsInFile },
  { path: "charts/epochd/files/envoyfleet.yaml", make: crdYaml },
  { path: "charts/epochd/files/dashboard.json", make: dashboardDocument },
];

function updateVersionModule(present: string): string {
  return present.replace(/^export const version = .*$/m, `export const version = "${config.version}";`);
}

function updateChartVersion(present: string): string {
  return present.replace(/^(version|appVersion): .*$/gm, `$1: ${config.version}`);
}

/** Updates the tag in every `epochd:1.2.3` image reference. */
function updateImageTags(present: string): string {
  return present.replace(/\bepochd:\d+\.\d+\.\d+\b/g, `epochd:${config.version}`);
}

function replaceBetween(text: string, name: string, content: string): string {
  const [start, end] = [text.indexOf(`<!-- ${name}:`), text.indexOf(`<!-- /${name} -->`)];
  const from = text.indexOf("\n", start) + 1;
  if (start < 0 || end < from) throw new Error(`missing markers <!-- ${name}: ... --> and <!-- /${name} -->`);
  return `${text.slice(0, from)}\n${content}\n${text.slice(end)}`;
}

/** Formats generated text with `deno fmt`, so that the formatter never changes a generated file. */
async function formatted(text: string, path: string): Promise<string> {
  const args = ["fmt", "--quiet", `--ext=${path.slice(path.lastIndexOf(".") + 1)}`, "-"];
  const child = new Deno.Command(Deno.execPath(), { args, cwd: projectDir, stdin: "piped", stdout: "piped" }).spawn();
  const writer = child.stdin.getWriter();
  await writer.write(new TextEncoder().encode(text));
  await writer.close();
  const { success, stdout } = await child.output();
  if (!success) throw new Error(`deno fmt failed on the generated content of ${path}`);
  return new TextDecoder().decode(stdout);
}

async function read(path: string): Promise<string> {
  try {
    return await Deno.readTextFile(path);
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return "";
    throw error;
  }
}

const isCheck = Deno.args[0] === "--check";
const encoder = new TextEncoder();
let old = 0;
for (const { path, make } of generated) {
  const present = await read(join(projectDir, path));
  const fresh = await formatted(make(present), path);
  if (fresh === present) continue;
  old++;
  if (!isCheck) await Deno.writeTextFile(join(projectDir, path), fresh);
  Deno.stdout.writeSync(
    encoder.encode(`${path} ${isCheck ? "is out of date: run `deno run -A tools/generate.ts`" : "written"}\n`),
  );
}
Deno.exit(isCheck && old > 0 ? 1 : 0);
