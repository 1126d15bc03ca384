/**
 * Parsers for the network addresses in the configuration.
 *
 * @module
 */

export interface ListenAddress {
  readonly kind: "tcp";
  readonly host: string;
  readonly port: number;
}

export const listenAddressExamples = "an address such as 127.0.0.1:9002, [::1]:9002 or 0.0.0.0:9002";

/** Parses `HOST:PORT` or `[IPV6]:PORT`. Returns undefined for anything else. */
export function parseListenAddress(text: string): ListenAddress | undefined {
  const [, bracketed, plain, digits] = /^(?:\[([0-9A-Fa-f:.]+)\]|([A-Za-z0-9.-]+)):(\d{1,5})$/.exec(text) ?? [];
  const host = bracketed ?? plain;
  const port = Number(digits);
  return host !== undefined && port >= 1 && port <= 65_535 ? { kind: "tcp", host, port } : undefined;
}

/** Whether the address is a loopback address. With hostNetwork, every pod on the host network can reach it. */
export function isLoopback({ host }: ListenAddress): boolean {
  return host === "localhost" || host === "::1" || /^127(?:\.\d{1,3}){3}$/.test(host);
}
