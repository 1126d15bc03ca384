/**
 * Merges flags, environment variables and epochd.yaml into a validated `RunConfig`, or lists every problem with them.
 * It is used both at startup and for later changes, and has no side effects.
 *
 * @module
 */

import { resolveFromStartDirectory } from "../base/start_directory.ts";
import { checkEnvoyArgs } from "./rules/envoy_args.ts";
import { checkSocketPath } from "./api_socket.ts";
import { checkApiRules } from "./rules/api_rules.ts";
import {
  collectSettingsFromFlagsAndEnv,
  CONFIG_VARIABLE,
  findMisspelledEnvVars,
  type FlagValues,
  type GivenFlag,
  runFlags,
  type Section,
  type Variables,
} from "./fields/flags.ts";
import { checkBootstrapAndBinaryPaths, checkPublicKeys, findExecutable } from "./rules/paths.ts";
import {
  formatProblemValue,
  type IssueContext,
  type Problem,
  type SourceNamer,
  toProblems,
  truncateProblems,
} from "./rules/problem.ts";
import { checkCrossSettingRules } from "./rules/rules.ts";
import type { ListenConfig, RunConfig } from "./run_config.ts";
import { type ConfigFields, configSchema, sectionFields, type SectionName, sectionNames } from "./fields/schema.ts";
import { resolveStateDir, type ServiceConfig, toServiceConfig } from "../settings/service_config.ts";
import {
  defaultServiceName,
  serviceFieldDescriptions,
  type ServiceFields,
  serviceFields,
} from "../settings/service_schema.ts";

export type Sections = Readonly<Record<string, unknown>>;

/** The inputs that are fixed when the supervisor starts. Its flags override epochd.yaml on every reload. */
export interface ConfigOrigin {
  readonly configPath?: string;
  readonly flags: readonly GivenFlag[];
  /** Defaults that replace the schema's, as set by `epochd envoy`. */
  readonly defaults?: readonly GivenFlag[];
  /** The default state directory, if it differs from the schema's. */
  readonly stateDir?: string;
  /** The value of PATH, used to find the Envoy binary. */
  readonly searchPath: string;
  /** The service to which per-service flags apply. Undefined if epochd.yaml defined several services at startup. */
  readonly flagService?: string;
  /** Skips the check that the bootstrap and the binary exist. */
  readonly allowsMissingFiles?: boolean;
}

export type CheckedConfig =
  | {
    readonly kind: "checked";
    readonly config: RunConfig;
    readonly fields: ConfigFields;
    /** Maps the dotted path of each setting that a flag or environment variable overrides to that flag or variable. */
    readonly pinned: ReadonlyMap<string, string>;
  }
  | { readonly kind: "refused"; readonly problems: readonly Problem[] };

export interface ValidConfig {
  readonly kind: "loaded";
  readonly config: RunConfig;
  readonly fields: ConfigFields;
  readonly origin: ConfigOrigin;
  /** The content of epochd.yaml without flags applied. Empty if there is no file. */
  readonly sections: Sections;
  /** SHA-256 of epochd.yaml. */
  readonly fileDigest?: string;
  /** Whether epochd.yaml is reloaded automatically when it changes. */
  readonly watchesFile: boolean;
}

export type LoadedConfig =
  | ValidConfig
  | {
    readonly kind: "refused";
    readonly problems: readonly Problem[];
    /** Set if the only problems are unusable bootstraps or binaries, for which a supervisor may have copies. */
    readonly withoutFiles?: ValidConfig;
  };

/** The flag spellings and defaults of another command line than `epochd run`, such as that of `epochd envoy`. */
export interface FlagDialect {
  readonly names: Readonly<Record<string, string>>;
  readonly defaults: FlagValues;
}

/** The state directory and API socket to use if no setting names them. */
export interface DefaultPaths {
  readonly stateDir: string;
  readonly apiSocket: string;
}

/**
 * Loads and validates the configuration at startup. Flags override environment variables, which override epochd.yaml.
 * Returns invalid input as problems instead of throwing.
 *
 * @param choosePaths Returns the default paths for the first service's base id. Without it, the schema's apply.
 */
export async function loadRunConfig(
  values: FlagValues,
  variables: Variables,
  dialect?: FlagDialect,
  choosePaths?: (baseId: number, hasConfigFile: boolean) => DefaultPaths,
): Promise<LoadedConfig> {
  const mistyped = findMisspelledEnvVars(variables);
  if (mistyped.length > 0) {
    const problems = mistyped.map(({ name, suggestion }) => ({
      where: name,
      expected: `no such setting, did you mean ${suggestion}?`,
    }));
    return { kind: "refused", problems };
  }
  const givenPath = typeof values.config === "string" ? values.config : variables[CONFIG_VARIABLE] ?? "";
  const configPath = givenPath === "" ? undefined : resolveFromStartDirectory(givenPath);
  // Import lazily, because loading the YAML library adds at least 20 ms to startup.
  const file = configPath === undefined ? undefined : await (await import("./file/file.ts")).readConfigFile(configPath);
  if (file?.kind === "refused") return file;
  const sections = file?.sections ?? {};
  const names = Object.keys(asMapping(sections.services) ?? {});
  const flags = collectSettingsFromFlagsAndEnv(values, variables, dialect?.names);
  const baseId = flags.find(({ field }) => field.key === "base_id")?.value ??
    asMapping(asMapping(sections.services)?.[names[0] ?? ""])?.base_id;
  // An invalid base id is reported below.
  const paths = choosePaths?.(Number.isSafeInteger(baseId) ? Number(baseId) : 0, file !== undefined);
  const origin: ConfigOrigin = {
    flags,
    defaults: collectSettingsFromFlagsAndEnv(
      { ...(paths && { "api-socket": paths.apiSocket }), ...dialect?.defaults },
      {},
    ),
    stateDir: paths?.stateDir,
    searchPath: variables.PATH ?? "",
    flagService: names.length > 1 ? undefined : names[0] ?? defaultServiceName,
    configPath,
  };
  const strict = validateConfigSections(sections, origin);
  const checked = strict.kind === "checked"
    ? strict
    : validateConfigSections(sections, { ...origin, allowsMissingFiles: true });
  if (checked.kind === "refused") return strict.kind === "refused" ? strict : checked;
  const { config, fields } = checked;
  const watchesFile = file !== undefined && values["watch-epochd-yaml"] !== false;
  const loaded = { kind: "loaded", config, fields, origin, sections, fileDigest: file?.digest, watchesFile } as const;
  return strict.kind === "refused" ? { ...strict, withoutFiles: loaded } : loaded;
}

/**
 * Applies the supervisor's flags to the sections of a configuration and validates the result.
 *
 * @param where The name of the configuration's source in error messages. Defaults to the path of epochd.yaml.
 */
export function validateConfigSections(
  sections: Sections,
  origin: ConfigOrigin,
  where = origin.configPath,
): CheckedConfig {
  const protoPath = findProtoKey(sections);
  if (protoPath !== undefined) {
    const name = protoPath.join(".");
    const problem = {
      where: where === undefined ? name : `${where}: ${name}`,
      expected: "__proto__ is not allowed as a key",
    };
    return { kind: "refused", problems: [problem] };
  }
  const merged = overlayFlagsOnConfig(sections, origin);
  const context = createValidationErrorContext(merged, where);
  // Zod's code generation costs more at startup than it saves (zod 4.6.7).
  const parsed = configSchema.safeParse(merged.raw, { jitless: true });
  const problems = [...merged.problems, ...(parsed.success ? [] : toProblems(parsed.error.issues, context))];
  if (problems.length > 0 || !parsed.success) return { kind: "refused", problems };
  return checkAndBuildConfig(applyDefaultStateDir(parsed.data, origin), context.nameOf, origin, merged.given);
}

function applyDefaultStateDir(fields: ConfigFields, { stateDir }: ConfigOrigin): ConfigFields {
  if (stateDir === undefined) return fields;
  const services = Object.entries(fields.services).map(([name, service]) =>
    [name, { ...service, state_dir: resolveStateDir(name, service, stateDir) }] as const
  );
  return { ...fields, services: Object.fromEntries(services) };
}

/** Returns the path of the first `__proto__` key, if any. Zod would drop such a key silently. */
function findProtoKey(value: unknown, path: readonly string[] = []): readonly string[] | undefined {
  if (typeof value !== "object" || value === null || path.length > MAX_KEY_DEPTH) return undefined;
  if (Object.hasOwn(value, "__proto__")) return [...path, "__proto__"];
  for (const [key, inner] of Object.entries(value)) {
    const found = findProtoKey(inner, [...path, key]);
    if (found !== undefined) return found;
  }
  return undefined;
}

/** The deepest key nesting in epochd.yaml: `services.NAME.SETTING`. The schema rejects any deeper mapping. */
const MAX_KEY_DEPTH = 3;

function checkAndBuildConfig(
  fields: ConfigFields,
  nameOf: SourceNamer,
  { searchPath, configPath, allowsMissingFiles }: ConfigOrigin,
  pinned: ReadonlyMap<string, string>,
): CheckedConfig {
  const api = resolveApiPaths(fields.api);
  const problems: Problem[] = [
    ...checkCrossSettingRules(fields, nameOf),
    ...checkApiRules(fields, nameOf, Deno.version.deno),
  ];
  const wrongSocket = checkSocketPath(api.socket);
  if (wrongSocket !== undefined) {
    problems.push({ where: nameOf(["api", "socket"]), value: formatProblemValue(api.socket), expected: wrongSocket });
  }
  problems.push(...checkPublicKeys(fields.upgrade.public_keys, nameOf(["upgrade", "public_keys"])));
  const services: Record<string, ServiceConfig> = {};
  for (const [name, service] of Object.entries(fields.services)) {
    const nameOfField = (key: string) => nameOf(["services", name, key]);
    const wrong = checkEnvoyArgs(service.envoy_args);
    if (wrong !== undefined) {
      problems.push({
        where: nameOfField("envoy_args"),
        value: formatProblemValue(wrong.value),
        expected: `expected ${wrong.expected}`,
      });
    }
    problems.push(...checkPublicKeys(service.binary_public_keys, nameOfField("binary_public_keys")));
    const found = findExecutable(service.envoy_path, searchPath);
    const envoyPath = found === undefined ? undefined : resolveFromStartDirectory(found);
    services[name] = toServiceConfig(name, resolveServicePaths(service, envoyPath));
    if (allowsMissingFiles) continue;
    problems.push(
      ...checkBootstrapAndBinaryPaths(
        resolveFromStartDirectory(service.envoy_config),
        envoyPath,
        service.envoy_path,
        nameOfField,
      ),
    );
  }
  if (problems.length > 0) return { kind: "refused", problems: truncateProblems(problems, nameOf) };
  const listen = buildListenConfig(api);
  return {
    kind: "checked",
    config: {
      services,
      apiSocket: api.socket,
      apiOptional: api.optional,
      apiClientRoles: api.client_roles,
      persist: api.persist,
      upgradePublicKeys: fields.upgrade.public_keys,
      log: fields.log,
      apiListen: listen,
      metricsListen: fields.metrics.listen,
      configPath,
    },
    fields,
    pinned,
  };
}

/** Makes a service's paths absolute, because the working directory may be removed or replaced while epochd runs. */
function resolveServicePaths(service: ServiceFields, envoyPath: string | undefined): ServiceFields {
  const {
    envoy_path,
    envoy_config,
    state_dir,
    ready_marker,
    binary_dir,
    gate_approved,
    gate_bootstrap,
  } = service;
  return {
    ...service,
    envoy_path: envoyPath ?? envoy_path,
    envoy_config: resolveFromStartDirectory(envoy_config),
    state_dir: state_dir && resolveFromStartDirectory(state_dir),
    ready_marker: ready_marker && resolveFromStartDirectory(ready_marker),
    gate_approved: gate_approved && resolveFromStartDirectory(gate_approved),
    gate_bootstrap: gate_bootstrap && resolveFromStartDirectory(gate_bootstrap),
    binary_dir: binary_dir && resolveFromStartDirectory(binary_dir),
  };
}

function resolveApiPaths(api: ConfigFields["api"]): ConfigFields["api"] {
  const { socket, tls_cert, tls_key, client_ca, keys_file } = api;
  return {
    ...api,
    socket: resolveFromStartDirectory(socket),
    tls_cert: tls_cert && resolveFromStartDirectory(tls_cert),
    tls_key: tls_key && resolveFromStartDirectory(tls_key),
    client_ca: client_ca && resolveFromStartDirectory(client_ca),
    keys_file: keys_file && resolveFromStartDirectory(keys_file),
  };
}

function buildListenConfig(api: ConfigFields["api"]): ListenConfig | undefined {
  if (api.listen === undefined) return undefined;
  const { tls_cert: certPath, tls_key: keyPath, client_ca: clientCaPath, keys_file: keysPath } = api;
  return {
    address: api.listen,
    tls: certPath === undefined || keyPath === undefined ? undefined : { certPath, keyPath, clientCaPath },
    keysPath,
  };
}

interface MergedInput {
  /** The input for the schema: the file's values, overridden by flags. */
  readonly raw: Sections;
  /** Maps the dotted path of each setting that a flag or environment variable overrides to that flag or variable. */
  readonly given: ReadonlyMap<string, string>;
  readonly problems: readonly Problem[];
}

function overlayFlagsOnConfig(
  sections: Sections,
  { flags, defaults = [], flagService, configPath }: ConfigOrigin,
): MergedInput {
  const given = new Map<string, string>();
  const problems: Problem[] = [];
  const described = asMapping(sections.services);
  const names = Object.keys(described ?? {});
  const overService: Record<string, unknown> = {};
  const overSection: Record<SectionName, Record<string, unknown>> = { api: {}, metrics: {}, upgrade: {}, log: {} };
  for (const { section, field, value, source } of flags) {
    if (section !== "service") {
      overSection[section][field.key] = value;
      given.set(`${section}.${field.key}`, source);
    } else if (flagService === undefined) {
      const expected = `${configPath} describes ${names.length} services, expected services.NAME.${field.key} there`;
      problems.push({ where: source, value: formatProblemValue(value), expected });
    } else {
      overService[field.key] = value;
      given.set(`services.${flagService}.${field.key}`, source);
    }
  }
  const under = (section: Section) =>
    Object.fromEntries(defaults.filter((one) => one.section === section).map(({ field, value }) => [field.key, value]));
  // Pass a malformed section through unchanged, so that the schema reports it.
  const services = described === undefined || flagService === undefined ? sections.services : {
    ...described,
    ...applyDefaultsAndFlagsToService(
      described,
      flagService,
      [under("service"), overService],
      configPath === undefined,
    ),
  };
  return {
    raw: {
      ...sections,
      ...(services === undefined ? {} : { services }),
      ...Object.assign(
        {},
        ...sectionNames.map((name) =>
          applyDefaultsAndFlagsToSection(sections[name], [under(name), overSection[name]], false, name)
        ),
      ),
    },
    given,
    problems,
  };
}

/**
 * Applies defaults and flags to the service `name`. With `isAlwaysCreated` (there is no epochd.yaml), the flags alone
 * define the service. If the file defines only other services, this one was removed and is not recreated.
 */
function applyDefaultsAndFlagsToService(
  services: Sections,
  name: string,
  values: DefaultsAndFlags,
  isAlwaysCreated: boolean,
): Sections {
  const isConfigured = Object.hasOwn(services, name);
  if (!isConfigured && !isAlwaysCreated && Object.keys(services).length > 0) return {};
  return applyDefaultsAndFlagsToSection(isConfigured ? services[name] : undefined, values, isAlwaysCreated, name);
}

/** The defaults that the file's values override, and the flags that override the file's values. */
type DefaultsAndFlags = readonly [under: Sections, over: Sections];

function applyDefaultsAndFlagsToSection(
  section: unknown,
  [under, above]: DefaultsAndFlags,
  isAlwaysCreated: boolean,
  name: string,
): Sections {
  const fields = asMapping(section);
  if (fields === undefined || (!isAlwaysCreated && Object.keys({ ...under, ...above }).length === 0)) return {};
  return { [name]: { ...under, ...fields, ...above } };
}

/** Returns `value` if it is a mapping, an empty mapping if it is null or undefined, and otherwise undefined. */
function asMapping(value: unknown): Readonly<Record<string, unknown>> | undefined {
  if (value === undefined || value === null) return {};
  return typeof value === "object" && !Array.isArray(value) ? value as Readonly<Record<string, unknown>> : undefined;
}

function createValidationErrorContext(merged: MergedInput, configPath: string | undefined): IssueContext {
  const flagOf = new Map(runFlags.map(({ section, field }) => [`${section}.${field.key}`, `--${field.flag}`]));
  return {
    raw: merged.raw,
    nameOf: (path) => {
      const [section, second, third] = path.map(String);
      const place = section === "services" ? path.slice(0, 3) : path.slice(0, 2);
      const given = merged.given.get(place.join("."));
      if (given !== undefined) return given;
      const flag = flagOf.get(section === "services" ? `service.${third}` : `${section}.${second}`);
      if (configPath === undefined) return flag ?? path.join(".");
      if (path.length === 0) return configPath;
      return `${configPath}: ${path.join(".")}`;
    },
    keysAt: (path) => {
      if (path.length === 0) return Object.keys(configSchema.shape);
      if (path[0] === "services") return Object.keys(serviceFields);
      return sectionFields[path[0] as SectionName].map(({ key }) => key);
    },
    purposeOf: (path) =>
      path[0] === "services" && path.length === 3
        ? serviceFieldDescriptions.find(({ key }) => key === path[2])?.description
        : undefined,
  };
}
