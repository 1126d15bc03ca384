/**
 * Reads and parses epochd.yaml without validating the settings. Import it lazily, because the YAML library is slow to
 * load.
 *
 * @module
 */

import { type Document, isScalar, parseDocument, visit } from "yaml";
import { sha256 } from "../../base/content.ts";
import { readWhenWritten, STILL_OPEN } from "../../base/open_writes.ts";
import type { Problem } from "../rules/problem.ts";
import { describeError } from "../../base/errors.ts";

/**
 * Size limit of epochd.yaml, the same as in the API. Parsing a larger file would block the event loop and delay the
 * ready marker's refresh.
 */
const MAX_CONFIG_BYTES = 262_144;

export type FileContent =
  | {
    readonly kind: "read";
    readonly sections: Readonly<Record<string, unknown>>;
    readonly text: string;
    /** SHA-256 of the file's text. */
    readonly digest: string;
  }
  | { readonly kind: "refused"; readonly problems: readonly Problem[]; readonly digest?: string };

/** Reads and parses epochd.yaml. Returns I/O and syntax errors as problems instead of throwing. */
export async function readConfigFile(path: string): Promise<FileContent> {
  return await readWhenWritten(path, () => readAndParse(path)) ?? createConfigFileError("--config", path, STILL_OPEN);
}

async function readAndParse(path: string): Promise<FileContent> {
  const text = await readText(path);
  if (typeof text !== "string") return createConfigFileError("--config", path, text.problem);
  const digest = sha256(text);
  const parsed = parseConfigYaml(text, path);
  return parsed.kind === "parsed"
    ? { kind: "read", sections: parsed.sections, text, digest }
    : { kind: "refused", problems: parsed.problems, digest };
}

export type ParsedConfig =
  | { readonly kind: "parsed"; readonly sections: Readonly<Record<string, unknown>> }
  | { readonly kind: "refused"; readonly problems: readonly Problem[] };

/** Parses the text of epochd.yaml into its top-level sections. `path` is used only in error messages. */
export function parseConfigYaml(text: string, path: string): ParsedConfig {
  // The parser's own duplicate key check is quadratic (yaml 2): a file of 469 KB took 25 s.
  const document = parseDocument(text, { prettyErrors: true, uniqueKeys: false });
  const errors = [...document.errors, ...document.warnings];
  // Report only the first error, because later ones are usually caused by it.
  const [firstError] = errors;
  if (firstError !== undefined) {
    const more = errors.length === 1 ? "" : ` (the first of ${errors.length} errors)`;
    return { kind: "refused", problems: [{ where: path, expected: `${formatYamlError(firstError.message)}${more}` }] };
  }
  const duplicate = findDuplicateKey(document, text);
  if (duplicate !== undefined) return { kind: "refused", problems: [{ where: path, expected: duplicate }] };
  let value: unknown;
  try {
    value = document.toJS({ maxAliasCount: 100 });
  } catch (error) {
    return createConfigFileError("--config", path, firstLine(describeError(error)));
  }
  if (value === null || value === undefined) return { kind: "parsed", sections: {} };
  if (typeof value !== "object" || Array.isArray(value)) {
    return createConfigFileError("--config", path, "expected the sections services, api and log");
  }
  return { kind: "parsed", sections: value as Readonly<Record<string, unknown>> };
}

/** Returns an error message for the first duplicate key in any mapping, or undefined if there is none. */
function findDuplicateKey(document: Document, text: string): string | undefined {
  let found: string | undefined;
  visit(document, {
    Map(_, map) {
      const seen = new Set<unknown>();
      for (const { key } of map.items) {
        if (!isScalar(key)) continue;
        if (seen.has(key.value)) {
          const line = text.slice(0, key.range?.[0] ?? 0).split("\n").length;
          found = `duplicate key ${String(key.value)} at line ${line}`;
          return visit.BREAK;
        }
        seen.add(key.value);
      }
    },
  });
  return found;
}

async function readText(path: string): Promise<string | { readonly problem: string }> {
  try {
    const info = await Deno.stat(path);
    if (info.isDirectory) return { problem: "is a directory, expected a file" };
    if (!info.isFile) return { problem: "is not a regular file" };
    if (info.size > MAX_CONFIG_BYTES) return { problem: `is larger than ${MAX_CONFIG_BYTES} bytes` };
    return await Deno.readTextFile(path);
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return { problem: "does not exist" };
    if (error instanceof Deno.errors.PermissionDenied) return { problem: "cannot be read (permission denied)" };
    return { problem: describeError(error) };
  }
}

function createConfigFileError(
  where: string,
  value: string,
  expected: string,
): { readonly kind: "refused"; readonly problems: readonly Problem[] } {
  return { kind: "refused", problems: [{ where, value, expected }] };
}

/** Returns the first line of a YAML parser error, and rewords a stack overflow as excessive nesting. */
function formatYamlError(message: string): string {
  const text = firstLine(message);
  const at = /( at line \d+.*)?$/.exec(text)?.[0] ?? "";
  return /call stack|stack overflow/i.test(text) ? `is nested too deep${at}` : text;
}

function firstLine(text: string): string {
  return text.split("\n", 1)[0]!.replace(/:$/, "");
}
