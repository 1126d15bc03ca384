// Owns: reading the head of an HTTP/1.1 request from bytes. Must not: read or write a connection.

import { Buffer } from "node:buffer";

export interface RequestHead {
  readonly method: string;
  /** Path and query as every decision takes them: dot segments resolved, escapes decoded where nothing asks for them. */
  readonly target: string;
  readonly headers: Headers;
  readonly bodyBytes: number;
  /** In chunks, whose sum is not known before: only where a body is streamed. */
  readonly isChunked: boolean;
  readonly expectsContinue: boolean;
}

/** Whether the body of this request is taken in as it comes, instead of whole and small. */
export type IsStreamed = (method: string, target: string) => boolean;

/** What is wrong with a request, as an HTTP status. */
export interface BadRequest {
  readonly status: 400 | 411 | 413 | 417 | 431 | 505;
  readonly detail: string;
}

/** No fragment and no backslash: neither may stand in a target (RFC 3986), and URL would cut or turn it. */
const requestLine = /^([A-Z]{1,16}) (\/[\x21\x22\x24-\x5b\x5d-\x7e]*) HTTP\/(\d)\.(\d)$/;
/** Blanks round the value are left to Headers: to look for them here took a minute for 4,000 of them. */
const headerLine = /^([!#$%&'*+.^_`|~0-9A-Za-z-]+):([\t\x20-\x7e\x80-\xff]*)$/;

/** Where the head ends in `bytes` (after its empty line), or -1. */
export function headEnd(bytes: Uint8Array): number {
  for (let at = 3; at < bytes.length; at++) {
    if (bytes[at] === 10 && bytes[at - 1] === 13 && bytes[at - 2] === 10 && bytes[at - 3] === 13) return at + 1;
  }
  return -1;
}

export function parseHead(
  bytes: Uint8Array,
  mostBodyBytes: number,
  isStreamed: IsStreamed = () => false,
): RequestHead | BadRequest {
  // One character for each byte. TextDecoder("latin1") is windows-1252, which maps 0x80 to 0x9f beyond U+00FF.
  const [first, ...lines] = Buffer.from(bytes).toString("latin1").replace(/\r\n\r\n$/, "").split("\r\n");
  const [, method, given, major, minor] = requestLine.exec(first!) ?? [];
  if (method === undefined || given === undefined) return { status: 400, detail: "this is no HTTP request line" };
  if (major !== "1" || (minor !== "0" && minor !== "1")) return { status: 505, detail: "expected HTTP/1.1" };
  const target = normalTarget(given);
  if (target === undefined) return { status: 400, detail: "expected a path whose escapes are UTF-8" };
  const headers = new Headers();
  for (const line of lines) {
    const [, name, value] = headerLine.exec(line) ?? [];
    if (name === undefined || value === undefined) return { status: 400, detail: "this is no HTTP header line" };
    headers.append(name, value);
  }
  // Bodies are small and their length is known: what else there is makes room for smuggling, not for clients.
  const encoding = headers.get("transfer-encoding");
  const streams = isStreamed(method, target);
  if (encoding !== null && (!streams || encoding.toLowerCase() !== "chunked" || headers.has("content-length"))) {
    return { status: 411, detail: "expected Content-Length, not Transfer-Encoding" };
  }
  const length = headers.get("content-length") ?? "0";
  if (!/^\d{1,15}$/.test(length)) return { status: 400, detail: "expected one Content-Length, a whole number" };
  if (Number(length) > mostBodyBytes && !streams) {
    return { status: 413, detail: `expected a body of at most ${mostBodyBytes} bytes` };
  }
  const expect = headers.get("expect")?.toLowerCase();
  if (expect !== undefined && expect !== "100-continue") {
    return { status: 417, detail: "expected 100-continue or no Expect header" };
  }
  const isChunked = encoding !== null;
  return { method, target, headers, bodyBytes: Number(length), isChunked, expectsContinue: expect !== undefined };
}

/**
 * One form for one path, so that whether a body is streamed, which route answers and what the audit log says are decided by the same
 * text: Request resolves dot segments, and the router decodes what decodeURI does.
 */
export function normalTarget(target: string): string | undefined {
  try {
    const { pathname, search } = new URL(`http://epochd${target}`);
    decodeURI(pathname);
    return pathname.replaceAll(/%[0-9a-f]{2}/gi, plainOrUpper) + search;
  } catch {
    return undefined;
  }
}

/** `%62` is `b`, wherever it is looked at; what has a meaning of its own (`%2f`, `%3f`) stays an escape. */
function plainOrUpper(escape: string): string {
  const character = String.fromCharCode(parseInt(escape.slice(1), 16));
  return /[A-Za-z0-9._~-]/.test(character) ? character : escape.toUpperCase();
}
