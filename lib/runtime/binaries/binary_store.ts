/**
 * The interface to the binary store, the directory that holds Envoy binaries by digest.
 *
 * @module
 */

import type { Refusal } from "../../core/model/refusal.ts";
import type { StoredFile, Upload } from "./binaries.ts";

export type ReceivedBinary =
  | {
    readonly kind: "received";
    readonly digest: string;
    /** Temporary path of the uploaded Envoy binary, which is not in the binary store yet. */
    readonly path: string;
    readonly discard: () => Promise<undefined>;
  }
  | { readonly kind: "refused"; readonly refusal: Refusal };

/** The binary store of one service. Methods resolve to an error message or a refusal on failure, and never reject. */
export interface BinaryStore {
  readonly directory: string;
  /** Runs `write`, during which no other supervisor removes unfinished uploads. */
  whileWriting<T>(write: () => Promise<T>): Promise<T>;
  receive(upload: Upload): Promise<ReceivedBinary>;
  /** Moves an upload into the store. Resolves to a refusal on failure. */
  add(received: Extract<ReceivedBinary, { kind: "received" }>, version: string): Promise<Refusal | undefined>;
  /** Returns the stored binaries, newest first. */
  list(): Promise<readonly StoredFile[]>;
}
