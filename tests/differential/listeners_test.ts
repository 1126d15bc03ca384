/**
 * Listeners of every kind of address and socket.
 *
 * @module
 */
import { compareWithEnvoy } from "./compare.ts";
import {
  address,
  ADMIN,
  chains,
  changing,
  cluster,
  extension,
  EXTENSIONS,
  HCM_TYPE,
  http,
  listener,
  MAIN_ADDRESS,
  MAIN_LISTENER,
  NODE,
  resources,
  ROUTER,
  routes,
  text,
  UNBINDABLE,
  UPSTREAM,
} from "./parts.ts";
import {
  probeAbstractSocket,
  probeAdmin,
  probeBothPorts,
  probeDns,
  probeIpv6,
  probeReportedPort,
  probeTls,
  probeUnixSocket,
} from "./probes.ts";

const withListeners = (...listeners: string[]) => `${ADMIN}\n${resources(listeners)}`;

const DNS_LISTENER = text`
  {name: dns, address: {socket_address: {protocol: udp, address: 127.0.0.1, port_value: $PORT}}, listener_filters: [
    {name: dns, typed_config: {"@type": ${EXTENSIONS}.filters.udp.dns_filter.v3.DnsFilterConfig, stat_prefix: dns,
      server_config: {inline_dns_table: {virtual_domains: [
        {name: a.test, endpoint: {address_list: {address: [10.1.2.3]}}}]}}}}]}`.trim();

compareWithEnvoy("listeners", [
  { name: "none", envoy: "serves", bootstrap: `${NODE}\n${ADMIN}`, probe: probeAdmin },
  {
    name: "port 0",
    envoy: "serves",
    bootstrap: withListeners(listener("main", address("0"))),
    probe: probeReportedPort,
  },
  {
    name: "additional addresses",
    envoy: "serves",
    bootstrap: withListeners(
      listener("main", MAIN_ADDRESS, `additional_addresses: [{address: ${address("$OTHER_PORT")}}]`),
    ),
    probe: probeBothPorts,
  },
  {
    name: "both wildcards on one port",
    envoy: "serves",
    needs: "ipv6",
    bootstrap: withListeners(listener("v4", address("$PORT", "0.0.0.0")), listener("v6", address("$PORT", "::"))),
    probe: probeIpv6,
  },
  {
    name: "an IPv6 wildcard written in full, with ipv4_compat",
    envoy: "serves",
    needs: "ipv6",
    bootstrap: withListeners(
      listener("main", `{socket_address: {address: "0:0:0:0:0:0:0:0", port_value: $PORT, ipv4_compat: true}}`),
    ),
  },
  {
    name: "reuse_port off, with a statistics prefix",
    envoy: "serves",
    bootstrap: withListeners(listener("main", MAIN_ADDRESS, "enable_reuse_port: false, stat_prefix: admin")),
  },
  {
    name: "an unbound listener on a port that another process holds",
    envoy: "serves",
    bootstrap: withListeners(
      MAIN_LISTENER,
      listener("current", address("$UPSTREAM_PORT"), "bind_to_port: false"),
      listener("deprecated", UNBINDABLE, "deprecated_v1: {bind_to_port: false}"),
    ),
  },
  {
    name: "freebind on an address that the machine lacks",
    envoy: "serves",
    bootstrap: withListeners(MAIN_LISTENER, listener("floating", address("$PORT", "192.0.2.1"), "freebind: true")),
  },
  {
    name: "IP_FREEBIND as a socket option",
    envoy: "serves",
    bootstrap: withListeners(
      MAIN_LISTENER,
      listener("floating", address("$PORT", "192.0.2.1"), "socket_options: [{level: 0, name: 15, int_value: 1}]"),
    ),
  },
  { name: "only UDP", envoy: "serves", bootstrap: `${NODE}\n${withListeners(DNS_LISTENER)}`, probe: probeDns },
  { name: "UDP and TCP on one port", envoy: "serves", bootstrap: withListeners(DNS_LISTENER, MAIN_LISTENER) },
  {
    name: "a unix socket",
    envoy: "serves",
    bootstrap: withListeners(listener("main", "{pipe: {path: ./listener.sock}}")),
    probe: probeUnixSocket,
  },
  {
    name: "an abstract socket",
    envoy: "serves",
    bootstrap: withListeners(listener("main", `{pipe: {path: "@listener-$PORT"}}`)),
    probe: probeAbstractSocket,
  },
  {
    name: "an internal listener behind a TCP proxy",
    envoy: "serves",
    bootstrap: text`
      ${ADMIN}
      bootstrap_extensions:
      - ${extension("envoy.bootstrap.internal_listener", "bootstrap.internal_listener.v3.InternalListener")}
      static_resources:
        listeners:
        - address: ${MAIN_ADDRESS}
          filter_chains:
          - filters: [${extension("tcp", "filters.network.tcp_proxy.v3.TcpProxy", "stat_prefix: tcp, cluster: inner")}]
        - {name: inner, internal_listener: {}, filter_chains: ${chains()}}
        clusters:
        - ${cluster("inner", "{envoy_internal_address: {server_listener_name: inner}}")}`,
  },
  {
    name: "an API listener, which only Envoy Mobile supports",
    envoy: { rejects: /missing the API listener extension/ },
    bootstrap: text`
      ${ADMIN}
      static_resources:
        listeners:
        - ${MAIN_LISTENER}
        - name: api
          address: ${UNBINDABLE}
          api_listener:
            api_listener: {"@type": ${HCM_TYPE}, stat_prefix: api, ${routes()}, http_filters: [${ROUTER}]}`,
  },
  {
    name: "the changed bootstrap renames a listener",
    envoy: "serves",
    bootstrap: withListeners(listener("$VERSION", MAIN_ADDRESS, "traffic_direction: INBOUND, drain_type: MODIFY_ONLY")),
  },
  {
    name: "TLS with relative file names",
    envoy: "serves",
    needs: "certificate",
    bootstrap: text`
      ${ADMIN}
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
                  tls_certificates: [{certificate_chain: {filename: server.crt}, private_key: {filename: server.key}}]`,
    probe: probeTls,
  },
  {
    name: "Lua in a block scalar",
    envoy: "serves",
    bootstrap: text`
      ${ADMIN}
      !ignore script: &script |
        function envoy_on_response(handle)
          -- admin: {address: none}
          handle:headers():add("x-probe", "lua #1")
        end
      static_resources:
        listeners:
        - address: ${MAIN_ADDRESS}
          filter_chains:
          - filters:
            - name: http
              typed_config:
                "@type": ${HCM_TYPE}
                stat_prefix: in
                ${routes("route: {cluster: upstream}, name: $VERSION")}
                http_filters:
                - ${extension("lua", "filters.http.lua.v3.Lua", "default_source_code: {inline_string: *script }")}
                - ${ROUTER}
        clusters: [${UPSTREAM}]`,
  },
  {
    name: "a port that another process holds",
    envoy: { rejects: /in use/ },
    bootstrap: withListeners(listener("main", address("$UPSTREAM_PORT"))),
  },
  {
    name: "two on port 0",
    envoy: "serves",
    bootstrap: withListeners(MAIN_LISTENER, listener("first", address("0")), listener("second", address("0"))),
  },
  {
    name: "the changed bootstrap removes a listener and widens the other to the wildcard",
    envoy: "serves",
    bootstrap: changing(
      withListeners(MAIN_LISTENER, listener("other", address("$OTHER_PORT"))),
      withListeners(listener("main", address("$PORT", "0.0.0.0"))),
    ),
  },
  {
    name: "QUIC and TCP on one port",
    envoy: "serves",
    needs: "certificate",
    bootstrap: text`
      ${ADMIN}
      static_resources:
        listeners:
        - ${MAIN_LISTENER}
        - address: {socket_address: {protocol: 1, address: 127.0.0.1, port_value: $PORT}}
          udp_listener_config: {quic_options: {}}
          filter_chains:
          - filters: [${http(`codec_type: HTTP3, ${routes()}`)}]
            transport_socket:
              name: quic
              typed_config:
                "@type": ${EXTENSIONS}.transport_sockets.quic.v3.QuicDownstreamTransport
                downstream_tls_context:
                  common_tls_context:
                    tls_certificates: {certificate_chain: {filename: server.crt}, private_key: {filename: server.key}}`,
  },
]);
