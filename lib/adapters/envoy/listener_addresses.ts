import type { EnvoyEndpoint } from "../../runtime/service/ports.ts";
import type { EnvoyAdmin } from "./admin.ts";

/** One address of an active listener: `HOST:PORT`, or the path of a unix socket. */
export interface ListenerAddress {
  readonly name: string;
  readonly address: string;
}

/**
 * Parses /listeners, whose lines are `name::address`. A name may contain `::`, and so may an IPv6 address in brackets.
 */
export function parseListeners(body: string): readonly ListenerAddress[] {
  return body.split("\n").flatMap((line) => {
    const [, name, address] = /^(.*)::(\[.*|[^\]]*)$/.exec(line) ?? [];
    return name === undefined || address === undefined ? [] : [{ name, address }];
  });
}

/** Returns the addresses of an Envoy's listeners, including those from LDS, or undefined if its admin does not. */
export async function queryListenerAddresses(
  client: Pick<EnvoyAdmin, "request">,
  { admin, pid }: EnvoyEndpoint,
): Promise<readonly string[] | undefined> {
  const result = await client.request(admin, pid, "GET", "/listeners");
  if (result.kind !== "reply" || result.status !== 200) return undefined;
  return parseListeners(result.body).map(({ address }) => address);
}

/** Converts the URL of a static listener to the form that /listeners has. */
export function toListenerAddress({ url }: { readonly url: string }): string {
  return url.replace(/^\w+:\/\//, "");
}

/** Returns the parts of an IP address in that form, or undefined for another kind of address. */
export function parseInetAddress(address: string): { readonly host: string; readonly port: number } | undefined {
  const [, v6, v4, port] = /^(?:\[(.*)\]|([\d.]+)):(\d+)$/.exec(address) ?? [];
  return port === undefined ? undefined : { host: v6 ?? v4!, port: Number(port) };
}

/** Whether an address is a path, and not an IP address, an abstract socket or an internal listener. */
export function isSocketFileAddress(address: string): boolean {
  return parseInetAddress(address) === undefined && !/^(?:@|envoy:\/\/)/.test(address);
}
