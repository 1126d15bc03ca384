/**
 * LDS and CDS from files: epochd refuses what a real Envoy rejects, and nothing else.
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

const LDS = "dynamic_resources: {lds_config: {path: DIR/lds.yaml}}";
const CDS = "dynamic_resources: {cds_config: {path_config_source: {path: DIR/cds.yaml}}}";
const BOTH = "dynamic_resources: {lds_config: {path: DIR/lds.yaml}, cds_config: {path: DIR/cds.yaml}}";
const passed = /^passed$/;
const lds = (fields: string) => ({ "lds.yaml": renderFile([TYPE.listener, fields]) });
const cds = (...all: string[]) => ({ "cds.yaml": renderFile(...all.map((one) => [TYPE.cluster, one] as const)) });
const routeToApp = renderListener(`route_config: {${renderHosts("cluster: app")}}`);
const cdsFrom = (name: string, text: string) => ({
  bootstrap: `dynamic_resources: {cds_config: {path: DIR/${name}}}`,
  files: { [name]: text },
});

defineResourceTests({
  "the older path form is checked": {
    bootstrap: LDS,
    files: lds(`${renderListener()}, listener_filters_timeout: soon`),
    expected: /^refused: validate lds.yaml: duration must .* \(line 2, resources\[0\].listener_filters_timeout\)$/,
  },
  "a constraint violation is located in the file": {
    bootstrap: `${CDS}\nstatic_resources: {clusters: [{name: fixed}]}`,
    files: cds("name: a", "name: b, connect_timeout: 0s"),
    expected: /^refused: validate cds.yaml: .*greater than 0s \(line 3, resources\[1\].connect_timeout\)$/,
  },
  "a source in --config-yaml is checked": {
    bootstrap: "",
    args: ["--config-yaml", CDS],
    files: cds("name: a, connect_timeout: 0s"),
    expected: /^refused: validate cds.yaml/,
  },
  "a source in --config-yaml replaces the bootstrap's": {
    bootstrap: CDS,
    args: ["--config-yaml", "{dynamicResources: {cdsConfig: {path: DIR/good.yaml}}}"],
    files: { ...cds("name: a, connect_timeout: 0s"), "good.yaml": "resources: []" },
    expected: passed,
  },
  "a static cluster in --config-yaml is known and shadows one from CDS": {
    bootstrap: BOTH,
    args: ["--config-yaml", "{static_resources: {clusters: [{name: app}]}, stats_flush_interval: 1s}"],
    files: { ...lds(routeToApp), ...cds("name: app") },
    expected: passed,
  },
  "unknown fields and enum values are tolerated": {
    bootstrap: BOTH,
    files: { ...lds(`${renderListener("route_config: {later: 1}")}, later: 1`), ...cds("name: a, lb_policy: LATER") },
    expected: passed,
  },
  "unknown fields are refused with --reject-unknown-dynamic-fields": {
    bootstrap: CDS,
    args: ["--reject-unknown-dynamic-fields", "--allow-unknown-static-fields"],
    files: cds("name: a, later: 1"),
    expected: /^refused: validate cds.yaml: no such field: 'later' \(line 2, resources\[0\].later\)$/,
  },
  "the result is unknown if the control fails too": {
    bootstrap: `${CDS}\nlater: 1`,
    args: ["--reject-unknown-dynamic-fields", "--allow-unknown-static-fields"],
    files: cds("name: a"),
    expected: /^unknown: Envoy rejects epochd's copy of the bootstrap/,
  },
  "scalars and tags keep their meaning": {
    bootstrap:
      `!ignore anchors: [&no no]\n${CDS}\nenable_dispatcher_stats: *no\nstats_server_version_override: 0x7fffffffffffffff`,
    files: {
      "cds.yaml": `!ignore shared: &limit 010\n` + renderFile([
        TYPE.cluster,
        `name: 1.10, alt_stat_name: "123", respect_dns_ttl: yes, per_connection_buffer_limit_bytes: *limit,
          !ignore type: 7, metadata: {filter_metadata: {a: {b: !!binary aGk=}}}, outlier_detection: {consecutive_5xx: "4"},
          common_lb_config: {healthy_panic_threshold: {value: 12.5},
            zone_aware_lb_config: {min_cluster_size: 18446744073709551615}}`,
      ]),
    },
    expected: passed,
  },
  "a file without an extension is JSON, and may have 64-bit integers": {
    ...cdsFrom(
      "cds",
      `{"resources": [{"@type": "${TYPE.cluster}", "name": "a",
        "commonLbConfig": {"zoneAwareLbConfig": {"minClusterSize": 18446744073709549568}}}]}`,
    ),
    expected: passed,
  },
  "a YAML 1.1 boolean is not a name": { bootstrap: CDS, files: cds("name: no"), expected: /^refused: .*valid string/ },
  "a Resource wrapper with a TTL is unwrapped": {
    bootstrap: BOTH,
    files: {
      ...lds(routeToApp),
      "cds.yaml": renderFile([TYPE.wrapper, `name: app, ttl: 60s, resource: {"@type": ${TYPE.cluster}, name: app}`]),
    },
    expected: passed,
  },
  "a single resource needs no list": {
    ...cdsFrom("cds.yaml", `resources: {"@type": ${TYPE.cluster}, name: a, connect_timeout: 0s}`),
    expected: /^refused: .*\(line 1, resources.connect_timeout\)$/,
  },
  "of two resources with one name the first counts": {
    bootstrap: CDS,
    files: cds("name: a", "name: a"),
    isAppliedAnyway: true,
    expected: passed,
  },
  "an inline route to a cluster that no source has is refused": {
    bootstrap: BOTH,
    files: { ...lds(routeToApp), ...cds("name: other") },
    expected:
      /^refused: validate lds.yaml: route: unknown cluster 'app' \(see line 2, resources\[0\]\S+route.cluster\)$/,
  },
  "a route may use a cluster from a file that epochd cannot parse": {
    bootstrap: BOTH.replace("cds.yaml", "cds.pb_text"),
    files: { ...lds(routeToApp), "cds.pb_text": `resources { [${TYPE.cluster}] { name: "app" } } # end` },
    expected: /^unknown: epochd cannot parse cds.pb_text$/,
  },
  "a resource of another type is refused": {
    bootstrap: LDS,
    files: { "lds.yaml": renderFile([TYPE.cluster, "name: a"]) },
    expected: /^refused: .*LDS expects envoy.config.listener.v3.Listener$/,
  },
  "a resource without a type is refused": {
    ...cdsFrom("cds.yaml", "resources: [{name: a}]"),
    expected: /^refused: .*missing @type/,
  },
  "YAML that only Envoy can parse is skipped": {
    ...cdsFrom("cds.yaml", `resources:\n- {"@type": ${TYPE.cluster},\nname: a\n}`),
    expected: /^unknown: epochd cannot parse cds.yaml$/,
  },
  "JSON that only Envoy can parse is skipped": {
    ...cdsFrom("cds.json", `{"resources": [{"@type": "${TYPE.cluster}", "name": "a",},]}`),
    expected: /^unknown: epochd cannot parse cds.json$/,
  },
  "binary protobuf is skipped": { ...cdsFrom("cds.pb", "\n\x011"), expected: /^unknown: epochd cannot parse cds.pb$/ },
  "broken YAML is refused": {
    ...cdsFrom("cds.yaml", "resources:\n- ["),
    expected: /^refused: read cds.yaml: yaml-cpp: error at line/,
  },
  "YAML in a JSON file is refused": { ...cdsFrom("cds.json", "resources: []"), expected: /^refused: read .*line 1/ },
  "a broken text protobuf is refused": { ...cdsFrom("cds.pb_text", "resources { x"), expected: /^refused: read/ },
  "an empty file is refused": { ...cdsFrom("cds.yaml", ""), expected: /^refused: read cds.yaml: .*empty/ },
  "clusters may use EDS, aggregate later clusters, and be named by a filter": {
    bootstrap: BOTH,
    files: {
      "eds.yaml": "resources: []",
      ...lds(renderListener(
        `route_config: {${renderHosts("cluster: all")}}, tracing: {provider: {name: zipkin, typed_config: {
          "@type": type.googleapis.com/envoy.config.trace.v3.ZipkinConfig, collector_cluster: app,
          collector_endpoint: /spans, collector_endpoint_version: HTTP_JSON}}}`,
      )),
      ...cds(
        `name: all, lb_policy: CLUSTER_PROVIDED, cluster_type: {name: aggregate, typed_config: {
          "@type": type.googleapis.com/envoy.extensions.clusters.aggregate.v3.ClusterConfig, clusters: [app]}}`,
        "name: app, type: EDS, eds_cluster_config: {eds_config: {path: DIR/eds.yaml}}",
      ),
    },
    expected: passed,
  },
  "a filter's cluster may come from a source that epochd cannot read": {
    bootstrap: BOTH.replace("cds.yaml", "cds.pb_text"),
    files: {
      ...lds(renderListener(`route_config: {}, tracing: {provider: {name: zipkin, typed_config: {
        "@type": type.googleapis.com/envoy.config.trace.v3.ZipkinConfig, collector_cluster: app,
        collector_endpoint: /spans, collector_endpoint_version: HTTP_JSON}}}`)),
      "cds.pb_text": `resources { [${TYPE.cluster}] { name: "app" } }`,
    },
    expected: /^unknown: /,
  },
  "a static listener shadows one from LDS, and a listener needs no name": {
    bootstrap: `${LDS}\nstatic_resources: {listeners: [{${renderListener()}}]}`,
    files: {
      "lds.yaml": renderFile(
        ...["web", '""'].map((name) => [TYPE.listener, renderListener(undefined, "", name)] as const),
      ),
    },
    expected: passed,
  },
});
