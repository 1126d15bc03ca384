/**
 * `epochd key create|list|revoke`: edits the API keys file directly. A running supervisor reloads the file itself.
 *
 * @module
 */

import type { Command } from "commander";
import { createKey, formatKeysFileLine, isKeyId, type KeyEntry, parseKeysFile } from "../../api/auth/keys.ts";
import { readText, sha256 } from "../../base/content.ts";
import { roles } from "../../settings/client_role.ts";
import { findClosestMatch } from "../../base/closest_match.ts";
import { replaceConfigFile } from "../../config/file/persist.ts";
import { sanitiseLine } from "../../observe/format.ts";
import { exitCode } from "../exit_code.ts";
import { formatTable } from "../output/table.ts";
import type { Terminal } from "../output/terminal.ts";
import { describeError } from "../../base/errors.ts";

interface KeyFlags {
  readonly role?: string;
  readonly file?: string;
  readonly note?: string;
  readonly json?: true;
}

type SetExitCode = (code: number) => void;
type KeysFile = { readonly text: string; readonly entries: readonly KeyEntry[] };

/** Registers the subcommands of `epochd key`. */
export function addKeyCommands(parent: Command, terminal: Terminal, setExitCode: SetExitCode): void {
  parent.addHelpText("after", examples);
  parent.command("create").description("create a key and print it once; only its hash is stored")
    .argument("<ID>", "name of the key in the audit log: lower case letters, digits and -")
    .requiredOption("--role <ROLE>", roles.join(" | "))
    .option("--file <FILE>", "keys file (see --api-keys-file) to add the key to; if omitted, the entry is printed")
    .option("--note <TEXT>", "free-form note, such as the key's owner").option("--json", "print the result as JSON")
    .addHelpText(
      "after",
      examples,
    )
    .action(async (id: string, flags: KeyFlags) => setExitCode(await createKeyCommand(id, flags, terminal)));
  parent.command("list").description("list the keys in a keys file, without secrets")
    .requiredOption("--file <FILE>").option("--json", "print the result as JSON").addHelpText("after", examples)
    .action(async (flags: KeyFlags) => setExitCode(await listKeysCommand(flags, terminal)));
  parent.command("revoke").description("remove a key from a keys file; a running supervisor stops accepting it")
    .argument("<ID>").requiredOption("--file <FILE>").option("--json", "print the result as JSON").addHelpText(
      "after",
      examples,
    )
    .action(async (id: string, flags: KeyFlags) => setExitCode(await revokeKeyCommand(id, flags, terminal)));
}

async function createKeyCommand(id: string, flags: KeyFlags, terminal: Terminal): Promise<number> {
  const role = roles.find((known) => known === flags.role);
  if (role === undefined) {
    const meant = findClosestMatch(flags.role ?? "", roles);
    const hint = meant === undefined ? "" : `, did you mean ${meant}?`;
    return reportUsageError(`--role ${flags.role}: expected ${roles.join(", ")}${hint}`, terminal);
  }
  if (!isKeyId(id)) {
    return reportUsageError(`${id}: expected an id of at most 32 lower case letters, digits and -`, terminal);
  }
  const note = sanitiseLine(flags.note ?? "").trim();
  const { key, entry } = createKey(id, role, note);
  const line = formatKeysFileLine(entry);
  if (flags.file !== undefined) {
    const problem = await appendKeyEntry(flags.file, entry, line);
    if (problem !== undefined) return reportError(problem, terminal);
  }
  if (flags.json === true) {
    terminal.out(
      `${JSON.stringify({ id, role, key, ...(flags.file === undefined ? { entry: line } : { file: flags.file }) })}\n`,
    );
    return exitCode.ok;
  }
  // Print only the key on stdout, so that it can be piped into a secret store.
  terminal.out(`${key}\n`);
  terminal.err(
    flags.file === undefined
      ? `this key is not shown again; add this line to the file given by --api-keys-file:\n${line}\n`
      : `this key is not shown again; its hash is stored in ${flags.file}\n`,
  );
  return exitCode.ok;
}

async function appendKeyEntry(file: string, { id }: KeyEntry, line: string): Promise<string | undefined> {
  const read = await readKeys(file);
  if ("problem" in read) {
    if (!read.isMissing) return read.problem;
    try {
      await Deno.writeTextFile(file, `# ID ROLE sha256:HASH NOTE\n${line}\n`, { createNew: true, mode: 0o600 });
      return undefined;
    } catch (error) {
      return `write ${file}: ${describeError(error)}`;
    }
  }
  if (read.entries.some((entry) => entry.id === id)) {
    return `${file} already has a key ${id}: revoke it, or choose another id`;
  }
  const gap = read.text === "" || read.text.endsWith("\n") ? "" : "\n";
  return await rewriteKeysFile(file, read, `${read.text}${gap}${line}\n`);
}

async function listKeysCommand(flags: KeyFlags, terminal: Terminal): Promise<number> {
  const read = await readKeys(flags.file!);
  if ("problem" in read) return reportError(read.problem, terminal);
  const keys = read.entries.map(({ id, role, note }) => ({ id, role, note }));
  if (flags.json === true) terminal.out(`${JSON.stringify(keys)}\n`);
  else {for (
      const row of formatTable([["ID", "ROLE", "NOTE"], ...keys.map(({ id, role, note }) => [id, role, note])])
    ) terminal.out(`${row}\n`);}
  return exitCode.ok;
}

async function revokeKeyCommand(id: string, flags: KeyFlags, terminal: Terminal): Promise<number> {
  const file = flags.file!;
  const read = await readKeys(file);
  if ("problem" in read) return reportError(read.problem, terminal);
  const known = read.entries.map((entry) => entry.id);
  if (!known.includes(id)) {
    return reportError(`${file} has no key ${id}, expected one of: ${known.join(", ")}`, terminal);
  }
  const kept = read.text.split("\n").filter((line) => !new RegExp(`^\\s*${id}\\s`).test(line)).join("\n");
  const problem = await rewriteKeysFile(file, read, kept);
  if (problem !== undefined) return reportError(problem, terminal);
  terminal.out(flags.json === true ? `${JSON.stringify({ id, revoked: true })}\n` : `revoked: ${id}\n`);
  return exitCode.ok;
}

async function rewriteKeysFile(file: string, { text }: KeysFile, newText: string): Promise<string | undefined> {
  const done = await replaceConfigFile(file, newText, sha256(text));
  if (done.kind === "written") return undefined;
  return done.name === "config_file_changed"
    ? `${file} was modified concurrently: try again`
    : done.detail.split(";")[0];
}

async function readKeys(file: string): Promise<KeysFile | { readonly problem: string; readonly isMissing: boolean }> {
  try {
    const text = await readText(file);
    const parsed = parseKeysFile(text);
    if (parsed.kind === "refused") return { problem: `read ${file}: ${parsed.problem}`, isMissing: false };
    return { text, entries: parsed.entries };
  } catch (error) {
    const isMissing = error instanceof Deno.errors.NotFound;
    const why = isMissing ? "does not exist" : describeError(error);
    return { problem: `read ${file}: ${why}`, isMissing };
  }
}

function reportUsageError(text: string, terminal: Terminal): number {
  terminal.err(`error: ${sanitiseLine(text)}\n`);
  return exitCode.usage;
}

function reportError(text: string, terminal: Terminal): number {
  terminal.err(`error: ${sanitiseLine(text)}\n`);
  return exitCode.refused;
}

const examples = `
Examples:
  epochd key create ci --role operate --file /etc/epochd/keys --note "deploys of the edge team"
  epochd key create prometheus --role read          print the key and its entry for a Secret
  epochd key list --file /etc/epochd/keys
  epochd key revoke ci --file /etc/epochd/keys

Roles: read can query, operate can also restart and reload, admin can also change the configuration.
A running supervisor reloads the keys file as soon as it changes.
Exit codes: 0 success, 1 refused, 2 usage error.`;
