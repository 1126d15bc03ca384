/**
 * Creates API keys, parses the keys file and looks keys up.
 *
 * Keys are stored as plain SHA-256. With 256 random bits per key, that resists an attacker who reads the file as well
 * as scrypt would. A slow hash would cost 50 ms or more per request and let anyone keep the supervisor busy. @module
 */

import { Buffer } from "node:buffer";
import { createHash, randomBytes, timingSafeEqual } from "node:crypto";
import { type Role, roles } from "../../settings/client_role.ts";

export interface KeyEntry {
  readonly id: string;
  readonly role: Role;
  /** SHA-256 of the whole key, in hex. */
  readonly hash: string;
  /** Free text, for example the key's owner. */
  readonly note: string;
}

const prefix = "epochd";
const keyPattern = /^epochd_([a-z0-9][a-z0-9-]{0,31})_([A-Za-z0-9_-]{43})$/;
const idPattern = /^[a-z0-9][a-z0-9-]{0,31}$/;

/**
 * Returns whether `id` is a valid key id: up to 32 lower-case letters, digits and hyphens, not starting with a hyphen.
 */
export function isKeyId(id: string): boolean {
  return idPattern.test(id);
}

/** Generates a random key and its entry for the keys file. The key cannot be recovered from the entry. */
export function createKey(id: string, role: Role, note: string): { readonly key: string; readonly entry: KeyEntry } {
  const key = `${prefix}_${id}_${randomBytes(32).toString("base64url")}`;
  return { key, entry: { id, role, hash: hashKey(key), note } };
}

/** Formats one line of the keys file, for example `ci operate sha256:... deploys of the edge team`. */
export function formatKeysFileLine({ id, role, hash, note }: KeyEntry): string {
  return `${id} ${role} sha256:${hash}${note === "" ? "" : ` ${note}`}`;
}

export type ParsedKeys =
  | { readonly kind: "parsed"; readonly entries: readonly KeyEntry[] }
  | { readonly kind: "refused"; readonly problem: string };

/**
 * Parses the keys file: one entry per line, ignoring blank lines and `#` comments. One invalid line fails the whole
 * file.
 */
export function parseKeysFile(text: string): ParsedKeys {
  const entries: KeyEntry[] = [];
  for (const [index, line] of text.split("\n").entries()) {
    if (/^\s*(#|$)/.test(line)) continue;
    const [, id, role, hash, note] = /^(\S+)\s+(\S+)\s+sha256:([0-9a-f]{64})(?:\s+(.*))?$/.exec(line.trim()) ?? [];
    const known = roles.find((one) => one === role);
    const refuse = (reason: string): ParsedKeys => ({ kind: "refused", problem: `line ${index + 1}: ${reason}` });
    if (id === undefined || hash === undefined) return refuse("expected `ID ROLE sha256:HASH`");
    if (!isKeyId(id)) return refuse(`${id}: expected an id of at most 32 lower case letters, digits and -`);
    if (known === undefined) return refuse(`${role}: expected the role ${roles.join(", ")}`);
    if (entries.some((entry) => entry.id === id)) return refuse(`duplicate key id ${id}`);
    entries.push({ id, role: known, hash, note: note ?? "" });
  }
  return { kind: "parsed", entries };
}

/** Returns the entry that matches `key`. The hash is compared in constant time, even if the key's id is unknown. */
export function findKey(entries: readonly KeyEntry[], key: string): KeyEntry | undefined {
  const [, id] = keyPattern.exec(key) ?? [];
  const entry = entries.find((one) => one.id === id);
  const matches = timingSafeEqual(
    new Uint8Array(Buffer.from(hashKey(key), "hex")),
    new Uint8Array(Buffer.from(entry?.hash ?? "00".repeat(32), "hex")),
  );
  return matches ? entry : undefined;
}

function hashKey(key: string): string {
  return createHash("sha256").update(key).digest("hex");
}
