// Owns: the buffers for the admin's answers, kept between questions. Must not: read, or clear a buffer.
// V8 frees buffers late, so a new one for each question adds up to megabytes.

/** Holds /server_info, which the watchdog asks for each second: 125 kB (1.40.0). */
const BUFFER_BYTES = 196_608;
/** A handoff asks two questions at once. */
const MOST_SPARE = 2;

const spare: Uint8Array[] = [];

export function takeBuffer(): Uint8Array {
  return spare.pop() ?? new Uint8Array(BUFFER_BYTES);
}

/** No read into it may be pending. */
export function returnBuffer(buffer: Uint8Array): void {
  if (spare.length < MOST_SPARE) spare.push(buffer);
}
