/**
 * Finds an Envoy binary that has run before, even if its file has been replaced or deleted since.
 *
 * @module
 */

import type { BinaryReference } from "../../core/model/probation.ts";
import { refusal } from "../../core/model/refusal.ts";
import type { BinaryStore, Executable } from "../../runtime/binaries/binary_store.ts";
import type { BinaryDigests } from "../files/binary_digests.ts";

/** The places in which `BinaryFinder` searches. */
export interface BinaryFinderOptions {
  readonly binaries: BinaryDigests;
  readonly store: Pick<BinaryStore, "getStoredDigest" | "verify"> | undefined;
  /** Returns a path that runs the binary with this digest without its original file, if there is one. */
  readonly findKept: (digest: string) => string | undefined;
}

/** Finds earlier binaries for a rollback. */
export class BinaryFinder {
  constructor(private readonly options: BinaryFinderOptions) {}

  /** Returns a path that runs exactly this binary. A binary in the store must pass the store's verification. */
  async findExecutable({ digest, path }: BinaryReference): Promise<Executable> {
    const { binaries, store, findKept } = this.options;
    const storedDigest = store?.getStoredDigest(path);
    const problem = storedDigest === undefined ? undefined : await store?.verify(storedDigest);
    if (problem !== undefined) return { kind: "refused", refusal: problem };
    const inFile = await binaries.checkExecutableAndGetDigest(path);
    const found = inFile.kind === "usable" && inFile.digest === digest ? path : findKept(digest);
    if (found !== undefined) return { kind: "found", path: found };
    const detail = `the binary ${binaries.getSha256IfHashed(digest)} is no longer at ${path}, and epochd has no copy`;
    return { kind: "refused", refusal: refusal("binary_missing", detail) };
  }

  /** Returns the binary that had this SHA-256 when it ran from `path`, or undefined if it cannot be run any more. */
  async findBySha256(sha256: string, path: string): Promise<BinaryReference | undefined> {
    const { binaries } = this.options;
    await binaries.checkExecutableAndGetDigest(path);
    const digest = await binaries.findDigestBySha256(sha256);
    if (digest === undefined) return undefined;
    return (await this.findExecutable({ digest, path })).kind === "found" ? { digest, path } : undefined;
  }
}
