/**
 * A refusal of a real Envoy says where the error is.
 *
 * @module
 */
import assert from "node:assert/strict";
import { EnvoyChecks } from "../../../lib/adapters/preflight/checks.ts";
import { ENVOY_VERSIONS, envoyPath, type EnvoyVersion } from "../../support/envoy/envoys.ts";
import { TYPE } from "../../support/envoy/resource_files.ts";
import { startEpochd } from "../../support/epochd.ts";
import { tempDir } from "../../support/tempdir.ts";
import { until } from "../../support/until.ts";

const renderListener = (name: string) =>
  `  - name: ${name}
    address: {pipe: {path: "@${name}"}}
    filter_chains:
    - filters:
      - name: http
        typed_config:
          "@type": ${TYPE.manager}
          stat_prefix: ${name}
          route_config:
            virtual_hosts:
            - name: all
              domains: ["*"]
              routes:
              - match: {prefix: /${name}}
                route: {cluster: app, timeout: 5s}
              typed_per_filter_config: {}
          http_filters:
          - {name: router, typed_config: {"@type": ${TYPE.router}}}`;

const VALID =
  `node: {id: one, metadata: {note: "an invalid value for static_resources.listeners: unknown cluster field"}}
static_resources:
  listeners:
${renderListener("first")}
${renderListener("second")}
  clusters:
  - name: app
    type: STATIC
    connectTimeout: 1s
`;

const PER_ROUTE = `{"@type": ${TYPE.lua}PerRoute, disabled: true}`;

/** Each case replaces the last occurrence of a text. The refusal must give that line, and match the pattern. */
const CASES: readonly (readonly [from: string, to: string, expected: RegExp])[] = [
  ["type: STATIC", "type: *nope", /^yaml-cpp: .*anchor is not defined/],
  ["connectTimeout", "conectTimeout", /^no such field: 'conectTimeout' .*clusters\[0\]\.conectTimeout\)$/],
  ["timeout: 5s", "timeut: 5s", /^no such field: 'timeut' .*listeners\[1\].*\.route\.timeut\)$/],
  ["id: one", "id: n", /^not a valid string: .*node\.id\)$/],
  ['["*"]', "{a: b}", /^not a valid string: unexpected character: '\{'.*\.domains\)$/],
  ["timeout: 5s", "timeout: soon", /^duration must start with an integer .*\.timeout\)$/],
  ["timeout: 5s", "timeout: -5s", /^Invalid duration: .*\.timeout\)$/],
  ["STATIC", "STATICK", /^unknown enum value: 'STATICK' .*clusters\[0\]\.type\)$/],
  ["connectTimeout: 1s", "connectTimeout: 0s", /greater than 0s .*clusters\[0\]\.connectTimeout\)$/],
  ["{prefix: /second}", "{}", /"path_specifier", reason: is required \(line \d+, [^;]*listeners\[1\].*\.match\)$/],
  ["stat_prefix: second", 'stat_prefix: ""', /at least 1 characters \(line \d+, [^;]*listeners\[1\].*\.stat_prefix\)$/],
  ["filter_config: {}", `filter_config: {a: ${PER_ROUTE}, b: ${PER_ROUTE.replace("true", "x")}}`, /\.b\.disabled\)$/],
  ["v3.Router", "v3.Ruter", /^could not find @type 'type\.googleapis\.com\/\S+Ruter' .*@type\)$/],
  ["cluster: app", "cluster: ap", /^route: unknown cluster 'ap' .*\.route\.cluster\)$/],
  ["  - name: app", "  - {name: app}\n  - name: app", /duplicate cluster 'app' .*\[0\]\.name; .*\[1\]\.name\)$/],
  ["{prefix: /second}", '{safe_regex: {regex: "(hunter2"}}', /^missing \): \*\*\* .*\.regex\)$/],
];

async function explain(version: EnvoyVersion, name: string, text: string, userArgs: string[] = []): Promise<string> {
  await using dir = tempDir();
  const [bootstrapPath, binaryPath] = [dir.write(name, text), envoyPath(version)];
  const { refusal } = await new EnvoyChecks({ validateTimeoutMs: 120_000 }).validate(
    { bootstrap: "", binary: "", bootstrapPath, binaryPath },
    { baseId: 0, concurrency: 1, drainTimeMs: 1_000, parentShutdownTimeMs: 2_000, userArgs },
    "",
    new AbortController().signal,
  );
  return refusal?.detail ?? "accepted";
}

for (const version of ENVOY_VERSIONS) {
  Deno.test(`Envoy ${version}: a refusal for YAML gives the line and the field`, async () => {
    for (const [from, to, expected] of CASES) {
      const before = VALID.slice(0, VALID.lastIndexOf(from));
      const detail = await explain(version, "envoy.yaml", before + to + VALID.slice(before.length + from.length));
      assert.match(detail, expected);
      assert.match(detail, new RegExp(`line ${before.split("\n").length}\\b`));
    }
  });

  Deno.test(`Envoy ${version}: errors in JSON, --config-yaml, large and unparsable files are located`, async () => {
    const json = (text: string) => explain(version, "envoy.json", text);
    assert.match(await json('{\n"node": {"id": "a"\n"cluster": "b"}}'), /^expected ',' \(line 3, node\)$/);
    const any = `{"stats_sinks": [{"typed_config": {\n"@type": "${TYPE.lua}",\n\n"nope": 1}}]}`;
    assert.match(await json(any), /^no such field: 'nope' \(line 4, stats_sinks\[0\]\.typed_config\.nope\)$/);
    assert.equal(
      await explain(version, "envoy.yaml", VALID, ["--config-yaml", "node: {idd: 1}"]),
      "no such field: 'idd' (--config-yaml line 1, node.idd)",
    );
    const large = `node:\n  metadata: {a: ${"x".repeat(300_000)}}\n  id: [[{}]]`;
    assert.match(await explain(version, "envoy.yaml", large), /^not a valid string: .*\(line 3, node\.id/);
    assert.match(
      await explain(version, "envoy.yaml", "static_resources:\n  listeners:\n  - {name: a,\nnope: 1\n}"),
      /^no such field: 'nope' \(static_resources\.listeners\[0\]\.nope\)$/,
    );
    assert.doesNotMatch(await explain(version, "envoy.yaml", "# hunter2"), /hunter2/);
  });
}

Deno.test("a first start reports a constraint violation that Envoy prints after a long bootstrap", async () => {
  await using directory = tempDir();
  const text = `node: {id: ${"x".repeat(20_000)}}\nstatic_resources: {clusters: [{name: a, connect_timeout: 0s}]}`;
  await using epochd = startEpochd({
    envoyPath: envoyPath(),
    bootstrapPath: directory.write("a.yaml", text),
    directory,
  });
  const expected = "greater than 0s (line 2, static_resources.clusters[0].connect_timeout)";
  await until("epochd has logged the reason", () => JSON.stringify(epochd.log.events).includes(expected));
});
