/**
 * One xDS file of each type, which together define an HTTP listener that forwards to an upstream.
 *
 * @module
 */

import type { Json } from "../envoy/listeners.ts";
import { renderFile, renderHosts, renderListener, TYPE } from "../envoy/resource_files.ts";
import { freePort } from "../ports.ts";
import type { TempDir } from "../tempdir.ts";

export type XdsFileName = "lds" | "rds" | "ecds" | "cds" | "eds" | "sds";

const API = "type.googleapis.com/envoy.extensions";
const LUA = `${API}.filters.http.lua.v3.Lua`;

/** The listener `web` uses the routes `main`, the filter `lua` and the cluster `backend`. Cluster `tls` uses `ca`. */
export class XdsFiles {
  readonly listenPort = freePort();

  /** @param clusterFields Further YAML fields of the cluster `backend`, each followed by a comma. */
  constructor(private readonly directory: TempDir, upstreamPort: number, clusterFields = "") {
    const source = (name: XdsFileName) => `{path_config_source: {path: ${this.getPath(name)}}}`;
    const listener = renderListener(
      `rds: {route_config_name: main, config_source: ${source("rds")}}`,
      `{name: lua, config_discovery: {config_source: ${source("ecds")}, type_urls: [${LUA}]}}, `,
    ).replace("port_value: 0", `port_value: ${this.listenPort}`);
    const tls = `{name: tls, typed_config: {"@type": ${API}.transport_sockets.tls.v3.UpstreamTlsContext, ` +
      `common_tls_context: {validation_context_sds_secret_config: {name: ca, sds_config: ${source("sds")}}}}}`;
    const endpoint = `{endpoint: {address: {socket_address: {address: 127.0.0.1, port_value: ${upstreamPort}}}}}`;
    this.original = {
      lds: renderFile([TYPE.listener, listener]),
      rds: renderFile([TYPE.routes, `name: main, ${renderHosts("cluster: backend, timeout: 0s")}`]),
      ecds: renderFile([TYPE.extension, `name: lua, typed_config: {"@type": ${LUA}}`]),
      cds: renderFile(
        [TYPE.cluster, `name: backend, ${clusterFields} type: EDS, eds_cluster_config: {eds_config: ${source("eds")}}`],
        [TYPE.cluster, `name: tls, transport_socket: ${tls}`],
      ),
      eds: renderFile([TYPE.endpoints, `cluster_name: backend, endpoints: [{lb_endpoints: [${endpoint}]}]`]),
      sds: renderFile([
        `${API}.transport_sockets.tls.v3.Secret`,
        `name: ca, validation_context: {verify_certificate_hash: [${"ab".repeat(32)}]}`,
      ]),
    };
    for (const name of Object.keys(this.original)) this.restore(name as XdsFileName);
  }

  /** The initial text of each file. */
  readonly original: Readonly<Record<XdsFileName, string>>;

  getPath(name: XdsFileName): string {
    return this.directory.at(`${name}.yaml`);
  }

  /** Makes a bootstrap use the files, and switches its statistics off. */
  readonly addToBootstrap = (bootstrap: Json): void => {
    const source = (name: XdsFileName) => ({ path_config_source: { path: this.getPath(name) } });
    bootstrap.dynamic_resources = { lds_config: source("lds"), cds_config: source("cds") };
    bootstrap.stats_config = { stats_matcher: { reject_all: true } };
  };

  /** Overwrites a file, by default with an empty list. A running Envoy does not notice, because it waits for a rename. */
  writeInPlace(name: XdsFileName, text = "resources: []\n"): void {
    Deno.writeTextFileSync(this.getPath(name), text);
  }

  restore(name: XdsFileName): void {
    this.writeInPlace(name, this.original[name]);
  }
}
