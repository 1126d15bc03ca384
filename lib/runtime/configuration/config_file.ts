/**
 * Reads epochd.yaml and writes accepted changes back to it. Import this module lazily, because the YAML library adds 20
 * ms to startup.
 *
 * @module
 */

import { buildRefusedChangeOutcome } from "../../config/rules/change.ts";
import { computeEdits } from "../../config/file/edits.ts";
import { parseConfigYaml, readConfigFile } from "../../config/file/file.ts";
import { diffConfigs, isUnchanged } from "../../config/rules/lifecycle.ts";
import { type ConfigOrigin, type Sections, validateConfigSections } from "../../config/load.ts";
import { replaceConfigFile } from "../../config/file/persist.ts";
import { serializeConfig, type SerializedConfig } from "../../config/fields/serialize.ts";
import { formatProblem, replaceConfigFlagWithFileName } from "../../config/rules/problem.ts";
import { editYaml } from "../../config/file/yaml_edit.ts";
import type { RunningConfig } from "./change_check.ts";

/** The most recently accepted content of the configuration file. */
export interface KnownFile {
  /** The SHA-256 of the file. */
  readonly digest: string;
  readonly written: SerializedConfig;
}

type Refused = ReturnType<typeof buildRefusedChangeOutcome>;

/** Reads and parses the configuration file. Returns a `config_invalid` refusal if that fails. */
export async function readSections(
  path: string,
): Promise<
  | { readonly kind: "read"; readonly sections: Sections; readonly digest: string }
  | (Refused & { readonly fileDigest: string })
> {
  const file = await readConfigFile(path);
  if (file.kind === "read") return file;
  const { problems } = file;
  const texts = problems.map(replaceConfigFlagWithFileName).map(formatProblem);
  const refused = buildRefusedChangeOutcome("config_invalid", `nothing was changed: ${texts.join("; ")}`, { problems });
  return { ...refused, fileDigest: file.digest ?? "" };
}

/**
 * Edits the configuration file to match the requested configuration. If the result is a refusal, the file is unchanged.
 */
export async function writeBack(
  path: string,
  known: KnownFile,
  requested: RunningConfig,
  origin: ConfigOrigin,
): Promise<
  | { readonly kind: "written"; readonly file: KnownFile; readonly document: Sections }
  | { readonly kind: "same" }
  | Refused
> {
  const diff = diffConfigs(known.written, requested.written);
  if (isUnchanged(diff)) return { kind: "same" };
  const now = await readConfigFile(path);
  if (now.digest !== undefined && now.digest !== known.digest) {
    return buildRefusedChangeOutcome(
      "config_file_changed",
      `${path} has been edited since epochd loaded it: reload it first, or use --no-persist (API: persist=false)`,
    );
  }
  if (now.kind === "refused") {
    return buildRefusedChangeOutcome("config_read_only", `cannot read ${path}: ${now.problems[0]?.expected}`);
  }
  const edited = editYaml(now.text, computeEdits(diff, requested.document));
  if ("why" in edited) return buildCannotEditFileRefusal(path, edited.why);
  // Parse the result again, because YAML anchors and merge keys can make an edit affect other fields.
  const parsed = parseConfigYaml(edited.text, path);
  const checked = parsed.kind === "parsed" ? validateConfigSections(parsed.sections, origin) : undefined;
  if (parsed.kind !== "parsed" || checked?.kind !== "checked") {
    return buildCannotEditFileRefusal(path, "the result would not be a valid configuration");
  }
  const written = serializeConfig(checked.fields);
  if (!isUnchanged(diffConfigs(written, requested.written))) {
    return buildCannotEditFileRefusal(path, "its YAML anchors or merge keys would change the result");
  }
  const done = await replaceConfigFile(path, edited.text, now.digest);
  if (done.kind === "refused") return buildRefusedChangeOutcome(done.name, done.detail);
  return {
    kind: "written",
    file: { digest: done.digest, written },
    document: parsed.sections,
  };
}

function buildCannotEditFileRefusal(path: string, reason: string): Refused {
  return buildRefusedChangeOutcome(
    "config_read_only",
    `cannot edit ${path} (${reason}): edit it by hand and reload, or use --no-persist (API: persist=false)`,
  );
}
