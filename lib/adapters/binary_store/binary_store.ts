/**
 * The binary store: a directory of pushed Envoy binaries, each stored under its SHA-256 digest.
 *
 * @module
 */

import { createHash } from "node:crypto";
import { join } from "node:path";
import { type Refusal, refusal } from "../../core/model/refusal.ts";
import type { StoredBinary, Upload } from "../../runtime/binaries/binaries.ts";
import type {
  BinaryStore,
  Executable,
  PendingSwitch,
  ReceivedBinary,
  SymlinkTargets,
} from "../../runtime/binaries/binary_store.ts";
import { buildStatKey, readText } from "../../base/content.ts";
import { FileLock } from "../files/flock.ts";
import type { MinisignKey } from "../../base/minisign.ts";
import { readPublicKeys } from "./minisign_keys.ts";
import { StoreSymlinks } from "./links.ts";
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
  /** Path of the installed Envoy (`envoy_path`), which runs when no stored binary is selected. */
  readonly installed: string;
}

/** Pruning keeps this many of the newest stored binaries, in addition to the current, previous and running ones. */
const KEEP_NEWEST_COUNT = 3;
/**
 * Timeout for the binary store's lock. Another supervisor holds it briefly at startup, and for as long as a newly
 * pushed Envoy binary can still be rolled back automatically.
 */
const LOCK_TIMEOUT_MS = 500;
const TRASH_PREFIX = ".old-";
const temporaryName = /^(current|previous|pending\.json)\.[0-9a-f]{8}\.tmp$/;
const READ_BUFFER_BYTES = 262_144;
/**
 * The mtime of a file modified this recently is not trusted: a second write in the same kernel tick would not change
 * it.
 */
const RECENT_WRITE_MS = 100;

/** Creates the binary store for a service, or returns undefined if `binary_dir` is not set. */
export function createBinaryStore(config: {
  readonly binaryDir?: string;
  readonly binaryPublicKeys: readonly string[];
  readonly envoyPath: string;
}): FileBinaryStore | undefined {
  const { binaryDir, binaryPublicKeys: publicKeys, envoyPath: installed } = config;
  return binaryDir === undefined
    ? undefined
    : new FileBinaryStore(binaryDir, () => ({ publicKeys, maxBytes: MAX_BINARY_BYTES, installed }));
}

/** Receives, verifies, lists and prunes stored Envoy binaries, and switches the symlink that selects one. */
export class FileBinaryStore implements BinaryStore {
  readonly #files: StoreLayout;
  readonly #links: StoreSymlinks;
  readonly #lock: FileLock;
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
    this.#links = new StoreSymlinks(this.#files.root);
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
      // Skip crash recovery if the binary store cannot be locked. Either another supervisor is switching binaries and
      // still needs its temporary files, or this user has read-only access and another tool fills the store.
      if (await this.lock() !== undefined) return { repairs: [] };
      return { repairs: await this.#repairAfterCrash() };
    } catch (error) {
      return { problem: `cannot use the binary store ${root}: ${describeError(error)}` };
    } finally {
      this.#lock.release();
    }
  }

  async resolveExecutable(installed = this.settings().installed): Promise<Executable> {
    const { current } = await this.#links.readTargets();
    if (current === undefined) {
      const hasInvalidLink = await Deno.lstat(join(this.#files.root, "current")).then(() => true, () => false);
      if (!hasInvalidLink) return { kind: "found", path: installed };
      const detail = `${
        join(this.#files.root, "current")
      } does not point to a stored binary: expected a link to a sha256`;
      return { kind: "refused", refusal: refusal("stored_binary_unsafe", detail) };
    }
    const problem = await this.verify(current);
    return problem === undefined
      ? { kind: "found", path: this.#files.binaryPath(current) }
      : { kind: "refused", refusal: problem };
  }

  /** Path of the selected binary through the `current` symlink. Watch this path to detect a switch. */
  get currentPath(): string {
    return join(this.#files.root, "current", "envoy");
  }

  getBinaryPath(digest: string | undefined): string {
    return digest === undefined ? this.settings().installed : this.#files.binaryPath(digest);
  }

  /** Returns the digest of the stored binary at `path`, or undefined if the path is not in the store. */
  getStoredDigest(path: string): string | undefined {
    const digest = path.split("/").at(-2) ?? "";
    return isDigest(digest) && this.#files.binaryPath(digest) === path ? digest : undefined;
  }

  /**
   * Verifies the location, owner, mode, digest and signature of a stored binary. The content is read again only if the
   * file's stat or the public keys have changed.
   */
  async verify(digest: string): Promise<Refusal | undefined> {
    const unsafe = await this.#files.checkRootPermissions();
    if (unsafe !== undefined) return unsafe;
    const keys = await readPublicKeys(this.settings().publicKeys);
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

  async receive(upload: Upload): Promise<ReceivedBinary> {
    const unsafe = await this.#files.checkRootPermissions();
    if (unsafe !== undefined) return { kind: "refused", refusal: unsafe };
    const { maxBytes, publicKeys } = this.settings();
    const keys = await readPublicKeys(publicKeys);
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

  async add(received: Extract<ReceivedBinary, { kind: "received" }>, version: string): Promise<Refusal | undefined> {
    const { digest, path } = received;
    const incoming = path.slice(0, -"/envoy".length);
    const target = this.#files.directoryPath(digest);
    try {
      if (await this.verify(digest) === undefined) return await received.discard();
      const trashPath = join(this.#files.root, `${TRASH_PREFIX}${crypto.randomUUID()}`);
      await Deno.rename(target, trashPath).catch(() => {});
      await writeNewTextFile(join(incoming, "version"), `${version}\n`);
      await Deno.chmod(incoming, 0o755);
      await syncDirectory(incoming);
      await Deno.rename(incoming, target);
      await syncDirectory(this.#files.root);
      await removeDirectoryIgnoringErrors(trashPath);
      return await this.verify(digest);
    } catch (error) {
      await received.discard();
      return writeErrorToRefusal(target, error);
    }
  }

  async lock(): Promise<string | undefined> {
    const { path } = this.#lock;
    return await this.#lock.acquire(LOCK_TIMEOUT_MS).then(
      (taken) => taken ? undefined : `another supervisor holds ${path}`,
      (error) => `cannot open ${path}: ${describeError(error)}`,
    );
  }

  unlock(): void {
    this.#lock.release();
  }

  readSymlinkTargets(): Promise<SymlinkTargets> {
    return this.#links.readTargets();
  }

  async switchTo(digest: string | undefined): Promise<PendingSwitch | Refusal> {
    return await this.#links.switchTo(digest).catch((error) =>
      writeErrorToRefusal(join(this.#files.root, "current"), error)
    );
  }

  async revertSwitch(pendingSwitch: PendingSwitch): Promise<boolean | string> {
    return await this.#links.revert(pendingSwitch).catch(describeError);
  }

  async commitSwitch(): Promise<string | undefined> {
    return await this.#links.removePendingSwitch().then(() => undefined, describeError);
  }

  async pointCurrentAt(binaryPath: string): Promise<string | undefined> {
    const now = await this.#links.readTargets();
    const digest = this.getStoredDigest(binaryPath);
    if (now.current === digest) return undefined;
    const previous = now.previous === digest ? undefined : now.previous;
    const targets: SymlinkTargets = { current: digest, previous };
    return await this.#links.setTargets(targets).then(() => undefined, describeError);
  }

  async list(runningPath: string | undefined): Promise<readonly StoredBinary[]> {
    const { current, previous } = await this.#links.readTargets();
    const binaries: StoredBinary[] = [];
    for (const digest of await this.#listDigests()) {
      const entry = await this.#files.checkStoredFilePermissions(digest);
      if (entry.kind === "refused") continue;
      const version = await readText(this.#files.versionPath(digest)).catch(() => "");
      const signed =
        (await this.#files.checkStoredFilePermissions(digest, this.#files.signaturePath(digest))).kind === "there";
      const binary = this.#files.binaryPath(digest);
      binaries.push({
        digest,
        version: version === "" ? undefined : version.trim().slice(0, 100),
        sizeBytes: entry.info.size,
        atMs: entry.info.mtime?.getTime() ?? 0,
        current: digest === current,
        previous: digest === previous,
        running: binary === runningPath,
        signed,
      });
    }
    return binaries.sort((one, other) => other.atMs - one.atMs);
  }

  /**
   * Deletes old stored binaries.
   *
   * @param runningPaths Paths of binaries that an epoch is running or may be restarted from. These are kept.
   */
  async prune(runningPaths: readonly string[]): Promise<void> {
    const { current, previous } = await this.#links.readTargets();
    const record = await this.#links.readPendingSwitch();
    const { before, lastGood } = record ?? {};
    const named = [record?.digest, before?.current, before?.previous, lastGood?.current, lastGood?.previous];
    const kept = new Set([current, previous, ...named]);
    const binaries = await this.list(undefined);
    for (const { digest } of binaries.slice(KEEP_NEWEST_COUNT)) {
      if (kept.has(digest) || runningPaths.includes(this.#files.binaryPath(digest))) continue;
      // Rename before deleting, so that a partly deleted binary never appears under its digest.
      const trashPath = join(this.#files.root, `${TRASH_PREFIX}${crypto.randomUUID()}`);
      await Deno.rename(this.#files.directoryPath(digest), trashPath).catch(() => {});
      await removeDirectoryIgnoringErrors(trashPath);
      this.#verified.delete(digest);
    }
  }

  async #repairAfterCrash(): Promise<readonly string[]> {
    const { root } = this.#files;
    const repairs: string[] = [];
    for await (const { name } of Deno.readDir(root)) {
      const isLeftover = name.startsWith(INCOMING_PREFIX) || name.startsWith(TRASH_PREFIX) || temporaryName.test(name);
      if (!isLeftover) continue;
      await removeDirectoryIgnoringErrors(join(root, name));
      repairs.push(`removed ${name}, left over from an interrupted push`);
    }
    const pendingSwitch = await this.#links.readPendingSwitch();
    const back = pendingSwitch === undefined ? undefined : await this.#links.rollBackAfterCrash(pendingSwitch);
    if (pendingSwitch !== undefined && back !== undefined) {
      const to = back.current ?? this.settings().installed;
      repairs.push(
        `rolled back to ${to}: ${pendingSwitch.digest ?? this.settings().installed} had not passed probation`,
      );
    }
    const { current, previous } = await this.#links.readTargets();
    const problem = current === undefined ? undefined : await this.verify(current);
    if (current !== undefined && problem !== undefined) {
      const isGood = previous !== undefined && await this.verify(previous) === undefined;
      const next = isGood ? previous : undefined;
      await this.#links.setTargets({ current: next });
      repairs.push(`current is now ${next ?? this.settings().installed} instead of ${current}: ${problem.detail}`);
      return repairs;
    }
    const entry = previous === undefined ? undefined : await this.#files.checkStoredFilePermissions(previous);
    if (entry?.kind === "refused" && entry.refusal.name === "stored_binary_unknown") {
      await this.#links.setTargets({ current });
      repairs.push(`removed the "previous" symlink: ${entry.refusal.detail}`);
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
