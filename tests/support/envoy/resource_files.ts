/**
 * Compares epochd's check of file-based xDS with what a real Envoy does with the same files.
 *
 * @module
 */
import assert from "node:assert/strict";
import { EnvoyChecks } from "../../../lib/adapters/preflight/checks.ts";
import { checkResourceFiles } from "../../../lib/adapters/preflight/resource_check.ts";
import { freePort } from "../ports.ts";
import { tempDir } from "../tempdir.ts";
import { until } from "../until.ts";
import { fetchStats } from "./admin.ts";
import { freeBaseId, removeSharedMemory } from "./base_ids.ts";
import { ENVOY_VERSIONS, envoyPath, type EnvoyVersion, spawnEnvoy } from "./envoys.ts";

/** A bootstrap with xDS files. In all texts, `DIR` stands for the directory of the files. */
export interface ResourceCase {
  /** The bootstrap as YAML, without admin and node. */
  readonly bootstrap: string;
  readonly files: Readonly<Record<string, string>>;
  readonly args?: readonly string[];
  /** Matches `passed`, `unknown: WHY` or `refused: DETAIL`. */
  readonly expected: RegExp;
  /** Envoy counts the update as rejected although it applies the resources, so a handoff loses nothing. */
  readonly isAppliedAnyway?: true;
}

/** Defines a test for each case. The cases take turns among the Envoy versions, or use all if EVERY_ENVOY is set. */
export function defineResourceTests(cases: Readonly<Record<string, ResourceCase>>): void {
  for (const [i, [name, given]] of Object.entries(cases).entries()) {
    const versions = Deno.env.has("EVERY_ENVOY") ? ENVOY_VERSIONS : [ENVOY_VERSIONS[i % ENVOY_VERSIONS.length]!];
    for (const version of versions) Deno.test(`xDS files, Envoy ${version}: ${name}`, () => compare(given, version));
  }
}

async function compare(given: ResourceCase, version: EnvoyVersion): Promise<void> {
  await using dir = tempDir();
  const fill = (text: string) => text.replaceAll("DIR", dir.path);
  for (const [name, text] of Object.entries(given.files)) dir.write(name, fill(text));
  const [port, baseId, userArgs] = [freePort(), freeBaseId(), (given.args ?? []).map(fill)];
  const text = `${fill(given.bootstrap)}
admin: {address: {socket_address: {address: 127.0.0.1, port_value: ${port}}}}
node: {id: one, cluster: edge}`;
  const bootstrapPath = dir.write("envoy.yaml", text);
  const admin = { kind: "tcp", host: "127.0.0.1", port } as const;
  const plan = { bootstrap: "", binary: "", flags: "", bootstrapPath, binaryPath: envoyPath(version), admin };
  const flags = { baseId, concurrency: 1, drainTimeMs: 1_000, parentShutdownTimeMs: 2_000, userArgs };
  const [checks, signal] = [new EnvoyChecks({ validateTimeoutMs: 120_000 }), new AbortController().signal];
  assert.equal((await checks.validate(plan, flags, "", signal)).refusal, undefined);
  const result = await checkResourceFiles(checks, plan, flags, new TextEncoder().encode(text), signal);
  const detail = result.kind === "refused" ? result.refusal.detail : result.kind === "unknown" ? result.why : undefined;
  const shown = [result.kind, ...(detail === undefined ? [] : [detail.replaceAll(`${dir.path}/`, "")])].join(": ");
  try {
    await using envoy = spawnEnvoy({ version, bootstrapPath, baseId, extraArguments: userArgs });
    let hasExited = false;
    envoy.exit.then(() => hasExited = true);
    await until("Envoy has loaded its files", () => hasExited || envoy.log().includes("starting workers"));
    const stats = hasExited ? [] : [...await fetchStats({ port }, "(update_(rejected|failure)|config_fail)$")];
    const isRejected = hasExited || stats.some(([, count]) => count > 0);
    const evidence = `${shown}\n${envoy.log().match(/^.*\[(?:warning|critical)\].*$/gm)?.join("\n")}`;
    assert.equal(isRejected, result.kind === "refused" || given.isAppliedAnyway === true, evidence);
    assert.match(shown, given.expected);
  } finally {
    removeSharedMemory(baseId);
  }
}

const API = "type.googleapis.com/envoy";
/** Type URLs. */
export const TYPE = {
  listener: `${API}.config.listener.v3.Listener`,
  cluster: `${API}.config.cluster.v3.Cluster`,
  routes: `${API}.config.route.v3.RouteConfiguration`,
  scope: `${API}.config.route.v3.ScopedRouteConfiguration`,
  endpoints: `${API}.config.endpoint.v3.ClusterLoadAssignment`,
  extension: `${API}.config.core.v3.TypedExtensionConfig`,
  secret: `${API}.extensions.transport_sockets.tls.v3.Secret`,
  tls: `${API}.extensions.transport_sockets.tls.v3.UpstreamTlsContext`,
  runtime: `${API}.service.runtime.v3.Runtime`,
  wrapper: `${API}.service.discovery.v3.Resource`,
  manager: `${API}.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager`,
  router: `${API}.extensions.filters.http.router.v3.Router`,
  lua: `${API}.extensions.filters.http.lua.v3.Lua`,
} as const;

/** Renders an xDS file. Each resource is a type URL and YAML fields, and starts on its own line from line 2. */
export function renderFile(...resources: (readonly [type: string, fields: string])[]): string {
  return `resources:\n${resources.map(([type, fields]) => `- {"@type": ${type}, ${fields}}\n`).join("")}`;
}

/** Renders the fields of an HTTP listener on one line. `filters` come before the router. */
export function renderListener(routes = "route_config: {}", filters = "", name = "web"): string {
  return `name: ${name}, address: {socket_address: {address: 127.0.0.1, port_value: 0}}, filter_chains: [{filters: [` +
    `{name: http, typed_config: {"@type": ${TYPE.manager}, stat_prefix: web, ${routes}, ` +
    `http_filters: [${filters}{name: router, typed_config: {"@type": ${TYPE.router}}}]}}]}]`;
}

/** Renders the `virtual_hosts` of a route configuration with one route. */
export function renderHosts(action: string, match = "prefix: /"): string {
  return `virtual_hosts: [{name: all, domains: ["*"], routes: [{match: {${match}}, route: {${action}}}]}]`;
}
