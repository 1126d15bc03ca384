/**
 * Revisions: what has run under a supervisor, and which of them `epochd rollback` restores.
 *
 * @module
 */

import { formatDuration } from "../../base/duration.ts";
import type { SerializedConfig } from "../../config/fields/serialize.ts";
import { diffConfigs, type FieldChange } from "../../config/rules/lifecycle.ts";
import type { PodSlot } from "../../core/model/pod_slot.ts";
import { shortDigest } from "../../observe/format.ts";
import { summariseDiff } from "../configuration/config_summary.ts";
import { FLAG_SETTINGS, listDifferentFlags } from "../../core/desired/sync.ts";
import { decodeFlags } from "../../core/model/inputs.ts";

export interface RevisionBinary {
  readonly sha256: string;
  readonly path: string;
  /** The Envoy release, such as `1.40.0`. */
  readonly version?: string;
}

/** What one service's Envoy ran. */
export interface ServiceRevision {
  /** The SHA-256 of the bootstrap. */
  readonly bootstrap: string;
  readonly binary: RevisionBinary;
  /** See `encodeFlags`. */
  readonly flags: string;
  readonly slot?: PodSlot;
}

export interface RevisionContent {
  /** The settings in effect. They are recorded for the history, and no rollback restores them. */
  readonly written: SerializedConfig;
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
  /** The services whose plans were rolled back, automatically or on request. */
  readonly rolledBack?: readonly string[];
}

/** What differs between two plans of a service. Each field is absent if that is the same. */
export interface ServiceDifference {
  /** The SHA-256 of the two bootstraps. A dry run has either their unified `diff` or the reason why not. */
  readonly bootstrap?: { readonly from: string; readonly to: string } & BootstrapDiff;
  readonly binary?: { readonly from: RevisionBinary; readonly to: RevisionBinary };
  readonly slot?: { readonly from?: PodSlot; readonly to?: PodSlot };
}

export interface BootstrapDiff {
  readonly diff?: string;
  readonly whyNoDiff?: string;
}

/** Compares two plans of a service, apart from their flags. */
export function compareServiceRevisions(from: ServiceRevision, to: ServiceRevision): ServiceDifference {
  return {
    bootstrap: from.bootstrap === to.bootstrap ? undefined : { from: from.bootstrap, to: to.bootstrap },
    binary: from.binary.sha256 === to.binary.sha256 ? undefined : { from: from.binary, to: to.binary },
    slot: from.slot === to.slot ? undefined : { from: from.slot, to: to.slot },
  };
}

/** Returns the flags that differ between two plans of a service, as changes of their settings. */
export function compareFlags(service: string, from: ServiceRevision, to: ServiceRevision): readonly FieldChange[] {
  return listDifferentFlags(from.flags, to.flags).map((key) => {
    const [running, asked] = [from, to].map(({ flags }) => decodeFlags(flags)[key])
      .map((value) => typeof value === "number" ? formatDuration(value) : value);
    return { field: `services.${service}.${FLAG_SETTINGS[key]}`, service, running, asked, lifecycle: "hot-restart" };
  });
}

/** Whether a service runs the same in both, or in neither. */
export function isSameServiceRevision(one: ServiceRevision | undefined, other: ServiceRevision | undefined): boolean {
  if (one === undefined || other === undefined) return one === other;
  return one.flags === other.flags && Object.values(compareServiceRevisions(one, other)).every((part) => !part);
}

/** Lists the differences for the history, such as `edge: bootstrap 3f9c0a1b2c3d to 77aa01c4d2e0`. */
export function summariseChanges(from: RevisionContent, to: RevisionContent): readonly string[] {
  const pairs = Object.entries(to.services).filter(([name]) => name in from.services)
    .map(([name, after]) => [name, from.services[name]!, after] as const);
  const files = pairs.flatMap(([name, before, after]) =>
    formatDifference(compareServiceRevisions(before, after), "to").map((text) => `${name}: ${text}`)
  );
  // Flags count once they run, not when they are set.
  const diff = diffConfigs(from.written, to.written);
  const settings = diff.changes.filter(({ field }) =>
    !Object.values(FLAG_SETTINGS).some((key) => field.endsWith(`.${key}`))
  );
  return [
    ...files,
    ...summariseDiff({ ...diff, changes: [...pairs.flatMap((pair) => compareFlags(...pair)), ...settings] }),
  ];
}

/** Formats each part of a difference, with `arrow` between the two values. */
export function formatDifference({ bootstrap, binary, slot }: ServiceDifference, arrow: string): readonly string[] {
  return [
    bootstrap && `bootstrap ${shortDigest(bootstrap.from)} ${arrow} ${shortDigest(bootstrap.to)}`,
    binary && `binary ${formatBinary(binary.from)} ${arrow} ${formatBinary(binary.to)}`,
    slot && `slot ${slot.from ?? "none"} ${arrow} ${slot.to ?? "none"}`,
  ].filter((text) => text !== undefined);
}

function formatBinary({ sha256, version }: RevisionBinary): string {
  return `${shortDigest(sha256)}${version === undefined ? "" : ` (${version})`}`;
}

/**
 * Returns the revision that undoes the last change: the newest in which one of the `running` services had another plan,
 * and that was not rolled back.
 *
 * @param revisions Newest first.
 */
export function findUndoTarget(
  revisions: readonly Revision[],
  running: RevisionContent["services"],
): Revision | undefined {
  const names = Object.keys(running);
  return revisions.find(({ services, rolledBack = [] }) =>
    !names.some((name) => rolledBack.includes(name)) &&
    names.some((name) => name in services && !isSameServiceRevision(services[name], running[name]))
  );
}

/**
 * Marks the revisions in which a service ran something else than `restored`, back to the one that is restored.
 *
 * @param targetId That revision. By default it is the newest with this plan, and without one only the newest is marked.
 */
export function markRolledBack(
  revisions: readonly Revision[],
  service: string,
  restored: ServiceRevision,
  targetId?: number,
): readonly Revision[] {
  const isRestored = ({ services }: Revision) => isSameServiceRevision(services[service], restored);
  const afterId = targetId ?? (revisions.find(isRestored) ?? revisions[1])?.id ?? 0;
  return revisions.map((revision) =>
    revision.id > afterId && !isRestored(revision)
      ? { ...revision, rolledBack: [...new Set([...revision.rolledBack ?? [], service])] }
      : revision
  );
}
