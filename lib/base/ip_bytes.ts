/**
 * Parses numeric IP addresses into bytes in network order.
 *
 * @module
 */

/** Parses a dotted IPv4 address into 4 bytes. Returns undefined if it is invalid. */
export function parseIpv4(host: string): Uint8Array | undefined {
  const parts = /^(\d{1,3})\.(\d{1,3})\.(\d{1,3})\.(\d{1,3})$/.exec(host)?.slice(1).map(Number);
  return parts === undefined || parts.some((part) => part > 255) ? undefined : Uint8Array.from(parts);
}

/**
 * Parses an IPv6 address into 16 bytes, with support for `::` and a trailing IPv4 part. Returns undefined if it is
 * invalid.
 */
export function parseIpv6(host: string): Uint8Array | undefined {
  const tail = /^(.*:)(\d+\.\d+\.\d+\.\d+)$/.exec(host);
  const v4 = tail === null ? undefined : parseIpv4(tail[2]!);
  if (tail !== null && v4 === undefined) return undefined;
  const text = v4 === undefined
    ? host
    : `${tail![1]}${((v4[0]! << 8) | v4[1]!).toString(16)}:${((v4[2]! << 8) | v4[3]!).toString(16)}`;
  const halves = text.split("::");
  if (!text.includes(":") || halves.length > 2) return undefined;
  const groups = halves.map((half) => half === "" ? [] : half.split(":"));
  const given = groups.flat();
  if (given.some((group) => !/^[0-9a-fA-F]{1,4}$/.test(group))) return undefined;
  const missing = 8 - given.length;
  if (halves.length === 2 ? missing < 1 : missing !== 0) return undefined;
  const whole = [...groups[0]!, ...Array<string>(missing).fill("0"), ...(groups[1] ?? [])];
  return Uint8Array.from(whole.flatMap((group) => [Number.parseInt(group, 16) >> 8, Number.parseInt(group, 16) & 255]));
}
