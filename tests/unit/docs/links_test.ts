/**
 * Tests that links and file paths in the documentation resolve. External links are not checked.
 *
 * @module
 */

import assert from "node:assert/strict";
import { dirname, join, normalize } from "node:path";

const root = join(import.meta.dirname!, "../../..");
/** Matches a path in backticks that is relative to the repository root. */
const PATH = /`((?:lib|tools|tests|docs|charts|deploy|bench)\/[\w./-]*\w\/?)`/g;
const LINK = /\[[^\]]*\]\(([^)\s]+)\)/g;
/** Matches the output directories of `make`, which a clean clone does not have. */
const MADE = /^(dist|\.tools)\//;

Deno.test("every relative link in the documentation points to an existing file and heading", () => {
  const broken = documents().flatMap((path) =>
    [...proseOf(path).matchAll(LINK)].map(([, target]) => target!).filter((target) => !/^[a-z]+:/.test(target))
      .filter((target) => !resolves(path, target)).map((target) => `${path}: ${target}`)
  );
  assert.deepEqual(broken, []);
});

Deno.test("every documentation link in the chart and the systemd unit points to an existing heading", () => {
  const naming = [
    "charts/epochd/values.yaml",
    "tests/chart/golden/prometheus_rule.golden",
    "deploy/systemd/epochd.service",
  ];
  const broken = naming.flatMap((path) =>
    [...read(path).matchAll(/(docs\/\w+\.md#[\w-]+)/g)].map(([, target]) => target!)
      .filter((target) => !resolves("README.md", target)).map((target) => `${path}: ${target}`)
  );
  assert.deepEqual(broken, []);
});

Deno.test("every repository path that the documentation mentions exists", () => {
  const broken = documents().filter((path) => path !== "CHANGELOG.md").flatMap((path) =>
    [...read(path).matchAll(PATH)].map(([, target]) => target!).filter((target) =>
      !exists(target) && !MADE.test(target)
    )
      .map((target) => `${path}: ${target}`)
  );
  assert.deepEqual(broken, []);
});

Deno.test("each code walkthrough in architecture.md covers 10 to 15 files", () => {
  const ways = read("docs/architecture.md").split(/^## /m).filter((section) => /^.*file by file\n/.test(section));
  assert.equal(ways.length, 3);
  for (const way of ways) {
    const steps = way.match(/^(?:\d\.| {3}).*$/gm)?.join("\n") ?? "";
    const files = new Set([...steps.matchAll(PATH)].map(([, path]) => path!).filter((path) => path.endsWith(".ts")));
    assert.ok(files.size >= 10 && files.size <= 15, `${way.slice(0, 30)}: ${files.size} files`);
  }
});

Deno.test("the glossary is in alphabetical order and has no duplicates", () => {
  const words = [...read("docs/glossary.md").matchAll(/^- \*\*([^*]+)\*\*([^:(]*)/gm)]
    .map(([, word, rest]) => `${word}${rest}`.trim().toLowerCase());
  assert.ok(words.length > 50);
  assert.deepEqual(words, [...new Set(words)].sort((a, b) => a.localeCompare(b, "en")));
});

function documents(folder = "."): string[] {
  const found: string[] = [];
  for (const { name, isDirectory } of Deno.readDirSync(join(root, folder))) {
    const path = normalize(join(folder, name));
    if (isDirectory && !/^\.|^(dist|node_modules)$/.test(name)) found.push(...documents(path));
    if (name.endsWith(".md")) found.push(path);
  }
  return found.sort();
}

function resolves(from: string, target: string): boolean {
  const [path, heading] = target.split("#") as [string, string | undefined];
  const file = path === "" ? from : normalize(join(dirname(from), path));
  if (!exists(file)) return false;
  return heading === undefined || slugs(file).includes(heading);
}

/** Returns the anchors that GitHub generates for the headings of a Markdown file. */
function slugs(path: string): string[] {
  return [...proseOf(path).matchAll(/^#+ (.+)$/gm)].map(([, title]) =>
    title!.trim().toLowerCase().replace(/[^\p{L}\p{N}\s_-]/gu, "").replaceAll(" ", "-")
  );
}

function proseOf(path: string): string {
  return read(path).replace(/^```[\s\S]*?^```/gm, "").replace(/^ {4}.*$/gm, "");
}

function exists(path: string): boolean {
  try {
    Deno.statSync(join(root, path));
    return true;
  } catch {
    return false;
  }
}

function read(path: string): string {
  return Deno.readTextFileSync(join(root, path));
}
