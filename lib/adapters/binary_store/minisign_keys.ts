import { type MinisignKey, parsePublicKey } from "../../base/minisign.ts";
import { readTextIfOnlyOwnerCanWrite } from "../files/owner_writable_file.ts";
import { describeError } from "../../base/errors.ts";

export type PublicKeysResult = { readonly kind: "read"; readonly keys: readonly MinisignKey[] } | {
  readonly kind: "unusable";
  readonly problem: string;
};

/**
 * Loads minisign public keys, each given as base64 or as a file path. Files are read on every call, so keys can be
 * rotated. One unusable key fails the whole list, because ignoring it would silently change which signatures are
 * accepted.
 */
export async function readPublicKeys(values: readonly string[]): Promise<PublicKeysResult> {
  const keys: MinisignKey[] = [];
  for (const value of values) {
    const inline = parsePublicKey(value);
    if (inline !== undefined) {
      keys.push(inline);
      continue;
    }
    const key = await readTextIfOnlyOwnerCanWrite(value).then(
      (text) => parsePublicKey(text) ?? "the file contains no minisign public key",
      (error) => describeError(error),
    );
    if (typeof key === "string") return { kind: "unusable", problem: `cannot read the public key ${value}: ${key}` };
    keys.push(key);
  }
  return { kind: "read", keys };
}
