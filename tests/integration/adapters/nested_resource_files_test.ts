/**
 * RDS, scoped RDS, EDS, SDS, ECDS and RTDS from files: epochd refuses what a real Envoy rejects, and nothing else.
 *
 * @module
 */
import {
  defineResourceTests,
  renderFile,
  renderHosts,
  renderListener,
  TYPE,
} from "../../support/envoy/resource_files.ts";

const passed = /^passed$/;
const SOURCE = "{path: DIR/it.yaml}";
/** A listener from LDS, and the file `it.yaml` with resources of one type. */
const withListener = (listener: string, type: string, all: string[]) => ({
  bootstrap: "dynamic_resources: {lds_config: {path: DIR/lds.yaml}}",
  files: { "lds.yaml": renderFile([TYPE.listener, listener]), "it.yaml": renderAll(type, all) },
});
const withCluster = (cluster: string, type: string, all: string[]) => ({
  bootstrap: "dynamic_resources: {cds_config: {path: DIR/cds.yaml}}",
  files: { "cds.yaml": renderFile([TYPE.cluster, cluster]), "it.yaml": renderAll(type, all) },
});
const renderAll = (type: string, all: string[]) => renderFile(...all.map((one) => [type, one] as const));

const rdsListener = renderListener(`rds: {route_config_name: main, config_source: ${SOURCE}}`);
const rds = (...all: string[]) => withListener(rdsListener, TYPE.routes, all);
const eds = (...all: string[]) =>
  withCluster(
    `name: a, type: EDS, eds_cluster_config: {service_name: app, eds_config: ${SOURCE}}`,
    TYPE.endpoints,
    all,
  );
const endpoint = (host: string, name = "app") =>
  `cluster_name: ${name}, endpoints: [{lb_endpoints: [{endpoint: {address: {socket_address: {address: ${host}, port_value: 80}}}}]}]`;
const sds = (...all: string[]) =>
  withCluster(
    `name: a, transport_socket: {name: tls, typed_config: {"@type": ${TYPE.tls},
      common_tls_context: {validation_context_sds_secret_config: {name: ca, sds_config: ${SOURCE}}}}}`,
    TYPE.secret,
    all,
  );
const trust = `validation_context: {verify_certificate_hash: [${"ab".repeat(32)}], watched_directory: {path: DIR}}`;
const ecds = (...all: string[]) =>
  withListener(
    renderListener(
      undefined,
      `{name: script, config_discovery: {config_source: ${SOURCE}, type_urls: [${TYPE.lua}]}}, `,
    ),
    TYPE.extension,
    all,
  );
const lua = (code: string, name = "script") =>
  `name: ${name}, typed_config: {"@type": ${TYPE.lua}, default_source_code: {inline_string: "${code}"}}`;
const srds = (scope: string, routes: string) => {
  const listener = renderListener(`scoped_routes: {name: scopes, rds_config_source: {path: DIR/rds.yaml},
    scope_key_builder: {fragments: [{header_value_extractor: {name: x-scope, index: 0}}]},
    scoped_rds: {scoped_rds_config_source: ${SOURCE}}}`);
  const { bootstrap, files } = withListener(listener, TYPE.scope, [
    `name: one, route_configuration_name: main, ${scope}`,
  ]);
  return { bootstrap, files: { ...files, "rds.yaml": renderFile([TYPE.routes, `name: main, ${routes}`]) } };
};
const scopeKey = "key: {fragments: [{string_key: one}]}";
const longRegex = renderHosts("cluster: app", `safe_regex: {regex: "/${"[a-z]x".repeat(80)}"}`);
const rtds = (...all: string[]) => {
  const { bootstrap, files } = rds(`name: main, ${longRegex}`);
  const layer = "{name: file, rtds_layer: {name: flags, rtds_config: {path: DIR/rtds.yaml}}}";
  return {
    bootstrap: `${bootstrap}\nlayered_runtime: {layers: [${layer}]}`,
    files: { ...files, "rtds.yaml": renderAll(TYPE.runtime, all) },
  };
};
const regexLimit = "layer: {re2.max_program_size.error_level: 1000}";

defineResourceTests({
  "RDS may route to an unknown cluster": { ...rds(`name: main, ${renderHosts("cluster: app")}`), expected: passed },
  "RDS may be empty": { ...rds(), expected: passed },
  "RDS with validate_clusters needs its clusters": {
    ...rds(`name: main, validateClusters: true, ${renderHosts("cluster: app")}`),
    expected: /^refused: validate it.yaml: route: unknown cluster 'app'/,
  },
  "RDS with another name is refused": { ...rds("name: other"), expected: /^refused: .*RDS expects 'main'$/ },
  "RDS with a second resource is refused": { ...rds("name: main", "name: other"), expected: /^refused: .*2 resources/ },
  "a missing RDS file is refused": {
    ...rds(),
    files: { "lds.yaml": rds().files["lds.yaml"] },
    expected: /^refused: validate lds.yaml: .*it.yaml/,
  },
  "EDS accepts an IP address": { ...eds(endpoint("127.0.0.1")), expected: passed },
  "EDS refuses a host name": {
    ...eds(endpoint("app.example")),
    expected: /^refused: validate it.yaml: malformed IP address: app.example.*line 2, resources\[0\].endpoints\[0\]/,
  },
  "a DNS cluster accepts a host name": {
    ...withCluster(`name: a, type: STRICT_DNS, load_assignment: {${endpoint("localhost")}}`, "", []),
    expected: passed,
  },
  "EDS with another name is refused": {
    ...eds(endpoint("127.0.0.1", "a")),
    expected: /^refused: .*expects 'app'$/,
  },
  "EDS with a second resource is refused": {
    ...eds(endpoint("127.0.0.1"), endpoint("127.0.0.1", "b")),
    expected: /^refused: .*2 resources/,
  },
  "SDS accepts a watched directory": { ...sds(`name: ca, ${trust}`), expected: passed },
  "SDS refuses a broken certificate, and does not show it": {
    ...sds("name: ca, validation_context: {trusted_ca: {inline_string: hunter2hunter2}}"),
    expected: /^refused: validate it.yaml: Failed to load trusted CA(?!.*hunter2)/,
  },
  "SDS with another name is refused": { ...sds(`name: other, ${trust}`), expected: /^refused: .*expects 'ca'$/ },
  "SDS with a second resource is refused": {
    ...sds(`name: ca, ${trust}`, `name: other, ${trust}`),
    expected: /^refused: .*2 resources/,
  },
  "ECDS accepts a valid script": { ...ecds(lua("function envoy_on_request(h) end")), expected: passed },
  "ECDS refuses a broken script": { ...ecds(lua("function (")), expected: /^refused: validate it.yaml: script load/ },
  "ECDS with another name is refused": { ...ecds(lua("x = 1", "other")), expected: /^refused: .*expects 'script'$/ },
  "ECDS with a second resource is refused": {
    ...ecds(lua("x = 1"), lua("x = 1", "other")),
    expected: /^refused: .*2 resources/,
  },
  "ECDS refuses a type outside type_urls": {
    ...ecds(`name: script, typed_config: {"@type": ${TYPE.router}}`),
    expected: /^refused: .*type_urls/,
  },
  "scoped RDS accepts a valid scope": { ...srds(scopeKey, renderHosts("cluster: app")), expected: passed },
  "scoped RDS refuses a scope without a key": {
    ...srds("on_demand: false", renderHosts("cluster: app")),
    expected: /^refused: validate it.yaml: .*required \(line 2, resources\[0\].key\)$/,
  },
  "the routes of a scope are checked": { ...srds(scopeKey, longRegex), expected: /^refused: validate rds.yaml: regex/ },
  "RTDS values apply to the other files": { ...rtds(`name: flags, ${regexLimit}`), expected: passed },
  "RTDS with another name is refused": { ...rtds(`name: other, ${regexLimit}`), expected: /^refused: .*'flags'$/ },
  "RTDS refuses a list as a value": {
    ...rtds("name: flags, layer: {a: [1]}"),
    expected: /^refused: validate rtds.yaml: Invalid runtime entry/,
  },
});
