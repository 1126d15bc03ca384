/**
 * Extracts the addresses of the static listeners and of the admin interface from a bootstrap.
 *
 * @module
 */

import {
  asJsonObject,
  asObjectList,
  getProtoBool,
  getProtoField,
  isProtoEnum,
  type JsonObject,
} from "../../base/proto_json.ts";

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
      /** Whether the address may be non-local: the listener sets IP_FREEBIND or IP_TRANSPARENT. */
      readonly isAnywhere: boolean;
    }
    /** A unix socket. A path that starts with `@` is in the abstract namespace. */
    | { readonly kind: "unix"; readonly path: string };
}

/**
 * Lists the addresses that Envoy binds at startup. Omits ports chosen by the kernel or by a resolver, listeners that
 * do not bind, and sockets with `socket_options`, which can lift any obstacle to a bind.
 *
 * @param trees The parsed bootstrap file and the `--config-yaml` that Envoy merges over it.
 */
export function findStaticAddresses(trees: readonly JsonObject[]): readonly StaticAddress[] {
  const listeners = trees.flatMap((tree) =>
    asObjectList(getProtoField(asJsonObject(getProtoField(tree, "static_resources")), "listeners"))
  );
  const admin = trees.some((tree) => hasSocketOptions(asJsonObject(tree.admin))) ? undefined : findAdminAddress(trees);
  return [
    ...listeners.flatMap(getListenerAddresses),
    ...(admin === undefined
      ? []
      : parseSocketAddress(admin, { reusePort: false, isAnywhere: false }).map((socket) => ({ of: "admin", socket }))),
  ];
}

/** Returns the effective `admin.address` of a bootstrap file and the `--config-yaml` that Envoy merges over it. */
export function findAdminAddress(trees: readonly JsonObject[]): JsonObject | undefined {
  return mergeAddresses(trees.map((tree) => asJsonObject(tree.admin)?.address));
}

/**
 * Merges `Address` messages in order, as protobuf's MergeFrom does: another kind of address replaces the earlier one,
 * and the same kind overrides the fields that it sets. Returns snake_case names, or undefined if none is a message.
 */
export function mergeAddresses(addresses: readonly unknown[]): JsonObject | undefined {
  const listSetFields = (message: unknown) =>
    Object.entries(asJsonObject(message) ?? {}).filter(([, value]) => value !== null && value !== "" && value !== false)
      .map(([key, value]) => [key.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`), value] as const);
  let merged: JsonObject | undefined;
  for (const address of asObjectList(addresses)) {
    merged ??= {};
    for (const [kind, fields] of listSetFields(address)) {
      merged = { [kind]: Object.fromEntries([...listSetFields(merged[kind]), ...listSetFields(fields)]) };
    }
  }
  return merged;
}

function hasSocketOptions(tree: JsonObject | undefined): boolean {
  return asObjectList(getProtoField(tree, "socket_options")).length > 0;
}

/** Whether Envoy opens a listen socket for a listener. */
export function bindsToPort(listener: JsonObject): boolean {
  const bindsNothing = getProtoBool(listener, "bind_to_port") === false ||
    getProtoBool(asJsonObject(getProtoField(listener, "deprecated_v1")), "bind_to_port") === false ||
    getProtoField(listener, "api_listener") !== undefined || getProtoField(listener, "internal_listener") !== undefined;
  return !bindsNothing;
}

function getListenerAddresses(listener: JsonObject): readonly StaticAddress[] {
  if (!bindsToPort(listener) || hasSocketOptions(listener)) return [];
  const address = asJsonObject(getProtoField(listener, "address"));
  const more = asObjectList(getProtoField(listener, "additional_addresses")).filter((one) => !hasSocketOptions(one))
    .map((one) => asJsonObject(getProtoField(one, "address")));
  // The older field `reuse_port` has had no effect since Envoy 1.20, so only `enable_reuse_port` counts.
  const reusePort = getProtoBool(listener, "enable_reuse_port") !== false;
  const isAnywhere = getProtoBool(listener, "freebind") === true || getProtoBool(listener, "transparent") === true;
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
  const protocol = isProtoEnum(socket?.protocol, "UDP", 1) ? "udp" : "tcp";
  const takesIpv4 = getProtoBool(socket, "ipv4_compat") === true;
  return [{ kind: "inet", protocol, host, port, reusePort, takesIpv4, isAnywhere }];
}
