/**
 * The HTTP/1.1 server for epochd's API. It serves one request per connection, with size and time limits. node:http is
 * not used because on Deno 2.6.10 it listens on TCP when given a unix socket path.
 *
 * @module
 */

import { problemResponse } from "./problem_json.ts";
import { encodeChunk, readBody } from "../adapters/http/http_body.ts";
import {
  type BadRequest,
  findEndOfHeaders,
  type IsStreamed,
  parseRequestHead,
  type RequestHead,
} from "./request_head.ts";

/** The size and time limits for one API connection. */
export interface ConnectionLimits {
  readonly headBytes: number;
  readonly bodyBytes: number;
  /** The timeout from accepting the connection until the whole request has arrived. */
  readonly requestMs: number;
  /** The timeout for each write of the response. */
  readonly writeMs: number;
  /** The idle timeout while a streamed request body is being received. */
  readonly stallMs: number;
  /** The total timeout for a streamed request body. It stops a client that trickles data to avoid the idle timeout. */
  readonly uploadMs: number;
  /** Selects the requests whose body is streamed to the handler instead of buffered. Default: none. */
  readonly isStreamed?: IsStreamed;
}

/** The part of `Deno.Conn` that the HTTP server needs. */
export interface Connection {
  read(buffer: Uint8Array): Promise<number | null>;
  write(bytes: Uint8Array): Promise<number>;
  close(): void;
}

/**
 * Handles one request. The signal aborts when the client disconnects or the server shuts down; long polls and streams
 * must then end.
 */
export type Handler = (request: Request, disconnected: AbortSignal) => Response | Promise<Response>;

interface ReceivedRequest {
  readonly head: RequestHead;
  /** The request body. For a streamed request, only the bytes that arrived together with the headers. */
  readonly body: Uint8Array;
  readonly isStreamed: boolean;
}

/** The read buffer size for uploads. It is larger than for headers, so that 100 MB take only a few thousand reads. */
const STREAM_BUFFER_BYTES = 65_536;
/**
 * How long to discard the rest of an upload after an early response. Closing immediately could reset the connection
 * before the client reads the response.
 */
const LINGER_MS = 2_000;

const encoder = new TextEncoder();
/** A scratch buffer for discarded input. All connections can share it, because it is never read. */
const discarded = new Uint8Array(STREAM_BUFFER_BYTES);

/**
 * Reads one request from the connection, sends the handler's response and closes the connection. Never rejects.
 *
 * @param closing Aborts when the server shuts down, which ends long polls and streams.
 * @param onReceived Called when the request has been read.
 */
export async function serveOneRequestAndClose(
  connection: Connection,
  handler: Handler,
  limits: ConnectionLimits,
  closing: AbortSignal,
  onReceived: () => void = () => {},
): Promise<void> {
  const disconnected = new AbortController();
  let receiving = true;
  let unread = false;
  const onClosing = () => {
    disconnected.abort();
    if (receiving) closeQuietly(connection);
  };
  closing.addEventListener("abort", onClosing);
  try {
    const received = await runOrCloseOnTimeout(limits.requestMs, connection, () => readRequest(connection, limits));
    receiving = false;
    onReceived();
    if (received === undefined) return;
    if ("head" in received && received.isStreamed) {
      receiving = unread = true;
      const body = createBodyStream(connection, received, limits, () => {
        receiving = unread = false;
        void watchForDisconnect(connection, disconnected, limits.bodyBytes);
      });
      await writeResponse(
        connection,
        await handleStreamedRequest(received, body, handler, disconnected),
        limits.writeMs,
      );
      if (unread) await runOrCloseOnTimeout(LINGER_MS, connection, () => discardUntilClosed(connection));
      return;
    }
    await writeResponse(
      connection,
      await handleBufferedRequest(received, connection, handler, limits, disconnected),
      limits.writeMs,
    );
  } catch {
    // The client has disconnected or timed out, so no response can be sent.
  } finally {
    closing.removeEventListener("abort", onClosing);
    disconnected.abort();
    closeQuietly(connection);
  }
}

async function handleBufferedRequest(
  received: ReceivedRequest | BadRequest,
  connection: Connection,
  handler: Handler,
  limits: ConnectionLimits,
  disconnected: AbortController,
): Promise<Response> {
  if ("status" in received) return problemResponse({ ...received, name: "bad_request" });
  void watchForDisconnect(connection, disconnected, limits.bodyBytes);
  const request = toRequest(received);
  if (request !== undefined) return await handler(request, disconnected.signal);
  return problemResponse({
    status: 400,
    name: "bad_request",
    detail: `method ${received.head.method} is not supported`,
  });
}

/** Reads and parses a request. Returns undefined if the client closes the connection before the request is complete. */
async function readRequest(
  connection: Connection,
  limits: ConnectionLimits,
): Promise<ReceivedRequest | BadRequest | undefined> {
  let bytes = new Uint8Array(0);
  let end = -1;
  while (end < 0) {
    const more = await readChunk(connection);
    if (more === undefined) return undefined;
    bytes = concatBytes(bytes, more);
    end = findEndOfHeaders(bytes);
    if ((end < 0 ? bytes.length : end) > limits.headBytes) {
      return { status: 431, detail: `expected request headers of at most ${limits.headBytes} bytes` };
    }
  }
  const head = parseRequestHead(bytes.subarray(0, end), limits.bodyBytes, limits.isStreamed);
  if ("status" in head) return head;
  if (limits.isStreamed?.(head.method, head.target) === true) {
    return { head, body: bytes.slice(end), isStreamed: true };
  }
  if (head.expectsContinue) await writeAll(connection, encoder.encode("HTTP/1.1 100 Continue\r\n\r\n"));
  let body = bytes.subarray(end);
  while (body.length < head.bodyBytes) {
    const more = await readChunk(connection);
    if (more === undefined) return undefined;
    body = concatBytes(body, more);
  }
  return { head, body: body.slice(0, head.bodyBytes), isStreamed: false };
}

/**
 * Methods that the `Request` constructor rejects. They get an `x-` prefix, so that the router treats them like any
 * unknown method.
 */
const FORBIDDEN_METHODS = new Set(["CONNECT", "TRACE", "TRACK"]);
/** Methods whose request body is ignored. */
const BODILESS_METHODS = new Set(["GET", "HEAD"]);

function toRequest({ head, body }: ReceivedRequest, stream?: ReadableStream<Uint8Array>): Request | undefined {
  try {
    return new Request(`http://epochd${head.target}`, {
      method: FORBIDDEN_METHODS.has(head.method) ? `x-${head.method}` : head.method,
      headers: head.headers,
      body: stream ?? (body.length === 0 || BODILESS_METHODS.has(head.method) ? undefined : new Uint8Array(body)),
    });
  } catch {
    return undefined;
  }
}

async function handleStreamedRequest(
  received: ReceivedRequest,
  body: ReadableStream<Uint8Array>,
  handler: Handler,
  disconnected: AbortController,
): Promise<Response> {
  const request = toRequest(received, body);
  if (request !== undefined) return await handler(request, disconnected.signal);
  return problemResponse({
    status: 400,
    name: "bad_request",
    detail: `method ${received.head.method} is not supported`,
  });
}

/**
 * Wraps the request body in a stream that reads only when a route consumes it, so an unauthorized client cannot upload
 * a large body.
 */
function createBodyStream(
  connection: Connection,
  { head, body }: ReceivedRequest,
  { stallMs, uploadMs }: ConnectionLimits,
  onEnd: () => void,
): ReadableStream<Uint8Array> {
  const untilMs = performance.now() + uploadMs;
  const read = () =>
    runOrCloseOnTimeout(Math.max(0, Math.min(stallMs, untilMs - performance.now())), connection, () => {
      return readChunk(connection, STREAM_BUFFER_BYTES);
    });
  let chunks: AsyncGenerator<Uint8Array, void, void> | undefined;
  return new ReadableStream<Uint8Array>({
    async pull(controller) {
      if (chunks === undefined) {
        if (head.expectsContinue) await writeAll(connection, encoder.encode("HTTP/1.1 100 Continue\r\n\r\n"));
        chunks = readBody(head, body, read);
      }
      const next = await chunks.next();
      if (!next.done) return controller.enqueue(next.value);
      onEnd();
      controller.close();
    },
  }, { highWaterMark: 0 });
}

/** Reads and discards input until the client closes the connection. */
export async function discardUntilClosed(connection: Connection): Promise<void> {
  while (await connection.read(discarded) !== null);
}

/**
 * Aborts the signal when the client disconnects. Any input after the request is discarded, and more than `maxBytes` of
 * it closes the connection.
 */
async function watchForDisconnect(
  connection: Connection,
  disconnected: AbortController,
  maxBytes: number,
): Promise<void> {
  try {
    for (let bytes = 0; bytes <= maxBytes;) {
      const more = await readChunk(connection);
      if (more === undefined) return;
      bytes += more.length;
    }
    closeQuietly(connection);
  } catch {
    /* The server has closed the connection. */
  } finally {
    disconnected.abort();
  }
}

async function writeResponse(connection: Connection, response: Response, writeMs: number): Promise<void> {
  const isChunked = response.headers.get("transfer-encoding") === "chunked";
  const isStream = isChunked || (response.headers.get("content-type")?.startsWith("text/event-stream") ?? false);
  const buffer = isStream ? undefined : new Uint8Array(await response.arrayBuffer());
  response.headers.set("connection", "close");
  const notModified = 304;
  if (buffer !== undefined && response.status !== notModified) {
    response.headers.set("content-length", String(buffer.length));
  }
  let head = `HTTP/1.1 ${response.status} ${response.statusText || getGenericReasonPhrase(response.status)}\r\n`;
  for (const [name, value] of response.headers) head += `${name}: ${value}\r\n`;
  const first = encoder.encode(`${head}\r\n`);
  await runOrCloseOnTimeout(
    writeMs,
    connection,
    () => writeAll(connection, buffer === undefined ? first : concatBytes(first, buffer)),
  );
  if (buffer !== undefined || response.body === null) return;
  const reader = response.body.getReader();
  try {
    for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
      // Skip empty chunks, which would terminate a chunked body.
      if (chunk.value.length === 0) continue;
      const bytes = isChunked ? encodeChunk(chunk.value) : chunk.value;
      await runOrCloseOnTimeout(writeMs, connection, () => writeAll(connection, bytes));
    }
    // Write the final chunk only on success, so that the client can detect a truncated body.
    if (isChunked) {
      await runOrCloseOnTimeout(writeMs, connection, () => writeAll(connection, encodeChunk(new Uint8Array(0))));
    }
  } finally {
    await reader.cancel().catch(() => {});
  }
}

/** Runs `action`. If it does not finish within the timeout, closes the connection and rejects. */
async function runOrCloseOnTimeout<T>(timeoutMs: number, connection: Connection, action: () => Promise<T>): Promise<T> {
  let timer: ReturnType<typeof setTimeout> | undefined;
  // Race against the timer, because closing the connection does not fail a pending write on Deno 2.6.10.
  const timedOut = new Promise<never>((_, reject) => {
    timer = setTimeout(() => {
      closeQuietly(connection);
      reject(new Error(`timed out after ${timeoutMs} ms`));
    }, timeoutMs);
  });
  try {
    return await Promise.race([action(), timedOut]);
  } finally {
    clearTimeout(timer);
  }
}

async function readChunk(connection: Connection, maxBytes = 4096): Promise<Uint8Array | undefined> {
  const buffer = new Uint8Array(maxBytes);
  const count = await connection.read(buffer);
  return count === null ? undefined : buffer.subarray(0, count);
}

/** Writes all of `bytes` to the connection, continuing after partial writes. */
export async function writeAll(connection: Connection, bytes: Uint8Array): Promise<void> {
  for (let done = 0; done < bytes.length;) done += await connection.write(bytes.subarray(done));
}

function concatBytes(a: Uint8Array, b: Uint8Array): Uint8Array<ArrayBuffer> {
  const buffer = new Uint8Array(a.length + b.length);
  buffer.set(a);
  buffer.set(b, a.length);
  return buffer;
}

function getGenericReasonPhrase(status: number): string {
  return status < 300 ? "OK" : status < 500 ? "Refused" : "Failed";
}

/** Closes a connection, ignoring the error if it is already closed. */
export function closeQuietly(connection: Connection): void {
  try {
    connection.close();
  } catch { /* The connection is already closed. */ }
}
