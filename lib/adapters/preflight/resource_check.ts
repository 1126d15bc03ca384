/**
 * Validates file-based xDS resources. A running Envoy keeps the old resource when its file becomes invalid, but a new
 * Envoy would start without it. `--mode validate` ignores such files (1.38 to 1.40), so they are inlined into a
 * temporary bootstrap, which is validated instead.
 *
 * @module
 */

import { dirname, extname, join } from "node:path";
import { fingerprintFileStats, sha256 } from "../../base/content.ts";
import { describeError } from "../../base/errors.ts";
import { asJsonObject, getProtoField, type JsonObject } from "../../base/proto_json.ts";
import { findFlagValue, groupArgsIntoFlags, hasFlag } from "../../config/rules/envoy_args.ts";
import type { Plan } from "../../core/model/epoch.ts";
import { type Refusal, refusal } from "../../core/model/refusal.ts";
import { DISCOVERY_RESPONSE_URL, type InlinedBootstrap, inlineFileResources } from "./file_resources.ts";
import {
  canHaveFileSource,
  parseConfigFile,
  readResourceFile,
  type ResourceFile,
} from "../bootstrap/resource_files.ts";
import { extractEnvoyError } from "../reasons/envoy_error.ts";
import { createSecretMasker } from "../reasons/mask.ts";
import type { EpochFlags } from "../bootstrap/argv.ts";
import { listNamedFiles } from "../bootstrap/referenced_files.ts";
import type { CheckedFiles, EnvoyChecks } from "./checks.ts";

/** The result of checking the file-based xDS resources of a bootstrap. */
export type ResourceCheckResult =
  /** All files are valid, or there are none. */
  | { readonly kind: "passed" }
  /** Nothing invalid was found, but not everything could be checked. */
  | { readonly kind: "unknown"; readonly why: string }
  /** `path` is the invalid file, if a file is at fault. */
  | { readonly kind: "refused"; readonly refusal: Refusal; readonly path?: string };

/**
 * Checks that a new Envoy would accept the xDS files of a bootstrap and of `--config-yaml`.
 *
 * @param plan A plan whose bootstrap has passed validation, so that unknown fields in it are already ruled out.
 * @param bytes The content of the plan's bootstrap.
 */
export async function checkResourceFiles(
  checks: EnvoyChecks,
  plan: Plan,
  flags: EpochFlags,
  bytes: Uint8Array,
  signal: AbortSignal,
): Promise<ResourceCheckResult> {
  const bootstrapText = new TextDecoder().decode(bytes);
  const configYamlText = findFlagValue(flags.userArgs, "--config-yaml") || "{}";
  if (!canHaveFileSource(`${bootstrapText}\n${configYamlText}`)) return PASSED;
  const bootstrap = parseConfigFile(bootstrapText, plan.bootstrapPath);
  const configYaml = parseConfigFile(configYamlText, ".yaml");
  if (bootstrap === undefined) return unknown("epochd cannot parse the bootstrap");
  if (configYaml === undefined) return unknown("epochd cannot parse --config-yaml");
  return await new ResourceCheck(checks, plan, flags, signal).run(bootstrap, configYaml);
}

const PASSED = { kind: "passed" } as const;
const ALLOW_UNKNOWN_FIELDS = "--allow-unknown-static-fields";

/** The result of one run of `envoy --mode validate`. */
type Validation = ResourceCheckResult | { readonly kind: "rejected"; readonly reason: string };

class ResourceCheck {
  /** Each file is read once, so that all validations see the same content. */
  readonly #files = new Map<string, ResourceFile>();

  constructor(
    private readonly checks: EnvoyChecks,
    private readonly plan: Plan,
    private readonly flags: EpochFlags,
    private readonly signal: AbortSignal,
  ) {}

  async run(bootstrap: JsonObject, configYaml: JsonObject): Promise<ResourceCheckResult> {
    const inline = (maxFiles?: number) => inlineFileResources(bootstrap, configYaml, (at) => this.#read(at), maxFiles);
    const all = inline();
    if (all.mismatch !== undefined) return refuse("validate", all.mismatch.path, all.mismatch.problem);
    const results: ResourceCheckResult[] = [];
    for (const tree of [bootstrap, configYaml]) {
      const dynamic = asJsonObject(getProtoField(tree, "dynamic_resources"));
      const locators = ["lds_resources_locator", "cds_resources_locator"].map((name) => getProtoField(dynamic, name));
      if (locators.some((url) => String(url).startsWith("file:"))) {
        results.push(unknown("a resources_locator is a file"));
      }
    }
    for (const [path, file] of this.#files) results.push(await this.#checkFileThatWasNotInlined(path, file));
    if (all.files.length > 0) results.push(await this.#checkInlinedFiles(all, inline));
    const whys = results.flatMap((result) => result.kind === "unknown" ? [result.why] : []);
    return results.find(({ kind }) => kind === "refused") ?? (whys.length === 0 ? PASSED : unknown(whys.join("; ")));
  }

  #read(path: string): ResourceFile {
    if (!this.#files.has(path)) this.#files.set(path, readResourceFile(path));
    return this.#files.get(path)!;
  }

  async #checkFileThatWasNotInlined(path: string, file: ResourceFile): Promise<ResourceCheckResult> {
    // Validation reports a missing file.
    if (file.kind === "parsed" || file.kind === "missing") return PASSED;
    if (file.kind === "unreadable") {
      return file.isDenied ? refuse("read", path, file.problem) : unknown(`read ${path}: ${file.problem}`);
    }
    const syntax = await this.#validateSyntax(path, file.text);
    if (syntax.kind === "rejected") return refuse("read", path, syntax.reason);
    return syntax.kind === "passed" ? unknown(`epochd cannot parse ${path}`) : syntax;
  }

  /** Lets Envoy parse a file that epochd cannot. Binary protobuf is not checked. */
  async #validateSyntax(path: string, text: string): Promise<Validation> {
    if (/\.pb$/i.test(path)) return PASSED;
    const flags = { ...this.flags, userArgs: [ALLOW_UNKNOWN_FIELDS] };
    // As a bootstrap, YAML or JSON has only unknown fields, so it is valid if its syntax is.
    if (!/\.pb_text$/i.test(path)) return await this.#validate(path, text, flags, "");
    const carrier = `static_resources { clusters { name: "epochd" metadata { typed_filter_metadata { key: "epochd"
      value { [${DISCOVERY_RESPONSE_URL}] {\n${text}\n} } } } } }`;
    return await this.#validateText(carrier, ".pb_text", flags, "", () => "Envoy cannot parse it as a text protobuf");
  }

  async #checkInlinedFiles(
    all: InlinedBootstrap,
    inline: (maxFiles: number) => InlinedBootstrap,
  ): Promise<ResourceCheckResult> {
    let result = await this.#validateInlined(all);
    if (result.kind !== "rejected") return result;
    // Find the fewest files with which validation fails. The last of them is the invalid one.
    let [passing, failing] = [-1, all.files.length];
    while (failing - passing > 1) {
      const count = Math.floor((passing + failing) / 2);
      const attempt = await this.#validateInlined(inline(count));
      if (attempt.kind === "passed") passing = count;
      else if (attempt.kind === "rejected") [failing, result] = [count, attempt];
      else return attempt;
    }
    const path = all.files[failing - 1];
    if (path === undefined) return unknown(`Envoy rejects epochd's copy of the bootstrap: ${result.reason}`);
    if (!all.hasAllClusters && /unknown [\w ]*cluster/i.test(result.reason)) {
      return unknown(`${path} needs a cluster that may come from CDS: ${result.reason}`);
    }
    return refuse("validate", path, result.reason);
  }

  async #validateInlined({ bootstrap, configYaml, files, toFilePath }: InlinedBootstrap): Promise<Validation> {
    const texts = [JSON.stringify(bootstrap), JSON.stringify(configYaml)] as const;
    const replaced = ["--config-yaml", ALLOW_UNKNOWN_FIELDS, "--allow-unknown-fields"];
    const userArgs = [
      ...groupArgsIntoFlags(this.flags.userArgs).flatMap(({ flag, items }) => replaced.includes(flag) ? [] : items),
      ...(Object.keys(configYaml).length === 0 ? [] : ["--config-yaml", texts[1]]),
      // The inlined resources must follow the policy for dynamic ones.
      ...(hasFlag(this.flags.userArgs, "--reject-unknown-dynamic-fields") ? [] : [ALLOW_UNKNOWN_FIELDS]),
    ];
    // The reason is used only if the last file is the invalid one, so locate the error in that file.
    const last = files.at(-1) ?? "";
    const file = this.#files.get(last);
    const documents = file?.kind === "parsed"
      ? [{ text: file.text, tree: bootstrap, toTextPath: toFilePath.bind(undefined, last) }]
      : [];
    // The cached reason has line numbers, so it depends on the file's text too.
    const fingerprint = await fingerprintFileStats([...listNamedFiles([bootstrap]).map(({ path }) => path), ...files]);
    const explain = (stderr: string) => extractEnvoyError(stderr, createSecretMasker(texts), documents);
    return await this.#validateText(texts[0], ".json", { ...this.flags, userArgs }, fingerprint, explain);
  }

  async #validateText(
    text: string,
    extension: string,
    flags: EpochFlags,
    fingerprint: string,
    explain: (stderr: string) => string,
  ): Promise<Validation> {
    const path = join(dirname(this.plan.bootstrapPath), `resources-${crypto.randomUUID()}.tmp${extension}`);
    try {
      try {
        await Deno.writeTextFile(path, text, { mode: 0o600 });
      } catch (error) {
        return { kind: "refused", refusal: refusal("snapshot_failed", `write ${path}: ${describeError(error)}`) };
      }
      return await this.#validate(path, text, flags, fingerprint, explain);
    } finally {
      await Deno.remove(path).catch(() => {});
    }
  }

  async #validate(
    bootstrapPath: string,
    text: string,
    flags: EpochFlags,
    fingerprint: string,
    explain?: (stderr: string) => string,
  ): Promise<Validation> {
    // The extension selects the parser, so it is part of the cache key.
    const plan: CheckedFiles = { ...this.plan, bootstrapPath, bootstrap: sha256(text) + extname(bootstrapPath) };
    const { refusal: found } = await this.checks.validate(plan, flags, fingerprint, this.signal, explain);
    if (found === undefined) return PASSED;
    return found.name === "bootstrap_invalid" ? { kind: "rejected", reason: found.detail } : unknown(found.detail);
  }
}

function unknown(why: string): ResourceCheckResult {
  return { kind: "unknown", why };
}

function refuse(action: "read" | "validate", path: string, problem: string): ResourceCheckResult {
  return { kind: "refused", refusal: refusal("resource_invalid", `${action} ${path}: ${problem}`), path };
}
