/**
 * Extracts the addresses of the static listeners and of the admin interface from a bootstrap.
 *
 * @module
 */

import { Buffer } from "node:buffer";
import {
  asJsonObject,
  asObjectList,
  getProtoBool,
  getProtoField,
  isProtoEnum,
  type JsonObject,
  toSnakeCase,
} from "../../base/proto_json.ts";
import { formatHostPort } from "../../base/address.ts";
import { parseIpv4, parseIpv6 } from "../../base/ip_bytes.ts";
import type { AdminListener, SocketOption, StaticListener } from "../../core/model/sockets.ts";

/** The longest path of a unix socket that Envoy accepts. */
export const MAX_SOCKET_PATH_BYTES = 107;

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
  const admin = hasAdminSocketOptions(trees) ? undefined : findAdminAddress(trees);
  return [
    ...listStaticListeners(trees).flatMap(getListenerAddresses),
    ...(admin === undefined
      ? []
      : parseSocketAddress(admin, { reusePort: false, isAnywhere: false }).map((socket) => ({ of: "admin", socket }))),
  ];
}

/** Lists the addresses of the static listeners, except those that Envoy chooses or resolves itself. */
export function findStaticListeners(trees: readonly JsonObject[]): readonly StaticListener[] {
  return listStaticListeners(trees).filter(bindsToPort).flatMap((listener) => {
    const isInbound = isProtoEnum(getProtoField(listener, "traffic_direction"), "INBOUND", 1);
    return [listener, ...asObjectList(getProtoField(listener, "additional_addresses"))].flatMap((one) => {
      const address = asJsonObject(one.address) ?? {};
      const [socket] = parseSocketAddress(address, { reusePort: false, isAnywhere: false });
      const url = socket && toListenerUrl(socket);
      if (socket === undefined || url === undefined) return [];
      // An additional address wraps its options in another message, and then ignores those of the listener.
      const own = one === listener ? undefined : asJsonObject(getProtoField(one, "socket_options"));
      const options = asObjectList(getProtoField(own ?? listener, "socket_options")).map(toSocketOption);
      const backlog = getProtoField(listener, "tcp_backlog_size");
      const common = { url, isInbound, options, backlog: backlog === undefined ? undefined : Number(backlog) };
      if (socket.kind === "unix") {
        return { ...common, mode: Number(asJsonObject(address.pipe)?.mode ?? 0) || undefined, fixed: {} };
      }
      const fixed = {
        ipv4_compat: socket.takesIpv4 && socket.host.includes(":"),
        enable_reuse_port: getProtoBool(listener, "enable_reuse_port") !== false,
        enable_mptcp: getProtoBool(listener, "enable_mptcp") === true,
      };
      return { ...common, options: [...listImpliedOptions(listener, one), ...options], fixed };
    });
  });
}

/** Returns the socket options that Envoy sets for other fields of a listener, with Linux's numbers. */
function listImpliedOptions(listener: JsonObject, address: JsonObject): readonly SocketOption[] {
  const given = asJsonObject(getProtoField(address, "tcp_keepalive") ?? getProtoField(listener, "tcp_keepalive"));
  // A zero in any of its fields disables keepalive.
  const keepalive = Object.values(given ?? {}).some((value) => Number(value) === 0) ? undefined : given;
  const options: readonly (readonly [level: number, name: number, value: unknown])[] = [
    [0, 15, getProtoBool(listener, "freebind") || undefined],
    [0, 19, getProtoBool(listener, "transparent") || undefined],
    [6, 23, getProtoField(listener, "tcp_fast_open_queue_length")],
    [1, 9, keepalive && true],
    [6, 4, getProtoField(keepalive, "keepalive_time")],
    [6, 5, getProtoField(keepalive, "keepalive_interval")],
    [6, 6, getProtoField(keepalive, "keepalive_probes")],
  ];
  return options.flatMap(([level, name, value]) => value === undefined ? [] : { level, name, value: Number(value) });
}

/** Returns the URL with which Envoy's hot restart protocol names a socket, or undefined if its host is a name. */
export function toListenerUrl(socket: StaticAddress["socket"]): string | undefined {
  if (socket.kind === "unix") return `unix://${socket.path}`;
  // Envoy crashes on a URL that it cannot parse.
  return isNumericHost(socket.host) ? `${socket.protocol}://${formatHostPort(socket.host, socket.port)}` : undefined;
}

/**
 * Returns the admin listener of a bootstrap: `none` if it has no address, and `unknown` if epochd cannot bind that. A
 * running Envoy never sees this address, so one that Envoy would reject must be `unknown` too.
 */
export function findAdminListener(trees: readonly JsonObject[]): AdminListener | "none" | "unknown" {
  const messages = trees.flatMap(({ admin }) => [admin, asJsonObject(admin)?.address]);
  if (messages.some((message) => asJsonObject(message ?? {}) === undefined)) return "unknown";
  const address = findAdminAddress(trees);
  if (address === undefined) return "none";
  const options = trees.flatMap((tree) => asObjectList(getProtoField(asJsonObject(tree.admin), "socket_options")))
    // Envoy sets only the options for the state before the bind on its admin socket.
    .filter(({ state }) => isProtoEnum(state ?? 0, "STATE_PREBIND", 0)).map(toSocketOption);
  const [pipe, socket] = [asJsonObject(address.pipe), asJsonObject(address.socket_address)];
  if (typeof pipe?.path === "string") {
    const [path, mode] = [pipe.path, Number(pipe.mode ?? 0)];
    const isValid = Buffer.byteLength(path) <= MAX_SOCKET_PATH_BYTES &&
      (path.startsWith("@") || !path.includes("\0")) &&
      isIntegerUpTo(mode, path.startsWith("@") ? 0 : 0o777);
    return isValid ? { kind: "unix", path, mode: mode || undefined, options } : "unknown";
  }
  const [host, port] = [socket?.address, Number(socket?.port_value)];
  const isResolvedAsIp = (socket?.resolver_name ?? "envoy.ip") === "envoy.ip";
  if (typeof host !== "string" || !isNumericHost(host) || !isResolvedAsIp || !isIntegerUpTo(port, 65535)) {
    return "unknown";
  }
  return { kind: "tcp", host, port, acceptsIpv4: getProtoBool(socket, "ipv4_compat") === true, options };
}

/** Whether a bootstrap has `admin.socket_options`. */
export function hasAdminSocketOptions(trees: readonly JsonObject[]): boolean {
  return trees.some((tree) => hasSocketOptions(asJsonObject(tree.admin)));
}

function isNumericHost(host: string): boolean {
  return (parseIpv4(host) ?? parseIpv6(host)) !== undefined;
}

function isIntegerUpTo(value: number, max: number): boolean {
  return Number.isInteger(value) && value >= 0 && value <= max;
}

function toSocketOption(option: JsonObject): SocketOption {
  const bytes = getProtoField(option, "buf_value");
  const value = typeof bytes === "string" ? bytes : Number(getProtoField(option, "int_value") ?? 0);
  return { level: Number(option.level ?? 0), name: Number(option.name ?? 0), value };
}

/** Lists `static_resources.listeners`, whether or not they bind an address. */
export function listStaticListeners(trees: readonly JsonObject[]): readonly JsonObject[] {
  return trees.flatMap((tree) =>
    asObjectList(getProtoField(asJsonObject(getProtoField(tree, "static_resources")), "listeners"))
  );
}

/** Returns the effective `admin.address` of a bootstrap file and the `--config-yaml` that Envoy merges over it. */
function findAdminAddress(trees: readonly JsonObject[]): JsonObject | undefined {
  return mergeAddresses(trees.map((tree) => asJsonObject(tree.admin)?.address));
}

/**
 * Merges `Address` messages in order, as protobuf's MergeFrom does: another kind of address replaces the earlier one,
 * and the same kind overrides the fields that it sets. Returns snake_case names, or undefined if none is a message.
 */
export function mergeAddresses(addresses: readonly unknown[]): JsonObject | undefined {
  const listSetFields = (message: unknown) =>
    Object.entries(asJsonObject(message) ?? {}).filter(([, value]) => value !== null && value !== "" && value !== false)
      .map(([key, value]) => [toSnakeCase(key), value] as const);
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
