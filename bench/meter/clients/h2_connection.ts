/**
 * A minimal cleartext HTTP/2 client connection. It is handwritten so that GOAWAY, a stream reset and a connection reset
 * can be told apart. It never retries, and only decodes whether the response status is 200.
 *
 * @module
 */
import { HttpFailure } from "../../../tests/support/traffic/http_client.ts";
import { pause } from "../../../tests/support/until.ts";
import { TIMEOUT_MS, UnprocessedRequestError, withTimeout } from "../request_loop.ts";

const DATA = 0;
const HEADERS = 1;
const RST_STREAM = 3;
const SETTINGS = 4;
const PING = 6;
const GOAWAY = 7;
const WINDOW_UPDATE = 8;
const END_STREAM = 1;
const END_HEADERS = 4;
const ACK = 1;
const REFUSED_STREAM = 7;
/** The HPACK static table encoding of `:status: 200`, which is the first field of a successful response. */
const STATUS_200 = 0x88;
const LARGE_WINDOW_BYTES = 4 * 2 ** 20;
const encoder = new TextEncoder();

export interface H2Request {
  readonly method?: string;
  readonly path: string;
  readonly authority: string;
  /** Request headers, with lower-case names. */
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Uint8Array;
  readonly onData?: (piece: Uint8Array) => void;
  /** How long the stream may go without receiving a frame before it times out. */
  readonly stallMs?: number;
}

interface Stream {
  readonly request: H2Request;
  headed: boolean;
  readonly ended: { resolve(): void; reject(error: Error): void };
  readonly resetStallTimer: () => void;
}

export class H2Connection {
  /** Whether the server has sent GOAWAY. */
  goneAway = false;
  closed = false;
  readonly #streams = new Map<number, Stream>();
  #nextId = 1;
  #closeReason: HttpFailure | undefined;

  private constructor(private readonly conn: Deno.Conn, private readonly readBytesPerSecond: number) {}

  /** @param readBytesPerSecond Makes this a slow reader with large windows, whose unread bytes wait in the kernel. */
  static async open(hostname: string, port: number, readBytesPerSecond = Infinity): Promise<H2Connection> {
    const opening = Deno.connect({ hostname, port });
    const conn = await withTimeout(
      "connect",
      opening,
      TIMEOUT_MS,
      () => opening.then((late) => late.close(), () => {}),
    );
    conn.setNoDelay(true);
    const connection = new H2Connection(conn, readBytesPerSecond);
    // Set SETTINGS_HEADER_TABLE_SIZE to 0, so that the server cannot encode the status as a dynamic table entry.
    const noTable = Uint8Array.of(0, 1, 0, 0, 0, 0);
    connection.#enqueueWrite(encoder.encode("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"), encodeFrame(SETTINGS, 0, 0, noTable));
    if (readBytesPerSecond !== Infinity) {
      const initialWindow = concatBytes([Uint8Array.of(0, 4), encodeUint32(LARGE_WINDOW_BYTES)]);
      connection.#enqueueWrite(
        encodeFrame(SETTINGS, 0, 0, initialWindow),
        encodeFrame(WINDOW_UPDATE, 0, 0, encodeUint32(LARGE_WINDOW_BYTES)),
      );
    }
    connection.#readFramesUntilClosed().catch((error) => connection.#closeWith(HttpFailure.from(error, "read")));
    return connection;
  }

  /** Sends a request and resolves when the response is complete. */
  async request(request: H2Request): Promise<void> {
    if (this.closed) throw this.#closeReason ?? new HttpFailure("closed_early", "before the request");
    if (this.goneAway) throw new UnprocessedRequestError();
    const id = this.#nextId;
    this.#nextId += 2;
    const { stallMs = TIMEOUT_MS } = request;
    let timer: ReturnType<typeof setTimeout> | undefined;
    const ended = Promise.withResolvers<void>();
    const resetStallTimer = () => {
      clearTimeout(timer);
      timer = setTimeout(
        () => ended.reject(new HttpFailure("timeout", `no frame received for ${stallMs} ms`)),
        stallMs,
      );
    };
    this.#streams.set(id, { request, headed: false, ended, resetStallTimer });
    resetStallTimer();
    const block = encodeHeaderBlock({
      ":method": request.method ?? "GET",
      ":scheme": "http",
      ":path": request.path,
      ":authority": request.authority,
      ...request.headers,
    });
    const flags = END_HEADERS | (request.body === undefined ? END_STREAM : 0);
    const body = request.body === undefined ? [] : [encodeFrame(DATA, END_STREAM, id, request.body)];
    this.#enqueueWrite(encodeFrame(HEADERS, flags, id, block), ...body);
    try {
      await ended.promise;
    } finally {
      clearTimeout(timer);
      this.#streams.delete(id);
    }
  }

  close(): void {
    if (!this.closed) this.#closeWith(new HttpFailure("closed_early", "closed by the client"));
  }

  #enqueueWrite(...frames: Uint8Array[]): void {
    // Serialise the writes, because concurrent partial writes would interleave their bytes.
    const bytes = concatBytes(frames);
    const run = async () => {
      for (let sent = 0; sent < bytes.length;) sent += await this.conn.write(bytes.subarray(sent));
    };
    this.#writing = this.#writing.then(run).catch((error) => this.#closeWith(HttpFailure.from(error, "write")));
  }
  #writing: Promise<void> = Promise.resolve();

  async #readFramesUntilClosed(): Promise<void> {
    let buffer = new Uint8Array(0);
    const scratch = new Uint8Array(16_384);
    let nextReadAtMs = performance.now();
    while (true) {
      if (nextReadAtMs > performance.now()) await pause(nextReadAtMs - performance.now());
      const count = await this.conn.read(scratch);
      if (count === null) return this.#closeWith(new HttpFailure("closed_early", "the server closed the connection"));
      nextReadAtMs += 1_000 * count / this.readBytesPerSecond;
      buffer = concatBytes([buffer, scratch.subarray(0, count)]);
      while (buffer.length >= 9) {
        const length = buffer[0]! * 65_536 + buffer[1]! * 256 + buffer[2]!;
        if (buffer.length < 9 + length) break;
        this.#onFrame(buffer[3]!, buffer[4]!, readUint32(buffer, 5), buffer.slice(9, 9 + length));
        buffer = buffer.slice(9 + length);
      }
    }
  }

  #onFrame(type: number, flags: number, id: number, payload: Uint8Array): void {
    const stream = this.#streams.get(id);
    stream?.resetStallTimer();
    switch (type) {
      case SETTINGS:
        if ((flags & ACK) === 0) this.#enqueueWrite(encodeFrame(SETTINGS, ACK, 0, new Uint8Array(0)));
        break;
      case PING:
        if ((flags & ACK) === 0) this.#enqueueWrite(encodeFrame(PING, ACK, 0, payload));
        break;
      case GOAWAY: {
        this.goneAway = true;
        const lastId = readUint32(payload, 0) & 0x7fff_ffff;
        // HTTP/2 guarantees that streams above the last id were not processed, so they can be retried on a new
        // connection.
        for (const [streamId, { ended }] of this.#streams) {
          if (streamId > lastId) ended.reject(new UnprocessedRequestError());
        }
        break;
      }
      case RST_STREAM: {
        const code = readUint32(payload, 0);
        stream?.ended.reject(
          code === REFUSED_STREAM
            ? new UnprocessedRequestError()
            : new HttpFailure("reset", `stream reset with code ${code}`),
        );
        break;
      }
      case HEADERS:
        if (stream !== undefined && !stream.headed) {
          stream.headed = true;
          // Skip the dynamic table size update (0x20) that may precede the first header field.
          const status = payload.find((byte) => byte !== 0x20);
          if (status !== STATUS_200) {
            stream.ended.reject(new HttpFailure("bad_status", `header block begins ${status}`));
          }
        }
        break;
      case DATA:
        if (payload.length > 0) {
          this.#enqueueWrite(encodeFrame(WINDOW_UPDATE, 0, 0, encodeUint32(payload.length)));
          if ((flags & END_STREAM) === 0) {
            this.#enqueueWrite(encodeFrame(WINDOW_UPDATE, 0, id, encodeUint32(payload.length)));
          }
          try {
            stream?.request.onData?.(payload);
          } catch (error) {
            stream?.ended.reject(HttpFailure.from(error, "body"));
          }
        }
        break;
    }
    if ((type === DATA || type === HEADERS) && (flags & END_STREAM) !== 0) stream?.ended.resolve();
  }

  #closeWith(reason: HttpFailure): void {
    if (this.closed) return;
    this.closed = true;
    this.#closeReason = reason;
    this.conn.close();
    for (const { ended } of this.#streams.values()) ended.reject(reason);
  }
}

function encodeFrame(type: number, flags: number, id: number, payload: Uint8Array): Uint8Array {
  const { length } = payload;
  return concatBytes([Uint8Array.of(length >> 16, length >> 8, length, type, flags), encodeUint32(id), payload]);
}

/** Encodes headers as HPACK literals without indexing and without Huffman coding. */
function encodeHeaderBlock(fields: Readonly<Record<string, string>>): Uint8Array {
  const text = (value: string) => {
    const bytes = encoder.encode(value);
    if (bytes.length > 126) {
      throw new Error(`a header name or value has ${bytes.length} bytes, but this client supports at most 126`);
    }
    return concatBytes([Uint8Array.of(bytes.length), bytes]);
  };
  return concatBytes(
    Object.entries(fields).map(([name, value]) => concatBytes([Uint8Array.of(0), text(name), text(value)])),
  );
}

function encodeUint32(value: number): Uint8Array {
  return Uint8Array.of(value >>> 24, value >>> 16, value >>> 8, value);
}

function readUint32(bytes: Uint8Array, at: number): number {
  return new DataView(bytes.buffer, bytes.byteOffset).getUint32(at);
}

function concatBytes(parts: readonly Uint8Array[]): Uint8Array<ArrayBuffer> {
  const bytes = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
  let at = 0;
  for (const part of parts) {
    bytes.set(part, at);
    at += part.length;
  }
  return bytes;
}
