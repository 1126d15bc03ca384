// Owns: an HTTP/1.1 connection that is kept for the next question, and answers that are read as they come. Must not: connect again.

import { readLimited } from "../../base/limited_read.ts";
import type { AdminAddress } from "../../core/model/epoch.ts";
import { readBodyPieces } from "./http_body.ts";
import { connect, isChunked, parseReplyHead, writeRequest } from "./http_question.ts";
import { returnBuffer, takeBuffer } from "./read_buffers.ts";

/** The head of an answer is shorter. */
const PIECE_BYTES = 65_536;

const MAX_ERROR_BYTES = 65_536;

/** A response with another status than 200. It has been read to its end, so the connection stays usable. */
export class HttpStatusError extends Error {
  constructor(target: string, readonly status: number, readonly body: string) {
    super(`GET ${target}: status ${status}`);
  }
}

export class KeptConnection {
  #isOpen = true;

  private constructor(private readonly address: AdminAddress, private readonly connection: Deno.Conn) {}

  static async open(address: AdminAddress): Promise<KeptConnection> {
    return new KeptConnection(address, await connect(address));
  }

  get isOpen(): boolean {
    return this.#isOpen;
  }

  /**
   * Asks at once. The answer, the pieces of its body, may be read later. Each piece is valid until the next one is asked for, and the last has
   * to be read before the next question. What fails closes the connection, and so does an answer that is not read to its end. `silenceMs`:
   * until the next piece.
   */
  get(target: string, silenceMs: number): AsyncGenerator<Uint8Array, void, void> {
    const asked = writeRequest(this.connection, this.address, { method: "GET", target }, "keep-alive");
    // Told to the reader.
    asked.catch(() => {});
    return this.#answer(asked, target, silenceMs);
  }

  async *#answer(asked: Promise<void>, target: string, silenceMs: number): AsyncGenerator<Uint8Array, void, void> {
    let isKept = false;
    const buffer = takeBuffer();
    try {
      await asked;
      const bytes = buffer.subarray(0, PIECE_BYTES);
      let [filled, head] = [0, parseReplyHead(bytes.subarray(0, 0))];
      while (head === undefined) {
        const count = await this.#read(bytes.subarray(filled), silenceMs);
        if (count === 0) throw new Error(filled === 0 ? "closed without an answer" : "this is no HTTP answer");
        filled += count;
        head = parseReplyHead(bytes.subarray(0, filled));
      }
      const shape = { bodyBytes: Number(head.headers.get("content-length") ?? 0), isChunked: isChunked(head) };
      const body = readBodyPieces(shape, bytes.subarray(head.end, filled), async () => {
        const count = await this.#read(bytes, silenceMs);
        return count === 0 ? undefined : bytes.subarray(0, count);
      });
      const errorText = head.status === 200 ? undefined : await readLimited(body, MAX_ERROR_BYTES);
      yield* body;
      isKept = head.headers.get("connection")?.toLowerCase() !== "close";
      if (errorText !== undefined) throw new HttpStatusError(target, head.status, errorText);
    } finally {
      returnBuffer(buffer);
      if (!isKept) this.close();
    }
  }

  close(): void {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    this.connection.close();
  }

  /** 0 at the end, and where there is no room. */
  async #read(buffer: Uint8Array, silenceMs: number): Promise<number> {
    const timer = setTimeout(() => this.close(), silenceMs);
    try {
      return await this.connection.read(buffer) ?? 0;
    } finally {
      clearTimeout(timer);
    }
  }
}
