/**
 * Reads and parses the kernel's socket tables: /proc/net/tcp, /proc/net/udp and /proc/net/unix.
 *
 * @module
 */

export interface InetRow {
  readonly inode: string;
  readonly port: number;
  /**
   * The local address as the kernel prints it: 8 hex digits for IPv4 or 32 for IPv6, each 32-bit word in host byte
   * order.
   */
  readonly host: string;
  /** The user who created the socket, as seen from this user namespace. */
  readonly uid: number;
  /** For a TCP listener, the length of its accept queue. */
  readonly queued: number;
}

export interface UnixRow {
  readonly inode: string;
  readonly path: string;
}

const LISTEN = "0A";
/** The state that /proc/net/udp shows for an unconnected socket. */
const UNCONNECTED = "07";

/** Returns the listening sockets in the text of /proc/net/tcp or /proc/net/tcp6. */
export function parseListeningTcpRows(table: string): InetRow[] {
  return parseInetRows(table, LISTEN);
}

/**
 * Returns the unconnected sockets in the text of /proc/net/udp or /proc/net/udp6. These are listeners such as QUIC; a
 * DNS resolver's sockets are connected.
 */
export function parseUnconnectedUdpRows(table: string): InetRow[] {
  return parseInetRows(table, UNCONNECTED);
}

/**
 * Returns the listening stream sockets (flag 0x10000) in the text of /proc/net/unix. This excludes hot restart sockets,
 * which are datagram sockets. NUL bytes in abstract names appear as `@`.
 */
export function parseListeningUnixRows(table: string): UnixRow[] {
  return table.split("\n").flatMap((line) => {
    const [, inode, path = ""] = /^\S+: \S+ \S+ 00010000 0001 \S+ +(\d+)(?: (.*))?$/.exec(line) ?? [];
    return inode === undefined ? [] : [{ inode, path }];
  });
}

function parseInetRows(table: string, state: string): InetRow[] {
  return table.split("\n").slice(1).flatMap((row) => {
    const fields = row.trim().split(/\s+/);
    const [, local = "", , seen, queues = ""] = fields;
    const [uid, inode] = [fields[7], fields[9]];
    if (seen !== state || inode === undefined) return [];
    const colon = local.lastIndexOf(":");
    return [{
      inode,
      port: Number.parseInt(local.slice(colon + 1), 16),
      host: local.slice(0, colon),
      uid: Number(uid),
      queued: Number.parseInt(queues.slice(queues.indexOf(":") + 1), 16),
    }];
  });
}

/**
 * Reads a file in /proc. Returns "" if it does not exist, as with the IPv6 tables on a kernel without IPv6.
 *
 * @param unwanted Matches whole lines to drop while reading, so that a table of many megabytes is never in memory.
 */
export async function readProcTable(path: string, unwanted?: RegExp): Promise<string> {
  try {
    if (unwanted === undefined) return await Deno.readTextFile(path);
    using file = await Deno.open(path);
    const [buffer, decoder] = [new Uint8Array(65_536), new TextDecoder()];
    let [kept, partialLine] = ["", ""];
    for (let count; (count = await file.read(buffer)) !== null;) {
      const text = partialLine + decoder.decode(buffer.subarray(0, count));
      const end = text.lastIndexOf("\n") + 1;
      kept += text.slice(0, end).replace(unwanted, "");
      partialLine = text.slice(end);
    }
    return kept + partialLine;
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return "";
    throw error;
  }
}

/**
 * Returns the listening TCP sockets in `<netDir>/<table>`, optionally only those on `port`. Returns undefined if the
 * table does not exist.
 */
export async function readTcpListeners(
  netDir: string,
  table: "tcp" | "tcp6",
  port?: number,
): Promise<InetRow[] | undefined> {
  const text = await readListeningTable(`${netDir}/${table}`, port);
  return text === "" ? undefined : parseListeningTcpRows(text).filter((row) => port === undefined || row.port === port);
}

/**
 * Reads the start of a /proc/net/tcp table. The kernel lists listeners first, so reading stops at the first connection,
 * of which there may be 100,000. Returns "" if the table does not exist.
 *
 * @param port Drops rows for other ports before they are parsed. 1,000 listeners with 16 workers make 16,000 rows, and
 *   any user can open that many.
 */
export async function readListeningTable(path: string, port?: number): Promise<string> {
  try {
    using file = await Deno.open(path);
    const decoder = new TextDecoder();
    let bytes = new Uint8Array(FIRST_READ_BYTES);
    let [text, rest] = ["", ""];
    for (let count = await file.read(bytes); count !== null; count = await file.read(bytes)) {
      const more = rest + decoder.decode(bytes.subarray(0, count), { stream: true });
      const end = more.lastIndexOf("\n") + 1;
      rest = more.slice(end);
      const rows = more.slice(0, end);
      text += port === undefined ? rows : filterRowsByPort(port, rows, text === "");
      const state = rows.slice(rows.lastIndexOf("\n", end - 2) + 1).trim().split(/\s+/)[3];
      // `st` is the title of the state column in the header line.
      if (end > 0 && state !== LISTEN && state !== "st") break;
      if (bytes.length < MAX_READ_BYTES) bytes = new Uint8Array(2 * bytes.length);
    }
    return text;
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return "";
    throw error;
  }
}

/**
 * The first read is small: with few listeners, the kernel would fill a larger buffer with connections that are not
 * needed.
 */
const FIRST_READ_BYTES = 16_384;
const MAX_READ_BYTES = 262_144;

/**
 * Returns the header line, if `hasHeader`, and the rows that may be bound to `port`. This is a fast text search that
 * can include false matches.
 */
function filterRowsByPort(port: number, rows: string, hasHeader: boolean): string {
  const local = `:${port.toString(16).toUpperCase().padStart(4, "0")} 0`;
  let found = hasHeader ? rows.slice(0, rows.indexOf("\n") + 1) : "";
  for (let at = rows.indexOf(local); at >= 0;) {
    const end = rows.indexOf("\n", at) + 1;
    found += rows.slice(rows.lastIndexOf("\n", at) + 1, end);
    at = rows.indexOf(local, end);
  }
  return found;
}

/**
 * Given the listeners on one port, returns those that would receive a connection to `host`. Like the kernel, it prefers
 * an exact address to a wildcard, and IPv4 to dual-stack IPv6. `localhost` covers both loopback addresses, and any
 * other host name matches all listeners.
 */
export function selectListenersForHost<Row extends { readonly host: string }>(
  host: string,
  rows: readonly Row[],
): readonly Row[] {
  if (host.toLowerCase() === "localhost") {
    return [...selectListenersForHost("127.0.0.1", rows), ...selectListenersForHost("::1", rows)];
  }
  const words = toKernelAddressWords(host);
  if (words === undefined) return rows;
  const [address, any] = [words.join(""), "0".repeat(8 * words.length)];
  const inOrder = words.length === 1 ? [address, `${IPV4_MAPPED_PREFIX}${address}`, any, ANY_IPV6] : [address, any];
  const chosen = inOrder.find((one) => rows.some((row) => row.host === one));
  return rows.filter((row) => row.host === chosen);
}

const IPV4_MAPPED_PREFIX = "0000000000000000FFFF0000";
const ANY_IPV6 = "0".repeat(32);

/** Formats an IP address as the 32-bit hex words that /proc/net uses. Returns undefined for a host name. */
function toKernelAddressWords(host: string): readonly string[] | undefined {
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

/** Formats the address of a row as `127.0.0.1:80` or `[::1]:80`. */
export function formatRowAddress({ host, port }: Pick<InetRow, "host" | "port">): string {
  const bytes = host.match(/.{8}/g)!.flatMap((word) => word.match(/../g)!.reverse());
  if (bytes.length === 4) return `${bytes.map((byte) => Number.parseInt(byte, 16)).join(".")}:${port}`;
  return `${new URL(`http://[${bytes.join("").match(/.{4}/g)!.join(":")}]`).hostname}:${port}`;
}
