import { readTextNow } from "../../base/content.ts";
import { parsePublicKey } from "../../base/minisign.ts";
import { type Problem, shown } from "./problem.ts";
import { reason } from "../../base/errors.ts";

/** Size limit of a minisign public key file, which holds only a comment and 56 characters. */
const LARGEST_KEY_BYTES = 4_096;

/** Checks that each value is a base64 minisign public key or the path of a file that contains one. */
export function checkPublicKeys(values: readonly string[], where: string): readonly Problem[] {
  return values.flatMap((value) => {
    const wrong = parsePublicKey(value) === undefined ? wrongFile(value) : undefined;
    if (wrong === undefined) return [];
    const expected = `${wrong}, expected a minisign public key, as base64 (RW...) or in a file`;
    return [{ where, value: shown(value), expected }];
  });
}

function wrongFile(path: string): string | undefined {
  try {
    return parsePublicKey(readTextNow(path, LARGEST_KEY_BYTES)) === undefined
      ? "contains no minisign public key"
      : undefined;
  } catch (error) {
    return reason(error);
  }
}
