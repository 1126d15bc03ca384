/**
 * Manages the `current` and `previous` symlinks of the binary store. A switch is first recorded in pending.json, so
 * that it can be rolled back even if epochd is killed halfway.
 *
 * @module
 */

import { join } from "node:path";
import { readText } from "../../base/content.ts";
import { getEarlierSwitch, type PendingSwitch, type SymlinkTargets } from "../../runtime/binaries/binary_store.ts";
import { isDigest } from "./store_layout.ts";
import { getTemporaryPath } from "../../base/temporary_name.ts";
import { isNotFoundError } from "../../base/errors.ts";
import { replaceFile, syncDirectory } from "../../base/sync_directory.ts";

type Links = SymlinkTargets;
type LinkName = keyof Links;

/**
 * Parses pending.json, the record of an uncommitted switch to another Envoy binary. Returns undefined if any field
 * is invalid, so that a partial record never causes a rollback.
 *
 * @throws {SyntaxError} If the text is not JSON.
 */
export function parsePendingSwitch(text: string): PendingSwitch | undefined {
  const { digest, before, lastGood } = JSON.parse(text) as Partial<PendingSwitch>;
  if (!isLinkTargets(before) || !(lastGood === undefined || isLinkTargets(lastGood)) || !isDigestOrNone(digest)) {
    return undefined;
  }
  return { before, digest, lastGood };
}

/** Reads and atomically updates the symlinks that select the current and the previous stored binary. */
export class StoreSymlinks {
  constructor(private readonly root: string) {}

  /**
   * Returns the digests that the symlinks point to. A target that is not a digest is ignored, so no link can lead
   * outside the store.
   */
  async readTargets(): Promise<Links> {
    const links: { current?: string; previous?: string } = {};
    const [current, previous] = await Promise.all([this.#readTarget("current"), this.#readTarget("previous")]);
    if (current !== undefined) links.current = current;
    if (previous !== undefined) links.previous = previous;
    return links;
  }

  /**
   * Points the `current` symlink at the binary `digest`, and `previous` at the old binary. The switch is first recorded
   * in pending.json, so that it can be rolled back after a crash.
   *
   * @throws {Error} If a write fails. The symlinks and any earlier pending.json are restored.
   */
  async switchTo(digest: string | undefined): Promise<PendingSwitch> {
    const before = await this.readTargets();
    const earlier = await this.readPendingSwitch();
    const isOnProbation = earlier !== undefined && earlier.digest === before.current;
    const pendingSwitch = { before, digest, lastGood: isOnProbation ? earlier.lastGood ?? earlier.before : undefined };
    await this.#writePendingSwitch(pendingSwitch);
    try {
      if (before.current !== digest) await this.#setTarget("previous", before.current);
      await this.#setTarget("current", digest);
    } catch (error) {
      await this.revert(pendingSwitch).catch(() => {});
      throw error;
    }
    return pendingSwitch;
  }

  /**
   * Undoes one switch. An earlier one that has not passed probation becomes pending again. Returns false and leaves the
   * symlinks alone if another tool has changed `current` in the meantime.
   */
  async revert(pendingSwitch: PendingSwitch): Promise<boolean> {
    const isOurs = await this.#restoreTargets(pendingSwitch, pendingSwitch.before);
    const earlier = isOurs ? getEarlierSwitch(pendingSwitch) : undefined;
    await (earlier === undefined ? this.removePendingSwitch() : this.#writePendingSwitch(earlier));
    return isOurs;
  }

  /**
   * Rolls back a binary switch that a killed epochd left uncommitted, to the last good binary. Returns the restored
   * symlink targets, or undefined if another tool has changed the `current` symlink.
   */
  async rollBackAfterCrash(pendingSwitch: PendingSwitch): Promise<SymlinkTargets | undefined> {
    const to = pendingSwitch.lastGood ?? pendingSwitch.before;
    const isOurs = await this.#restoreTargets(pendingSwitch, to);
    await this.removePendingSwitch();
    return isOurs ? to : undefined;
  }

  async #restoreTargets({ digest, before }: PendingSwitch, restored: Links): Promise<boolean> {
    const now = await this.readTargets();
    // If epochd was killed during the switch or during a rollback, `current` may have its old target or already the
    // restored one.
    if (![digest, before.current, restored.current].includes(now.current)) return false;
    await this.#setTarget("current", restored.current);
    await this.#setTarget("previous", restored.previous);
    return true;
  }

  /** Sets both symlinks directly, without recording a switch that could be rolled back. */
  async setTargets(links: Links): Promise<void> {
    await this.#setTarget("previous", links.previous);
    await this.#setTarget("current", links.current);
  }

  async readPendingSwitch(): Promise<PendingSwitch | undefined> {
    try {
      return parsePendingSwitch(await readText(this.#recordPath));
    } catch {
      return undefined;
    }
  }

  async removePendingSwitch(): Promise<void> {
    try {
      await Deno.remove(this.#recordPath);
    } catch (error) {
      if (isNotFoundError(error)) return;
      throw error;
    }
    await syncDirectory(this.root);
  }

  get #recordPath(): string {
    return join(this.root, "pending.json");
  }

  async #readTarget(name: LinkName): Promise<string | undefined> {
    const target = await Deno.readLink(join(this.root, name)).catch(() => undefined);
    return target !== undefined && isDigest(target) ? target : undefined;
  }

  async #setTarget(name: LinkName, digest: string | undefined): Promise<void> {
    const path = join(this.root, name);
    if (await this.#readTarget(name) === digest && (digest !== undefined || !await pathExists(path))) return;
    if (digest === undefined) await Deno.remove(path);
    else {
      const temporary = getTemporaryPath(path);
      await Deno.remove(temporary).catch(() => {});
      await Deno.symlink(digest, temporary);
      await Deno.rename(temporary, path);
    }
    await syncDirectory(this.root);
  }

  async #writePendingSwitch(pendingSwitch: PendingSwitch): Promise<void> {
    await replaceFile(this.#recordPath, `${JSON.stringify(pendingSwitch)}\n`);
    await syncDirectory(this.root);
  }
}

function isLinkTargets(value: unknown): value is Links {
  if (value === null || typeof value !== "object" || Array.isArray(value)) return false;
  const { current, previous } = value as Record<string, unknown>;
  return isDigestOrNone(current) && isDigestOrNone(previous);
}

function isDigestOrNone(value: unknown): value is string | undefined {
  return value === undefined || (typeof value === "string" && isDigest(value));
}

async function pathExists(path: string): Promise<boolean> {
  return await Deno.lstat(path).then(() => true, () => false);
}
