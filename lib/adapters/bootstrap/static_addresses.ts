/**
 * Extracts the addresses of the static listeners and of the admin interface from a bootstrap.
 *
 * @module
 */

import { asTree, field, list, type Tree } from "../../base/proto_json.ts";

/** An address that Envoy binds at startup. */
export interface StaticAddress {
  /** What binds the address, for messages: `admin` or `listener NAME`. */
  readonly of: string;
  readonly socket:
    | {
      readonly kind: "inet";
      readonly protocol: "tcp" | "udp";
      readonly host: string;
      readonly port: number;
      readonly reusePort: boolean;
      readonly takesIpv4: boolean;
      /**
       * Whether the address may be non-local: the listener sets IP_FREEBIND, IP_TRANSPARENT or custom socket options.
       */
      readonly isAnywhere: boolean;
    }
    /** A unix socket. A path that starts with `@` is in the abstract namespace. */
    | { readonly kind: "unix"; readonly path: string };
}

/**
 * Lists the addresses that Envoy binds at startup. Omits ports chosen by the kernel or by a resolver, and listeners
 * that do not bind.
 *
 * @param trees The parsed bootstrap file and the `--config-yaml` that Envoy merges over it.
 */
export function findStaticAddresses(trees: readonly Tree[]): readonly StaticAddress[] {
  const listeners = trees.flatMap((tree) => list(field(asTree(field(tree, "static_resources")), "listeners")));
  const admin = trees.map((tree) => asTree(field(asTree(tree.admin), "address"))).findLast((it) => it !== undefined);
  return [
    ...listeners.flatMap(getListenerAddresses),
    ...(admin === undefined
      ? []
      : parseSocketAddress(admin, { reusePort: false, isAnywhere: false }).map((socket) => ({ of: "admin", socket }))),
  ];
}

function getListenerAddresses(listener: Tree): readonly StaticAddress[] {
  const bindsNothing = field(listener, "bind_to_port") === false ||
    field(asTree(field(listener, "deprecated_v1")), "bind_to_port") === false ||
    field(listener, "api_listener") !== undefined || field(listener, "internal_listener") !== undefined;
  if (bindsNothing) return [];
  const address = asTree(field(listener, "address"));
  const more = list(field(listener, "additional_addresses")).map((one) => asTree(field(one, "address")));
  // The older field `reuse_port` has had no effect since Envoy 1.20, so only `enable_reuse_port` counts.
  const reusePort = field(listener, "enable_reuse_port") !== false;
  const isAnywhere = field(listener, "freebind") === true || field(listener, "transparent") === true ||
    list(field(listener, "socket_options")).length > 0;
  const sockets = [address, ...more].flatMap((one) =>
    one === undefined ? [] : parseSocketAddress(one, { reusePort, isAnywhere })
  );
  const name = field(listener, "name");
  return sockets.map((socket) => ({
    of: typeof name === "string" && name !== "" ? `listener ${name}` : "a listener",
    socket,
  }));
}

function parseSocketAddress(
  address: Tree,
  { reusePort, isAnywhere }: { readonly reusePort: boolean; readonly isAnywhere: boolean },
): readonly StaticAddress["socket"][] {
  const path = field(asTree(field(address, "pipe")), "path");
  if (typeof path === "string" && path !== "") return [{ kind: "unix", path }];
  const socket = asTree(field(address, "socket_address"));
  const [host, port] = [socket?.address, Number(field(socket, "port_value") ?? 0)];
  const isResolvedElsewhere = field(socket, "network_namespace_filepath") !== undefined ||
    field(socket, "resolver_name") !== undefined;
  if (typeof host !== "string" || isResolvedElsewhere || !(Number.isInteger(port) && port >= 1 && port <= 65535)) {
    return [];
  }
  const protocol = socket?.protocol === "UDP" || socket?.protocol === 1 ? "udp" : "tcp";
  const takesIpv4 = field(socket, "ipv4_compat") === true;
  return [{ kind: "inet", protocol, host, port, reusePort, takesIpv4, isAnywhere }];
}
