/**
 * The HTTP/1.1 client for Envoy's admin interface and for epochd's own API.
 *
 * The caller opens the connection, and requests go to that connection only: there is no pool, proxy, redirect or
 * reconnect. Neither `fetch` nor `node:http` can do this on Deno 2.6.10 (ADR 2).
 *
 * @module
 */

import { Buffer } from "node:buffer";
import { formatAddress } from "../../base/address.ts";
import type { AdminAddress } from "../../core/model/epoch.ts";
import { openShortName } from "../system/unix_socket_names.ts";
import { encodeChunk, readBody } from "./http_body.ts";

/** A request body that is sent while it is being produced. */
export interface Upload {
  readonly chunks: AsyncIterable<Uint8Array>;
  /** The Content-Length. Without it, the body is sent with chunked transfer encoding. */
  readonly sizeBytes?: number;
}

/** An HTTP request. `target` and `headers` are sent verbatim, so the caller must escape them. */
export interface HttpRequest {
  readonly method: "GET" | "POST" | "PUT" | "PATCH";
  /** The URL path and query string. */
  readonly target: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string | Upload;
}

/** An HTTP response whose body has not been read yet. */
export interface HttpResponse {
  readonly status: number;
  /**
   * The chunks of the body, without a size limit (see `readBodyTextWithSizeLimit`). Each chunk is valid only until the
   * next one is requested, because they share a buffer. An error or an early exit from the loop closes the connection.
   */
  readonly body: AsyncGenerator<Uint8Array, void, void>;
}

/** Thrown when the server does not respond in time. The connection has been closed. */
export class ResponseTimeout extends Error {
  constructor(timeoutMs: number) {
    super(`no response within ${timeoutMs} ms`);
  }
}

/** The size of the read buffer, which also limits the size of the response headers. */
const BUFFER_BYTES = 65_536;

const [encoder, decoder] = [new TextEncoder(), new TextDecoder()];

/** The client side of one HTTP/1.1 connection, which carries one request. */
export class HttpConnection {
  readonly #buffer = new Uint8Array(BUFFER_BYTES);
  #isOpen = true;
  #hasReceivedData = false;

  /** @param host The value of the Host header. */
  constructor(
    private readonly socket: Pick<Deno.Conn, "read" | "write" | "close" | "closeWrite">,
    private readonly host: string,
  ) {}

  /**
   * Connects to a TCP address or a unix socket, without TLS.
   *
   * @throws Deno's error if the connection cannot be established.
   */
  static async open(address: AdminAddress, host?: string): Promise<HttpConnection> {
    if (address.kind === "tcp") {
      const socket = await Deno.connect({ hostname: address.host, port: address.port });
      return new HttpConnection(socket, host ?? formatAddress(address));
    }
    using short = address.epoch === undefined ? undefined : openShortName(address.path);
    const path = short?.name ?? address.path.replace(/^@/, "\0");
    return new HttpConnection(await Deno.connect({ transport: "unix", path }), host ?? "localhost");
  }

  /** Whether the server has sent at least one byte on this connection. */
  get hasReceivedData(): boolean {
    return this.#hasReceivedData;
  }

  /**
   * Sends a request and resolves when the response headers have arrived. Any error closes the connection.
   *
   * @param timeoutMs How long to wait for the response headers. The time of an upload does not count.
   * @throws {ResponseTimeout} If the timeout expires.
   */
  async send(request: HttpRequest, timeoutMs?: number): Promise<HttpResponse> {
    try {
      const written = this.#writeRequest(request);
      if (typeof request.body !== "object") {
        return await this.withTimeout(written.then(() => this.#readResponse()), timeoutMs);
      }
      await written;
      const response = this.#readResponse();
      await this.#upload(request.body, response);
      return await this.withTimeout(response, timeoutMs);
    } catch (error) {
      this.close();
      throw error;
    }
  }

  /** Writes the request head and, unless it is an upload, the body. */
  async #writeRequest({ method, target, headers, body = "" }: HttpRequest): Promise<void> {
    const text = typeof body === "string" ? body : "";
    const sizeBytes = typeof body === "string" ? Buffer.byteLength(body) : body.sizeBytes;
    const lines = [
      `${method} ${target} HTTP/1.1`,
      `host: ${this.host}`,
      "connection: close",
      sizeBytes === undefined ? "transfer-encoding: chunked" : `content-length: ${sizeBytes}`,
      ...Object.entries(headers ?? {}).map(([name, value]) => `${name}: ${value}`),
    ];
    await this.#write(encoder.encode(`${lines.join("\r\n")}\r\n\r\n${text}`));
  }

  /**
   * Reads the status line and the headers of the response. The caller closes the connection if this fails.
   *
   * @throws {Error} If the server closes the connection or sends something other than HTTP.
   */
  async #readResponse(): Promise<HttpResponse> {
    for (let length = 0;;) {
      const chunk = length < BUFFER_BYTES ? await this.#read(length) : undefined;
      length += chunk?.length ?? 0;
      const received = Buffer.from(this.#buffer.buffer, 0, length);
      const end = received.indexOf("\r\n\r\n");
      if (end >= 0) {
        const { status, headers } = parseResponseHead(received.subarray(0, end));
        return { status, body: this.#streamResponseBody(headers, this.#buffer.subarray(end + 4, length)) };
      }
      if (length === 0) throw new Error("the connection was closed without a response");
      if (chunk === undefined) throw invalidResponseError(received);
    }
  }

  /** Closes the connection, which fails a pending read. Calling it again has no effect. */
  close(): void {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    this.socket.close();
  }

  /** Sends the body of an upload. Stops early if the server responds first, as it does to reject the request. */
  async #upload({ chunks, sizeBytes }: Upload, response: Promise<HttpResponse>): Promise<void> {
    let hasResponded = false;
    const onResponse = () => hasResponded = true;
    response.then(onResponse, onResponse);
    // A write fails if the server has rejected the request. Its response explains more than the write error would.
    const tryWrite = (bytes: Uint8Array) => this.#write(bytes).then(() => true, () => false);
    for await (const chunk of chunks) {
      if (hasResponded) break;
      if (chunk.length > 0 && !await tryWrite(sizeBytes === undefined ? encodeChunk(chunk) : chunk)) return;
    }
    // Half-close after an early response, or each side would wait for the other to close.
    if (hasResponded) await this.socket.closeWrite().catch(() => {});
    else if (sizeBytes === undefined) await tryWrite(encodeChunk(new Uint8Array(0)));
  }

  async *#streamResponseBody(
    headers: ReadonlyMap<string, string>,
    alreadyRead: Uint8Array,
  ): AsyncGenerator<Uint8Array, void, void> {
    const read = () => this.#read();
    const isChunked = headers.get("transfer-encoding") === "chunked";
    const contentLength = headers.get("content-length");
    try {
      if (!isChunked && contentLength === undefined) {
        // Without framing, the body ends when the server closes the connection.
        for (let chunk: Uint8Array | undefined = alreadyRead; chunk !== undefined; chunk = await read()) yield chunk;
        return;
      }
      if (!isChunked && !/^\d+$/.test(contentLength!)) throw new Error("the response has an invalid Content-Length");
      yield* readBody({ bodyBytes: Number(contentLength), isChunked }, alreadyRead, read);
      // Let the server close first. Otherwise every request would leave an ephemeral port in TIME_WAIT.
      await read().catch(() => {});
    } finally {
      this.close();
    }
  }

  /** Reads from the socket into the buffer at `offset`. Returns undefined if the server has closed the connection. */
  async #read(offset = 0): Promise<Uint8Array | undefined> {
    const count = await this.socket.read(this.#buffer.subarray(offset));
    if (count === null) return undefined;
    this.#hasReceivedData = true;
    return this.#buffer.subarray(offset, offset + count);
  }

  async #write(bytes: Uint8Array): Promise<void> {
    for (let sent = 0; sent < bytes.length;) sent += await this.socket.write(bytes.subarray(sent));
  }

  /**
   * Waits for an operation on this connection, and closes the connection if that takes too long.
   *
   * @throws {ResponseTimeout} If the timeout expires.
   */
  withTimeout<T>(operation: Promise<T>, timeoutMs: number | undefined): Promise<T> {
    if (timeoutMs === undefined) return operation;
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => {
        reject(new ResponseTimeout(timeoutMs));
        this.close();
      }, timeoutMs);
      operation.finally(() => clearTimeout(timer)).then(resolve, reject);
    });
  }
}

/** Parses the status line and the headers of a response. Header names and values are converted to lower case. */
function parseResponseHead(bytes: Uint8Array): { status: number; headers: ReadonlyMap<string, string> } {
  const [statusLine, ...lines] = decoder.decode(bytes).split("\r\n");
  const status = /^HTTP\/1\.[01] (\d{3})(?: |$)/.exec(statusLine!)?.[1];
  if (status === undefined) throw invalidResponseError(bytes);
  const headers = new Map(lines.map((line) => {
    const colon = line.indexOf(":");
    return [line.slice(0, colon).toLowerCase(), line.slice(colon + 1).trim().toLowerCase()] as const;
  }));
  return { status: Number(status), headers };
}

function invalidResponseError(bytes: Uint8Array): Error {
  return new Error(`invalid HTTP response: ${JSON.stringify(decoder.decode(bytes.subarray(0, 200)).slice(0, 60))}`);
}
