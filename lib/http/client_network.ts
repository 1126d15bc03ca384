/**
 * Groups connections by client network, so that limits can keep one client from locking out the others.
 *
 * @module
 */

import { parseIpv4, parseIpv6 } from "../base/ip_bytes.ts";

/**
 * Returns the key that identifies a client for limits: its IPv4 address, or its IPv6 /64 prefix, since one site
 * controls a whole /64.
 */
export function getClientNetwork(address: string): string {
  const bytes = parseIpv4(address) === undefined ? parseIpv6(address.replace(/%.*$/, "")) : undefined;
  const isIpv4 = bytes === undefined || bytes.subarray(0, 12).join() === IPV4_MAPPED;
  return isIpv4 ? address : bytes.subarray(0, 8).join();
}

const IPV4_MAPPED = "0,0,0,0,0,0,0,0,0,0,255,255";

/** Returns the members that belong to the client network with the most members, in their original order. */
export function findLargestClientGroup<T extends { readonly from: string }>(members: Iterable<T>): readonly T[] {
  let largest: readonly T[] = [];
  for (const own of Map.groupBy(members, ({ from }) => from).values()) {
    if (own.length > largest.length) largest = own;
  }
  return largest;
}
