/**
 * Validates a configuration change against the running services, without applying it. The same rules apply to the
 * watched file, SIGHUP and the API.
 *
 * @module
 */

import { buildRefusedChangeOutcome, type ConfigRefusal, type StaticField } from "../../config/rules/change.ts";
import { getValueAtPath } from "../../config/file/edits.ts";
import {
  type ConfigDiff,
  diffConfigs,
  findStaticChanges,
  getServiceAction,
  isSameValue,
} from "../../config/rules/lifecycle.ts";
import { type ConfigOrigin, type Sections, validateConfigSections } from "../../config/load.ts";
import { formatProblem } from "../../config/rules/problem.ts";
import { findSignatureBypasses } from "../../config/rules/signature_bypass.ts";
import type { RunConfig } from "../../config/run_config.ts";
import {
  explainOverriddenChange,
  explainStaticChange,
  formatStaticRefusal,
} from "../../config/rules/static_refusal.ts";
import { serializeConfig, type SerializedConfig } from "../../config/fields/serialize.ts";
import type { RunningServices } from "./running_services.ts";
import type { RequestOptions } from "../../core/model/desired.ts";

export interface RunningConfig {
  readonly config: RunConfig;
  /** The document as the user wrote it, without command-line flags and defaults. */
  readonly document: Sections;
  readonly written: SerializedConfig;
}

export type CheckedChange =
  | { readonly kind: "refused"; readonly refusal: ConfigRefusal }
  | { readonly kind: "may"; readonly requested: RunningConfig; readonly diff: ConfigDiff };

/**
 * Validates a new configuration and compares it with the running one. Refuses invalid values and changes to settings
 * that need a new supervisor.
 *
 * @param sourceName Names the source of `sections` in error messages.
 * @param isApiEdit True for PUT and PATCH, which also may not change overridden settings or weaken signature
 *   checks.
 */
export function validateAndDiffConfigChange(
  running: RunningConfig,
  sections: Sections,
  origin: ConfigOrigin,
  sourceName: string | undefined,
  isApiEdit: boolean,
): CheckedChange {
  const checked = validateConfigSections(sections, origin, sourceName);
  if (checked.kind === "refused") {
    const { problems } = checked;
    return buildRefusedChangeOutcome(
      "config_invalid",
      `nothing was changed: ${problems.map(formatProblem).join("; ")}`,
      {
        problems,
      },
    );
  }
  const written = serializeConfig(checked.fields);
  const pinned = isApiEdit ? findOverriddenChanges(running, sections, checked.pinned) : [];
  const diff = diffConfigs(running.written, written);
  const guarded = isApiEdit ? findSignatureBypasses(running.written, diff) : [];
  const fields = [...pinned, ...findStaticChanges(diff).map(explainStaticChange), ...guarded];
  if (fields.length > 0) return buildRefusedChangeOutcome("static_parameter", formatStaticRefusal(fields), { fields });
  return { kind: "may", requested: { config: checked.config, document: sections, written }, diff };
}

/**
 * Returns the changed fields that a command-line flag overrides. Such a change would have no effect, so it is refused.
 */
function findOverriddenChanges(
  { written, document }: RunningConfig,
  sections: Sections,
  flagOverrides: ReadonlyMap<string, string>,
): readonly StaticField[] {
  return [...flagOverrides].flatMap(([field, by]) => {
    const path = field.split(".");
    const requested = getValueAtPath(sections, path);
    const runs = getValueAtPath(written, path) as Parameters<typeof explainOverriddenChange>[2];
    if (
      requested === undefined || isSameValue(requested, runs) || isSameValue(requested, getValueAtPath(document, path))
    ) {
      return [];
    }
    return [explainOverriddenChange(field, by, runs, requested)];
  });
}

/** Runs preflight for every service that the change adds or restarts, or for `everyService`. Returns the first refusal, if any. */
export async function preflightChange(
  runningServices: RunningServices,
  { config }: RunningConfig,
  diff: ConfigDiff,
  everyService?: RequestOptions,
): Promise<ConfigRefusal | undefined> {
  const concerned = Object.entries(config.services).filter(([name]) =>
    everyService !== undefined || ["hot_restart", "add"].includes(getServiceAction(diff, name))
  );
  const refusals = await Promise.all(concerned.map(async ([name, service]) => {
    const refusal = await runningServices.preflight(name, service, everyService);
    return refusal === undefined ? undefined : { name, no: refusal };
  }));
  const first = refusals.find((found) => found !== undefined);
  if (first === undefined) return undefined;
  const detail = `nothing was changed: service ${first.name} would not start: ${first.no.detail}`;
  return buildRefusedChangeOutcome("preflight_failed", detail, { service: first.name, refusal: first.no.name }).refusal;
}
