/**
 * Revisions: what has run under a supervisor, and which of them `epochd rollback` restores.
 *
 * @module
 */

import type { SerializedConfig } from "../../config/fields/serialize.ts";
import { getValueAtPath } from "../../config/file/edits.ts";
import { mergePatch } from "../../config/file/merge_patch.ts";
import type { Sections } from "../../config/load.ts";
import { diffConfigs, getServiceAction } from "../../config/rules/lifecycle.ts";
import type { PodSlot } from "../../core/model/pod_slot.ts";
import { shortDigest } from "../../observe/format.ts";
import { serviceFieldDescriptions } from "../../settings/service_schema.ts";
import { summariseDiff } from "../configuration/config_summary.ts";

export interface RevisionBinary {
  readonly sha256: string;
  readonly path: string;
  /** The Envoy release, such as `1.40.0`. */
  readonly version?: string;
}

/** What one service's Envoy ran. */
export interface ServiceRevision {
  /** The file name of the bootstrap's snapshot, which starts with its SHA-256. */
  readonly snapshot: string;
  readonly binary: RevisionBinary;
  readonly slot?: PodSlot;
}

export interface RevisionSettings {
  /** The settings as the user wrote them. */
  readonly document: Sections;
  /** The settings in effect, including flags and defaults. */
  readonly written: SerializedConfig;
}

export interface RevisionContent extends RevisionSettings {
  /** Lacks the services that have never been LIVE. */
  readonly services: Readonly<Record<string, ServiceRevision>>;
}

export interface Revision extends RevisionContent {
  readonly kind: "revision";
  readonly id: number;
  /** When the change took effect, in ISO 8601. */
  readonly at: string;
  /** A `ConfigSource`, a `TriggerSource`, `start` or `join`. */
  readonly source: string;
  readonly who: string;
  /** A summary of the differences from the previous revision. */
  readonly why: string;
  readonly reason?: string;
  /** The parts (see `listChangedParts`) that were rolled back, automatically or on request. */
  readonly rolledBack?: readonly string[];
}

/** The part that holds the settings outside `services`. No service can have this name. */
const SUPERVISOR_PART = "*";

export const SERVICE_KEYS = serviceFieldDescriptions.map(({ key }) => key);
export const HOT_RESTART_KEYS = serviceFieldDescriptions.filter(({ lifecycle }) => lifecycle === "hot-restart")
  .map(({ key }) => key);

/** Returns the SHA-256 of a service's bootstrap. */
export function getBootstrapDigest({ snapshot }: ServiceRevision): string {
  return snapshot.slice(0, 64);
}

/** Returns `into` with the given settings of one service as they are in `from`. */
export function copyServiceSettings(
  into: RevisionSettings,
  from: RevisionSettings,
  service: string,
  keys: readonly string[],
): RevisionSettings {
  return copySettings(into, from, keys.map((key) => ["services", service, key]));
}

/** Returns `into` with the settings at `paths`, such as `["api", "listen"]`, as they are in `from`. */
export function copySettings(
  into: RevisionSettings,
  from: RevisionSettings,
  paths: readonly (readonly string[])[],
): RevisionSettings {
  const toPatch = (path: readonly string[], source: unknown) =>
    path.reduceRight<unknown>((inner, key) => ({ [key]: inner }), getValueAtPath(source, path) ?? null);
  const copy = (base: unknown, source: unknown) => paths.map((path) => toPatch(path, source)).reduce(mergePatch, base);
  return {
    document: copy(into.document, from.document) as Sections,
    written: copy(into.written, from.written) as SerializedConfig,
  };
}

/** Returns the names of the services that differ, and `*` if a setting of the supervisor does. */
export function listChangedParts(one: RevisionContent, other: RevisionContent): readonly string[] {
  const { changes, added, removed } = diffConfigs(one.written, other.written);
  const files = Object.keys({ ...one.services, ...other.services }).filter((name) =>
    describeFileChanges(one.services[name], other.services[name]).length > 0
  );
  return [...new Set([...changes.map(({ service = SUPERVISOR_PART }) => service), ...added, ...removed, ...files])];
}

/** Whether a service needs a new epoch to get from one content to the other. */
export function needsNewEpoch(from: RevisionContent, to: RevisionContent, service: string): boolean {
  return describeFileChanges(from.services[service], to.services[service]).length > 0 ||
    getServiceAction(diffConfigs(from.written, to.written), service) === "hot_restart";
}

/** Lists the differences for the history, such as `edge: bootstrap 3f9c0a1b2c3d to 77aa01c4d2e0`. */
export function summariseChanges(from: RevisionContent, to: RevisionContent): readonly string[] {
  const files = Object.entries(to.services).flatMap(([name, service]) => {
    const before = from.services[name];
    return before === undefined ? [] : describeFileChanges(before, service).map((text) => `${name}: ${text}`);
  });
  return [...files, ...summariseDiff(diffConfigs(from.written, to.written))];
}

/** Formats a binary as its short digest, followed by its version if that is known. */
export function formatBinary({ sha256, version }: RevisionBinary): string {
  return `${shortDigest(sha256)}${version === undefined ? "" : ` (${version})`}`;
}

function describeFileChanges(from: ServiceRevision | undefined, to: ServiceRevision | undefined): readonly string[] {
  if (from === undefined || to === undefined) return from === to ? [] : ["presence"];
  return [
    from.snapshot !== to.snapshot && `bootstrap ${shortDigest(from.snapshot)} to ${shortDigest(to.snapshot)}`,
    from.binary.sha256 !== to.binary.sha256 && `binary ${formatBinary(from.binary)} to ${formatBinary(to.binary)}`,
    from.slot !== to.slot && `slot ${from.slot ?? "none"} to ${to.slot ?? "none"}`,
  ].filter((text) => text !== false);
}

/**
 * Returns the revision that undoes the last change: the newest that differs from `current` and was not rolled back.
 *
 * @param revisions Newest first.
 * @param service Consider only this service's changes.
 */
export function findUndoTarget(
  revisions: readonly Revision[],
  current: RevisionContent,
  service?: string,
): Revision | undefined {
  const isInScope = (parts: readonly string[]) => service === undefined ? parts.length > 0 : parts.includes(service);
  return revisions.find((revision) =>
    !isInScope(revision.rolledBack ?? []) && isInScope(listChangedParts(current, revision))
  );
}

/**
 * Marks what the revisions after `target` changed as rolled back.
 *
 * @param newestId The newest revision when the rollback began.
 * @param isRestored Whether the rollback has restored a part.
 */
export function markRolledBackTo(
  revisions: readonly Revision[],
  target: Revision,
  newestId: number,
  isRestored: (part: string) => boolean,
): readonly Revision[] {
  return revisions.map((revision) =>
    revision.id > target.id && revision.id <= newestId
      ? addMarks(revision, listChangedParts(revision, target).filter(isRestored))
      : revision
  );
}

/** Marks the revisions of a service since it last ran the epoch of `restored`. If it never has, marks the newest. */
export function markEpochRolledBack(
  revisions: readonly Revision[],
  restored: RevisionContent,
  service: string,
): readonly Revision[] {
  const found = revisions.findIndex((revision) => !needsNewEpoch(revision, restored, service));
  const count = found === -1 ? 1 : found;
  return revisions.map((revision, at) => at < count ? addMarks(revision, [service]) : revision);
}

function addMarks(revision: Revision, parts: readonly string[]): Revision {
  const rolledBack = [...new Set([...revision.rolledBack ?? [], ...parts])];
  return rolledBack.length === 0 ? revision : { ...revision, rolledBack };
}
