import { Buffer } from "node:buffer";

/** Thrown by `readBodyTextWithSizeLimit` when a response body exceeds its size limit. */
class BodyTooLarge extends Error {
  constructor(maxBytes: number) {
    super(`the response is larger than ${maxBytes} bytes`);
  }
}

/**
 * Reads a response body as UTF-8. `fetch` decompresses as its body is read, so the limit applies to the decompressed
 * size.
 *
 * @throws {BodyTooLarge} As soon as the body exceeds `maxBytes`. The rest is cancelled.
 */
export async function readBodyTextWithSizeLimit(
  body: AsyncIterable<Uint8Array> | null,
  maxBytes: number,
): Promise<string> {
  const chunks: Uint8Array[] = [];
  let bytes = 0;
  for await (const chunk of body ?? []) {
    bytes += chunk.length;
    if (bytes > maxBytes) throw new BodyTooLarge(maxBytes);
    // Copy the chunk, because the HTTP client reuses its read buffer.
    chunks.push(chunk.slice());
  }
  return Buffer.concat(chunks).toString();
}
