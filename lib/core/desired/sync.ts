/**
 * Derives whether what should run does. Every report of that comes from here.
 *
 * @module
 */

import {
  activeOverride,
  decodeFlags,
  desiredPlan,
  type EnvoyFlags,
  INPUT_NAMES,
  type InputName,
  isSamePlan,
  type RollbackOverride,
  type Selection,
} from "../model/inputs.ts";
import { explainFailure } from "../model/probation.ts";
import type { Settings } from "../model/settings.ts";
import type { State } from "../model/state.ts";
import { currentServingEpoch } from "../envoys/running.ts";
import {
  explainMissingApproval,
  explainPendingFiles,
  isInCharge,
  listUnappliedInputs,
  observedInputs,
  withWatchedContent,
} from "./plans.ts";

/** The states of {@link SyncStatus}. */
export const SYNC_STATES = ["synced", "applying", "pending", "refused", "rolled_back", "failing"] as const;

/**
 * How the serving epoch relates to the inputs.
 *
 * - `synced`: the desired plan serves, and nothing else is waiting. That includes a pushed binary.
 * - `applying`: a change is being debounced, is queued or is in its handoff.
 * - `pending`: an input or a referenced file has changed, but is unusable, not watched or not approved.
 * - `refused`: the last attempt to run the desired plan has failed.
 * - `rolled_back`: an earlier version serves in place of an input.
 * - `failing`: the serving plan has failed its probation.
 */
export interface SyncStatus {
  readonly state: typeof SYNC_STATES[number];
  /** One line. Absent for `synced` and `applying`. */
  readonly why?: string;
}

/** Returns the sync status, or undefined while a peer decides what runs. */
export function deriveSyncStatus(state: State, settings: Settings): SyncStatus | undefined {
  if (!isInCharge(state.phase)) return undefined;
  const { probation, failure, queued, phase } = state;
  const serving = currentServingEpoch(state);
  const why = probation && isSamePlan(probation.plan, serving?.plan) ? explainFailure(probation) : undefined;
  if (why !== undefined) return { state: "failing", why: `the serving plan has failed its probation: ${why}` };
  if (failure !== undefined) {
    return { state: "refused", why: `refused ${failure.refusal.name}: ${failure.refusal.detail}` };
  }
  const next = withWatchedContent(state, settings);
  const pending = INPUT_NAMES.flatMap((name) => explainWhyPending(state, settings, next, name) ?? []);
  const [file, ...others] = explainPendingFiles({ state, settings });
  if (file !== undefined) {
    pending.push(others.length === 0 ? file : `${file} (1 of ${others.length + 1} changed files)`);
  }
  if (pending.length > 0) return { state: "pending", why: pending.join("; ") };
  const rolledBack = listRolledBackInputs(next, settings).map(({ path }) => path);
  if (rolledBack.length > 0) {
    return { state: "rolled_back", why: `${rolledBack.join(", ")} differs from what runs: it was rolled back` };
  }
  const isApplied = isSamePlan(serving?.plan, desiredPlan(next)) &&
    listUnappliedInputs({ state, settings }).length === 0;
  return { state: isApplied && queued === undefined && phase.kind !== "replacing" ? "synced" : "applying" };
}

function explainWhyPending(state: State, settings: Settings, { accepted }: Selection, name: InputName) {
  const content = name === "flags" ? undefined : state.observed[name];
  if (content?.kind === "unusable") return content.problem;
  const current = observedInputs(state.observed, settings)[name];
  if (current === accepted[name]) return undefined;
  const unapproved = name === "bootstrap" ? explainMissingApproval(state, settings) : undefined;
  const path = describeInput(settings, name, current, accepted[name]);
  return unapproved ?? `${path} has changed, and is applied by the next \`epochd restart\``;
}

/** An input whose accepted content is rolled back. */
export interface RolledBackInput extends RollbackOverride {
  readonly name: InputName;
  /** The path of the file, or the names of the settings. */
  readonly path: string;
}

/** Returns the inputs in whose place an earlier version is desired. */
export function listRolledBackInputs(selection: Selection, settings: Settings): readonly RolledBackInput[] {
  return INPUT_NAMES.flatMap((name) => {
    const override = activeOverride(selection, name);
    if (override?.kind !== "rollback") return [];
    return { ...override, name, path: describeInput(settings, name, override.accepted, override.use) };
  });
}

/** The name of the setting behind each field of `EnvoyFlags`. */
export const FLAG_SETTINGS = {
  envoyArgs: "envoy_args",
  drainTimeMs: "drain_time",
  parentShutdownTimeMs: "parent_shutdown_time",
} as const;

/** Returns the fields in which two results of `encodeFlags` differ. */
export function listDifferentFlags(one: string, other: string): readonly (keyof EnvoyFlags)[] {
  const [a, b] = [decodeFlags(one), decodeFlags(other)];
  const fields = Object.keys(FLAG_SETTINGS) as (keyof EnvoyFlags)[];
  return fields.filter((field) => JSON.stringify(a[field]) !== JSON.stringify(b[field]));
}

function describeInput(settings: Settings, name: InputName, one: string, other: string): string {
  if (name !== "flags") return name === "bootstrap" ? settings.envoyConfig : settings.envoyPath;
  return listDifferentFlags(one, other).map((field) => FLAG_SETTINGS[field]).join(", ");
}
