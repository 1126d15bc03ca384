/**
 * Compares two configurations and determines from the changed settings' lifecycles how to apply the change.
 *
 * @module
 */

import type { FieldDescription, Lifecycle } from "../../settings/field.ts";
import { sectionFields, sectionNames } from "../fields/schema.ts";
import { serviceFieldDescriptions } from "../../settings/service_schema.ts";
import type { SerializedConfig, SerializedFields, SerializedValue } from "../fields/serialize.ts";

export interface FieldChange {
  /** The setting's dotted path, such as `services.edge.drain_time`. */
  readonly field: string;
  /** The service that the setting belongs to. Undefined for supervisor-wide settings. */
  readonly service?: string;
  readonly lifecycle: Lifecycle;
  /** The current value, or undefined if the setting is unset. */
  readonly running?: SerializedValue;
  readonly asked?: SerializedValue;
}

export interface ConfigDiff {
  /** The changed settings, excluding those of added and removed services. */
  readonly changes: readonly FieldChange[];
  readonly added: readonly string[];
  readonly removed: readonly string[];
}

/** What a configuration change does to one service. */
export type ServiceAction = "none" | "dynamic" | "hot_restart" | "add" | "remove";

/** How a configuration change takes effect, determined by its most disruptive setting. */
export type ChangeImpact = "unchanged" | "dynamic" | "hot_restart" | "refused";

/** Returns the changed settings and the added and removed services. */
export function diffConfigs(running: SerializedConfig, requested: SerializedConfig): ConfigDiff {
  const before = Object.keys(running.services);
  const after = Object.keys(requested.services);
  const both = before.filter((name) => Object.hasOwn(requested.services, name));
  return {
    changes: [
      ...both.flatMap((name) =>
        diffFields(
          serviceFieldDescriptions,
          `services.${name}`,
          running.services[name]!,
          requested.services[name]!,
          name,
        )
      ),
      ...sectionNames.flatMap((name) => diffFields(sectionFields[name], name, running[name], requested[name])),
    ],
    added: after.filter((name) => !Object.hasOwn(running.services, name)),
    removed: before.filter((name) => !Object.hasOwn(requested.services, name)),
  };
}

function diffFields(
  descriptions: readonly FieldDescription[],
  section: string,
  running: SerializedFields,
  asked: SerializedFields,
  service?: string,
): readonly FieldChange[] {
  return descriptions.flatMap(({ key, lifecycle }) => {
    const [before, after] = [running[key], asked[key]];
    if (isSameValue(before, after)) return [];
    return [{
      field: `${section}.${key}`,
      lifecycle,
      ...(service === undefined ? {} : { service }),
      ...(before === undefined ? {} : { running: before }),
      ...(after === undefined ? {} : { asked: after }),
    }];
  });
}

/** Whether two setting values are equal, comparing lists by content. */
export function isSameValue(one: unknown, other: unknown): boolean {
  return one === other || JSON.stringify(one) === JSON.stringify(other);
}

/** Whether the two compared configurations are identical. */
export function isUnchanged({ changes, added, removed }: ConfigDiff): boolean {
  return changes.length + added.length + removed.length === 0;
}

/** Returns the changes that cannot be applied without restarting epochd. */
export function findStaticChanges({ changes }: ConfigDiff): readonly FieldChange[] {
  return changes.filter(({ lifecycle }) => lifecycle === "static");
}

/** Returns what the configuration change does to `service`. */
export function getServiceAction(diff: ConfigDiff, service: string): ServiceAction {
  if (diff.added.includes(service)) return "add";
  if (diff.removed.includes(service)) return "remove";
  const own = diff.changes.filter((change) => change.service === service);
  if (own.some(({ lifecycle }) => lifecycle === "hot-restart")) return "hot_restart";
  return own.length > 0 ? "dynamic" : "none";
}

/** Returns how the configuration change takes effect. A change to any static setting is refused. */
export function classifyChange(diff: ConfigDiff): ChangeImpact {
  if (isUnchanged(diff)) return "unchanged";
  if (findStaticChanges(diff).length > 0) return "refused";
  return diff.changes.some(({ lifecycle }) => lifecycle === "hot-restart") ? "hot_restart" : "dynamic";
}
