/**
 * Digests and short descriptions of configurations and their differences.
 *
 * @module
 */

import { sha256 } from "../../base/content.ts";
import { type ConfigDiff, diffConfigs, type FieldChange } from "../../config/rules/lifecycle.ts";
import { formatSettingValue } from "../../config/fields/format_value.ts";
import type { SerializedConfig, SerializedValue } from "../../config/fields/serialize.ts";

/** The configuration part of the status: the digest, differences from the file, and the last refused file. */
export interface ConfigSummary {
  readonly digest: string;
  readonly path?: string;
  /** Absent if there is no file or it matches the running configuration. */
  readonly differences?: readonly {
    readonly field: string;
    readonly running?: SerializedValue;
    readonly file?: SerializedValue;
  }[];
  readonly refused?: { readonly name: string; readonly detail: string; readonly wallMs: number };
}

/** Returns the first 32 hex digits of the SHA-256 of a value's JSON. Used as the configuration's ETag. */
export function digestJson(value: unknown): string {
  return sha256(JSON.stringify(value)).slice(0, 32);
}

/** Lists the fields that differ between the running configuration and the file. */
export function diffAgainstFile(running: SerializedConfig, file: SerializedConfig): Pick<ConfigSummary, "differences"> {
  const { changes, added, removed } = diffConfigs(running, file);
  const found = [
    ...changes.map(({ field, running, asked }) => ({
      field,
      running,
      file: asked,
    })),
    ...added.map((name) => ({ field: `services.${name}`, file: "a service" })),
    ...removed.map((name) => ({ field: `services.${name}`, running: "a service" })),
  ];
  return found.length === 0 ? {} : { differences: found };
}

/** Describes up to eight changes for the history, for example `services.edge.drain_time 30s to 20s`. */
export function summariseDiff({ changes, added, removed }: ConfigDiff): readonly string[] {
  const maxEntries = 8;
  const texts = [
    ...added.map((name) => `service ${name} added`),
    ...removed.map((name) => `service ${name} removed`),
    ...changes.map(formatFieldChange),
  ];
  return texts.length <= maxEntries ? texts : [...texts.slice(0, maxEntries), `${texts.length - maxEntries} more`];
}

/** Formats one changed field as `FIELD OLD to NEW`. */
function formatFieldChange({ field, running, asked }: FieldChange): string {
  return `${field} ${formatSettingValue(running)} to ${formatSettingValue(asked)}`;
}
