import { deepStrictEqual } from "node:assert/strict";
import { findStaticAddresses, findStaticListeners } from "../../../../lib/adapters/bootstrap/static_addresses.ts";

const inet = { kind: "inet", protocol: "tcp", reusePort: true, takesIpv4: false, isAnywhere: false } as const;
const makeSocketAddress = (address: string, port: unknown, more = {}) => ({
  address: { socket_address: { address, port_value: port, ...more } },
});
const findListenerAddresses = (...listeners: unknown[]) => findStaticAddresses([{ static_resources: { listeners } }]);

Deno.test("all static listener addresses and the effective admin address are extracted with their socket options", () => {
  const file = {
    admin: makeSocketAddress("127.0.0.1", 9901),
    staticResources: {
      listeners: [
        {
          name: "edge",
          ...makeSocketAddress("::", 443, { ipv4Compat: true }),
          additional_addresses: [makeSocketAddress("10.0.0.1", "80")],
        },
        {
          name: "quic",
          ...makeSocketAddress("0.0.0.0", 443, { protocol: "UDP" }),
          enableReusePort: false,
          freebind: true,
        },
        { address: { pipe: { path: "/run/l" } } },
      ],
    },
  };
  const merged = { admin: { address: { pipe: { path: "@admin" } } } };
  deepStrictEqual(findStaticAddresses([file, merged]), [
    { of: "listener edge", socket: { ...inet, host: "::", port: 443, takesIpv4: true } },
    { of: "listener edge", socket: { ...inet, host: "10.0.0.1", port: 80 } },
    {
      of: "listener quic",
      socket: { ...inet, protocol: "udp", host: "0.0.0.0", port: 443, reusePort: false, isAnywhere: true },
    },
    { of: "a listener", socket: { kind: "unix", path: "/run/l" } },
    { of: "admin", socket: { kind: "unix", path: "@admin" } },
  ]);
});

Deno.test("listeners that bind no fixed port in this network namespace have no static address", () => {
  deepStrictEqual(findListenerAddresses({ ...makeSocketAddress("127.0.0.1", 80), bind_to_port: false }), []);
  deepStrictEqual(findListenerAddresses({ ...makeSocketAddress("127.0.0.1", 80), api_listener: {} }), []);
  deepStrictEqual(findListenerAddresses({ name: "inner", internal_listener: {} }), []);
  deepStrictEqual(
    findListenerAddresses(
      makeSocketAddress("127.0.0.1", 0),
      makeSocketAddress("127.0.0.1", "soon"),
      { address: "x" },
      null,
      "x",
    ),
    [],
  );
  deepStrictEqual(
    findListenerAddresses(makeSocketAddress("127.0.0.1", 80, { network_namespace_filepath: "/run/netns/a" })),
    [],
  );
});

Deno.test("the static listeners are the TCP and unix addresses of the file and of --config-yaml", () => {
  const edge = {
    ...makeSocketAddress("::", 443),
    trafficDirection: "inbound",
    socket_options: [{ level: 6, name: 1 }],
    additional_addresses: [makeSocketAddress("10.0.0.1", "80")],
  };
  const trees = [{ static_resources: { listeners: [edge] } }, {
    staticResources: { listeners: { address: { pipe: { path: "@l" } } } },
  }];
  const options = [{ level: 6, name: 1, value: 0 }];
  deepStrictEqual(findStaticListeners(trees).map(({ url, isInbound, options }) => ({ url, isInbound, options })), [
    { url: "tcp://[::]:443", isInbound: true, options },
    { url: "tcp://10.0.0.1:80", isInbound: true, options },
    { url: "unix://@l", isInbound: false, options: [] },
  ]);
});

Deno.test("a listener whose socket cannot be requested by its address is not a static listener", () => {
  const listeners = [
    makeSocketAddress("127.0.0.1", 0),
    makeSocketAddress("localhost", 80),
    makeSocketAddress("127.0.0.1", 80, { network_namespace_filepath: "/run/netns/a" }),
    { ...makeSocketAddress("127.0.0.1", 80), bind_to_port: {} },
    { internal_listener: {} },
  ];
  deepStrictEqual(findStaticListeners([{ static_resources: { listeners } }]), []);
});
