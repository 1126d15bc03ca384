/**
 * Decodes base64 with optional padding. Returns undefined for invalid input. node:buffer is not used because it throws
 * on invalid input in Deno 2.6.10 but skips it in 2.9.
 */
export function decodeBase64(text: string): Uint8Array<ArrayBuffer> | undefined {
  try {
    return Uint8Array.from(atob(text), (char) => char.charCodeAt(0));
  } catch {
    return undefined;
  }
}
