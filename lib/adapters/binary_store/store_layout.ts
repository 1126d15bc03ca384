/**
 * The on-disk layout of the binary store (`<binary_dir>/envoy/<sha256>/envoy`) and its ownership checks.
 *
 * @module
 */

import { join, resolve } from "node:path";
import { type Refusal, refusal } from "../../core/model/refusal.ts";
import { describeError, isNotFoundError } from "../../base/errors.ts";
import {
  checkOwnedByRootOrTrustedUser,
  currentTrustContext,
  describeUnsafeMode,
  findUntrustedComponent,
  formatMode,
} from "../files/trusted_path.ts";

export type StoredFileCheck = { readonly kind: "there"; readonly info: Deno.FileInfo } | {
  readonly kind: "refused";
  readonly refusal: Refusal;
};

const WRITABLE_BY_OTHERS = 0o022;
const SET_ID = 0o6000;

/** Returns whether `text` is a SHA-256 digest in lowercase hex. */
export function isDigest(text: string): boolean {
  return /^[0-9a-f]{64}$/.test(text);
}

/** Builds the paths inside the binary store and checks that no other user could have written to them. */
export class StoreLayout {
  /** The directory that contains the stored binaries. */
  readonly root: string;

  /**
   * @param inPod Whether epochd runs in a Kubernetes pod. kubelet creates an emptyDir with mode 0777, which is safe
   *   because only the containers that mount it can write to it.
   */
  constructor(directory: string, readonly uid = Deno.uid(), readonly inPod = currentTrustContext().inPod) {
    this.root = join(resolve(directory), "envoy");
  }

  directoryPath(digest: string): string {
    if (!isDigest(digest)) throw new Error(`not a digest: ${digest}`);
    return join(this.root, digest);
  }

  binaryPath(digest: string): string {
    return join(this.directoryPath(digest), "envoy");
  }

  signaturePath(digest: string): string {
    return join(this.directoryPath(digest), "envoy.minisig");
  }

  versionPath(digest: string): string {
    return join(this.directoryPath(digest), "version");
  }

  /**
   * Returns a refusal if the store's root is missing, or if another user can write to it or to a parent directory and
   * could therefore choose which binary runs.
   */
  async checkRootPermissions(): Promise<Refusal | undefined> {
    const refuse = (detail: string) =>
      refusal("binary_dir_unsafe", `cannot use the binary store ${this.root}: ${detail}`);
    const problem = findUntrustedComponent(this.root, this, "refused");
    if (problem !== undefined) return refuse(problem);
    try {
      await Deno.lstat(this.root);
    } catch (error) {
      return refuse(`${this.root}: ${describeError(error)}`);
    }
    return undefined;
  }

  /** Checks the type, owner and mode of a stored binary's directory and of one file in it. Symlinks are refused. */
  async checkStoredFilePermissions(digest: string, path = this.binaryPath(digest)): Promise<StoredFileCheck> {
    const refuse = (detail: string): StoredFileCheck => ({
      kind: "refused",
      refusal: refusal("stored_binary_unsafe", detail),
    });
    const directory = this.directoryPath(digest);
    try {
      const info = await Deno.lstat(directory);
      if (!info.isDirectory) return refuse(`cannot use stored binary ${directory}: is not a directory`);
      const problem = checkOwnedByRootOrTrustedUser(info, this) ??
        (((info.mode ?? 0) & WRITABLE_BY_OTHERS) !== 0 ? describeUnsafeMode(info.mode ?? 0) : undefined);
      if (problem !== undefined) return refuse(`cannot use stored binary ${directory}: ${problem}`);
    } catch (error) {
      const name = isNotFoundError(error) ? "stored_binary_unknown" : "stored_binary_unsafe";
      return {
        kind: "refused",
        refusal: refusal(name, `cannot use stored binary ${directory}: ${describeError(error)}`),
      };
    }
    try {
      const info = await Deno.lstat(path);
      const mode = info.mode ?? 0;
      if (!info.isFile) return refuse(`cannot use ${path}: is not a regular file`);
      const problem = checkOwnedByRootOrTrustedUser(info, this) ??
        ((mode & WRITABLE_BY_OTHERS) !== 0 ? describeUnsafeMode(mode) : undefined) ??
        ((mode & SET_ID) !== 0 ? `has mode ${formatMode(mode)}: expected one without setuid and setgid` : undefined);
      return problem === undefined ? { kind: "there", info } : refuse(`cannot use ${path}: ${problem}`);
    } catch (error) {
      if (!isNotFoundError(error)) return refuse(`cannot use ${path}: ${describeError(error)}`);
      return {
        kind: "refused",
        refusal: refusal("stored_binary_unknown", `cannot use ${path}: ${describeError(error)}`),
      };
    }
  }
}
