/**
 * Receives a pushed Envoy binary into a private directory and checks its size, digest and signature.
 *
 * @module
 */

import { createHash } from "node:crypto";
import { statfs } from "node:fs/promises";
import { join } from "node:path";
import { type Refusal, refusal } from "../../core/model/refusal.ts";
import type { Upload } from "../../runtime/binaries/binaries.ts";
import { findSignatureProblem, type MinisignKey, parseSignature } from "../../base/minisign.ts";
import { describeError, getErrno } from "../../base/errors.ts";
import { syncDirectory } from "../../base/sync_directory.ts";

export interface UploadPolicy {
  readonly maxBytes: number;
  /** Trusted public keys. If the list is not empty, a binary must be signed by one of them. */
  readonly keys: readonly MinisignKey[];
}

export type UploadResult =
  | { readonly kind: "received"; readonly directory: string; readonly digest: string; readonly signed: boolean }
  | { readonly kind: "refused"; readonly refusal: Refusal };

/** Name prefix of an upload's temporary directory, until the binary is moved into the store. */
export const INCOMING_PREFIX = ".incoming-";
/** Size limit for a minisign signature file. */
export const MAX_SIGNATURE_BYTES = 4_096;
/** Disk space that an upload must leave free for the journal and the snapshots, which may be on the same disk. */
const SPARE_BYTES = 1_048_576;

/**
 * Writes an upload to a new temporary directory under `root` and verifies it. A refused upload leaves no files behind.
 */
export async function receiveUpload(root: string, upload: Upload, rules: UploadPolicy): Promise<UploadResult> {
  const directory = join(root, `${INCOMING_PREFIX}${crypto.randomUUID()}`);
  try {
    const early = checkSignatureSize(upload.signature) ??
      (upload.sizeBytes === undefined
        ? undefined
        : checkBinarySize(upload.sizeBytes, rules) ?? await checkFreeSpace(root, upload.sizeBytes));
    if (early !== undefined) return refusedResult(early);
    await Deno.mkdir(directory, { mode: 0o700 });
    const taken = await writeAndVerify(directory, upload, rules);
    if (taken.kind === "refused") await removeDirectoryIgnoringErrors(directory);
    return taken;
  } catch (error) {
    await removeDirectoryIgnoringErrors(directory);
    return refusedResult(writeErrorToRefusal(directory, error));
  }
}

/** Removes a directory recursively and ignores errors. */
export async function removeDirectoryIgnoringErrors(directory: string): Promise<undefined> {
  await Deno.remove(directory, { recursive: true }).catch(() => {});
}

async function writeAndVerify(directory: string, upload: Upload, rules: UploadPolicy): Promise<UploadResult> {
  const path = join(directory, "envoy");
  const sha256 = createHash("sha256");
  const blake2b = createHash("blake2b512");
  let bytes = 0;
  {
    using file = await Deno.open(path, { write: true, createNew: true, mode: 0o600 });
    const pieces = upload.chunks[Symbol.asyncIterator]();
    for (;;) {
      const next = await pieces.next().catch((error) => ({ broken: describeError(error) }));
      if ("broken" in next) {
        return refusedResult(
          refusal("upload_broken", `cannot receive the binary: ${next.broken} after ${bytes} bytes`),
        );
      }
      if (next.done) break;
      const piece: Uint8Array = next.value;
      bytes += piece.length;
      const over = checkBinarySize(bytes, rules);
      if (over !== undefined) return refusedResult(over);
      if (upload.sizeBytes !== undefined && bytes > upload.sizeBytes) break;
      sha256.update(piece);
      if (rules.keys.length > 0) blake2b.update(piece);
      for (let sent = 0; sent < piece.length;) sent += await file.write(piece.subarray(sent));
    }
    if (upload.sizeBytes !== undefined && bytes !== upload.sizeBytes) {
      const got = bytes > upload.sizeBytes ? "more" : String(bytes);
      return refusedResult(
        refusal("size_differs", `cannot receive the binary: got ${got} bytes, expected ${upload.sizeBytes}`),
      );
    }
    if (bytes === 0) return refusedResult(refusal("size_differs", "cannot receive the binary: it is empty"));
    await file.sync();
  }
  const digest = sha256.digest("hex");
  if (upload.sha256 !== undefined && digest !== upload.sha256) {
    const detail = `cannot receive the binary: its sha256 is ${digest}, expected ${upload.sha256}`;
    return refusedResult(refusal("digest_differs", detail));
  }
  const signatureRefusal = await checkSignature(upload.signature, rules.keys, {
    blake2b512: blake2b.digest(),
    sizeBytes: bytes,
    readAll: () => Deno.readFile(path),
  }, "the pushed binary");
  if (signatureRefusal !== undefined) return refusedResult(signatureRefusal);
  if (upload.signature !== undefined) await writeNewTextFile(join(directory, "envoy.minisig"), upload.signature);
  // Make the file executable only now that it is verified. The preflight runs it next.
  await Deno.chmod(path, 0o755);
  await syncDirectory(directory);
  return { kind: "received", directory, digest, signed: upload.signature !== undefined && rules.keys.length > 0 };
}

/**
 * Returns a refusal if the minisign signature `text` is missing or was not made by one of `keys`. If `keys` is empty,
 * nothing is checked.
 *
 * @param signedFileName Names the signed file in the refusal.
 */
export async function checkSignature(
  text: string | undefined,
  keys: readonly MinisignKey[],
  signed: Parameters<typeof findSignatureProblem>[2],
  signedFileName: string,
): Promise<Refusal | undefined> {
  if (keys.length === 0) return undefined;
  if (text === undefined) {
    const ids = keys.map(({ id }) => id).join(", ");
    return refusal(
      "signature_missing",
      `${signedFileName} has no signature, but binary_public_keys requires one by ${ids}`,
    );
  }
  const signature = parseSignature(text);
  const problem = signature === undefined
    ? "is not a minisign signature"
    : await findSignatureProblem(signature, keys, signed).catch((error) => describeError(error));
  return problem === undefined
    ? undefined
    : refusal("signature_invalid", `the signature of ${signedFileName} ${problem}`);
}

/**
 * Creates a text file with mode 0644 and syncs it to disk.
 *
 * @throws {Error} If the file already exists or cannot be written.
 */
export async function writeNewTextFile(path: string, text: string): Promise<void> {
  using file = await Deno.open(path, { write: true, createNew: true, mode: 0o600 });
  const bytes = new TextEncoder().encode(text);
  for (let sent = 0; sent < bytes.length;) sent += await file.write(bytes.subarray(sent));
  await file.sync();
  await Deno.chmod(path, 0o644);
}

function checkBinarySize(bytes: number, { maxBytes }: UploadPolicy): Refusal | undefined {
  if (bytes <= maxBytes) return undefined;
  return refusal("binary_too_large", `the binary has ${bytes} bytes or more, the limit is ${maxBytes}`);
}

/**
 * Refuses an oversized signature at upload time. Otherwise it would be stored and then fail every later verification.
 */
function checkSignatureSize(signature = ""): Refusal | undefined {
  const { length } = new TextEncoder().encode(signature);
  if (length <= MAX_SIGNATURE_BYTES) return undefined;
  const expected = `expected a minisign signature of at most ${MAX_SIGNATURE_BYTES}`;
  return refusal("signature_invalid", `the signature of the pushed binary has ${length} bytes: ${expected}`);
}

async function checkFreeSpace(root: string, bytes: number): Promise<Refusal | undefined> {
  const free = await statfs(root).then(({ bavail, bsize }) => Number(bavail) * Number(bsize), () => undefined);
  if (free === undefined || free >= bytes + SPARE_BYTES) return undefined;
  return refusal("disk_full", `the binary has ${bytes} bytes, but ${root} has only ${free} free`);
}

/**
 * Converts a write error into a refusal. A full disk is detected by errno (ENOSPC, EDQUOT, EFBIG), because error texts
 * vary by locale and runtime.
 */
export function writeErrorToRefusal(path: string, error: unknown): Refusal {
  const errno = getErrno(error);
  const isFull = errno === 28 || errno === 122 || errno === 27;
  return refusal(isFull ? "disk_full" : "binary_dir_unwritable", `cannot write ${path}: ${describeError(error)}`);
}

function refusedResult(reason: Refusal): UploadResult {
  return { kind: "refused", refusal: reason };
}
