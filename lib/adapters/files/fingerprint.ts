import { createHash } from "node:crypto";

const SAMPLE_BYTES = 65_536;

/**
 * Returns a cheap fingerprint that distinguishes builds of an executable, or undefined if the file cannot be read. It
 * hashes the size and the first and last 64 KiB, which contain the headers and symbols and differ in every build. It is
 * not a digest: edits in the middle of the file go unnoticed.
 */
export async function fingerprintExecutable(path: string): Promise<string | undefined> {
  try {
    using file = await Deno.open(path);
    const { size } = await file.stat();
    const hash = createHash("sha256").update(String(size));
    const bytes = new Uint8Array(SAMPLE_BYTES);
    for (const at of [0, Math.max(0, size - SAMPLE_BYTES)]) {
      await file.seek(at, Deno.SeekMode.Start);
      for (let left = SAMPLE_BYTES; left > 0;) {
        const count = await file.read(bytes.subarray(0, left));
        if (count === null) break;
        hash.update(bytes.subarray(0, count));
        left -= count;
      }
    }
    return hash.digest("hex");
  } catch {
    return undefined;
  }
}
