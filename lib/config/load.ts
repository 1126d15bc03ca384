// Owns: the way from flags and epochd.yaml to a RunConfig, or to the list of everything that is wrong with them; the same at
// start and for every later change. Must not: start, write or remember anything.

import { absolutePath } from "../base/start_directory.ts";
import { checkEnvoyArgs } from "./rules/envoy_args.ts";
import { checkSocketPath } from "./api_socket_path.ts";
import { checkApiRules } from "./rules/api_rules.ts";
import {
  CONFIG_VARIABLE,
  type FlagValues,
  type GivenFlag,
  givenFlags,
  mistypedVariables,
  runFlags,
  type Section,
  type Variables,
} from "./fields/flags.ts";
import { checkPaths, findExecutable } from "./rules/paths.ts";
import { firstOf, type IssueContext, type Namer, type Problem, shown, toProblems } from "./rules/problem.ts";
import { checkPublicKeys } from "./rules/public_keys.ts";
import { checkRules } from "./rules/rules.ts";
import type { ListenConfig, RunConfig } from "./run_config.ts";
import { type ConfigFields, configSchema, sectionFields, type SectionName, sectionNames } from "./fields/schema.ts";
import { type ServiceConfig, toServiceConfig } from "./fields/service_config.ts";
import { onlyService, serviceFieldDescriptions, type ServiceFields, serviceFields } from "./fields/service_schema.ts";

export type Sections = Readonly<Record<string, unknown>>;

/** What this supervisor was started with and keeps: it stands over whatever epochd.yaml says. */
export interface ConfigOrigin {
  readonly configPath?: string;
  readonly flags: readonly GivenFlag[];
  /** Of this way to start epochd, where they are others than the schema's. */
  readonly defaults?: readonly GivenFlag[];
  /** PATH, where it finds Envoy. */
  readonly searchPath: string;
  /** The service that flags describe, from the start on; absent where the file had several. */
  readonly flagService?: string;
}

export type Checked =
  | {
    readonly kind: "checked";
    readonly config: RunConfig;
    readonly fields: ConfigFields;
    /** Fields (joined paths) whose value came from a flag or the environment, and its name there. */
    readonly pinned: ReadonlyMap<string, string>;
  }
  | { readonly kind: "refused"; readonly problems: readonly Problem[] };

export type Loaded =
  | {
    readonly kind: "loaded";
    readonly config: RunConfig;
    readonly fields: ConfigFields;
    readonly origin: ConfigOrigin;
    /** As the file says it, without flags; empty where there is no file. */
    readonly sections: Sections;
    /** Of the file's text. */
    readonly fileDigest?: string;
    /** A changed file is taken by itself. */
    readonly watchesFile: boolean;
  }
  | { readonly kind: "refused"; readonly problems: readonly Problem[] };

/** How another command line than that of `epochd run` says the same. */
export interface Dialect {
  readonly names: Readonly<Record<string, string>>;
  readonly defaults: FlagValues;
}

export async function loadRunConfig(values: FlagValues, variables: Variables, dialect?: Dialect): Promise<Loaded> {
  const mistyped = mistypedVariables(variables);
  if (mistyped.length > 0) {
    const problems = mistyped.map(({ name, meant }) => ({
      where: name,
      expected: `no such setting, did you mean ${meant}?`,
    }));
    return { kind: "refused", problems };
  }
  const givenPath = typeof values.config === "string" ? values.config : variables[CONFIG_VARIABLE] ?? "";
  const configPath = givenPath === "" ? undefined : absolutePath(givenPath);
  // Loaded only where a file is used: yaml costs the start 20 ms and more.
  const file = configPath === undefined ? undefined : await (await import("./file/file.ts")).readConfigFile(configPath);
  if (file?.kind === "refused") return file;
  const sections = file?.sections ?? {};
  const names = Object.keys(sectionOf(sections.services) ?? {});
  const origin: ConfigOrigin = {
    flags: givenFlags(values, variables, dialect?.names),
    defaults: givenFlags(dialect?.defaults ?? {}, {}),
    searchPath: variables.PATH ?? "",
    ...(names.length > 1 ? {} : { flagService: names[0] ?? onlyService }),
    ...(configPath === undefined ? {} : { configPath }),
  };
  const checked = checkSections(sections, origin);
  if (checked.kind === "refused") return checked;
  const { config, fields } = checked;
  return {
    kind: "loaded",
    config,
    fields,
    origin,
    sections,
    ...(file === undefined ? {} : { fileDigest: file.digest }),
    watchesFile: file !== undefined && values["watch-epochd-yaml"] !== false,
  };
}

/** `where` stands for the file's name in messages, where the sections come from elsewhere. */
export function checkSections(sections: Sections, origin: ConfigOrigin, where = origin.configPath): Checked {
  const taken = reservedKey(sections);
  if (taken !== undefined) {
    const name = taken.join(".");
    const problem = { where: where === undefined ? name : `${where}: ${name}`, expected: "__proto__ is no name" };
    return { kind: "refused", problems: [problem] };
  }
  const merged = mergeFlags(sections, origin);
  const context = issueContext(merged, where);
  // zod would generate code for each object first, which costs a start more than it saves (4.6.7).
  const parsed = configSchema.safeParse(merged.raw, { jitless: true });
  const problems = [...merged.problems, ...(parsed.success ? [] : toProblems(parsed.error.issues, context))];
  if (problems.length > 0 || !parsed.success) return { kind: "refused", problems };
  return finish(parsed.data, context.nameOf, origin, merged.given);
}

/** Where `__proto__` stands as a key: zod drops it without a word, and so would the configuration that runs. */
function reservedKey(value: unknown, path: readonly string[] = []): readonly string[] | undefined {
  if (typeof value !== "object" || value === null || path.length > DEEPEST_KEY) return undefined;
  if (Object.hasOwn(value, "__proto__")) return [...path, "__proto__"];
  for (const [key, inner] of Object.entries(value)) {
    const found = reservedKey(inner, [...path, key]);
    if (found !== undefined) return found;
  }
  return undefined;
}

/** Section, service, field: what is deeper is of a wrong kind already. */
const DEEPEST_KEY = 3;

function finish(
  fields: ConfigFields,
  nameOf: Namer,
  { searchPath, configPath }: ConfigOrigin,
  pinned: ReadonlyMap<string, string>,
): Checked {
  const api = absoluteApi(fields.api);
  const problems: Problem[] = [
    ...checkRules(fields, nameOf),
    ...checkApiRules(fields, nameOf, Deno.version.deno),
  ];
  const wrongSocket = checkSocketPath(api.socket);
  if (wrongSocket !== undefined) {
    problems.push({ where: nameOf(["api", "socket"]), value: shown(api.socket), expected: wrongSocket });
  }
  problems.push(...checkPublicKeys(fields.upgrade.public_keys, nameOf(["upgrade", "public_keys"])));
  const services: Record<string, ServiceConfig> = {};
  for (const [name, service] of Object.entries(fields.services)) {
    const nameOfField = (key: string) => nameOf(["services", name, key]);
    const wrong = checkEnvoyArgs(service.envoy_args);
    if (wrong !== undefined) {
      problems.push({
        where: nameOfField("envoy_args"),
        value: shown(wrong.value),
        expected: `expected ${wrong.expected}`,
      });
    }
    problems.push(...checkPublicKeys(service.binary_public_keys, nameOfField("binary_public_keys")));
    const found = findExecutable(service.envoy_path, searchPath);
    const envoyPath = found === undefined ? undefined : absolutePath(found);
    services[name] = toServiceConfig(name, absoluteService(service, envoyPath));
    problems.push(...checkPaths(absolutePath(service.envoy_config), envoyPath, service.envoy_path, nameOfField));
  }
  if (problems.length > 0) return { kind: "refused", problems: firstOf(problems, nameOf) };
  const listen = listenConfig(api);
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
      ...(listen === undefined ? {} : { apiListen: listen }),
      ...(fields.metrics.listen === undefined ? {} : { metricsListen: fields.metrics.listen }),
      ...(configPath === undefined ? {} : { configPath }),
    },
    fields,
    pinned,
  };
}

/** The directory that they are relative to may be removed while epochd runs, or be another one by the next reload. */
function absoluteService(service: ServiceFields, envoyPath: string | undefined): ServiceFields {
  const {
    envoy_path,
    envoy_config,
    state_dir,
    ready_marker,
    binary_dir,
    admin_address,
    gate_approved,
    gate_bootstrap,
  } = service;
  return {
    ...service,
    envoy_path: envoyPath ?? envoy_path,
    envoy_config: absolutePath(envoy_config),
    ...(state_dir === undefined ? {} : { state_dir: absolutePath(state_dir) }),
    ...(ready_marker === undefined ? {} : { ready_marker: absolutePath(ready_marker) }),
    ...(gate_approved === undefined ? {} : { gate_approved: absolutePath(gate_approved) }),
    ...(gate_bootstrap === undefined ? {} : { gate_bootstrap: absolutePath(gate_bootstrap) }),
    ...(binary_dir === undefined ? {} : { binary_dir: absolutePath(binary_dir) }),
    ...(admin_address?.kind === "unix"
      ? { admin_address: { ...admin_address, path: absolutePath(admin_address.path) } }
      : {}),
  };
}

function absoluteApi(api: ConfigFields["api"]): ConfigFields["api"] {
  const { socket, tls_cert, tls_key, client_ca, keys_file } = api;
  return {
    ...api,
    socket: absolutePath(socket),
    ...(tls_cert === undefined ? {} : { tls_cert: absolutePath(tls_cert) }),
    ...(tls_key === undefined ? {} : { tls_key: absolutePath(tls_key) }),
    ...(client_ca === undefined ? {} : { client_ca: absolutePath(client_ca) }),
    ...(keys_file === undefined ? {} : { keys_file: absolutePath(keys_file) }),
  };
}

function listenConfig(api: ConfigFields["api"]): ListenConfig | undefined {
  if (api.listen === undefined) return undefined;
  const { tls_cert: certPath, tls_key: keyPath, client_ca: clientCaPath, keys_file: keysPath } = api;
  return {
    address: api.listen,
    ...(certPath === undefined || keyPath === undefined
      ? {}
      : { tls: { certPath, keyPath, ...(clientCaPath === undefined ? {} : { clientCaPath }) } }),
    ...(keysPath === undefined ? {} : { keysPath }),
  };
}

interface Merged {
  /** What the schema is asked about: the file's values with the flags' over them. */
  readonly raw: Sections;
  /** Paths (joined) whose value came from a flag or the environment, and its name there. */
  readonly given: ReadonlyMap<string, string>;
  readonly problems: readonly Problem[];
}

function mergeFlags(
  sections: Sections,
  { flags, defaults = [], flagService, configPath }: ConfigOrigin,
): Merged {
  const given = new Map<string, string>();
  const problems: Problem[] = [];
  const described = sectionOf(sections.services);
  const names = Object.keys(described ?? {});
  const overService: Record<string, unknown> = {};
  const overSection: Record<SectionName, Record<string, unknown>> = { api: {}, metrics: {}, upgrade: {}, log: {} };
  for (const { section, field, value, by } of flags) {
    if (section !== "service") {
      overSection[section][field.key] = value;
      given.set(`${section}.${field.key}`, by);
    } else if (flagService === undefined) {
      const expected = `${configPath} describes ${names.length} services, expected services.NAME.${field.key} there`;
      problems.push({ where: by, value: shown(value), expected });
    } else {
      overService[field.key] = value;
      given.set(`services.${flagService}.${field.key}`, by);
    }
  }
  const under = (section: Section) =>
    Object.fromEntries(defaults.filter((one) => one.section === section).map(({ field, value }) => [field.key, value]));
  // A section of a wrong kind stays as it is, so that the schema says so.
  const services = described === undefined || flagService === undefined
    ? sections.services
    : { ...described, ...overOne(described, flagService, [under("service"), overService], configPath === undefined) };
  return {
    raw: {
      ...sections,
      ...(services === undefined ? {} : { services }),
      ...Object.assign(
        {},
        ...sectionNames.map((name) => over(sections[name], [under(name), overSection[name]], false, name)),
      ),
    },
    given,
    problems,
  };
}

/** Without a file the flags alone make a service; a file that has services, and this one no more, has removed it. */
function overOne(services: Sections, name: string, values: Around, always: boolean): Sections {
  const isThere = Object.hasOwn(services, name);
  if (!isThere && !always && Object.keys(services).length > 0) return {};
  return over(isThere ? services[name] : undefined, values, always, name);
}

/** What stands under the file's fields, and what stands over them. */
type Around = readonly [under: Sections, over: Sections];

function over(section: unknown, [under, above]: Around, always: boolean, name: string): Sections {
  const fields = sectionOf(section);
  if (fields === undefined || (!always && Object.keys({ ...under, ...above }).length === 0)) return {};
  return { [name]: { ...under, ...fields, ...above } };
}

/** A mapping, an empty one where nothing stands, undefined where something else does. */
function sectionOf(value: unknown): Readonly<Record<string, unknown>> | undefined {
  if (value === undefined || value === null) return {};
  return typeof value === "object" && !Array.isArray(value) ? value as Readonly<Record<string, unknown>> : undefined;
}

function issueContext(merged: Merged, configPath: string | undefined): IssueContext {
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
