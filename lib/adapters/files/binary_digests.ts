/**
 * Detects whether two Envoy binaries have the same content, hashing the 107 MB files as rarely as possible.
 *
 * @module
 */

import { createHash } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import { buildStatKey, sha256 } from "../../base/content.ts";
import { ELF_HEADER_BYTES, minimumElfSize } from "./elf.ts";
import { describeError, isNotFoundError } from "../../base/errors.ts";
import { TaskQueue } from "../../base/task_queue.ts";

export type BinaryInspection =
  | { readonly kind: "usable"; readonly digest: string }
  | { readonly kind: "unusable"; readonly why: "missing" | "not_executable" | "unreadable"; readonly problem: string };

/** One distinct binary content, with the stats of all files that were found to contain it. */
interface KnownBinary {
  readonly digest: string;
  readonly stats: Set<string>;
  sha256?: string;
  /** An open descriptor that keeps the content readable until it is hashed, even if the file is replaced. */
  held?: Deno.FsFile;
}

/** Maximum number of remembered binaries. */
const MAX_KNOWN = 32;

/**
 * SHA-256 hashes by file stat, shared by all services in this process. Services usually run the same binary, and
 * hashing it forty times would delay everything else.
 */
const hashes = new Map<string, Promise<string>>();

/**
 * The mtime of a file modified this recently is not trusted: a second write in the same kernel tick (up to 10 ms) would
 * not change it.
 */
const RECENT_WRITE_MS = 100;

/**
 * Assigns each Envoy binary a digest that is equal for equal content, for the lifetime of this process. Hashing takes
 * 70 to 250 ms, so the digest of the first binary is derived from its stat and startup does not wait. That binary is
 * hashed later. The digest of every other binary is its SHA-256.
 */
export class BinaryDigests {
  readonly #known: KnownBinary[] = [];
  readonly #queue = new TaskQueue();
  #isFirstInspection = true;
  /** Number of files hashed so far. */
  hashedCount = 0;

  constructor(private readonly wallMs: () => number = Date.now) {}

  /**
   * Checks that `path` is a complete executable and returns its digest. Calls are serialized, so no content is hashed
   * twice.
   */
  checkExecutableAndGetDigest(path: string): Promise<BinaryInspection> {
    // A request must not wait for a hash that runs in the background.
    const digest = this.#findByPath(path)?.digest;
    if (digest !== undefined) return Promise.resolve({ kind: "usable", digest });
    return this.#queue.run(() =>
      this.#checkExecutableAndGetDigestNow(path).finally(() => this.#isFirstInspection = false)
    );
  }

  /** Returns whether the file still has a stat that is known to belong to `digest`. Does not read the file. */
  hasDigest(path: string, digest: string): boolean {
    return this.#findByPath(path)?.digest === digest;
  }

  /**
   * Hashes the binaries that so far are identified only by their stat. Call it when epochd is idle.
   *
   * Until a binary is hashed, overwriting it in place cannot be told from a `touch`. That is harmless while an Envoy
   * runs it, because the kernel then refuses the write (ETXTBSY).
   */
  hashPendingBinaries(): Promise<void> {
    return this.#queue.run(() => this.#hashAllOpenBinaries());
  }

  /** Returns the SHA-256 of the binary with this digest, or the digest itself if the binary has not been hashed yet. */
  getSha256IfHashed(digest: string): string {
    return this.#known.find((content) => content.digest === digest)?.sha256 ?? digest;
  }

  /** Returns the SHA-256 of the binary with this digest, which unlike the digest is the same for the next supervisor. */
  async toSha256(digest: string): Promise<string> {
    await this.hashPendingBinaries();
    return this.getSha256IfHashed(digest);
  }

  /** Reverses `toSha256`. */
  async fromSha256(sha256: string): Promise<string> {
    await this.hashPendingBinaries();
    return this.#known.find((content) => content.sha256 === sha256)?.digest ?? sha256;
  }

  /** Records the SHA-256 of a file that the caller has just verified, so that it is not hashed again. */
  async addVerifiedFile(path: string, sha256: string): Promise<void> {
    const info = await Deno.stat(path).catch(() => undefined);
    if (info !== undefined) await this.#queue.run(() => this.#addHashed(sha256, new Set([buildStatKey(info)])));
  }

  close(): void {
    for (const content of this.#known) closeHeldFile(content);
  }

  async #checkExecutableAndGetDigestNow(path: string): Promise<BinaryInspection> {
    const unusable = (why: "missing" | "not_executable" | "unreadable", text: string): BinaryInspection => {
      return { kind: "unusable", why, problem: `cannot use ${path} as Envoy's binary: ${text}` };
    };
    let file: Deno.FsFile | undefined;
    try {
      const info = await this.#statOnceSettled(path);
      if (info.isDirectory) return unusable("not_executable", "is a directory, expected a file");
      if (!info.isFile) return unusable("not_executable", "is not a regular file");
      const mode = info.mode ?? 0o111;
      if ((mode & 0o111) === 0) {
        return unusable("not_executable", `is not executable (mode 0${(mode & 0o7777).toString(8)})`);
      }
      const seen = this.#findByStat(buildStatKey(info));
      if (seen !== undefined) return { kind: "usable", digest: seen.digest };
      file = await Deno.open(path);
      const opened = await file.stat();
      const header = new Uint8Array(ELF_HEADER_BYTES);
      const minimumSize = minimumElfSize(header.subarray(0, await file.read(header) ?? 0));
      if (opened.size === 0) return unusable("not_executable", "is empty");
      if (opened.size < minimumSize) {
        return unusable("not_executable", `is truncated: ${opened.size} of at least ${minimumSize} bytes`);
      }
      const content = await this.#findOrAddKnownBinary(file, opened);
      if (content.held === file) file = undefined;
      return { kind: "usable", digest: content.digest };
    } catch (error) {
      return unusable(isNotFoundError(error) ? "missing" : "unreadable", describeError(error));
    } finally {
      file?.close();
    }
  }

  /** Waits until a fresh mtime can be trusted. Otherwise `hasDigest` would not recognise the file at the spawn. */
  async #statOnceSettled(path: string): Promise<Deno.FileInfo> {
    const info = await Deno.stat(path);
    if (!this.#isRecentlyModified(info)) return info;
    await delay(RECENT_WRITE_MS + 10);
    return await Deno.stat(path);
  }

  async #findOrAddKnownBinary(file: Deno.FsFile, info: Deno.FileInfo): Promise<KnownBinary> {
    const stat = buildStatKey(info);
    const isRacy = this.#isRecentlyModified(info);
    const stats = new Set(isRacy ? [] : [stat]);
    if (isRacy || !this.#isFirstInspection) return await this.#addHashed(await this.#hashCached(file), stats);
    const first = { digest: `stat:${sha256(stat).slice(0, 16)}`, stats, held: file };
    this.#known.push(first);
    return first;
  }

  async #addHashed(sha256: string, stats: Set<string>): Promise<KnownBinary> {
    await this.#hashAllOpenBinaries();
    const known = this.#known.find((content) => content.sha256 === sha256);
    if (known !== undefined) {
      for (const stat of stats) known.stats.add(stat);
      return known;
    }
    const content = { digest: sha256, sha256, stats };
    // The first binary stays, because it would get another digest if it were seen again.
    if (this.#known.push(content) > MAX_KNOWN) this.#known.splice(1, 1);
    return content;
  }

  #findByPath(path: string): KnownBinary | undefined {
    try {
      return this.#findByStat(buildStatKey(Deno.statSync(path)));
    } catch {
      return undefined;
    }
  }

  #findByStat(stat: string): KnownBinary | undefined {
    return this.#known.find(({ stats }) => stats.has(stat));
  }

  async #hashAllOpenBinaries(): Promise<void> {
    for (const content of this.#known) {
      if (content.held !== undefined) content.sha256 = await this.#hashAndCloseBinary(content);
    }
  }

  /**
   * Hashes and closes a binary that is held open. If it cannot be read, returns its stat-based digest, which matches no
   * other binary.
   */
  async #hashAndCloseBinary(content: KnownBinary): Promise<string> {
    if (content.held === undefined) return content.digest;
    try {
      return await this.#hashCached(content.held);
    } catch {
      return content.digest;
    } finally {
      closeHeldFile(content);
    }
  }

  async #hashCached(file: Deno.FsFile): Promise<string> {
    this.hashedCount++;
    const info = await file.stat();
    const stat = buildStatKey(info);
    const known = hashes.get(stat);
    if (known !== undefined) return await known;
    const hash = this.#computeSha256(file);
    if (this.#isRecentlyModified(info)) return await hash;
    hashes.set(stat, hash);
    hash.catch(() => hashes.delete(stat));
    if (hashes.size > MAX_KNOWN) hashes.delete(hashes.keys().next().value!);
    return await hash;
  }

  #isRecentlyModified({ mtime }: Deno.FileInfo): boolean {
    return mtime === null || Math.abs(this.wallMs() - mtime.getTime()) < RECENT_WRITE_MS;
  }

  async #computeSha256(file: Deno.FsFile): Promise<string> {
    await file.seek(0, Deno.SeekMode.Start);
    const hash = createHash("sha256");
    // Hash in small chunks, so that signals and timers are delayed by less than a millisecond.
    const buffer = new Uint8Array(262_144);
    for (let count = await file.read(buffer); count !== null; count = await file.read(buffer)) {
      hash.update(buffer.subarray(0, count));
    }
    return hash.digest("hex");
  }
}

function closeHeldFile(content: KnownBinary): void {
  content.held?.close();
  delete content.held;
}

const SAMPLE_BYTES = 65_536;

/**
 * Returns a cheap fingerprint that distinguishes builds of an executable, or undefined if the file cannot be read. It
 * hashes the size and the first and last 64 KiB, which contain the headers and symbols and differ in every build. It is
 * not a digest: edits in the middle of the file go unnoticed.
 */
export async function fingerprintExecutable(path: string): Promise<string | undefined> {
  try {
    using file = await Deno.open(path);
    const { size } = await file.stat();
    const hash = createHash("sha256").update(String(size));
    const bytes = new Uint8Array(SAMPLE_BYTES);
    for (const at of [0, Math.max(0, size - SAMPLE_BYTES)]) {
      await file.seek(at, Deno.SeekMode.Start);
      for (let left = SAMPLE_BYTES; left > 0;) {
        const count = await file.read(bytes.subarray(0, left));
        if (count === null) break;
        hash.update(bytes.subarray(0, count));
        left -= count;
      }
    }
    return hash.digest("hex");
  } catch {
    return undefined;
  }
}
