/**
 * Generates the man pages from the `--help` output of each command.
 *
 * @module
 */
import { main } from "../../lib/app/main.ts";
import { createStdioTerminal } from "../../lib/cli/output/terminal.ts";
import { help as probeHelp } from "../../lib/native/probe/messages.ts";
import { version } from "../../lib/base/version.ts";

/** Runs an epochd command in this process and returns its standard output. */
export async function captureEpochdOutput(...args: string[]): Promise<string> {
  let text = "";
  const terminal = { ...createStdioTerminal(), colour: false, out: (part: string) => void (text += part) };
  const code = await main(args, terminal);
  if (code !== 0) throw new Error(`epochd ${args.join(" ")} exited with code ${code}`);
  return text;
}

export async function renderEpochdManPage(): Promise<string> {
  const sections = [];
  for (const path of ["", ...await listSubcommands("")]) {
    const text = await captureEpochdOutput(...splitCommandPath(path), "--help");
    sections.push(`.SH ${path === "" ? "USAGE" : `EPOCHD ${path.toUpperCase()}`}`, formatVerbatim(text));
  }
  return renderManPage("epochd", "keeps Envoy serving while everything about it changes", [
    ...sections,
    ".SH SEE ALSO",
    ".BR epochd\\-probe (1),",
    "configuration.md, operations.md and the other documents installed with README.md",
  ]);
}

export function renderProbeManPage(): string {
  return renderManPage("epochd-probe", "checks whether epochd is ready", [
    ".SH USAGE",
    formatVerbatim(probeHelp),
    ".SH SEE ALSO",
    ".BR epochd (1)",
  ]);
}

/**
 * Commands that get no section in the man page. `epochd envoy --help` prints Envoy's help and needs an Envoy binary.
 */
const WITHOUT_PAGE: readonly string[] = ["help", "envoy"];

async function listSubcommands(path: string): Promise<readonly string[]> {
  const [, list = ""] =
    /^Commands:\n((?: .*\n)+)/m.exec(await captureEpochdOutput(...splitCommandPath(path), "--help")) ?? [];
  const names = Array.from(list.matchAll(/^ {2}([a-z][a-z-]*)/gm), ([, name]) => name!)
    .filter((name) => !WITHOUT_PAGE.includes(name));
  const paths = [];
  for (const name of names) {
    const inner = `${path} ${name}`.trim();
    paths.push(inner, ...await listSubcommands(inner));
  }
  return paths;
}

function splitCommandPath(path: string): string[] {
  return path === "" ? [] : path.split(" ");
}

function renderManPage(name: string, purpose: string, lines: readonly string[]): string {
  const title = `.TH ${name.toUpperCase()} 1 "" "epochd ${version}" "User Commands"`;
  return [title, ".SH NAME", `${escapeRoff(name)} \\- ${escapeRoff(purpose)}`, ...lines, ""].join("\n");
}

/** Formats text as a roff block that keeps its line breaks and spacing. */
function formatVerbatim(text: string): string {
  return [".nf", ...text.trimEnd().split("\n").map((line) => `\\&${escapeRoff(line)}`), ".fi"].join("\n");
}

function escapeRoff(text: string): string {
  return text.replaceAll("\\", "\\e").replaceAll("-", "\\-").replaceAll("'", "\\(aq");
}
