/**
 * Reads and writes HTTP/1.1 message bodies, framed by Content-Length or chunked transfer encoding (RFC 9112, 7.1).
 *
 * @module
 */

/** How the end of an HTTP body is marked: by chunked encoding, or else by its length in `bodyBytes`. */
export interface BodyFraming {
  readonly bodyBytes: number;
  readonly isChunked: boolean;
}

/** Reads the next bytes from a connection. Resolves to undefined when the peer has closed it. */
export type ReadChunk = () => Promise<Uint8Array | undefined>;

/** The size limit for a chunk-size line or a trailer line. */
const MAX_LINE_BYTES = 1_024;
const MAX_TRAILER_LINES = 64;
const CHUNK_SIZE_PATTERN = /^[0-9a-fA-F]{1,8}$/;

/**
 * Yields an HTTP body without its framing, reading only as fast as it is consumed. The caller limits the total size.
 *
 * @param alreadyRead The bytes that were already read after the headers.
 * @throws {Error} If the body is truncated or its chunk framing is invalid.
 */
export async function* readBody(
  framing: BodyFraming,
  alreadyRead: Uint8Array,
  readSome: ReadChunk,
): AsyncGenerator<Uint8Array, void, void> {
  const source = new BufferedReader(alreadyRead, readSome);
  if (!framing.isChunked) return yield* source.readBytes(framing.bodyBytes);
  for (;;) {
    const line = (await source.readLine()).split(";", 1)[0]!.trim();
    if (!CHUNK_SIZE_PATTERN.test(line)) throw new Error("invalid chunk size");
    const size = parseInt(line, 16);
    if (size === 0) break;
    yield* source.readBytes(size);
    if (await source.readLine() !== "") throw new Error("a chunk is longer than its declared size");
  }
  for (let lines = 0; await source.readLine() !== "";) {
    if (++lines > MAX_TRAILER_LINES) throw new Error("the chunked body has too many trailer lines");
  }
}

/** Frames `bytes` as one chunk of a chunked HTTP body. An empty chunk terminates the body. */
export function encodeChunk(bytes: Uint8Array): Uint8Array {
  const size = new TextEncoder().encode(`${bytes.length.toString(16)}\r\n`);
  const chunk = new Uint8Array(size.length + bytes.length + 2);
  chunk.set(size);
  chunk.set(bytes, size.length);
  chunk.set([13, 10], size.length + bytes.length);
  return chunk;
}

class BufferedReader {
  constructor(private buffered: Uint8Array, private readonly readSome: ReadChunk) {}

  async *readBytes(count: number): AsyncGenerator<Uint8Array, void, void> {
    for (let left = count; left > 0;) {
      if (this.buffered.length === 0) await this.#refill();
      const piece = this.buffered.subarray(0, left);
      this.buffered = this.buffered.subarray(piece.length);
      left -= piece.length;
      yield piece;
    }
  }

  /** Reads one line and returns it without the line terminator. */
  async readLine(): Promise<string> {
    let line = "";
    for (;;) {
      if (this.buffered.length === 0) await this.#refill();
      const end = this.buffered.indexOf(10);
      const part = end < 0 ? this.buffered : this.buffered.subarray(0, end);
      line += String.fromCharCode(...part.subarray(0, MAX_LINE_BYTES));
      this.buffered = this.buffered.subarray(end < 0 ? part.length : end + 1);
      if (line.length > MAX_LINE_BYTES) throw new Error("a chunk-size or trailer line is too long");
      if (end >= 0) return line.replace(/\r$/, "");
    }
  }

  async #refill(): Promise<void> {
    const more = await this.readSome();
    if (more === undefined) throw new Error("the connection ended in the middle of the body");
    this.buffered = more;
  }
}
