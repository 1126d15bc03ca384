/**
 * File formats other than YAML, file names, and the Envoy flags that change how a bootstrap is read.
 *
 * @module
 */
import { parse } from "yaml";
import { encodeMessage } from "../support/xds/wire.ts";
import { compareWithEnvoy } from "./compare.ts";
import {
  address,
  ADMIN,
  HCM_TYPE,
  http,
  listener,
  LISTENERS,
  MAIN_ADDRESS,
  PLAIN,
  resources,
  respond,
  ROUTER_TYPE,
  routes,
  text,
} from "./parts.ts";
import { probeAdmin, probeBothPorts, probeHttpAndAdmin } from "./probes.ts";

const toJson = (yaml: string) => JSON.stringify(parse(yaml), undefined, "\t");

const TEXT_LISTENERS = text`
  static_resources { listeners {
    address { socket_address { address: "127.0.0.1" port_value: $PORT } }
    filter_chains { filters { name: "http" typed_config { [${HCM_TYPE}] {
      stat_prefix: "in"
      route_config { virtual_hosts { name: "all" domains: "*" routes {
        match { prefix: "/" }
        direct_response { status: 200 body { inline_string: "$VERSION" } }
      } } }
      http_filters { name: "router" typed_config { [${ROUTER_TYPE}] {} } }
    } } } }
  } }`;

/** Encodes a Bootstrap with a node id (field 1) and an admin address (field 12). */
function encodeBootstrap(nodeId: string, adminPort: number): Uint8Array {
  const adminAddress = encodeMessage({ 1: encodeMessage({ 2: "127.0.0.1", 3: adminPort }) });
  return encodeMessage({ 1: encodeMessage({ 1: nodeId }), 12: encodeMessage({ 3: adminAddress }) });
}

compareWithEnvoy("format", [
  { name: "JSON indented with tabs", envoy: "serves", fileName: "envoy.json", bootstrap: toJson(PLAIN) },
  {
    name: "JSON with trailing commas",
    envoy: "serves",
    fileName: "envoy.json",
    bootstrap: toJson(PLAIN).replace(/\n\t*[}\]]/g, ",$&"),
  },
  {
    name: "JSON with single quotes and without admin",
    envoy: "serves",
    fileName: "envoy.json",
    bootstrap: toJson(LISTENERS).replaceAll('"', "'"),
  },
  { name: "JSON in a file without extension", envoy: "serves", fileName: "bootstrap", bootstrap: toJson(PLAIN) },
  { name: "YAML in a file without extension", envoy: { rejects: /JSON/ }, fileName: "bootstrap", bootstrap: PLAIN },
  { name: "the extension .yml and a space in the name", envoy: "serves", fileName: "my envoy.yml", bootstrap: PLAIN },
  { name: "the extension .YAML", envoy: "serves", fileName: "ENVOY.YAML", bootstrap: PLAIN },
  {
    name: "text protobuf with admin",
    envoy: "serves",
    fileName: "envoy.pb_text",
    bootstrap: text`
      admin { address { socket_address { address: "127.0.0.1" port_value: $ADMIN_PORT } } }
      ${TEXT_LISTENERS}`,
    probe: probeHttpAndAdmin(({ ADMIN_PORT }) => ({ port: ADMIN_PORT })),
  },
  { name: "text protobuf without admin", envoy: "serves", fileName: "envoy.pb_text", bootstrap: TEXT_LISTENERS },
  {
    name: "binary protobuf",
    envoy: "serves",
    fileName: "envoy.pb",
    bootstrap: ({ VERSION, ADMIN_PORT }) => encodeBootstrap(VERSION, ADMIN_PORT),
    probe: probeAdmin,
  },
  { name: "--config-yaml alone", envoy: "serves", args: ["--config-yaml", PLAIN] },
  {
    name: "--config-yaml overrides only the admin port",
    envoy: "serves",
    bootstrap: PLAIN,
    args: ["--config-yaml", "admin: {address: {socket_address: {port_value: $OTHER_PORT}}}"],
    probe: probeHttpAndAdmin(({ OTHER_PORT }) => ({ port: OTHER_PORT })),
  },
  {
    name: "--config-yaml adds a listener to a file without admin",
    envoy: "serves",
    bootstrap: LISTENERS,
    args: ["--config-yaml", resources([listener("added", address("$OTHER_PORT"), "", http(routes(respond("added"))))])],
    probe: probeBothPorts,
  },
  {
    name: "--config-yaml that only yaml-cpp can parse sets the log format",
    envoy: "serves",
    bootstrap: LISTENERS,
    args: ["--config-yaml", `application_log_config: {\nlog_format: {text_format: "%l %v"}\n}\n${ADMIN}`],
    probe: probeHttpAndAdmin(({ ADMIN_PORT }) => ({ port: ADMIN_PORT })),
  },
  {
    name: "an unknown field with --allow-unknown-static-fields",
    envoy: "serves",
    bootstrap: `${PLAIN}\nfield_of_a_later_envoy: 1`,
    args: ["--allow-unknown-static-fields"],
  },
  {
    name: "an unknown field without that flag",
    envoy: { rejects: /field_of_a_later_envoy/ },
    bootstrap: `${PLAIN}\nfield_of_a_later_envoy: 1`,
  },
  {
    name: "a route to a cluster that does not exist",
    envoy: { rejects: /unknown cluster/ },
    bootstrap: `${ADMIN}\n${resources([listener("main", MAIN_ADDRESS, "", http(routes("route: {cluster: absent}")))])}`,
  },
]);
