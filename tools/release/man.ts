/**
 * Generates the man pages from the `--help` output of each command.
 *
 * @module
 */
import { main } from "../../lib/app/main.ts";
import { openTerminal } from "../../lib/cli/output/terminal.ts";
import { help as probeHelp } from "../../lib/native/probe/words.ts";
import { version } from "../../lib/base/version.ts";

/** Runs an epochd command in this process and returns its standard output. */
export async function printed(...args: string[]): Promise<string> {
  let text = "";
  const terminal = { ...openTerminal(), colour: false, out: (part: string) => void (text += part) };
  const code = await main(args, terminal);
  if (code !== 0) throw new Error(`epochd ${args.join(" ")} exited with code ${code}`);
  return text;
}

export async function epochdPage(): Promise<string> {
  const sections = [];
  for (const path of ["", ...await commandsBelow("")]) {
    const text = await printed(...wordsOf(path), "--help");
    sections.push(`.SH ${path === "" ? "USAGE" : `EPOCHD ${path.toUpperCase()}`}`, verbatim(text));
  }
  return page("epochd", "keeps Envoy serving while everything about it changes", [
    ...sections,
    ".SH SEE ALSO",
    ".BR epochd\\-probe (1),",
    "configuration.md, operations.md and the other documents installed with README.md",
  ]);
}

export function probePage(): string {
  return page("epochd-probe", "checks whether epochd is ready", [
    ".SH USAGE",
    verbatim(probeHelp),
    ".SH SEE ALSO",
    ".BR epochd (1)",
  ]);
}

/**
 * Commands that get no section in the man page. `epochd envoy --help` prints Envoy's help and needs an Envoy binary.
 */
const WITHOUT_PAGE: readonly string[] = ["help", "envoy"];

async function commandsBelow(path: string): Promise<readonly string[]> {
  const [, list = ""] = /^Commands:\n((?: .*\n)+)/m.exec(await printed(...wordsOf(path), "--help")) ?? [];
  const names = Array.from(list.matchAll(/^ {2}([a-z][a-z-]*)/gm), ([, name]) => name!)
    .filter((name) => !WITHOUT_PAGE.includes(name));
  const paths = [];
  for (const name of names) {
    const inner = `${path} ${name}`.trim();
    paths.push(inner, ...await commandsBelow(inner));
  }
  return paths;
}

function wordsOf(path: string): string[] {
  return path === "" ? [] : path.split(" ");
}

function page(name: string, purpose: string, lines: readonly string[]): string {
  const title = `.TH ${name.toUpperCase()} 1 "" "epochd ${version}" "User Commands"`;
  return [title, ".SH NAME", `${escaped(name)} \\- ${escaped(purpose)}`, ...lines, ""].join("\n");
}

/** Formats text as a roff block that keeps its line breaks and spacing. */
function verbatim(text: string): string {
  return [".nf", ...text.trimEnd().split("\n").map((line) => `\\&${escaped(line)}`), ".fi"].join("\n");
}

function escaped(text: string): string {
  return text.replaceAll("\\", "\\e").replaceAll("-", "\\-").replaceAll("'", "\\(aq");
}
