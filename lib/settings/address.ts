/**
 * Parsers for the network addresses in the configuration.
 *
 * @module
 */

/** A TCP or unix socket address. */
export type SocketAddress = ListenAddress | { readonly kind: "unix"; readonly path: string };

export const adminAddressExamples = "an address such as 127.0.0.1:9901, [::1]:9901 or unix:/run/envoy/admin.sock";

/** Parses `HOST:PORT`, `[IPV6]:PORT`, `unix:/PATH` or `/PATH`. Returns undefined for anything else. */
export function parseAdminAddress(text: string): SocketAddress | undefined {
  const path = text.startsWith("unix:") ? text.slice("unix:".length) : text;
  if (path.startsWith("/")) return path.includes("\0") ? undefined : { kind: "unix", path };
  const [, bracketed, plain, digits] = /^(?:\[([0-9A-Fa-f:.]+)\]|([A-Za-z0-9.-]+)):(\d{1,5})$/.exec(text) ?? [];
  const host = bracketed ?? plain;
  const port = Number(digits);
  return host !== undefined && port >= 1 && port <= 65_535 ? { kind: "tcp", host, port } : undefined;
}

export interface ListenAddress {
  readonly kind: "tcp";
  readonly host: string;
  readonly port: number;
}

export const listenAddressExamples = "an address such as 127.0.0.1:9002, [::1]:9002 or 0.0.0.0:9002";

/** Parses `HOST:PORT` or `[IPV6]:PORT`. Returns undefined for anything else. */
export function parseListenAddress(text: string): ListenAddress | undefined {
  const address = parseAdminAddress(text);
  return address?.kind === "tcp" ? address : undefined;
}

/** Whether the address is a loopback address. With hostNetwork, every pod on the host network can reach it. */
export function isLoopback({ host }: ListenAddress): boolean {
  return host === "localhost" || host === "::1" || /^127(?:\.\d{1,3}){3}$/.test(host);
}
