import { createHash } from "node:crypto";
import { explainWhyUnreadable, readText } from "../../base/content.ts";
import { describeError } from "../../base/errors.ts";
import { findSignatureProblem, parseSignature } from "../../base/minisign.ts";
import { signaturePath } from "../../install/executable_upgrade.ts";
import { refuseUpgrade, type UpgradeRefusal } from "../../runtime/upgrade/upgrade_status.ts";
import { checkOnlyOwnerCanWrite } from "../files/owner_writable_file.ts";
import { checkOwnedByRootOrTrustedUser, currentTrustContext, findUntrustedParent } from "../files/trusted_path.ts";
import { readPublicKeys } from "../binary_store/minisign_keys.ts";

type Refused = { readonly kind: "refused"; readonly refusal: UpgradeRefusal };

/**
 * Verifies an epochd executable against the signature in `<path>.minisig`, and checks that no other user can replace
 * it. Returns a refusal, or undefined if the signature is valid or `publicKeys` is empty.
 */
export async function verifyEpochdSignature(path: string, publicKeys: readonly string[]): Promise<Refused | undefined> {
  if (publicKeys.length === 0) return undefined;
  const known = await readPublicKeys(publicKeys);
  if (known.kind === "unusable") return refuseUpgrade("signature_invalid", known.problem);
  const signatureFile = signaturePath(path);
  try {
    const replaceable = findUntrustedParent(path, currentTrustContext()) ?? await checkNotWritableByOthers(path);
    if (replaceable !== undefined) {
      return refuseUpgrade("signature_invalid", `another user could replace ${path} after the check: ${replaceable}`);
    }
    const text = await readText(signatureFile).catch((error) => {
      if (error instanceof Deno.errors.NotFound) return undefined;
      throw error;
    });
    if (text === undefined) {
      const ids = known.keys.map(({ id }) => id).join(", ");
      const detail = `${signatureFile} does not exist, but upgrade.public_keys requires a signature by ${ids}`;
      return refuseUpgrade("signature_missing", detail);
    }
    const signature = parseSignature(text);
    const problem = signature === undefined
      ? "is not a minisign signature"
      : await findSignatureProblem(signature, known.keys, await hashForSignature(path));
    return problem === undefined ? undefined : refuseUpgrade("signature_invalid", `${signatureFile} ${problem}`);
  } catch (error) {
    return refuseUpgrade("signature_invalid", `cannot verify ${path}: ${describeError(error)}`);
  }
}

async function checkNotWritableByOthers(path: string): Promise<string | undefined> {
  const info = await Deno.stat(path);
  return explainWhyUnreadable(info, Infinity) ?? checkOwnedByRootOrTrustedUser(info, currentTrustContext()) ??
    checkOnlyOwnerCanWrite(info);
}

async function hashForSignature(path: string): Promise<Parameters<typeof findSignatureProblem>[2]> {
  using file = await Deno.open(path);
  const { size } = await file.stat();
  const hash = createHash("blake2b512");
  for await (const piece of file.readable) hash.update(piece);
  return { blake2b512: hash.digest(), sizeBytes: size, readAll: () => Deno.readFile(path) };
}
