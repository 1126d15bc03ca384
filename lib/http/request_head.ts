/**
 * Parses the request line and the headers of an HTTP/1.1 request.
 *
 * @module
 */

import { Buffer } from "node:buffer";

/** A parsed request line with its headers. */
export interface RequestHead {
  readonly method: string;
  /** The path and query, normalized by `normalizeTarget`. Routing, limits and the audit log all use this form. */
  readonly target: string;
  readonly headers: Headers;
  readonly bodyBytes: number;
  /** Whether the body uses chunked transfer encoding, which is allowed only for streamed requests. */
  readonly isChunked: boolean;
  readonly expectsContinue: boolean;
}

/**
 * Decides whether a request's body is streamed to the handler, instead of being buffered under the small size limit.
 */
export type IsStreamed = (method: string, target: string) => boolean;

/** The status and the message with which a malformed request is rejected. */
export interface BadRequest {
  readonly status: 400 | 411 | 413 | 417 | 431 | 505;
  readonly detail: string;
}

/**
 * Matches a request line. It excludes `#` and `\`, which RFC 3986 forbids in a target and which `URL` would strip or
 * rewrite.
 */
const requestLine = /^([A-Z]{1,16}) (\/[\x21\x22\x24-\x5b\x5d-\x7e]*) HTTP\/(\d)\.(\d)$/;
/**
 * Matches a header line. `Headers` trims the value, because trimming in this pattern backtracked for a minute on 4,000
 * spaces.
 */
const headerLine = /^([!#$%&'*+.^_`|~0-9A-Za-z-]+):([\t\x20-\x7e\x80-\xff]*)$/;

/** Returns the offset just past the blank line that ends the headers, or -1 if it has not arrived yet. */
export function findEndOfHeaders(bytes: Uint8Array): number {
  for (let at = 3; at < bytes.length; at++) {
    if (bytes[at] === 10 && bytes[at - 1] === 13 && bytes[at - 2] === 10 && bytes[at - 3] === 13) return at + 1;
  }
  return -1;
}

/**
 * Parses and validates a request line and its headers. Returns a `BadRequest` if they are malformed or announce a body
 * that is too large.
 */
export function parseRequestHead(
  bytes: Uint8Array,
  maxBodyBytes: number,
  isStreamed: IsStreamed = () => false,
): RequestHead | BadRequest {
  // Decode one character per byte. TextDecoder("latin1") is really windows-1252, which maps 0x80 to 0x9f beyond U+00FF.
  const [first, ...lines] = Buffer.from(bytes).toString("latin1").replace(/\r\n\r\n$/, "").split("\r\n");
  const [, method, given, major, minor] = requestLine.exec(first!) ?? [];
  if (method === undefined || given === undefined) return { status: 400, detail: "invalid HTTP request line" };
  if (major !== "1" || (minor !== "0" && minor !== "1")) return { status: 505, detail: "expected HTTP/1.1" };
  const target = normalizeTarget(given);
  if (target === undefined) return { status: 400, detail: "expected a path whose percent-escapes are valid UTF-8" };
  const headers = new Headers();
  for (const line of lines) {
    const [, name, value] = headerLine.exec(line) ?? [];
    if (name === undefined || value === undefined) return { status: 400, detail: "invalid HTTP header line" };
    headers.append(name, value);
  }
  // Allow Transfer-Encoding only for streamed uploads. Other clients do not need it, and it enables request smuggling.
  const encoding = headers.get("transfer-encoding");
  const streams = isStreamed(method, target);
  if (encoding !== null && (!streams || encoding.toLowerCase() !== "chunked" || headers.has("content-length"))) {
    return { status: 411, detail: "expected Content-Length, not Transfer-Encoding" };
  }
  const length = headers.get("content-length") ?? "0";
  if (!/^\d{1,15}$/.test(length)) return { status: 400, detail: "expected one Content-Length, a whole number" };
  if (Number(length) > maxBodyBytes && !streams) {
    return { status: 413, detail: `expected a body of at most ${maxBodyBytes} bytes` };
  }
  const expect = headers.get("expect")?.toLowerCase();
  if (expect !== undefined && expect !== "100-continue") {
    return { status: 417, detail: "expected 100-continue or no Expect header" };
  }
  const isChunked = encoding !== null;
  return { method, target, headers, bodyBytes: Number(length), isChunked, expectsContinue: expect !== undefined };
}

/**
 * Normalizes a request target by resolving dot segments and decoding unreserved characters, as `Request` and the router
 * do. The body limit, the route and the audit log thus all see the same path. Returns undefined for invalid
 * percent-escapes.
 */
export function normalizeTarget(target: string): string | undefined {
  try {
    const { pathname, search } = new URL(`http://epochd${target}`);
    decodeURI(pathname);
    return pathname.replaceAll(/%[0-9a-f]{2}/gi, normalizePercentEscape) + search;
  } catch {
    return undefined;
  }
}

/**
 * Decodes a percent-escape of an unreserved character (`%62` becomes `b`). Any other escape, such as `%2f`, is only
 * upper-cased.
 */
function normalizePercentEscape(escape: string): string {
  const character = String.fromCharCode(parseInt(escape.slice(1), 16));
  return /[A-Za-z0-9._~-]/.test(character) ? character : escape.toUpperCase();
}
