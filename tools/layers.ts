/**
 * Checks that imports in lib/ only go down the layers and form no cycle. Prints each violation and exits with 1 if there
 * is one.
 */
import { globSync } from "node:fs";
import { dirname, join, normalize } from "node:path";
import { projectDir } from "./toolchain.ts";

/** From the bottom up. A layer may import itself and what stands in a row below it, nothing beside it. */
const LAYERS: readonly (readonly string[])[] = [
  ["base"],
  ["core", "native", "fleet"],
  ["config", "observe", "install"],
  ["runtime"],
  ["adapters"],
  ["http", "doctor"],
  ["api"],
  ["cli"],
  ["app", "operator"],
];
const IMPORT =
  /^\s*(?:import|export)\b[^"';]*?from\s*"(\.[^"]+)"|\bimport\(\s*"(\.[^"]+)"\s*\)|^import\s*"(\.[^"]+)"/gm;

type Graph = ReadonlyMap<string, readonly string[]>;

if (import.meta.main) {
  Deno.chdir(projectDir);
  const problems = checkLayers();
  for (const problem of problems) Deno.stderr.writeSync(new TextEncoder().encode(`layers: ${problem}\n`));
  Deno.exit(problems.length === 0 ? 0 : 1);
}

/** What breaks the rules, a line each. */
export function checkLayers(): readonly string[] {
  const files = globSync("lib/**/*.ts");
  const graph: Graph = new Map(files.map((file) => [file, importsOf(file)]));
  return [...upward(graph), ...circles(graph)];
}

function importsOf(file: string): readonly string[] {
  const text = Deno.readTextFileSync(file);
  return [...text.matchAll(IMPORT)].map((found) => normalize(join(dirname(file), (found[1] ?? found[2] ?? found[3])!)));
}

function layerOf(file: string): string {
  return file.split("/")[1] ?? "";
}

function rank(layer: string): number {
  return LAYERS.findIndex((row) => row.includes(layer));
}

function upward(graph: Graph): string[] {
  const problems: string[] = [];
  for (const [file, imports] of graph) {
    const from = layerOf(file);
    if (rank(from) < 0) problems.push(`${file}: lib/${from} is no layer of tools/layers.ts`);
    for (const target of imports) {
      const to = layerOf(target);
      if (from !== to && rank(to) >= rank(from)) problems.push(`${file} imports ${target}: ${from} stands below ${to}`);
    }
  }
  return problems;
}

/** One line a circle: each strongly connected set of files (Tarjan). */
function circles(graph: Graph): string[] {
  const index = new Map<string, number>();
  const low = new Map<string, number>();
  const stack: string[] = [];
  const found: string[] = [];
  const visit = (file: string): void => {
    index.set(file, index.size);
    low.set(file, index.get(file)!);
    stack.push(file);
    for (const next of graph.get(file) ?? []) {
      if (!index.has(next)) visit(next);
      if (stack.includes(next)) low.set(file, Math.min(low.get(file)!, low.get(next)!));
    }
    if (low.get(file) !== index.get(file)) return;
    const circle = stack.splice(stack.indexOf(file));
    if (circle.length > 1) found.push(`a circle of ${circle.length} files: ${circle.sort().join(", ")}`);
  };
  for (const file of graph.keys()) if (!index.has(file)) visit(file);
  return found;
}
