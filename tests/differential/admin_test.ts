/**
 * The admin interface and Envoy's log, which epochd depends on and a bootstrap is free to configure.
 *
 * @module
 */
import { compareWithEnvoy } from "./compare.ts";
import { address, ADMIN_ADDRESS, changing, extension, LISTENERS, PLAIN, text } from "./parts.ts";
import { probeHttpAndAdmin } from "./probes.ts";

const probeAdminPort = probeHttpAndAdmin(({ ADMIN_PORT }) => ({ port: ADMIN_PORT }));

compareWithEnvoy("admin", [
  { name: "no admin", envoy: "serves", bootstrap: LISTENERS },
  {
    name: "admin without an address",
    envoy: "serves",
    bootstrap: text`
      admin: {access_log: [${extension("log", "access_loggers.file.v3.FileAccessLog", "path: admin.log")}]}
      ${LISTENERS}`,
  },
  { name: "admin on port 0", envoy: "serves", bootstrap: `admin: {address: ${address("0")}}\n${LISTENERS}` },
  {
    name: "port 0 with the user's own --admin-address-path",
    envoy: "serves",
    bootstrap: `admin: {address: ${address("0")}}\n${LISTENERS}`,
    args: ["--admin-address-path", "admin.txt"],
    probe: probeHttpAndAdmin(({ DIR }) => ({ port: Number(Deno.readTextFileSync(`${DIR}/admin.txt`).split(":")[1]) })),
  },
  {
    name: "the IPv4 wildcard",
    envoy: "serves",
    bootstrap: `admin: {address: ${address("$ADMIN_PORT", "0.0.0.0")}}\n${LISTENERS}`,
    probe: probeAdminPort,
  },
  {
    name: "the IPv6 wildcard",
    envoy: "serves",
    needs: "ipv6",
    bootstrap: `admin: {address: ${address("$ADMIN_PORT", "::")}}\n${LISTENERS}`,
    probe: probeHttpAndAdmin(({ ADMIN_PORT }) => ({ hostname: "::1", port: ADMIN_PORT })),
  },
  {
    name: "the IPv6 wildcard with ipv4_compat",
    envoy: "serves",
    needs: "ipv6",
    bootstrap:
      `admin: {address: {socket_address: {address: "::", port_value: $ADMIN_PORT, ipv4_compat: true}}}\n${LISTENERS}`,
    probe: probeAdminPort,
  },
  {
    name: "a unix socket with a relative path",
    envoy: "serves",
    bootstrap: `admin: {address: {pipe: {path: admin.sock, mode: 0660}}}\n${LISTENERS}`,
    probe: async (variables) => {
      const path = `${variables.DIR}/admin.sock`;
      return `${await probeHttpAndAdmin(() => ({ path }))(variables)} ${Deno.statSync(path).mode}`;
    },
  },
  {
    name: "an abstract socket",
    envoy: "serves",
    bootstrap: `admin: {address: {pipe: {path: "@admin-$ADMIN_PORT"}}}\n${LISTENERS}`,
    probe: probeHttpAndAdmin(({ ADMIN_PORT }) => ({ path: `\0admin-${ADMIN_PORT}` })),
  },
  {
    name: "SO_REUSEPORT and TCP_NODELAY on the admin socket",
    envoy: "serves",
    bootstrap: text`
      admin:
        address: ${ADMIN_ADDRESS}
        socket_options: [{level: 1, name: 15, int_value: 1, state: STATE_PREBIND}, {level: 6, name: 1, int_value: 1}]
      ${LISTENERS}`,
    probe: probeAdminPort,
  },
  {
    name: "the changed bootstrap moves the admin",
    envoy: "serves",
    bootstrap: `admin: {address: {pipe: {path: $DIR/$VERSION.sock}}}\n${LISTENERS}`,
  },
  {
    name: "allow_paths with only /ready and the Prometheus statistics",
    envoy: "serves",
    bootstrap: text`
      admin:
        address: ${ADMIN_ADDRESS}
        allow_paths: [{exact: /ready}, {prefix: /stats/prometheus}]
      ${LISTENERS}`,
    probe: probeAdminPort,
  },
  {
    name: "allow_paths with a regular expression for everything",
    envoy: "serves",
    bootstrap: `admin: {address: ${ADMIN_ADDRESS}, allow_paths: [{safe_regex: {regex: "(?i)/.*"}}]}\n${LISTENERS}`,
  },
  {
    name: "a text log format",
    envoy: "serves",
    bootstrap: `${PLAIN}\napplication_log_config: {log_format: {text_format: "%Y-%m-%dT%T.%fZ\\t%l\\t%v"}}`,
  },
  {
    name: "a JSON log format in camelCase",
    envoy: "serves",
    bootstrap: `${PLAIN}\napplicationLogConfig: {logFormat: {jsonFormat: {severity: "%l", message: "%j"}}}`,
  },
  {
    name: "a log format that first appears in the changed bootstrap",
    envoy: "serves",
    bootstrap: changing(PLAIN, `${PLAIN}\napplication_log_config: {log_format: {text_format: "%v"}}`),
  },
  {
    name: "logging switched off and sent to a file",
    envoy: "serves",
    bootstrap: PLAIN,
    args: ["--log-level", "off", "--log-path", "envoy.log"],
  },
  {
    name: "a host name as the admin address",
    envoy: { rejects: /malformed IP address/ },
    bootstrap: `admin: {address: ${address("$ADMIN_PORT", "localhost")}}\n${LISTENERS}`,
  },
  { name: "the changed bootstrap adds an admin", envoy: "serves", bootstrap: changing(LISTENERS, PLAIN) },
  { name: "the changed bootstrap removes the admin", envoy: "serves", bootstrap: changing(PLAIN, LISTENERS) },
]);
