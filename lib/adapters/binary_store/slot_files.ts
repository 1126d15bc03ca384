/**
 * The on-disk layout of the binary store (`<binary_dir>/envoy/<sha256>/envoy`) and its ownership checks.
 *
 * @module
 */

import { join, resolve } from "node:path";
import { type Refusal, refusal } from "../../core/model/refusal.ts";
import { isMissing, reason } from "../../base/errors.ts";
import { distrust, modeProblem, octal, ownerProblem, thisTrust } from "../files/trusted_path.ts";

export type Entry = { readonly kind: "there"; readonly info: Deno.FileInfo } | {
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
export class SlotFiles {
  /** The directory that contains the stored binaries and the `current` and `previous` symlinks. */
  readonly root: string;

  /**
   * @param inPod Whether epochd runs in a Kubernetes pod. kubelet creates an emptyDir with mode 0777, which is safe
   *   because only the containers that mount it can write to it.
   */
  constructor(directory: string, readonly uid = Deno.uid(), readonly inPod = thisTrust().inPod) {
    this.root = join(resolve(directory), "envoy");
  }

  directoryOf(digest: string): string {
    if (!isDigest(digest)) throw new Error(`not a digest: ${digest}`);
    return join(this.root, digest);
  }

  binaryOf(digest: string): string {
    return join(this.directoryOf(digest), "envoy");
  }

  signatureOf(digest: string): string {
    return join(this.directoryOf(digest), "envoy.minisig");
  }

  versionOf(digest: string): string {
    return join(this.directoryOf(digest), "version");
  }

  /**
   * Returns a refusal if the store's root is missing, or if another user can write to it or to a parent directory and
   * could therefore choose which binary runs.
   */
  async problem(): Promise<Refusal | undefined> {
    const no = (why: string) => refusal("slots_unsafe", `cannot use the binary store ${this.root}: ${why}`);
    const wrong = distrust(this.root, this, "refused");
    if (wrong !== undefined) return no(wrong);
    try {
      await Deno.lstat(this.root);
    } catch (error) {
      return no(`${this.root}: ${reason(error)}`);
    }
    return undefined;
  }

  /** Checks the type, owner and mode of a stored binary's directory and of one file in it. Symlinks are refused. */
  async file(digest: string, path = this.binaryOf(digest)): Promise<Entry> {
    const no = (why: string): Entry => ({ kind: "refused", refusal: refusal("slot_unsafe", why) });
    const directory = this.directoryOf(digest);
    try {
      const info = await Deno.lstat(directory);
      if (!info.isDirectory) return no(`cannot use stored binary ${directory}: is not a directory`);
      const wrong = ownerProblem(info, this) ??
        (((info.mode ?? 0) & WRITABLE_BY_OTHERS) !== 0 ? modeProblem(info.mode ?? 0) : undefined);
      if (wrong !== undefined) return no(`cannot use stored binary ${directory}: ${wrong}`);
    } catch (error) {
      const name = isMissing(error) ? "slot_unknown" : "slot_unsafe";
      return { kind: "refused", refusal: refusal(name, `cannot use stored binary ${directory}: ${reason(error)}`) };
    }
    try {
      const info = await Deno.lstat(path);
      const mode = info.mode ?? 0;
      if (!info.isFile) return no(`cannot use ${path}: is not a regular file`);
      const wrong = ownerProblem(info, this) ??
        ((mode & WRITABLE_BY_OTHERS) !== 0 ? modeProblem(mode) : undefined) ??
        ((mode & SET_ID) !== 0 ? `has mode ${octal(mode)}: expected one without setuid and setgid` : undefined);
      return wrong === undefined ? { kind: "there", info } : no(`cannot use ${path}: ${wrong}`);
    } catch (error) {
      if (!isMissing(error)) return no(`cannot use ${path}: ${reason(error)}`);
      return { kind: "refused", refusal: refusal("slot_unknown", `cannot use ${path}: ${reason(error)}`) };
    }
  }
}
