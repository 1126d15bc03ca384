/**
 * Parses minisign public keys and signatures, and verifies signatures.
 *
 * @module
 */

import { createPublicKey, type KeyObject, verify } from "node:crypto";
import { decodeBase64 } from "./base64.ts";

/** An Ed25519 public key in minisign's format. */
export interface MinisignKey {
  /** The 8-byte key id in upper-case hex, as minisign prints it. */
  readonly id: string;
  readonly key: KeyObject;
}

/** A parsed `.minisig` file. */
export interface Signature {
  readonly keyId: string;
  /** What was signed: the `whole` content (minisign's algorithm `Ed`) or its BLAKE2b-512 `digest` (`ED`). */
  readonly over: "whole" | "digest";
  readonly signature: Uint8Array;
  readonly trustedComment: string;
  readonly globalSignature: Uint8Array;
}

/**
 * The content to verify. `readAll` is called only for a legacy signature, which covers the content instead of its
 * digest.
 */
export interface SignedContent {
  readonly blake2b512: Uint8Array;
  readonly sizeBytes: number;
  readonly readAll: () => Promise<Uint8Array>;
}

/** The DER bytes that precede the 32 key bytes in an Ed25519 SubjectPublicKeyInfo (RFC 8410). */
const spkiPrefix = [0x30, 0x2a, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x03, 0x21, 0x00];
const KEY_BYTES = 42;
const SIGNATURE_BYTES = 74;
/**
 * The size limit for content with a legacy signature, which must be read into memory. Running out of memory would kill
 * epochd, and Envoy with it.
 */
const MAX_LEGACY_CONTENT_BYTES = 268_435_456;

/**
 * Parses a minisign public key, given as bare base64 or as the text of a key file. Returns undefined if it is invalid.
 */
export function parsePublicKey(text: string): MinisignKey | undefined {
  const lines = text.trim().split(/\r?\n/);
  const encoded = lines.length === 2 && lines[0]!.startsWith("untrusted comment:") ? lines[1]! : lines[0]!;
  const bytes = lines.length > 2 ? undefined : decodeStrictBase64(encoded);
  if (bytes?.length !== KEY_BYTES || decodeLatin1(bytes.subarray(0, 2)) !== "Ed") return undefined;
  const der = new Uint8Array([...spkiPrefix, ...bytes.subarray(10)]);
  try {
    // deno-lint-ignore no-explicit-any
    const key = createPublicKey({ key: der as any, format: "der", type: "spki" });
    return { id: readKeyId(bytes), key };
  } catch {
    return undefined;
  }
}

/** Parses the text of a `.minisig` file. Returns undefined if it is invalid. */
export function parseSignature(text: string): Signature | undefined {
  const [untrusted = "", encoded = "", trusted = "", global = "", ...rest] = text.replace(/\r?\n$/, "").split(/\r?\n/);
  if (!untrusted.startsWith("untrusted comment:") || !trusted.startsWith("trusted comment: ") || rest.length > 0) {
    return undefined;
  }
  const bytes = decodeStrictBase64(encoded);
  const globalSignature = decodeStrictBase64(global);
  if (bytes?.length !== SIGNATURE_BYTES || globalSignature?.length !== 64) return undefined;
  const algorithm = decodeLatin1(bytes.subarray(0, 2));
  if (algorithm !== "Ed" && algorithm !== "ED") return undefined;
  return {
    keyId: readKeyId(bytes),
    over: algorithm === "ED" ? "digest" : "whole",
    signature: bytes.subarray(10),
    trustedComment: trusted.slice("trusted comment: ".length),
    globalSignature,
  };
}

/**
 * Verifies a signature against the trusted keys. Returns undefined if it is valid, or else the problem as a phrase that
 * follows "the signature".
 */
export async function findSignatureProblem(
  { keyId, over, signature, trustedComment, globalSignature }: Signature,
  keys: readonly MinisignKey[],
  signed: SignedContent,
): Promise<string | undefined> {
  const known = keys.filter(({ id }) => id === keyId);
  if (known.length === 0) {
    const ids = keys.map(({ id }) => id).join(", ");
    return `was made with key ${keyId}, expected one of ${ids}`;
  }
  if (over === "whole" && signed.sizeBytes > MAX_LEGACY_CONTENT_BYTES) {
    return `is a legacy signature, which is supported only up to ${MAX_LEGACY_CONTENT_BYTES} bytes, but the file has ${signed.sizeBytes}; ` +
      "sign it again without minisign's -l flag";
  }
  const content = over === "digest" ? signed.blake2b512 : await signed.readAll();
  const signer = known.find(({ key }) => isSignedBy(key, content, signature));
  if (signer === undefined) return "does not match the content";
  // Verify the trusted comment too. People rely on it, and it could have been copied from another signature.
  const withComment = new Uint8Array([...signature, ...new TextEncoder().encode(trustedComment)]);
  return isSignedBy(signer.key, withComment, globalSignature)
    ? undefined
    : "has a trusted comment that was not signed with it";
}

function isSignedBy(key: KeyObject, content: Uint8Array, signature: Uint8Array): boolean {
  try {
    return verify(null, content, key, signature);
  } catch {
    return false;
  }
}

/** Extracts the key id, which is stored as 8 little-endian bytes, as upper-case hex. */
function readKeyId(bytes: Uint8Array): string {
  return [...bytes.subarray(2, 10)].reverse().map((byte) => byte.toString(16).padStart(2, "0")).join("").toUpperCase();
}

/** Decodes base64 strictly. Returns undefined for whitespace or missing padding, which minisign never produces. */
function decodeStrictBase64(text: string): Uint8Array | undefined {
  return /^[A-Za-z0-9+/]+={0,2}$/.test(text) && text.length % 4 === 0 ? decodeBase64(text) : undefined;
}

function decodeLatin1(bytes: Uint8Array): string {
  return String.fromCharCode(...bytes);
}
