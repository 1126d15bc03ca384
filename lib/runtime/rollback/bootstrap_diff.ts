/**
 * Compares two bootstraps line by line. Import this module lazily, because only a dry run needs the diff library.
 *
 * @module
 */

import { createTwoFilesPatch } from "diff";
import type { BootstrapDiff } from "./revision.ts";

/** Limits of a diff, which is computed on the event loop. */
const MAX_BOOTSTRAP_BYTES = 4_194_304;
const DIFF_TIMEOUT_MS = 250;

/** Returns the unified diff of two bootstraps. It can contain secrets, so it must not be logged. */
export function diffBootstraps(from: Uint8Array | undefined, to: Uint8Array | undefined): BootstrapDiff {
  if (from === undefined || to === undefined) return { whyNoDiff: "a snapshot is missing" };
  if (Math.max(from.length, to.length) > MAX_BOOTSTRAP_BYTES) return { whyNoDiff: "a bootstrap is larger than 4 MiB" };
  const [before, after] = [decodeText(from), decodeText(to)];
  if (before === undefined || after === undefined) return { whyNoDiff: "a bootstrap is not text" };
  const options = { context: 3, timeout: DIFF_TIMEOUT_MS };
  const patch = createTwoFilesPatch("running", "restored", before, after, undefined, undefined, options);
  return patch === undefined ? { whyNoDiff: "the bootstraps differ too much" } : { diff: patch.replace(/^=+\n/, "") };
}

function decodeText(bytes: Uint8Array): string | undefined {
  try {
    return bytes.includes(0) ? undefined : new TextDecoder("utf-8", { fatal: true }).decode(bytes);
  } catch {
    return undefined;
  }
}
