/**
 * The binary store: a directory of Envoy binaries that were pushed or have served, each under its SHA-256 digest. It
 * has no pointers: the journal says which one is in use.
 *
 * @module
 */

import { createHash } from "node:crypto";
import { join } from "node:path";
import { type Refusal, refusal } from "../../core/model/refusal.ts";
import type { StoredFile, Upload } from "../../runtime/binaries/binaries.ts";
import type { BinaryStore, ReceivedBinary } from "../../runtime/binaries/binary_store.ts";
import { buildStatKey, readText } from "../../base/content.ts";
import { FileLock } from "../files/flock.ts";
import type { MinisignKey } from "../../base/minisign.ts";
import { readPublicKeys } from "./minisign_keys.ts";
import { isDigest, StoreLayout } from "./store_layout.ts";
import {
  checkSignature,
  INCOMING_PREFIX,
  MAX_SIGNATURE_BYTES,
  receiveUpload,
  removeDirectoryIgnoringErrors,
  writeErrorToRefusal,
  writeNewTextFile,
} from "./upload.ts";
import { describeError } from "../../base/errors.ts";
import { syncDirectory } from "../../base/sync_directory.ts";

/** Size limit of a pushed binary: 1 GiB. */
export const MAX_BINARY_BYTES = 1_073_741_824;

export interface BinaryStoreSettings {
  readonly publicKeys: readonly string[];
  readonly maxBytes: number;
}

/** Pruning keeps this many of the most recently used binaries, in addition to those in use. */
const KEEP_NEWEST_COUNT = 3;
const TRASH_PREFIX = ".old-";
const READ_BUFFER_BYTES = 262_144;
/**
 * The mtime of a file modified this recently is not trusted: a second write in the same kernel tick would not change
 * it.
 */
const RECENT_WRITE_MS = 100;

/** Receives, verifies, lists and prunes stored Envoy binaries. */
export class FileBinaryStore implements BinaryStore {
  readonly #files: StoreLayout;
  /** Held while a binary is written, so that another supervisor does not remove it as a leftover. */
  readonly #lock: FileLock;
  #writers = 0;
  /**
   * Cache of successful verifications: maps a digest to the file's stat and the ids of the public keys that were used.
   */
  readonly #verified = new Map<string, string>();

  constructor(
    readonly directory: string,
    private readonly settings: () => BinaryStoreSettings,
    files = new StoreLayout(directory),
  ) {
    this.#files = files;
    this.#lock = new FileLock(join(this.#files.root, ".lock"));
  }

  /**
   * Creates the store's directory if needed and cleans up after a killed supervisor. Returns a log line for each
   * repair.
   */
  async createAndRepairDirectory(): Promise<{ readonly problem: string } | { readonly repairs: readonly string[] }> {
    const { root } = this.#files;
    try {
      await Deno.mkdir(root, { recursive: true, mode: 0o755 });
    } catch (error) {
      if (!(error instanceof Deno.errors.AlreadyExists)) {
        return { problem: `cannot create ${root}: ${describeError(error)}` };
      }
    }
    const unsafe = await this.#files.checkRootPermissions();
    if (unsafe !== undefined) return { problem: unsafe.detail };
    try {
      // Without the lock, either another supervisor is writing a binary, or this user may only read the store.
      return { repairs: await this.#lock.acquire(0).catch(() => false) ? await this.#removeLeftovers() : [] };
    } catch (error) {
      return { problem: `cannot use the binary store ${root}: ${describeError(error)}` };
    } finally {
      this.#lock.release();
    }
  }

  getBinaryPath(digest: string): string {
    return this.#files.binaryPath(digest);
  }

  /** Returns the digest of the stored binary at `path`, or undefined if the path is not in the store. */
  getStoredDigest(path: string): string | undefined {
    const digest = path.split("/").at(-2) ?? "";
    return isDigest(digest) && this.#files.binaryPath(digest) === path ? digest : undefined;
  }

  /**
   * Verifies the location, owner, mode, digest and signature of a stored binary. The content is read again only if the
   * file's stat or the public keys have changed.
   *
   * @param needsSignature False for the copy of a binary that has served from `envoy_path`.
   */
  async verify(digest: string, needsSignature = true): Promise<Refusal | undefined> {
    const unsafe = await this.#files.checkRootPermissions();
    if (unsafe !== undefined) return unsafe;
    const keys = await readPublicKeys(needsSignature ? this.settings().publicKeys : []);
    if (keys.kind === "unusable") return refusal("signature_invalid", keys.problem);
    const entry = await this.#files.checkStoredFilePermissions(digest);
    if (entry.kind === "refused") return entry.refusal;
    const cacheKey = `${buildStatKey(entry.info)} ${keys.keys.map(({ id }) => id).join()}`;
    if (this.#verified.get(digest) === cacheKey) return undefined;
    const problem = await this.#verifyContent(digest, keys.keys).catch((error) =>
      refusal("stored_binary_unsafe", `cannot read ${this.#files.binaryPath(digest)}: ${describeError(error)}`)
    );
    const isRacy = Math.abs(Date.now() - (entry.info.mtime?.getTime() ?? Infinity)) < RECENT_WRITE_MS;
    if (problem === undefined && !isRacy) this.#verified.set(digest, cacheKey);
    return problem;
  }

  async whileWriting<T>(write: () => Promise<T>): Promise<T> {
    // Uploads have unique names, so nothing depends on getting the lock.
    if (this.#writers++ === 0) await this.#lock.acquire(0).catch(() => false);
    try {
      return await write();
    } finally {
      if (--this.#writers === 0) this.#lock.release();
    }
  }

  async receive(upload: Upload, needsSignature = true): Promise<ReceivedBinary> {
    const unsafe = await this.#files.checkRootPermissions();
    if (unsafe !== undefined) return { kind: "refused", refusal: unsafe };
    const { maxBytes, publicKeys } = this.settings();
    const keys = await readPublicKeys(needsSignature ? publicKeys : []);
    if (keys.kind === "unusable") return { kind: "refused", refusal: refusal("signature_invalid", keys.problem) };
    const received = await receiveUpload(this.#files.root, upload, { maxBytes, keys: keys.keys });
    if (received.kind === "refused") return received;
    const { directory, digest } = received;
    return {
      kind: "received",
      digest,
      path: join(directory, "envoy"),
      discard: () => removeDirectoryIgnoringErrors(directory),
    };
  }

  async add(
    received: Extract<ReceivedBinary, { kind: "received" }>,
    version: string,
    needsSignature = true,
  ): Promise<Refusal | undefined> {
    const { digest, path } = received;
    const incoming = path.slice(0, -"/envoy".length);
    const target = this.#files.directoryPath(digest);
    try {
      if (await this.verify(digest, needsSignature) === undefined) {
        await this.markAsUsed(digest);
        return await received.discard();
      }
      const trashPath = join(this.#files.root, `${TRASH_PREFIX}${crypto.randomUUID()}`);
      await Deno.rename(target, trashPath).catch(() => {});
      await writeNewTextFile(join(incoming, "version"), `${version}\n`);
      await Deno.chmod(incoming, 0o755);
      await syncDirectory(incoming);
      await Deno.rename(incoming, target);
      await syncDirectory(this.#files.root);
      await removeDirectoryIgnoringErrors(trashPath);
      return await this.verify(digest, needsSignature);
    } catch (error) {
      await received.discard();
      return writeErrorToRefusal(target, error);
    }
  }

  /** Makes a binary the last one to be pruned. The time is kept on its directory, so that the file's stat stays. */
  async markAsUsed(digest: string): Promise<void> {
    await Deno.utime(this.#files.directoryPath(digest), new Date(), new Date()).catch(() => {});
  }

  async list(): Promise<readonly StoredFile[]> {
    const binaries: StoredFile[] = [];
    for (const digest of await this.#listDigests()) {
      const entry = await this.#files.checkStoredFilePermissions(digest);
      if (entry.kind === "refused") continue;
      const version = await readText(this.#files.versionPath(digest)).catch(() => "");
      const signature = await this.#files.checkStoredFilePermissions(digest, this.#files.signaturePath(digest));
      binaries.push({
        digest,
        version: version === "" ? undefined : version.trim().slice(0, 100),
        sizeBytes: entry.info.size,
        atMs: entry.info.mtime?.getTime() ?? 0,
        signed: signature.kind === "there",
      });
    }
    return binaries.sort((one, other) => other.atMs - one.atMs);
  }

  /** Deletes the binaries that are neither in `kept` nor among the most recently used. */
  async prune(kept: readonly string[]): Promise<void> {
    const entries = await Promise.all((await this.#listDigests()).map(async (digest) => {
      const info = await Deno.lstat(this.#files.directoryPath(digest)).catch(() => undefined);
      return { digest, usedAtMs: info?.mtime?.getTime() ?? 0 };
    }));
    for (const { digest } of entries.sort((one, other) => other.usedAtMs - one.usedAtMs).slice(KEEP_NEWEST_COUNT)) {
      if (kept.includes(digest)) continue;
      // Rename before deleting, so that a partly deleted binary never appears under its digest.
      const trashPath = join(this.#files.root, `${TRASH_PREFIX}${crypto.randomUUID()}`);
      await Deno.rename(this.#files.directoryPath(digest), trashPath).catch(() => {});
      await removeDirectoryIgnoringErrors(trashPath);
      this.#verified.delete(digest);
    }
  }

  async #removeLeftovers(): Promise<readonly string[]> {
    const { root } = this.#files;
    const repairs: string[] = [];
    for await (const { name } of Deno.readDir(root)) {
      if (!name.startsWith(INCOMING_PREFIX) && !name.startsWith(TRASH_PREFIX)) continue;
      await removeDirectoryIgnoringErrors(join(root, name));
      repairs.push(`removed ${name}, left over from an interrupted push or copy`);
    }
    return repairs;
  }

  async #listDigests(): Promise<readonly string[]> {
    const names: string[] = [];
    try {
      for await (const { name } of Deno.readDir(this.#files.root)) if (isDigest(name)) names.push(name);
    } catch {
      // The store's directory has been removed, so there are no stored binaries.
    }
    return names;
  }

  async #verifyContent(digest: string, keys: readonly MinisignKey[]): Promise<Refusal | undefined> {
    const path = this.#files.binaryPath(digest);
    let sizeBytes = 0;
    const sha256 = createHash("sha256");
    const blake2b = keys.length === 0 ? undefined : createHash("blake2b512");
    {
      using file = await Deno.open(path);
      const buffer = new Uint8Array(READ_BUFFER_BYTES);
      for (let count = await file.read(buffer); count !== null; count = await file.read(buffer)) {
        const piece = buffer.subarray(0, count);
        sizeBytes += count;
        sha256.update(piece);
        blake2b?.update(piece);
      }
    }
    const found = sha256.digest("hex");
    if (found !== digest) {
      return refusal(
        "digest_differs",
        `${path} has sha256 ${found}: expected the digest in its path; the file may be truncated`,
      );
    }
    if (blake2b === undefined) return undefined;
    const signature = this.#files.signaturePath(digest);
    const entry = await this.#files.checkStoredFilePermissions(digest, signature);
    if (entry.kind === "refused" && entry.refusal.name !== "stored_binary_unknown") return entry.refusal;
    if (entry.kind === "there" && entry.info.size > MAX_SIGNATURE_BYTES) {
      return refusal("signature_invalid", `${signature} has ${entry.info.size} bytes: expected a minisign signature`);
    }
    const text = entry.kind === "there" ? await readText(signature) : undefined;
    const readAll = () => Deno.readFile(path);
    return await checkSignature(text, keys, { blake2b512: blake2b.digest(), sizeBytes, readAll }, path);
  }
}
