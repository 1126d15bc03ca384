/**
 * A minimal HTTP/1.1 client that classifies every failure. Unlike `fetch`, it never retries, pools connections, follows
 * redirects or uses HTTP_PROXY, any of which could hide a failure.
 *
 * @module
 */

export type Target = { readonly hostname?: string; readonly port: number; readonly tls?: Deno.StartTlsOptions } | {
  readonly path: string;
};

export type FailureKind =
  /** The connection was refused because nothing listens on the address. */
  | "refused"
  /** The server reset the connection. */
  | "reset"
  /** The server closed the connection before the response was complete. */
  | "closed_early"
  | "timeout"
  /** The response was complete but had an unexpected status. Raised by callers that check the status. */
  | "bad_status"
  /** The response was not valid HTTP/1.1, or its body was not the expected one. */
  | "malformed"
  /** The client machine failed, for example by running out of ephemeral ports or file descriptors. */
  | "local";

export class HttpFailure extends Error {
  constructor(readonly kind: FailureKind, detail: string) {
    super(`${kind}: ${detail}`);
    this.name = "HttpFailure";
  }

  /** Converts a Deno network error to an HttpFailure, and prefixes its message with `when`. */
  static from(error: unknown, when: string): HttpFailure {
    return asFailure(error, when);
  }
}

export interface HttpRequest {
  readonly method?: string;
  readonly path: string;
  readonly headers?: Readonly<Record<string, string>>;
  /** Request body. An iterable is sent with chunked transfer encoding. */
  readonly body?: string | AsyncIterable<Uint8Array>;
  /** Timeout for the whole response, or only for its headers if `onPiece` is set. Default: 10 s. */
  readonly timeoutMs?: number;
  /** Receives the response body as a stream instead of buffering it. The bytes are only valid during the call. */
  readonly onPiece?: (piece: Uint8Array) => void;
  /** Longest allowed pause in the response body when `onPiece` is set. Default: `timeoutMs`. */
  readonly stallMs?: number;
}

export interface HttpResponse {
  readonly status: number;
  /** Response headers, with lower-case names. */
  readonly headers: ReadonlyMap<string, string>;
  readonly body: string;
}

const encoder = new TextEncoder();
const decoder = new TextDecoder();
const HEAD_END = [13, 10, 13, 10];
const DEFAULT_TIMEOUT_MS = 10_000;

export class HttpConnection implements Disposable {
  #buffer = new Uint8Array(0);
  readonly #scratch = new Uint8Array(16 * 1024);
  #idleRead: Promise<number | null> | undefined;
  #reusable = true;
  #closed = false;
  #timedOut: string | undefined;
  #timer: ReturnType<typeof setTimeout> | undefined;

  private constructor(readonly conn: Deno.Conn, readonly host: string) {}

  static async open(target: Target, timeoutMs: number = DEFAULT_TIMEOUT_MS): Promise<HttpConnection> {
    const opening: Promise<Deno.Conn> = "path" in target
      ? Deno.connect({ transport: "unix", path: target.path })
      : Deno.connect({ hostname: target.hostname ?? "127.0.0.1", port: target.port })
        .then<Deno.Conn>((conn) => target.tls === undefined ? conn : Deno.startTls(conn, target.tls));
    let timer: ReturnType<typeof setTimeout> | undefined;
    const late = new Promise<undefined>((resolve) => {
      timer = setTimeout(() => resolve(undefined), timeoutMs);
    });
    try {
      const conn = await Promise.race([opening, late]);
      if (conn === undefined) {
        opening.then((tooLate) => tooLate.close(), () => {});
        throw new HttpFailure("timeout", `no connection in ${timeoutMs} ms`);
      }
      return new HttpConnection(
        conn,
        "path" in target ? "localhost" : `${target.hostname ?? "127.0.0.1"}:${target.port}`,
      );
    } catch (error) {
      throw asFailure(error, "connect");
    } finally {
      clearTimeout(timer);
    }
  }

  /** Wraps an existing connection, such as a TLS connection. */
  static wrap(conn: Deno.Conn, host: string): HttpConnection {
    return new HttpConnection(conn, host);
  }

  /**
   * Whether another request can be sent. False after `connection: close`, after any failure, and once the server has
   * closed the idle connection. If the server's close races with a request, that request fails.
   */
  get reusable(): boolean {
    return this.#reusable && !this.#closed;
  }

  async request(request: HttpRequest): Promise<HttpResponse> {
    const timeoutMs = request.timeoutMs ?? DEFAULT_TIMEOUT_MS;
    this.#setDeadline(timeoutMs, `no complete response in ${timeoutMs} ms`);
    try {
      const sending = this.#send(request);
      // The response may arrive before the upload finishes (413, or a dying server). Avoid an unhandled rejection in
      // that case.
      sending.catch(() => {});
      if (request.body === undefined || typeof request.body === "string") await sending;
      const response = await this.#receive(request, timeoutMs);
      await sending;
      if (this.#reusable) this.#watchForIdleClose();
      else this.close();
      return response;
    } catch (error) {
      this.close();
      throw this.#timedOut === undefined ? asFailure(error, "exchange") : new HttpFailure("timeout", this.#timedOut);
    } finally {
      clearTimeout(this.#timer);
    }
  }

  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    clearTimeout(this.#timer);
    this.conn.close();
  }

  [Symbol.dispose](): void {
    this.close();
  }

  #setDeadline(ms: number, what: string): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => {
      this.#timedOut = what;
      this.close();
    }, ms);
  }

  #watchForIdleClose(): void {
    const read = this.conn.read(this.#scratch);
    this.#idleRead = read;
    const ended = (bytes: number | null) => {
      if (bytes === null && this.#idleRead === read) this.#reusable = false;
    };
    read.then(ended, () => ended(null));
  }

  async #send(request: HttpRequest): Promise<void> {
    const { body } = request;
    let head = `${request.method ?? "GET"} ${request.path} HTTP/1.1\r\nhost: ${this.host}\r\n`;
    for (const [name, value] of Object.entries(request.headers ?? {})) head += `${name}: ${value}\r\n`;
    if (typeof body === "string") {
      head += `content-length: ${encoder.encode(body).length}\r\n\r\n${body}`;
    } else {
      head += body === undefined ? "\r\n" : "transfer-encoding: chunked\r\n\r\n";
    }
    await this.#write(encoder.encode(head));
    if (body === undefined || typeof body === "string") return;
    for await (const piece of body) {
      await this.#write(encoder.encode(`${piece.length.toString(16)}\r\n`));
      await this.#write(piece);
      await this.#write(encoder.encode("\r\n"));
    }
    await this.#write(encoder.encode("0\r\n\r\n"));
  }

  async #write(bytes: Uint8Array): Promise<void> {
    for (let sent = 0; sent < bytes.length;) sent += await this.conn.write(bytes.subarray(sent));
  }

  async #receive(request: HttpRequest, timeoutMs: number): Promise<HttpResponse> {
    let status: number;
    let headers: Map<string, string>;
    do ({ status, headers } = parseHead(await this.#readUntilDelimiter(HEAD_END))); while (
      status >= 100 && status < 200
    );
    if (/\bclose\b/i.test(headers.get("connection") ?? "")) this.#reusable = false;

    const { onPiece } = request;
    let body = "";
    const partial = new TextDecoder();
    const take = (piece: Uint8Array) => {
      if (onPiece === undefined) body += partial.decode(piece, { stream: true });
      else {
        const stallMs = request.stallMs ?? timeoutMs;
        this.#setDeadline(stallMs, `body paused for ${stallMs} ms`);
        onPiece(piece);
      }
    };
    const length = headers.get("content-length");
    if (request.method === "HEAD" || status === 204 || status === 304) return { status, headers, body };
    if (/\bchunked\b/i.test(headers.get("transfer-encoding") ?? "")) await this.#readChunkedBody(take);
    else if (length !== undefined) await this.#readBodyBytes(Number(length), take);
    else {
      this.#reusable = false;
      take(this.#buffer);
      this.#buffer = new Uint8Array(0);
      while (await this.#readMoreIntoBuffer()) {
        take(this.#buffer);
        this.#buffer = new Uint8Array(0);
      }
    }
    return { status, headers, body };
  }

  async #readChunkedBody(take: (piece: Uint8Array) => void): Promise<void> {
    while (true) {
      const line = decoder.decode(await this.#readUntilDelimiter([13, 10]));
      const size = Number.parseInt(line, 16);
      if (Number.isNaN(size)) throw new HttpFailure("malformed", `chunk size ${JSON.stringify(line.slice(0, 40))}`);
      if (size > 0) await this.#readBodyBytes(size, take);
      await this.#readUntilDelimiter([13, 10]);
      if (size === 0) return;
    }
  }

  async #readBodyBytes(count: number, take: (piece: Uint8Array) => void): Promise<void> {
    for (let left = count; left > 0;) {
      if (this.#buffer.length === 0) await this.#readMoreOrThrow(`${left} of ${count} body bytes missing`);
      const piece = this.#buffer.subarray(0, left);
      this.#buffer = this.#buffer.subarray(piece.length);
      left -= piece.length;
      take(piece);
    }
  }

  /** Consumes the input up to and including the delimiter `mark`, and returns the bytes before the delimiter. */
  async #readUntilDelimiter(mark: readonly number[]): Promise<Uint8Array> {
    for (let from = 0;;) {
      const at = indexOf(this.#buffer, mark, from);
      if (at >= 0) {
        const bytes = this.#buffer.subarray(0, at);
        this.#buffer = this.#buffer.subarray(at + mark.length);
        return bytes;
      }
      if (this.#buffer.length > 1_000_000) throw new HttpFailure("malformed", "no end of line in 1 MB");
      from = Math.max(0, this.#buffer.length - mark.length);
      await this.#readMoreOrThrow(this.#buffer.length === 0 ? "before the response" : "in the middle of a line");
    }
  }

  async #readMoreOrThrow(where: string): Promise<void> {
    if (!await this.#readMoreIntoBuffer()) throw new HttpFailure("closed_early", where);
  }

  async #readMoreIntoBuffer(): Promise<boolean> {
    const read = this.#idleRead ?? this.conn.read(this.#scratch);
    this.#idleRead = undefined;
    const count = await read;
    if (count === null) return false;
    const grown = new Uint8Array(this.#buffer.length + count);
    grown.set(this.#buffer);
    grown.set(this.#scratch.subarray(0, count), this.#buffer.length);
    this.#buffer = grown;
    return true;
  }
}

/**
 * Yields to the event loop so that pending socket events are processed. After this process has been starved of CPU,
 * timers fire before socket events, so a client could otherwise write to a connection that the server closed long ago.
 */
export async function processPendingSocketEvents(): Promise<void> {
  for (let turn = 0; turn < 2; turn++) await new Promise((resolve) => setTimeout(resolve, 1));
}

/** Sends one request on a new connection and closes it. */
export async function fetchOnce(target: Target, request: HttpRequest): Promise<HttpResponse> {
  using connection = await HttpConnection.open(target, request.timeoutMs);
  return await connection.request({ ...request, headers: { connection: "close", ...request.headers } });
}

function parseHead(bytes: Uint8Array): { status: number; headers: Map<string, string> } {
  const [first = "", ...lines] = decoder.decode(bytes).split("\r\n");
  const match = /^HTTP\/1\.[01] (\d{3})/.exec(first);
  if (match === null) throw new HttpFailure("malformed", `status line ${JSON.stringify(first.slice(0, 80))}`);
  const headers = new Map<string, string>();
  for (const line of lines) {
    const at = line.indexOf(":");
    headers.set(line.slice(0, at).toLowerCase(), line.slice(at + 1).trim());
  }
  return { status: Number(match[1]), headers };
}

function indexOf(bytes: Uint8Array, delimiter: readonly number[], from: number): number {
  const first = delimiter[0] ?? 0;
  for (let at = bytes.indexOf(first, from); at >= 0; at = bytes.indexOf(first, at + 1)) {
    if (delimiter.every((byte, index) => bytes[at + index] === byte)) return at;
  }
  return -1;
}

function asFailure(error: unknown, when: string): HttpFailure {
  if (error instanceof HttpFailure) return error;
  const detail = `${when}: ${error instanceof Error ? error.message : String(error)}`;
  const { errors } = Deno;
  if (error instanceof errors.ConnectionRefused || error instanceof errors.NotFound) {
    return new HttpFailure("refused", detail);
  }
  if (
    error instanceof errors.ConnectionReset || error instanceof errors.ConnectionAborted ||
    error instanceof errors.BrokenPipe || error instanceof errors.NotConnected
  ) return new HttpFailure("reset", detail);
  // The server closed a TLS connection without sending close_notify.
  if (error instanceof errors.UnexpectedEof) return new HttpFailure("closed_early", detail);
  if (error instanceof errors.TimedOut) return new HttpFailure("timeout", detail);
  return new HttpFailure("local", detail);
}
