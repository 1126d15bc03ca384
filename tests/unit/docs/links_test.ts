/**
 * Tests that links and file paths in the documentation resolve. External links are not checked.
 *
 * @module
 */

import assert from "node:assert/strict";
import { globSync } from "node:fs";
import { dirname, join, normalize } from "node:path";

const root = join(import.meta.dirname!, "../../..");
/** Matches a path in backticks that is relative to the repository root. */
const PATH = /`((?:lib|tools|tests|docs|charts|deploy|bench)\/[\w./-]*\w\/?)`/g;
const LINK = /\[[^\]]*\]\(([^)\s]+)\)/g;
/** Matches the output directories of `make`, which a clean clone does not have. */
const BUILD_OUTPUT = /^(dist|\.tools)\//;

Deno.test("every relative link in the documentation points to an existing file and heading", () => {
  const broken = findMarkdownFiles().flatMap((path) =>
    [...readWithoutCodeBlocks(path).matchAll(LINK)].map(([, target]) => target!).filter((target) =>
      !/^[a-z]+:/.test(target)
    )
      .filter((target) => !isValidLink(path, target)).map((target) => `${path}: ${target}`)
  );
  assert.deepEqual(broken, []);
});

Deno.test("every reference to the documentation in code, the chart and the manifests resolves", () => {
  const sources = globSync("{bench,charts,deploy,lib,tests,tools}/**/*.{c,golden,h,lua,py,service,ts,txt,yaml}", {
    cwd: root,
  });
  const broken = sources.flatMap((path) =>
    [...readRepoFile(path).matchAll(/(?<![\w/])(docs\/[\w/-]+\.md(?:#[\w-]+)?)/g)].map(([, target]) => target!)
      .filter((target) => !isValidLink("README.md", target)).map((target) => `${path}: ${target}`)
  );
  assert.deepEqual(broken, []);
});

Deno.test("every repository path that the documentation mentions exists", () => {
  const broken = findMarkdownFiles().filter((path) => path !== "CHANGELOG.md").flatMap((path) =>
    [...readRepoFile(path).matchAll(PATH)].map(([, target]) => target!).filter((target) =>
      !existsInRepo(target) && !BUILD_OUTPUT.test(target)
    )
      .map((target) => `${path}: ${target}`)
  );
  assert.deepEqual(broken, []);
});

Deno.test("every page is listed in an index", () => {
  const unlisted = findMarkdownFiles("docs").filter((path) => !path.endsWith("README.md")).filter((path) => {
    const folder = path.startsWith("docs/design/adr/") ? "docs/design/adr/" : "docs/";
    return !readRepoFile(`${folder}README.md`).includes(`(${path.slice(folder.length)})`);
  });
  assert.deepEqual(unlisted, []);
});

Deno.test("each code walkthrough in architecture.md covers 10 to 15 files", () => {
  const walkthroughs = readRepoFile("docs/design/architecture.md").split(/^## /m).filter((section) =>
    /^.*file by file\n/.test(section)
  );
  assert.equal(walkthroughs.length, 3);
  for (const walkthrough of walkthroughs) {
    const steps = walkthrough.match(/^(?:\d\.| {3}).*$/gm)?.join("\n") ?? "";
    const files = new Set([...steps.matchAll(PATH)].map(([, path]) => path!).filter((path) => path.endsWith(".ts")));
    assert.ok(files.size >= 10 && files.size <= 15, `${walkthrough.slice(0, 30)}: ${files.size} files`);
  }
});

Deno.test("the glossary is in alphabetical order and has no duplicates", () => {
  const words = [...readRepoFile("docs/glossary.md").matchAll(/^- \*\*([^*]+)\*\*([^:(]*)/gm)]
    .map(([, word, rest]) => `${word}${rest}`.trim().toLowerCase());
  assert.ok(words.length > 20);
  assert.deepEqual(words, [...new Set(words)].sort((a, b) => a.localeCompare(b, "en")));
});

function findMarkdownFiles(folder = "."): string[] {
  const found: string[] = [];
  for (const { name, isDirectory } of Deno.readDirSync(join(root, folder))) {
    const path = normalize(join(folder, name));
    if (isDirectory && !/^\.|^(dist|node_modules)$/.test(name)) found.push(...findMarkdownFiles(path));
    if (name.endsWith(".md")) found.push(path);
  }
  return found.sort();
}

function isValidLink(from: string, target: string): boolean {
  const [path, heading] = target.split("#") as [string, string | undefined];
  const file = path === "" ? from : normalize(join(dirname(from), path));
  if (!existsInRepo(file)) return false;
  return heading === undefined || listHeadingAnchors(file).includes(heading);
}

/** Returns the anchors that GitHub generates for the headings of a Markdown file. */
function listHeadingAnchors(path: string): string[] {
  return [...readWithoutCodeBlocks(path).matchAll(/^#+ (.+)$/gm)].map(([, title]) =>
    title!.trim().toLowerCase().replace(/[^\p{L}\p{N}\s_-]/gu, "").replaceAll(" ", "-")
  );
}

function readWithoutCodeBlocks(path: string): string {
  return readRepoFile(path).replace(/^```[\s\S]*?^```/gm, "").replace(/^ {4}.*$/gm, "");
}

function existsInRepo(path: string): boolean {
  try {
    Deno.statSync(join(root, path));
    return true;
  } catch {
    return false;
  }
}

function readRepoFile(path: string): string {
  return Deno.readTextFileSync(join(root, path));
}
