// Owns: where binaries lie as data (DIR/envoy/<sha256>/envoy), and whether another user can have put them there.
// Must not: read content, or change anything.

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

export function isDigest(text: string): boolean {
  return /^[0-9a-f]{64}$/.test(text);
}

export class SlotFiles {
  /** Holds slots and links. */
  readonly root: string;

  /** `inPod`: kubelet makes an emptyDir 0777; only the containers that the pod mounts it in may write there. */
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

  /** Why the directory can't be trusted: a user who may write on the way to it chooses what runs. */
  async problem(): Promise<Refusal | undefined> {
    const no = (why: string) => refusal("slots_unsafe", `use slots in ${this.root}: ${why}`);
    const wrong = distrust(this.root, this, "refused");
    if (wrong !== undefined) return no(wrong);
    try {
      await Deno.lstat(this.root);
    } catch (error) {
      return no(`${this.root}: ${reason(error)}`);
    }
    return undefined;
  }

  /** The slot's own directory and the file in it, never through a link. */
  async file(digest: string, path = this.binaryOf(digest)): Promise<Entry> {
    const no = (why: string): Entry => ({ kind: "refused", refusal: refusal("slot_unsafe", why) });
    const directory = this.directoryOf(digest);
    try {
      const info = await Deno.lstat(directory);
      if (!info.isDirectory) return no(`use slot ${directory}: is not a directory`);
      const wrong = ownerProblem(info, this) ??
        (((info.mode ?? 0) & WRITABLE_BY_OTHERS) !== 0 ? modeProblem(info.mode ?? 0) : undefined);
      if (wrong !== undefined) return no(`use slot ${directory}: ${wrong}`);
    } catch (error) {
      const name = isMissing(error) ? "slot_unknown" : "slot_unsafe";
      return { kind: "refused", refusal: refusal(name, `use slot ${directory}: ${reason(error)}`) };
    }
    try {
      const info = await Deno.lstat(path);
      const mode = info.mode ?? 0;
      if (!info.isFile) return no(`use ${path}: is not a regular file`);
      const wrong = ownerProblem(info, this) ??
        ((mode & WRITABLE_BY_OTHERS) !== 0 ? modeProblem(mode) : undefined) ??
        ((mode & SET_ID) !== 0 ? `has mode ${octal(mode)}: expected one without setuid and setgid` : undefined);
      return wrong === undefined ? { kind: "there", info } : no(`use ${path}: ${wrong}`);
    } catch (error) {
      if (!isMissing(error)) return no(`use ${path}: ${reason(error)}`);
      return { kind: "refused", refusal: refusal("slot_unknown", `use ${path}: ${reason(error)}`) };
    }
  }
}
