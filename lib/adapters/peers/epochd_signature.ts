// Owns: whether an executable of epochd is signed by a key that the settings name. Must not: run it, or look at anything else of it.
// Its signature stands beside it, as FILE.minisig.

import { createHash } from "node:crypto";
import { notReadable, readText } from "../../base/content.ts";
import { reason } from "../../base/errors.ts";
import { parseSignature, verifySignature } from "../../base/minisign.ts";
import { signatureOf } from "../../install/succession.ts";
import { refuseUpgrade, type UpgradeRefusal } from "../../runtime/upgrade/upgrade_status.ts";
import { writableByOthers } from "../files/owner_writable_file.ts";
import { distrustAbove, ownerProblem, thisTrust } from "../files/trusted_path.ts";
import { readKeys } from "../binary_store/minisign_keys.ts";

type Refused = { readonly kind: "refused"; readonly refusal: UpgradeRefusal };

/** Undefined where nothing is wrong, and where no keys are named. */
export async function unsigned(path: string, publicKeys: readonly string[]): Promise<Refused | undefined> {
  if (publicKeys.length === 0) return undefined;
  const known = await readKeys(publicKeys);
  if (known.kind === "unusable") return refuseUpgrade("signature_invalid", known.problem);
  const beside = signatureOf(path);
  try {
    const replaceable = distrustAbove(path, thisTrust()) ?? await whyWritableByOthers(path);
    if (replaceable !== undefined) {
      return refuseUpgrade("signature_invalid", `another user could replace ${path} after the check: ${replaceable}`);
    }
    const text = await readText(beside).catch((error) => {
      if (error instanceof Deno.errors.NotFound) return undefined;
      throw error;
    });
    if (text === undefined) {
      const ids = known.keys.map(({ id }) => id).join(", ");
      const detail = `${beside} does not exist, upgrade.public_keys asks for a signature by ${ids}`;
      return refuseUpgrade("signature_missing", detail);
    }
    const signature = parseSignature(text);
    const why = signature === undefined
      ? "is no minisign signature"
      : await verifySignature(signature, known.keys, await contentOf(path));
    return why === undefined ? undefined : refuseUpgrade("signature_invalid", `${beside} ${why}`);
  } catch (error) {
    return refuseUpgrade("signature_invalid", `${path} can't be verified: ${reason(error)}`);
  }
}

async function whyWritableByOthers(path: string): Promise<string | undefined> {
  const info = await Deno.stat(path);
  return notReadable(info, Infinity) ?? ownerProblem(info, thisTrust()) ?? writableByOthers(info);
}

async function contentOf(path: string): Promise<Parameters<typeof verifySignature>[2]> {
  using file = await Deno.open(path);
  const { size } = await file.stat();
  const hash = createHash("blake2b512");
  for await (const piece of file.readable) hash.update(piece);
  return { blake2b512: hash.digest(), sizeBytes: size, readAll: () => Deno.readFile(path) };
}
