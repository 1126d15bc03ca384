/**
 * YAML fragments that the rows share. Lowercase functions and most constants return one flow value, which fits at any
 * indentation. `ADMIN`, `NODE`, `LISTENERS` and `PLAIN` are top-level keys.
 *
 * @module
 */
import type { Variables } from "./probes.ts";

export const EXTENSIONS = "type.googleapis.com/envoy.extensions";
export const HCM_TYPE = `${EXTENSIONS}.filters.network.http_connection_manager.v3.HttpConnectionManager`;
export const ROUTER_TYPE = `${EXTENSIONS}.filters.http.router.v3.Router`;
export const ROUTER = `{name: router, typed_config: {"@type": ${ROUTER_TYPE}}}`;

/** A typed extension. `type` is the part of its name after `envoy.extensions.`. */
export function extension(name: string, type: string, fields = ""): string {
  return `{name: ${name}, typed_config: {"@type": ${EXTENSIONS}.${type}${more(fields)}}}`;
}

export function address(port: string, host = "127.0.0.1"): string {
  return `{socket_address: {address: "${host}", port_value: ${port}}}`;
}

/** The `virtual_hosts` field of a route table that sends every request to `action`. */
export function virtualHosts(action: string): string {
  return `virtual_hosts: [{name: all, domains: ["*"], routes: [{match: {prefix: /}, ${action}}]}]`;
}

export function respond(body: string): string {
  return `direct_response: {status: 200, body: {inline_string: ${body}}}`;
}

/** The `route_config` field of a connection manager. */
export function routes(action = respond("$VERSION")): string {
  return `route_config: {${virtualHosts(action)}}`;
}

/** An HTTP connection manager. By default it responds with `$VERSION`. */
export function http(fields = routes(), filters = ROUTER): string {
  return `{name: http, typed_config: {"@type": ${HCM_TYPE}, stat_prefix: in, ${fields}, http_filters: [${filters}]}}`;
}

export function chains(filter = http()): string {
  return `[{filters: [${filter}]}]`;
}

export function listener(name: string, at: string, fields = "", filter = http()): string {
  return `{name: ${name}, address: ${at}, filter_chains: ${chains(filter)}${more(fields)}}`;
}

export function endpoints(at: string): string {
  return `[{lb_endpoints: [{endpoint: {address: ${at}}}]}]`;
}

export function cluster(name: string, at: string, fields = ""): string {
  return `{name: ${name}, load_assignment: {cluster_name: ${name}, endpoints: ${endpoints(at)}}${more(fields)}}`;
}

export function grpcCluster(name: string, at: string): string {
  const type = "envoy.extensions.upstreams.http.v3.HttpProtocolOptions";
  const options = `{"@type": type.googleapis.com/${type}, explicit_http_config: {http2_protocol_options: {}}}`;
  return cluster(name, at, `typed_extension_protocol_options: {${type}: ${options}}`);
}

export function grpcService(clusterName: string): string {
  return `{envoy_grpc: {cluster_name: ${clusterName}}}`;
}

/** The top-level key `static_resources`. */
export function resources(listeners: readonly string[], clusters: readonly string[] = []): string {
  return `static_resources: {listeners: [${listeners.join(", ")}], clusters: [${clusters.join(", ")}]}`;
}

export const MAIN_ADDRESS = address("$PORT");
export const ADMIN_ADDRESS = address("$ADMIN_PORT");
export const MAIN_LISTENER = listener("main", MAIN_ADDRESS);
export const UPSTREAM = cluster("upstream", address("$UPSTREAM_PORT"));
/** An address of TEST-NET-1, which no machine can bind. */
export const UNBINDABLE = address("80", "192.0.2.1");

export const ADMIN = `admin: {address: ${ADMIN_ADDRESS}}`;
export const NODE = "node: {id: $VERSION, cluster: table}";
export const LISTENERS = resources([MAIN_LISTENER]);
export const PLAIN = `${ADMIN}\n${LISTENERS}`;

/** A bootstrap whose structure changes at the first handoff. */
export function changing(first: string, second: string): (variables: Variables) => string {
  return ({ VERSION }) => VERSION === "version-1" ? first : second;
}

/** A template tag that removes the first line break and the indentation of the first line from every line. */
export function text(strings: TemplateStringsArray, ...values: readonly (string | number)[]): string {
  const indentation = /^\n */.exec(strings[0]!)?.[0] ?? "\n";
  const raw = strings.map((part) => part.replaceAll(indentation, "\n"));
  return `${String.raw({ raw }, ...values).replace(/^\n/, "").trimEnd()}\n`;
}

function more(fields: string): string {
  return fields === "" ? "" : `, ${fields}`;
}
