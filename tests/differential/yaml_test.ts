/**
 * YAML as Envoy reads it. yaml-cpp is more lenient than the YAML specification, and Envoy gives scalars its own types.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { compareWithEnvoy, type Row, substitute } from "./compare.ts";
import {
  address,
  ADMIN,
  ADMIN_ADDRESS,
  chains,
  http,
  listener,
  LISTENERS,
  MAIN_ADDRESS,
  MAIN_LISTENER,
  PLAIN,
  resources,
  respond,
  routes,
  text,
  UNBINDABLE,
} from "./parts.ts";
import { probeHttpAndAdmin } from "./probes.ts";

const probeAdminPort = probeHttpAndAdmin(({ ADMIN_PORT }) => ({ port: ADMIN_PORT }));

function encoded(source: string, encoding: "utf16le" | "latin1"): Row["bootstrap"] {
  return (variables) => Buffer.from(substitute(source, variables), encoding);
}

compareWithEnvoy("yaml", [
  {
    name: "block style with comments and document markers",
    envoy: "serves",
    bootstrap: text`
      %YAML 1.1
      ---
      # admin: {address: {socket_address: {address: 127.0.0.1, port_value: 1}}}
      admin:
        address:
          socket_address:
            address: 127.0.0.1 # loopback
            port_value: $ADMIN_PORT
      static_resources:
        listeners:
        - address:
            socket_address:
              ? address
              : 127.0.0.1
              port_value: $PORT
          filter_chains:
          - filters:
            - ${http()}
      ...`,
  },
  {
    name: "flow collections that are not indented",
    envoy: "serves",
    bootstrap: text`
      admin: {
      address: ${ADMIN_ADDRESS},
      }
      static_resources:
        listeners: [
      ${MAIN_LISTENER}
      ]`,
    probe: probeAdminPort,
  },
  {
    name: "a quoted string that continues without indentation",
    envoy: "serves",
    bootstrap: text`
      node:
        id: "two
      lines"
      ${PLAIN}`,
  },
  {
    name: "tabs after colons and inside flow collections",
    envoy: "serves",
    bootstrap: `admin:\t{\n\taddress:\t${ADMIN_ADDRESS}\n\t}\t# comment\n${LISTENERS}\n`,
  },
  { name: "a byte order mark and CRLF", envoy: "serves", bootstrap: `\uFEFF${ADMIN}\r\n${LISTENERS}\r\n` },
  {
    name: "a control character in a comment",
    envoy: "serves",
    bootstrap: `# \x1b[1mgenerated\x1b[0m\n${PLAIN}`,
  },
  {
    name: "anchors under an ignored key, one of them defined twice",
    envoy: "serves",
    bootstrap: text`
      !ignore definitions:
      - &at ${UNBINDABLE}
      - &at ${MAIN_ADDRESS}
      - &admin {address: ${ADMIN_ADDRESS}}
      admin: *admin
      ${resources([listener("main", "*at ")])}`,
  },
  {
    name: "ignored keys that repeat real ones",
    envoy: "serves",
    bootstrap: text`
      ${PLAIN}
      !ignore admin: {address: ${address("$CLOSED_PORT")}}
      !ignore static_resources: {listeners: [${listener("unused", UNBINDABLE)}]}`,
  },
  {
    name: "an ignored key in a bootstrap without admin",
    envoy: "serves",
    bootstrap: text`
      !ignore shared: &at ${MAIN_ADDRESS}
      !ignore admin: {address: ${address("$CLOSED_PORT")}}
      ${resources([listener("main", "*at ")])}`,
  },
  {
    name: "duplicate keys",
    envoy: "serves",
    bootstrap: text`
      admin: {address: ${address("$OTHER_PORT")}}
      ${PLAIN}`,
  },
  {
    name: "a second document",
    envoy: "serves",
    bootstrap: text`
      ${PLAIN}
      ---
      admin: {address: ${address("$CLOSED_PORT")}}
      kind: not a bootstrap`,
  },
  {
    name: "YAML 1.1 booleans",
    envoy: "serves",
    bootstrap: `${ADMIN}\n` + resources([
      listener("main", MAIN_ADDRESS, "bind_to_port: Yes, enable_reuse_port: ON"),
      listener("first", address("80", "192.0.2.1"), "bind_to_port: no"),
      listener("second", address("80", "192.0.2.2"), "bind_to_port: Off"),
      listener("third", address("80", "192.0.2.3"), "bind_to_port: n"),
    ]),
  },
  {
    name: "quoted numbers and booleans",
    envoy: "serves",
    bootstrap: text`
      admin: {address: ${address('"$ADMIN_PORT"')}}
      ${resources([listener("main", address("'$PORT'")), listener("unbound", UNBINDABLE, 'bind_to_port: "false"')])}`,
  },
  {
    name: "hexadecimal and octal ports",
    envoy: "serves",
    bootstrap: ({ ADMIN_PORT, PORT }) =>
      text`
        admin: {address: ${address(`0${ADMIN_PORT.toString(8)}`)}}
        ${resources([listener("main", address(`0x${PORT.toString(16)}`))])}`,
    probe: probeAdminPort,
  },
  {
    name: "standard and unknown tags",
    envoy: "serves",
    bootstrap: text`
      node: !!map {id: !Ref name, cluster: !!binary dGFibGU=}
      admin: !settings {address: ${address("!!int $ADMIN_PORT")}}
      ${LISTENERS}`,
  },
  {
    name: "plain scalars that are strings only for Envoy, without admin",
    envoy: "serves",
    bootstrap: resources([listener(
      "main",
      MAIN_ADDRESS,
      "",
      http(routes(
        `${respond("$VERSION")}, response_headers_to_add: [{header: {key: x-probe, value: 1.10}}], name: 2024-01-02`,
      )),
    )]),
  },
  {
    name: "camelCase field names",
    envoy: "serves",
    bootstrap: text`
      admin: {address: {socketAddress: {address: 127.0.0.1, portValue: $ADMIN_PORT}}}
      staticResources:
        listeners:
        - {address: {socketAddress: {address: 127.0.0.1, portValue: $PORT}}, filterChains: ${chains()}}
        - {address: ${UNBINDABLE}, bindToPort: false, filterChains: ${chains()}}`,
  },
  {
    name: "null values",
    envoy: "serves",
    bootstrap: text`
      admin:
      node: ~
      dynamic_resources: null
      stats_config:
      ${LISTENERS}`,
  },
  {
    name: "a single value for a repeated field",
    envoy: "serves",
    bootstrap: text`
      ${ADMIN}
      static_resources:
        listeners: ${MAIN_LISTENER}`,
  },
  {
    name: "a merge key",
    envoy: { rejects: /<<|\\u003c/ },
    bootstrap: text`
      !ignore shared: &shared {address: ${ADMIN_ADDRESS}}
      admin: {<<: *shared}
      ${LISTENERS}`,
  },
  { name: "an unclosed bracket", envoy: { rejects: /line \d+/ }, bootstrap: `${PLAIN}\nnode: {id: [one}\n` },
  { name: "UTF-16", envoy: "serves", bootstrap: encoded(`\uFEFF${PLAIN}`, "utf16le"), probe: probeAdminPort },
  { name: "Latin-1 in a comment", envoy: "serves", bootstrap: encoded(`# Z\xfcrich\n${PLAIN}`, "latin1") },
]);
