/**
 * Dynamic resources that Envoy reads from files.
 *
 * @module
 */
import { parse } from "yaml";
import { compareWithEnvoy } from "./compare.ts";
import {
  address,
  ADMIN,
  cluster,
  endpoints,
  extension,
  EXTENSIONS,
  http,
  listener,
  LISTENERS,
  MAIN_ADDRESS,
  NODE,
  resources,
  respond,
  ROUTER,
  routes,
  text,
  UNBINDABLE,
  UPSTREAM,
  virtualHosts,
} from "./parts.ts";
import { probeTls } from "./probes.ts";

const CONFIG = "type.googleapis.com/envoy.config";
const BASE = `${NODE}\n${ADMIN}`;
const LDS = "dynamic_resources: {lds_config: {path_config_source: {path: ./lds.yaml}}}";
const RESPOND = respond("dynamic");
const TO_UPSTREAM = http(routes("route: {cluster: upstream}"));

/** A DiscoveryResponse. Each resource is a flow mapping, to which this adds the type. */
function response(type: string, ...items: string[]): string {
  return `resources:\n${items.map((item) => `- {"@type": ${type}, ${item.slice(1)}\n`).join("")}`;
}

const listeners = (...items: string[]) => response(`${CONFIG}.listener.v3.Listener`, ...items);
const clusters = (...items: string[]) => response(`${CONFIG}.cluster.v3.Cluster`, ...items);
const main = (fields = "", filter = http(routes(RESPOND))) => listener("main", MAIN_ADDRESS, fields, filter);

compareWithEnvoy("xDS files", [
  {
    name: "LDS and CDS with watched directories",
    envoy: "serves",
    files: { "xds/lds.yaml": listeners(main("", TO_UPSTREAM)), "xds/cds.yaml": clusters(UPSTREAM) },
    bootstrap: text`
      ${BASE}
      dynamic_resources:
        lds_config: {path_config_source: {path: $DIR/xds/lds.yaml, watched_directory: {path: $DIR/xds}}}
        cds_config: {path_config_source: {path: $DIR/xds/cds.yaml, watched_directory: {path: $DIR/xds}}}`,
  },
  {
    name: "the older path field, without admin",
    envoy: "serves",
    files: { "lds.yaml": listeners(main("", TO_UPSTREAM)), "cds.yaml": clusters(UPSTREAM) },
    bootstrap: `${NODE}\ndynamic_resources: {lds_config: {path: ./lds.yaml}, cds_config: {path: ./cds.yaml}}`,
  },
  {
    name: "unknown fields in a listener and a cluster",
    envoy: "serves",
    files: {
      "lds.yaml": listeners(main("later_field: 1", TO_UPSTREAM)),
      "cds.yaml": clusters(cluster("upstream", address("$UPSTREAM_PORT"), "later_field: {nested: true}")),
    },
    bootstrap: text`
      ${BASE}
      dynamic_resources: {lds_config: {path_config_source: {path: ./lds.yaml}}, cds_config: {path: ./cds.yaml}}`,
  },
  {
    name: "YAML that only Envoy reads correctly",
    envoy: "serves",
    files: {
      "lds.yaml": text`
        !ignore shared: &at {
        socket_address: {address: 127.0.0.1, port_value: $PORT}
        }
        ${listeners(listener("main", "*at ", "", http(routes(respond("1.10")))))}`,
    },
    bootstrap: `${BASE}\n${LDS}`,
  },
  {
    name: "scalars that a rewrite of the bootstrap would change",
    envoy: "serves",
    files: {
      "lds.yaml": listeners(main("enable_reuse_port: on"), listener("unbound", UNBINDABLE, "bind_to_port: no")),
    },
    bootstrap: text`
      !ignore notes: {owner: edge}
      node: {id: $VERSION, cluster: 1.10, locality: {zone: 1e3}}
      enable_dispatcher_stats: off
      ${ADMIN}
      ${LDS}`,
  },
  {
    name: "JSON with trailing commas",
    envoy: "serves",
    files: { "lds.json": JSON.stringify(parse(listeners(main())), undefined, 1).replace(/\n *}/g, ",$&") },
    bootstrap: `${BASE}\ndynamicResources: {ldsConfig: {pathConfigSource: {path: ./lds.json}}}`,
  },
  {
    name: "a listener in a Resource wrapper",
    envoy: "serves",
    files: {
      "lds.yaml": response(
        "type.googleapis.com/envoy.service.discovery.v3.Resource",
        `{name: main, resource: {"@type": ${CONFIG}.listener.v3.Listener, ${main().slice(1)}}`,
      ),
    },
    bootstrap: `${BASE}\n${LDS}`,
  },
  {
    name: "a dynamic route to a cluster that does not exist yet",
    envoy: "serves",
    files: {
      "lds.yaml": listeners(
        main(),
        listener(
          "early",
          address("$OTHER_PORT"),
          "",
          extension("tcp", "filters.network.tcp_proxy.v3.TcpProxy", "stat_prefix: tcp, cluster: later"),
        ),
      ),
    },
    bootstrap: `${BASE}\n${LDS}`,
  },
  {
    name: "an empty LDS file next to a static listener",
    envoy: "serves",
    files: { "lds.yaml": "" },
    bootstrap: `${BASE}\n${LISTENERS}\n${LDS}`,
  },
  {
    name: "a dynamic cluster with the name of a static one",
    envoy: "serves",
    files: { "cds.yaml": clusters(UPSTREAM) },
    bootstrap: text`
      ${BASE}
      ${resources([main("", TO_UPSTREAM)], [UPSTREAM])}
      dynamic_resources: {cds_config: {path_config_source: {path: ./cds.yaml}}}`,
  },
  {
    name: "RDS and EDS with unknown fields",
    envoy: "serves",
    files: {
      "rds.yaml": response(
        `${CONFIG}.route.v3.RouteConfiguration`,
        `{name: routes, later_field: 1, ${virtualHosts("route: {cluster: upstream}")}}`,
      ),
      "eds.yaml": response(
        `${CONFIG}.endpoint.v3.ClusterLoadAssignment`,
        `{cluster_name: upstream, later_field: 1, endpoints: ${endpoints(address("$UPSTREAM_PORT"))}}`,
      ),
    },
    bootstrap: text`
      ${BASE}
      static_resources:
        listeners:
        - ${main("", http("rds: {route_config_name: routes, config_source: {path_config_source: {path: ./rds.yaml}}}"))}
        clusters:
        - {name: upstream, type: EDS, eds_cluster_config: {eds_config: {path: ./eds.yaml}}}`,
  },
  {
    name: "SDS",
    envoy: "serves",
    needs: "certificate",
    files: {
      "sds.yaml": response(
        `${EXTENSIONS}.transport_sockets.tls.v3.Secret`,
        `{name: server, tls_certificate:
          {certificate_chain: {filename: $DIR/server.crt}, private_key: {filename: $DIR/server.key}}}`,
      ),
    },
    bootstrap: text`
      ${BASE}
      static_resources:
        listeners:
        - address: ${MAIN_ADDRESS}
          filter_chains:
          - filters: [${http()}]
            transport_socket:
              name: tls
              typed_config:
                "@type": ${EXTENSIONS}.transport_sockets.tls.v3.DownstreamTlsContext
                common_tls_context:
                  tls_certificate_sds_secret_configs: [{name: server, sds_config: {path: $DIR/sds.yaml}}]`,
    probe: probeTls,
  },
  {
    name: "ECDS",
    envoy: "serves",
    files: {
      "ecds.yaml": response(
        `${CONFIG}.core.v3.TypedExtensionConfig`,
        extension(
          "script",
          "filters.http.lua.v3.Lua",
          `default_source_code: {inline_string: "function envoy_on_response(h) h:headers():add('x-probe', 'ecds') end"}`,
        ),
      ),
    },
    bootstrap: `${BASE}\n` + resources([main(
      "",
      http(
        routes(),
        `{name: script, config_discovery: {config_source: {path_config_source: {path: ./ecds.yaml}},
          type_urls: [${EXTENSIONS}.filters.http.lua.v3.Lua]}}, ${ROUTER}`,
      ),
    )]),
  },
  {
    name: "RTDS",
    envoy: "serves",
    files: {
      "rtds.yaml": response("type.googleapis.com/envoy.service.runtime.v3.Runtime", "{name: flags, layer: {a.b: 1}}"),
    },
    bootstrap: text`
      ${BASE}
      ${LISTENERS}
      layered_runtime:
        layers: [{name: flags, rtds_layer: {name: flags, rtds_config: {path_config_source: {path: ./rtds.yaml}}}}]`,
  },
  {
    name: "a listener that has been invalid from the start, next to a valid one",
    envoy: "serves",
    files: { "lds.yaml": listeners(main(), listener("invalid", address("$OTHER_PORT", "not-an-address"))) },
    bootstrap: `${BASE}\n${LDS}`,
  },
  {
    name: "an empty file as a placeholder",
    envoy: "serves",
    files: { "lds.yaml": "" },
    bootstrap: `${BASE}\n${LISTENERS}\n${LDS}`,
  },
  { name: "a file that does not exist", envoy: { rejects: /lds\.yaml/ }, bootstrap: `${BASE}\n${LDS}` },
  {
    name: "text protobuf",
    envoy: "serves",
    files: { "cds.pb_text": `resources { [${CONFIG}.cluster.v3.Cluster] { name: "empty" } }` },
    bootstrap: `${BASE}\n${LISTENERS}\ndynamic_resources: {cds_config: {path_config_source: {path: ./cds.pb_text}}}`,
  },
  {
    name: "scoped routes",
    envoy: "serves",
    files: {
      "rds.yaml": response(`${CONFIG}.route.v3.RouteConfiguration`, `{name: routes, ${virtualHosts(RESPOND)}}`),
      "srds.yaml": response(
        `${CONFIG}.route.v3.ScopedRouteConfiguration`,
        "{name: scope, route_configuration_name: routes, key: {fragments: [{string_key: 127.0.0.1}]}}",
      ),
    },
    bootstrap: `${BASE}\n` + resources([main(
      "",
      http(`scoped_routes: {name: scopes,
        scope_key_builder: {fragments: [{header_value_extractor: {name: ":authority", element_separator: ":", index: 0}}]},
        rds_config_source: {path_config_source: {path: ./rds.yaml}},
        scoped_rds: {scoped_rds_config_source: {path_config_source: {path: ./srds.yaml}}}}`),
    )]),
  },
]);
