import { deepStrictEqual, match, strictEqual } from "node:assert/strict";
import { toConnectableAddress } from "../../../../lib/adapters/bootstrap/admin_address.ts";
import { parseBootstrap } from "../../../../lib/adapters/preflight/bootstrap.ts";

function parseAdminAddress(text: string, path?: string, configYaml?: string) {
  const bootstrap = parseBootstrap(text, path ?? "envoy.yaml", configYaml);
  if (bootstrap.kind !== "parsed") throw new Error(JSON.stringify(bootstrap));
  const { admin } = bootstrap;
  if (typeof admin === "string") return admin;
  return admin.kind === "tcp" ? toConnectableAddress(admin.host, admin.port) : { kind: "unix", path: admin.path };
}

const makeAdminYaml = (address: string, port: string) =>
  `admin: {address: {socket_address: {address: "${address}", port_value: ${port}}}}`;

Deno.test("a TCP admin address is read from YAML and JSON, in snake_case and camelCase", () => {
  const expected = { kind: "tcp", host: "127.0.0.1", port: 9901 };
  deepStrictEqual(parseAdminAddress(makeAdminYaml("127.0.0.1", "9901")), expected);
  deepStrictEqual(parseAdminAddress(makeAdminYaml("127.0.0.1", '"9901"')), expected);
  const camel = { admin: { address: { socketAddress: { address: "127.0.0.1", portValue: 9901 } } } };
  deepStrictEqual(parseAdminAddress(JSON.stringify(camel), "envoy.json"), expected);
  deepStrictEqual(parseAdminAddress(JSON.stringify(camel), "envoy.yaml"), expected);
});

Deno.test("an admin address on a unix socket is read from the bootstrap", () => {
  deepStrictEqual(parseAdminAddress("admin: {address: {pipe: {path: /run/a.sock}}}"), {
    kind: "unix",
    path: "/run/a.sock",
  });
});

Deno.test("a wildcard admin address is mapped to loopback", () => {
  deepStrictEqual(parseAdminAddress(makeAdminYaml("0.0.0.0", "1")), { kind: "tcp", host: "127.0.0.1", port: 1 });
  deepStrictEqual(parseAdminAddress(makeAdminYaml("::", "1")), { kind: "tcp", host: "::1", port: 1 });
  deepStrictEqual(parseAdminAddress(makeAdminYaml("0:0:0:0:0:0:0:0", "1")), { kind: "tcp", host: "::1", port: 1 });
  deepStrictEqual(parseAdminAddress(makeAdminYaml("::1", "1")), { kind: "tcp", host: "::1", port: 1 });
});

Deno.test("a bootstrap without an admin address has none", () => {
  strictEqual(parseAdminAddress("static_resources: {}"), "none");
  strictEqual(parseAdminAddress("admin: {address: null}"), "none");
});

Deno.test("an admin address that Envoy would reject is unknown", () => {
  const addresses = [
    "5",
    "{}",
    "{envoy_internal_address: {}}",
    "{socket_address: {address: 127.0.0.1, port_value: 99999}}",
    "{socket_address: {address: localhost, port_value: 1}}",
    "{socket_address: {address: 127.0.0.1, port_value: 1, resolver_name: mine}}",
    "{pipe: {path: ''}}",
    "{pipe: {path: a, mode: 600}}",
    "{pipe: {path: '@a', mode: 0600}}",
    `{pipe: {path: ${"a".repeat(108)}}}`,
  ];
  for (const address of addresses) strictEqual(parseAdminAddress(`admin: {address: ${address}}`), "unknown", address);
  strictEqual(parseAdminAddress("{}", "a.yaml", "admin: 5"), "unknown");
});

Deno.test("--config-yaml is merged into the admin address field by field", () => {
  const merge = (address: string) =>
    parseAdminAddress(makeAdminYaml("127.0.0.1", "1"), "a.yaml", `admin: {address: ${address}}`);
  deepStrictEqual(merge("{socketAddress: {portValue: 2}}"), { kind: "tcp", host: "127.0.0.1", port: 2 });
  deepStrictEqual(merge("{socket_address: {address: 127.0.0.2}}"), { kind: "tcp", host: "127.0.0.2", port: 1 });
  deepStrictEqual(merge("{}"), { kind: "tcp", host: "127.0.0.1", port: 1 });
  deepStrictEqual(merge("{pipe: {path: a}}"), { kind: "unix", path: "a" });
  deepStrictEqual(merge("{socket_address: {address: '', port_value: 0}}"), { kind: "tcp", host: "127.0.0.1", port: 0 });
});

Deno.test("--config-yaml overrides the bootstrap file, as it does in Envoy", () => {
  deepStrictEqual(parseAdminAddress(makeAdminYaml("127.0.0.1", "1"), "a.yaml", makeAdminYaml("127.0.0.1", "2")), {
    kind: "tcp",
    host: "127.0.0.1",
    port: 2,
  });
  deepStrictEqual(parseAdminAddress(makeAdminYaml("127.0.0.1", "1"), "a.yaml", "node: {id: a}"), {
    kind: "tcp",
    host: "127.0.0.1",
    port: 1,
  });
});

Deno.test("the bootstrap format is chosen by file extension, as it is in Envoy", () => {
  const yaml = makeAdminYaml("127.0.0.1", "1");
  for (const path of ["a.yaml", "a.yml", "a.YAML"]) strictEqual(parseBootstrap(yaml, path).kind, "parsed", path);
  for (const path of ["a.json", "a.conf", "a"]) strictEqual(parseBootstrap(yaml, path).kind, "unparsed", path);
  strictEqual(parseBootstrap("admin {}", "a.pb_text").kind, "unparsed");
  strictEqual(parseBootstrap("", "a.pb").kind, "unparsed");
});

Deno.test("an unparsed bootstrap is reported in one line", () => {
  for (const text of ["admin: {address\n", "a: b: c", "\tadmin: 1", "just text", "- 1"]) {
    const result = parseBootstrap(text, "a.yaml");
    strictEqual(result.kind, "unparsed", text);
    if (result.kind === "unparsed") match(result.problem, /^not (YAML|a YAML map).*$/);
  }
  const json = parseBootstrap("{", "a.json");
  if (json.kind !== "unparsed") throw new Error("taken");
  match(json.problem, /not JSON/);
  match(JSON.stringify(parseBootstrap("{}", "a.json", "a: b: c")), /--config-yaml: not YAML/);
});

Deno.test("duplicate keys and many aliases in a bootstrap are left for Envoy to judge", () => {
  strictEqual(
    parseBootstrap(`${makeAdminYaml("127.0.0.1", "1")}\nnode: {id: a}\nnode: {id: b}`, "a.yaml").kind,
    "parsed",
  );
  const anchors = `node: &n {id: a}\nlist: [${Array(200).fill("*n").join(",")}]\n${makeAdminYaml("127.0.0.1", "1")}`;
  strictEqual(parseBootstrap(anchors, "a.yaml").kind, "parsed");
});

Deno.test("the bootstrap's referenced files include those that Envoy reads, but not logs or sockets", () => {
  const text = `
admin: {access_log: [{typed_config: {path: /var/log/admin}}], address: {pipe: {path: /run/admin.sock}}}
dynamic_resources: {cds_config: {path_config_source: {path: /etc/cds.yaml, watched_directory: {path: /etc}}}}
static_resources:
  listeners:
  - address: {pipe: {path: /run/listener.sock}}
    filter_chains:
    - filters: [{typed_config: {access_log: [{typed_config: {path: /var/log/access}}]}}]
      transport_socket: {typed_config: {common_tls_context: {tls_certificates: [
        {certificate_chain: {filename: cert.pem}, private_key: {filename: /etc/key.pem}}, {private_key: {filename: /etc/key.pem}}]}}}
`;
  const parsed = parseBootstrap(text, "a.yaml", "stats_config: {file: {filename: /etc/more}}");
  if (parsed.kind !== "parsed") throw new Error(JSON.stringify(parsed));
  deepStrictEqual(parsed.namedFiles.map(({ path }) => path), [
    "/etc/cds.yaml",
    `${Deno.cwd()}/cert.pem`,
    "/etc/key.pem",
    "/etc/more",
  ]);
});

Deno.test("a bootstrap may use YAML tags, multiple documents and hexadecimal numbers", () => {
  const tagged = `!ignore x: 1\nnode: !ignore {id: a}\nlist: !mine [1, !ignore 2]\n${makeAdminYaml("127.0.0.1", "1")}`;
  strictEqual(parseBootstrap(tagged, "a.yaml").kind, "parsed");
  const several = `${makeAdminYaml("127.0.0.1", "1")}\n---\nadmin: {}\n`;
  deepStrictEqual(parseAdminAddress(several, "a.yaml"), { kind: "tcp", host: "127.0.0.1", port: 1 });
  const odd = `admin: &a\n  address:\n    socket_address: {address: "127.0.0.1", port_value: 0x26AD}\ncopy: *a\n`;
  deepStrictEqual(parseAdminAddress(odd, "a.yaml"), { kind: "tcp", host: "127.0.0.1", port: 9901 });
});

Deno.test("alias bombs, cycles and deep nesting in a bootstrap neither hang nor crash the parser", () => {
  const bomb = ["a0: &a0 {filename: /etc/a}"];
  for (let level = 1; level <= 60; level++) {
    const one = `*a${level - 1}`;
    bomb.push(`a${level}: &a${level} [${Array(10).fill(one).join(", ")}]`);
  }
  const parsed = parseBootstrap(`${bomb.join("\n")}\n${makeAdminYaml("127.0.0.1", "1")}`, "a.yaml");
  if (parsed.kind !== "parsed") throw new Error(JSON.stringify(parsed));
  deepStrictEqual(parsed.namedFiles.map(({ path }) => path), ["/etc/a"]);
  strictEqual(
    parseBootstrap(`dynamic_resources: &a {b: [*a]}\n${makeAdminYaml("127.0.0.1", "1")}`, "a.yaml").kind,
    "unparsed",
  );
  strictEqual(parseBootstrap("[".repeat(200_000), "a.yaml").kind, "unparsed");
});
