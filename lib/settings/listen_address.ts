import { parseAdminAddress } from "./address.ts";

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
