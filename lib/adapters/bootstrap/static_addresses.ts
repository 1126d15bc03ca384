/**
 * Extracts the addresses of the static listeners and of the admin interface from a bootstrap.
 *
 * @module
 */

import { asJsonObject, asObjectList, getProtoField, type JsonObject } from "../../base/proto_json.ts";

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
export function findStaticAddresses(trees: readonly JsonObject[]): readonly StaticAddress[] {
  const listeners = trees.flatMap((tree) =>
    asObjectList(getProtoField(asJsonObject(getProtoField(tree, "static_resources")), "listeners"))
  );
  const admin = trees.map((tree) => asJsonObject(getProtoField(asJsonObject(tree.admin), "address"))).findLast((it) =>
    it !== undefined
  );
  return [
    ...listeners.flatMap(getListenerAddresses),
    ...(admin === undefined
      ? []
      : parseSocketAddress(admin, { reusePort: false, isAnywhere: false }).map((socket) => ({ of: "admin", socket }))),
  ];
}

function getListenerAddresses(listener: JsonObject): readonly StaticAddress[] {
  const bindsNothing = getProtoField(listener, "bind_to_port") === false ||
    getProtoField(asJsonObject(getProtoField(listener, "deprecated_v1")), "bind_to_port") === false ||
    getProtoField(listener, "api_listener") !== undefined || getProtoField(listener, "internal_listener") !== undefined;
  if (bindsNothing) return [];
  const address = asJsonObject(getProtoField(listener, "address"));
  const more = asObjectList(getProtoField(listener, "additional_addresses")).map((one) =>
    asJsonObject(getProtoField(one, "address"))
  );
  // The older field `reuse_port` has had no effect since Envoy 1.20, so only `enable_reuse_port` counts.
  const reusePort = getProtoField(listener, "enable_reuse_port") !== false;
  const isAnywhere = getProtoField(listener, "freebind") === true || getProtoField(listener, "transparent") === true ||
    asObjectList(getProtoField(listener, "socket_options")).length > 0;
  const sockets = [address, ...more].flatMap((one) =>
    one === undefined ? [] : parseSocketAddress(one, { reusePort, isAnywhere })
  );
  const name = getProtoField(listener, "name");
  return sockets.map((socket) => ({
    of: typeof name === "string" && name !== "" ? `listener ${name}` : "a listener",
    socket,
  }));
}

function parseSocketAddress(
  address: JsonObject,
  { reusePort, isAnywhere }: { readonly reusePort: boolean; readonly isAnywhere: boolean },
): readonly StaticAddress["socket"][] {
  const path = getProtoField(asJsonObject(getProtoField(address, "pipe")), "path");
  if (typeof path === "string" && path !== "") return [{ kind: "unix", path }];
  const socket = asJsonObject(getProtoField(address, "socket_address"));
  const [host, port] = [socket?.address, Number(getProtoField(socket, "port_value") ?? 0)];
  const isResolvedElsewhere = getProtoField(socket, "network_namespace_filepath") !== undefined ||
    getProtoField(socket, "resolver_name") !== undefined;
  if (typeof host !== "string" || isResolvedElsewhere || !(Number.isInteger(port) && port >= 1 && port <= 65535)) {
    return [];
  }
  const protocol = socket?.protocol === "UDP" || socket?.protocol === 1 ? "udp" : "tcp";
  const takesIpv4 = getProtoField(socket, "ipv4_compat") === true;
  return [{ kind: "inet", protocol, host, port, reusePort, takesIpv4, isAnywhere }];
}
