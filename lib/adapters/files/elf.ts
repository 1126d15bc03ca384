/**
 * Inspects the ELF header of an executable.
 *
 * @module
 */

/** ELF `e_machine` values, keyed by the architecture names of `Deno.build.arch`. */
const MACHINES: Readonly<Record<string, number>> = { x86_64: 62, aarch64: 183 };

/** Size of a 64-bit ELF header. */
export const ELF_HEADER_BYTES = 64;

/** The problem reported for a file that is neither an ELF file nor a script. */
export const NOT_ELF_MESSAGE = "not an ELF executable";

/**
 * Returns the reason why the kernel cannot execute a file with this header on `arch`, or undefined if it can. Scripts
 * (`#!`) are accepted without further checks.
 *
 * Call this before every exec: glibc's execvp passes a file in an unknown format to /bin/sh (seen on Deno 2.6.10 and
 * 2.9.8), which exits with 127 as if the file were missing.
 */
export function findElfHeaderProblem(header: Uint8Array, arch: string): string | undefined {
  if (isScript(header)) return undefined;
  if (!isElf(header)) return NOT_ELF_MESSAGE;
  const machine = toDataView(header).getUint16(18, header[5] !== 2);
  const wanted = MACHINES[arch];
  if (wanted === undefined || machine === wanted) return undefined;
  const name = Object.entries(MACHINES).find(([, number]) => number === machine)?.[0] ?? `ELF machine ${machine}`;
  return `built for ${name}, this machine is ${arch}`;
}

/**
 * Returns the minimum size in bytes of a complete ELF file with this header, which is where its section header table
 * ends. Returns 0 unless the header is that of a little-endian 64-bit ELF file.
 */
export function minimumElfSize(header: Uint8Array): number {
  if (!isElf(header) || header.length < ELF_HEADER_BYTES || header[4] !== 2 || header[5] !== 1) return 0;
  const sectionTableOffset = Number(toDataView(header).getBigUint64(40, true));
  return sectionTableOffset + toDataView(header).getUint16(58, true) * toDataView(header).getUint16(60, true);
}

function isScript(header: Uint8Array): boolean {
  return header[0] === 0x23 && header[1] === 0x21;
}

function isElf(header: Uint8Array): boolean {
  return header.length >= 20 && [0x7f, 0x45, 0x4c, 0x46].every((byte, i) => header[i] === byte);
}

function toDataView(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}
