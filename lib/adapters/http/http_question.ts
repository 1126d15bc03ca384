// Owns: one HTTP/1.1 question on a connection of its own, to TCP or a unix socket. Must not: keep connections, use proxies, know Envoy.
// Hand-made because fetch obeys HTTP_PROXY even for 127.0.0.1 and pools; a draining Envoy answers for ever on old connections.

import type { AdminAddress } from "../../core/model/epoch.ts";
import type { SilenceWhy } from "../../core/model/event.ts";
import { reason } from "../../base/errors.ts";
import { addressText } from "../../base/address.ts";
import { returnBuffer, takeBuffer } from "./read_buffers.ts";

export type Reply =
  | { readonly kind: "reply"; readonly status: number; readonly body: string }
  /** As `IdentityAnswer` has it: `refused` no process listens, `timeout` a process listens and says nothing, `garbage` not HTTP. */
  | { readonly kind: "none"; readonly why: SilenceWhy; readonly detail: string };

export interface Question {
  readonly method: "GET" | "POST";
  /** Path and query. */
  readonly target: string;
  /** For everything together: connect, send, receive. */
  readonly timeoutMs: number;
  /** Called each time `timeoutMs` has elapsed. If it returns true, the request gets that long again. */
  readonly shouldKeepWaiting?: (() => boolean) | undefined;
  readonly maxBytes: number;
  /** The body of the reply may end anywhere behind this text. A long string each second is work for the garbage collector. */
  readonly upTo?: string | undefined;
}

/** A timer that is later than this says that this process had no time to hear an answer. */
const LATE_MS = 500;

/** Where `upTo` is looked for. */
const BEGINNING_BYTES = 4_096;

const [encoder, decoder] = [new TextEncoder(), new TextDecoder()];

export async function ask(address: AdminAddress, question: Question): Promise<Reply> {
  const said = `${question.method} ${question.target} of ${addressText(address)}`;
  const exchange = new Exchange(address, question);
  let timer: ReturnType<typeof setTimeout> | undefined;
  const late = new Promise<Reply>((resolve) => {
    const startTimer = (waitedMs: number) => {
      const dueAtMs = performance.now() + question.timeoutMs;
      timer = setTimeout(() => {
        if (question.shouldKeepWaiting?.()) return startTimer(waitedMs + question.timeoutMs);
        exchange.close();
        const isOwnFault = performance.now() - dueAtMs > LATE_MS;
        const detail = isOwnFault ? "this process was stopped, or too busy" : `no answer within ${waitedMs} ms`;
        resolve({ kind: "none", why: isOwnFault ? "unasked" : "timeout", detail: `${said}: ${detail}` });
      }, question.timeoutMs);
    };
    startTimer(question.timeoutMs);
  });
  try {
    return await Promise.race([exchange.run().catch((error) => failed(said, error, exchange.received)), late]);
  } finally {
    clearTimeout(timer);
    exchange.close();
  }
}

class Exchange {
  /** Bytes that came, for telling a given up listener from one that talks nonsense. */
  received = 0;
  #connection: Deno.Conn | undefined;
  #closed = false;

  constructor(private readonly address: AdminAddress, private readonly question: Question) {}

  async run(): Promise<Reply> {
    const connection = await connect(this.address);
    this.#connection = connection;
    // The time was over while connecting: a connect can't be taken back, its connection can.
    if (this.#closed) connection.close();
    await writeRequest(connection, this.address, this.question, "close");
    const buffer = takeBuffer();
    try {
      return parseReply(await this.#readAll(connection, buffer), this.question.upTo);
    } finally {
      returnBuffer(buffer);
    }
  }

  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#connection?.close();
  }

  /** Until the other side closes: `connection: close` was asked for. */
  async #readAll(connection: Deno.Conn, buffer: Uint8Array): Promise<Uint8Array> {
    let all = buffer.subarray(0, this.question.maxBytes);
    for (;;) {
      if (this.received === all.length) {
        if (all.length >= this.question.maxBytes) {
          throw new Garbage(`an answer of more than ${this.question.maxBytes} bytes`);
        }
        const more = new Uint8Array(Math.min(all.length * 4, this.question.maxBytes));
        more.set(all);
        all = more;
      }
      const count = await connection.read(all.subarray(this.received));
      if (count === null) return all.subarray(0, this.received);
      this.received += count;
    }
  }
}

class Garbage extends Error {}

export function connect(address: AdminAddress): Promise<Deno.Conn> {
  return address.kind === "tcp"
    ? Deno.connect({ hostname: address.host, port: address.port })
    : Deno.connect({ transport: "unix", path: address.path });
}

export async function writeRequest(
  connection: Deno.Conn,
  address: AdminAddress,
  { method, target }: Pick<Question, "method" | "target">,
  then: "close" | "keep-alive",
): Promise<void> {
  const host = address.kind === "tcp" ? addressText(address) : "localhost";
  const request = `${method} ${target} HTTP/1.1\r\nhost: ${host}\r\nconnection: ${then}\r\ncontent-length: 0\r\n\r\n`;
  const bytes = encoder.encode(request);
  for (let sent = 0; sent < bytes.length;) sent += await connection.write(bytes.subarray(sent));
}

function failed(said: string, error: unknown, received: number): Reply {
  const text = reason(error);
  const none = (why: SilenceWhy): Reply => ({ kind: "none", why, detail: `${said}: ${text}` });
  if (error instanceof Deno.errors.ConnectionRefused || error instanceof Deno.errors.NotFound) return none("refused");
  // A listener that closes resets what waited in its backlog: no process listens any more.
  const reset = error instanceof Deno.errors.ConnectionReset || error instanceof Deno.errors.BrokenPipe;
  if (reset && received === 0) return none("refused");
  // EAGAIN of a unix connect: the backlog of a stopped process is full.
  if (error instanceof Deno.errors.WouldBlock || error instanceof Deno.errors.TimedOut) return none("timeout");
  return none(OWN_LIMITS.test(String(error)) ? "unasked" : "garbage");
}

/** ENOMEM, ENFILE, EMFILE, EADDRNOTAVAIL: this process could not ask, which says nothing about Envoy. */
const OWN_LIMITS = /\(os error (?:12|23|24|99)\)/;

export interface ReplyHead {
  readonly status: number;
  /** By name in lower case. */
  readonly headers: ReadonlyMap<string, string>;
  /** Where the body begins. */
  readonly end: number;
}

/** Undefined where this is no head of an HTTP/1.1 answer, or not all of it. */
export function parseReplyHead(bytes: Uint8Array): ReplyHead | undefined {
  const end = findHeaderEnd(bytes);
  if (end < 0) return undefined;
  const [first, ...lines] = decoder.decode(bytes.subarray(0, end)).split("\r\n");
  const status = /^HTTP\/1\.[01] (\d{3})(?: |$)/.exec(first!)?.[1];
  if (status === undefined) return undefined;
  const headers = new Map(lines.map((line) => {
    const colon = line.indexOf(":");
    return [line.slice(0, colon).toLowerCase(), line.slice(colon + 1).trim()] as const;
  }));
  return { status: Number(status), headers, end: end + 4 };
}

/** A whole HTTP/1.1 answer, plain, chunked, or ended by the end of the connection. Overwrites `bytes`. */
export function parseReply(bytes: Uint8Array, upTo?: string): Reply {
  const head = parseReplyHead(bytes);
  if (head === undefined) {
    const begin = decoder.decode(bytes.subarray(0, 200)).slice(0, 60);
    throw new Garbage(bytes.length === 0 ? "closed without an answer" : `no HTTP answer but ${JSON.stringify(begin)}`);
  }
  const { status, headers, end } = head;
  let body = bytes.subarray(end);
  if (isChunked(head)) body = unchunk(body);
  else {
    const length = headers.get("content-length");
    if (length !== undefined && body.length < Number(length)) {
      throw new Garbage(`${body.length} of ${length} bytes of an answer`);
    }
  }
  if (upTo !== undefined) {
    const beginning = decoder.decode(body.subarray(0, BEGINNING_BYTES));
    if (beginning.includes(upTo)) return { kind: "reply", status, body: beginning };
  }
  return { kind: "reply", status, body: decoder.decode(body) };
}

export function isChunked({ headers }: ReplyHead): boolean {
  return headers.get("transfer-encoding")?.toLowerCase() === "chunked";
}

function findHeaderEnd(bytes: Uint8Array): number {
  for (let i = bytes.indexOf(13); i >= 0; i = bytes.indexOf(13, i + 1)) {
    if (bytes[i + 1] === 10 && bytes[i + 2] === 13 && bytes[i + 3] === 10) return i;
  }
  return -1;
}

function unchunk(bytes: Uint8Array): Uint8Array {
  let filled = 0;
  for (let at = 0;;) {
    const lineEnd = bytes.indexOf(13, at);
    const [digits] = /^[0-9a-f]{1,8}(?=[; \t]|$)/i.exec(decoder.decode(bytes.subarray(at, lineEnd))) ?? [];
    const size = parseInt(digits ?? "", 16);
    if (lineEnd < 0 || !Number.isInteger(size) || lineEnd + 2 + size > bytes.length) {
      throw new Garbage("an answer cut in a chunk");
    }
    if (size === 0) return bytes.subarray(0, filled);
    bytes.copyWithin(filled, lineEnd + 2, lineEnd + 2 + size);
    filled += size;
    at = lineEnd + 2 + size + 2;
  }
}
