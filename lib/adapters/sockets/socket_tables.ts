// Owns: the rows of the kernel's socket tables (`net/tcp`, `net/udp`, `net/unix`) that accept. Must not: say who holds them.

export interface InetRow {
  readonly inode: string;
  readonly port: number;
  /** As the kernel prints it: 8 hex digits of IPv4 or 32 of IPv6, each word in the machine's byte order. */
  readonly host: string;
  /** Who made the socket, in this user namespace. */
  readonly uid: number;
}

export interface UnixRow {
  readonly inode: string;
  readonly path: string;
}

const LISTEN = "0A";
/** Of a UDP socket that is not connected. */
const UNCONNECTED = "07";

export function listeningRows(table: string): InetRow[] {
  return inetRows(table, LISTEN);
}

/** QUIC; a resolver's sockets are connected. */
export function unconnectedRows(table: string): InetRow[] {
  return inetRows(table, UNCONNECTED);
}

/** Stream sockets that accept (flag 0x10000). Hot restart's own are datagrams. Zero bytes of abstract names are shown as `@`. */
export function listeningUnixRows(table: string): UnixRow[] {
  return table.split("\n").flatMap((line) => {
    const [, inode, path = ""] = /^\S+: \S+ \S+ 00010000 0001 \S+ +(\d+)(?: (.*))?$/.exec(line) ?? [];
    return inode === undefined ? [] : [{ inode, path }];
  });
}

function inetRows(table: string, state: string): InetRow[] {
  return table.split("\n").slice(1).flatMap((row) => {
    const fields = row.trim().split(/\s+/);
    const [, local = "", , seen] = fields;
    const [uid, inode] = [fields[7], fields[9]];
    if (seen !== state || inode === undefined) return [];
    const colon = local.lastIndexOf(":");
    return [{
      inode,
      port: Number.parseInt(local.slice(colon + 1), 16),
      host: local.slice(0, colon),
      uid: Number(uid),
    }];
  });
}

/** A table, or nothing where this kernel has none (no IPv6). */
export async function readTable(path: string): Promise<string> {
  try {
    return await Deno.readTextFile(path);
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return "";
    throw error;
  }
}

/** Undefined where the kernel has no such table. `port` leaves out the sockets of other ports. */
export async function tcpListeners(
  netDir: string,
  table: "tcp" | "tcp6",
  port?: number,
): Promise<InetRow[] | undefined> {
  const text = await readListeningTable(`${netDir}/${table}`, port);
  return text === "" ? undefined : listeningRows(text).filter((row) => port === undefined || row.port === port);
}

/**
 * The kernel lists listening TCP sockets first, before what may be 100,000 connections, which are not even asked for. `port`: rows of others are
 * left out before they cost anything: 1,000 listeners of 16 workers are 16,000 of them, and any user may open as many.
 */
export async function readListeningTable(path: string, port?: number): Promise<string> {
  try {
    using file = await Deno.open(path);
    const decoder = new TextDecoder();
    let bytes = new Uint8Array(FIRST_BYTES);
    let [text, rest] = ["", ""];
    for (let count = await file.read(bytes); count !== null; count = await file.read(bytes)) {
      const more = rest + decoder.decode(bytes.subarray(0, count), { stream: true });
      const end = more.lastIndexOf("\n") + 1;
      rest = more.slice(end);
      const rows = more.slice(0, end);
      text += port === undefined ? rows : rowsOf(port, rows, text === "");
      const state = rows.slice(rows.lastIndexOf("\n", end - 2) + 1).trim().split(/\s+/)[3];
      // `st` of the head.
      if (end > 0 && state !== LISTEN && state !== "st") break;
      if (bytes.length < MOST_BYTES) bytes = new Uint8Array(2 * bytes.length);
    }
    return text;
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return "";
    throw error;
  }
}

/** At first little: the kernel fills it with connections, where few sockets listen. */
const FIRST_BYTES = 16_384;
const MOST_BYTES = 262_144;

/** Those that may be bound to this port, behind the table's head. */
function rowsOf(port: number, rows: string, hasHead: boolean): string {
  const local = `:${port.toString(16).toUpperCase().padStart(4, "0")} 0`;
  let found = hasHead ? rows.slice(0, rows.indexOf("\n") + 1) : "";
  for (let at = rows.indexOf(local); at >= 0;) {
    const end = rows.indexOf("\n", at) + 1;
    found += rows.slice(rows.lastIndexOf("\n", at) + 1, end);
    at = rows.indexOf(local, end);
  }
  return found;
}

/**
 * Those of these sockets of one port that a connection to this host gets to: as the kernel chooses, the address itself before any
 * address, and IPv4 before IPv6 that takes both. A name may be any address, and `localhost` is two.
 */
export function reached<Row extends { readonly host: string }>(host: string, rows: readonly Row[]): readonly Row[] {
  if (host.toLowerCase() === "localhost") return [...reached("127.0.0.1", rows), ...reached("::1", rows)];
  const words = ipWords(host);
  if (words === undefined) return rows;
  const [address, any] = [words.join(""), "0".repeat(8 * words.length)];
  const inOrder = words.length === 1 ? [address, `${MAPPED}${address}`, any, ANY_IPV6] : [address, any];
  const chosen = inOrder.find((one) => rows.some((row) => row.host === one));
  return rows.filter((row) => row.host === chosen);
}

const MAPPED = "0000000000000000FFFF0000";
const ANY_IPV6 = "0".repeat(32);

/** The words of an address as the kernel prints them; undefined for a name. */
function ipWords(host: string): readonly string[] | undefined {
  const hex = (bytes: readonly number[]) =>
    bytes.toReversed().map((byte) => byte.toString(16).padStart(2, "0")).join("").toUpperCase();
  if (/^\d+\.\d+\.\d+\.\d+$/.test(host)) return [hex(host.split(".").map(Number))];
  if (!host.includes(":")) return undefined;
  const url = URL.parse(`http://[${host}]/`);
  if (url === null) return undefined;
  const [before = "", after] = url.hostname.slice(1, -1).split("::");
  const groups = (text: string) => text === "" ? [] : text.split(":").map((group) => Number.parseInt(group, 16));
  const [first, last] = [groups(before), groups(after ?? "")];
  const all = [...first, ...new Array<number>(Math.max(0, 8 - first.length - last.length)).fill(0), ...last];
  const bytes = all.flatMap((group) => [group >> 8, group & 0xff]);
  return [0, 4, 8, 12].map((at) => hex(bytes.slice(at, at + 4)));
}
