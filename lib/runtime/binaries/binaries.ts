/**
 * The interface through which the API uploads (pushes) and lists a service's Envoy binaries.
 *
 * @module
 */

import type { Refusal } from "../../core/model/refusal.ts";

export interface Upload {
  /** The content of the uploaded Envoy binary. Iteration rejects if the stream breaks. */
  readonly chunks: AsyncIterable<Uint8Array>;
  readonly sizeBytes?: number;
  readonly sha256?: string;
  /** The content of a minisign signature file. */
  readonly signature?: string;
}

/** The result of a push. */
export type SwitchResult =
  /** The binary is stored and desired, and a hot restart was requested. */
  | { readonly kind: "switched"; readonly digest: string; readonly version: string; readonly request: string }
  /** The requested Envoy binary is already running, so nothing was changed. */
  | { readonly kind: "unchanged"; readonly digest: string }
  | { readonly kind: "refused"; readonly refusal: Refusal };

/** A binary in the store. */
export interface StoredFile {
  readonly digest: string;
  readonly version?: string;
  readonly sizeBytes: number;
  /** When the binary was stored, in Unix milliseconds. */
  readonly atMs: number;
  /** Whether a signature is stored. The signature is verified each time the binary is about to run. */
  readonly signed: boolean;
}

export interface StoredBinary extends StoredFile {
  /** Whether it is the binary of the desired plan. */
  readonly current: boolean;
  readonly running: boolean;
}

export interface BinaryList {
  /** The value of `envoy_path`. */
  readonly installed: string;
  /** Whether a push or a rollback puts another binary in place of that file. */
  readonly isOverridden: boolean;
  readonly directory: string;
  /** The pushed binary that has not finished its probation. `live` is false until it serves. */
  readonly probation?: { readonly to: string; readonly live: boolean };
  /** The stored binaries, newest first. */
  readonly binaries: readonly StoredBinary[];
}

export type ListResult = { readonly kind: "listed"; readonly list: BinaryList } | {
  readonly kind: "refused";
  readonly refusal: Refusal;
};

export interface BinarySwitchRequestOptions {
  /** Switch even if this binary is already running or the control plane is unreachable. */
  readonly force: boolean;
  /** Use a cold restart, for a binary that cannot hot restart from the running one. */
  readonly cold: boolean;
  readonly clientDisconnected: AbortSignal;
}

/** Operations on a service's binary store. Each resolves to undefined if the service does not exist. */
export interface Binaries {
  push(service: string, upload: Upload, options: BinarySwitchRequestOptions): Promise<SwitchResult | undefined>;
  list(service: string): Promise<ListResult | undefined>;
}
