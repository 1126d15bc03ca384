/**
 * Reads from a listener's configuration how its connections can be counted.
 *
 * @module
 */

import { formatAddress, formatHostPort } from "../../base/address.ts";
import { asJsonObject, asObjectList, getProtoBool, getProtoField, type JsonObject } from "../../base/proto_json.ts";

/**
 * Returns the start of the names of a listener's statistics, such as `listener.0.0.0.0_80`. Returns undefined for an
 * internal or API listener, which has no clients of its own.
 */
export function getListenerStatScope(listener: JsonObject): string | undefined {
  const socket = getSocketAddress(listener);
  const path = asJsonObject(asJsonObject(listener.address)?.pipe)?.path;
  if (socket === undefined && path === undefined) return undefined;
  const host = String(socket?.address);
  const address = path ?? `${host.includes(":") ? `[${host}]` : host}:${getProtoField(socket, "port_value") ?? 0}`;
  return toStatScope("listener", getProtoField(listener, "stat_prefix") || address);
}

/** Joins a resource's kind and name as Envoy does in the names of statistics. */
export function toStatScope(kind: string, name: unknown): string {
  return `${kind}.${String(name).replace(/\.$/, "").replaceAll(/:\/{0,2}/g, "_")}`;
}

/** Returns the stats matcher in a listener's or cluster's metadata, which replaces the bootstrap's for that resource. */
export function getOwnStatsMatcher(resource: JsonObject): JsonObject | undefined {
  const metadata = asJsonObject(getProtoField(asJsonObject(resource.metadata), "typed_filter_metadata"));
  return asJsonObject(metadata?.["envoy.stats_matcher"]);
}

/**
 * Whether /proc shows each of the listener's connections as an accepted socket. QUIC connections share one socket,
 * those of a transparent listener look like upstream connections, and another network namespace has other tables.
 */
export function areConnectionsVisibleInProc(listener: JsonObject): boolean {
  return !getProtoBool(listener, "transparent") &&
    listSocketAddresses(listener).every((socket) =>
      socket.protocol !== "UDP" && !getProtoField(socket, "network_namespace_filepath")
    );
}

/** Returns the ports of all of a listener's addresses. */
export function listListenerPorts(listener: JsonObject): readonly number[] {
  return listSocketAddresses(listener).map((socket) => Number(getProtoField(socket, "port_value")));
}

/** Formats a listener's addresses, with one spelling for each IPv6 address. An internal listener has none. */
export function formatListenerAddresses(listener: JsonObject): readonly string[] {
  return [listener, ...asObjectList(getProtoField(listener, "additional_addresses"))].flatMap((entry) => {
    const socket = getSocketAddress(entry);
    const path = asJsonObject(asJsonObject(entry.address)?.pipe)?.path;
    if (socket === undefined) return typeof path === "string" ? [formatAddress({ kind: "unix", path })] : [];
    const host = String(socket.address);
    const canonical = URL.parse(`http://[${host}]`)?.hostname.slice(1, -1) ?? host;
    return [formatHostPort(canonical, Number(getProtoField(socket, "port_value") ?? 0))];
  });
}

function listSocketAddresses(listener: JsonObject): readonly JsonObject[] {
  return asObjectList(
    [listener, ...asObjectList(getProtoField(listener, "additional_addresses"))].map(getSocketAddress),
  );
}

function getSocketAddress({ address }: JsonObject): JsonObject | undefined {
  return asJsonObject(getProtoField(asJsonObject(address), "socket_address"));
}
