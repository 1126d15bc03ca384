/**
 * Derives from the state how the desired plan relates to the files, to the serving epoch and to the last good plan.
 *
 * @module
 */

import {
  type Content,
  desiredPlan,
  encodeFlags,
  type EnvoyFlags,
  type InputName,
  type Inputs,
  isSamePlan,
  listDifferentInputs,
  NO_CONTENT,
  type Selection,
  toInputs,
  type WatchedFile,
} from "../model/inputs.ts";
import type { HandoffRequest } from "../model/envoys.ts";
import type { PreflightRequest } from "../model/effect.ts";
import type { Settings } from "../model/settings.ts";
import type { Phase, State } from "../model/state.ts";
import type { WaitingRequest } from "../model/desired.ts";
import { currentServingEpoch, runningEnvoys } from "../envoys/running.ts";
import { accept, endRollbacks, listOverrides } from "./selection.ts";
import { isApprovalOf } from "../model/gate.ts";
import { isChecked } from "../model/epoch.ts";

/** The part of a `StepBuilder` that is only read. */
export interface StateAndSettings {
  readonly state: State;
  readonly settings: Settings;
}

/** Returns the current content of every input, whether or not it is accepted. */
export function observedInputs(observed: Partial<Record<WatchedFile, Content>>, settings: EnvoyFlags): Inputs {
  const digestOf = (content: Content | undefined) => content?.kind === "usable" ? content.digest : NO_CONTENT;
  return { bootstrap: digestOf(observed.bootstrap), binary: digestOf(observed.binary), flags: encodeFlags(settings) };
}

/** Whether new content of an input is accepted without a request. Flags come with the request of their change. */
export function isWatched(settings: Settings, name: InputName): boolean {
  return name === "bootstrap" ? settings.watchConfig : name === "binary" ? settings.watchBinary : true;
}

/** Returns why the gate holds back the observed bootstrap, or undefined if it does not. The serving one may stay. */
export function explainMissingApproval(state: State, { gateApproved }: Settings): string | undefined {
  const { gate, observed: { bootstrap }, accepted, overrides } = state;
  if (gate === undefined || bootstrap?.kind !== "usable") return undefined;
  const { digest } = bootstrap;
  const known = [accepted.bootstrap, overrides.bootstrap?.accepted, currentServingEpoch(state)?.plan.bootstrap];
  if (known.includes(digest) || gate.entries.some((entry) => isApprovalOf(entry, digest))) return undefined;
  const others = gate.entries.slice(0, MAX_APPROVALS_SHOWN).map(({ digestPrefix }) => digestPrefix.slice(0, 12));
  const detail = gate.problem ?? `${gateApproved} lists ${others.join(", ") || "none"}`;
  return `bootstrap ${digest.slice(0, 12)} is not approved yet; ${detail}`;
}

const MAX_APPROVALS_SHOWN = 5;

/**
 * Returns the selection with the usable, approved content of the watched files accepted. So is an unwatched file that
 * has been reverted to what serves, because there is nothing to apply.
 */
export function withWatchedContent(state: State, settings: Settings): Selection {
  const { phase, queued } = state;
  const serving = phase.kind === "serving" && !queued && !rollbackPlan(state) ? phase.epoch.plan : undefined;
  const contentOf = (name: WatchedFile) => {
    const content = state.observed[name];
    if (content?.kind !== "usable") return undefined;
    return isWatched(settings, name) || content.digest === serving?.[name] ? content.digest : undefined;
  };
  const bootstrap = explainMissingApproval(state, settings) === undefined ? contentOf("bootstrap") : undefined;
  return accept(state, { bootstrap, binary: contentOf("binary") });
}

/** Returns the plan that a restart would apply if the inputs had this content. */
export function previewPlan(selection: Selection, contents: Partial<Inputs>, endsRollbacks = false): Inputs {
  return desiredPlan(accept(endsRollbacks ? endRollbacks(selection) : selection, contents));
}

/** Returns the `epochd rollback` that has no result yet, unless it is for the pod's other container to serve. */
export function findRollbackRequest({ requests }: State): WaitingRequest | undefined {
  return requests.findLast(({ source, handBackTo }) => source === "rollback" && handBackTo === undefined);
}

/** Whether the desired plan is the last good one, because the serving plan has failed its probation. */
export function isAutomaticRollbackDue(state: State): boolean {
  return state.probation?.step.kind === "rolling_back" && isSamePlan(desiredPlan(state), state.lastGood);
}

/** Returns the plan that an unfinished rollback restores, if there is one. */
export function rollbackPlan(state: State): Inputs | undefined {
  const { probation, lastGood } = state;
  if (findRollbackRequest(state) === undefined) return probation?.step.kind === "rolling_back" ? lastGood : undefined;
  const desired = desiredPlan(state);
  return isSamePlan(desired, lastGood) ? lastGood : desired;
}

/** Returns the plans that have served and may be started again, newest first. */
export function restartablePlans({ probation, lastGood }: State): readonly Inputs[] {
  const step = probation?.step;
  const isRolledBack = step?.kind === "rolling_back" || (step?.kind === "ended" && step.rollbackEpoch !== undefined);
  const isNewer = !isRolledBack && lastGood !== undefined && !isSamePlan(probation?.plan, lastGood);
  return [isNewer ? probation?.plan : undefined, lastGood].filter((plan) => plan !== undefined);
}

/** Returns the inputs in which the desired plan differs from what serves, or will once the current handoff is done. */
export function listUnappliedInputs({ state, settings }: StateAndSettings): readonly (InputName | "files")[] {
  const newest = findNewestPlan(state);
  if (newest === undefined) return [];
  const inputs = listDifferentInputs(desiredPlan(state), newest.plan);
  return hasFilesToApply({ state, settings }, newest.sinceMs) ? [...inputs, "files"] : inputs;
}

/** Whether a referenced file has changed after this time, and `watch_files` applies that change. */
export function hasFilesToApply({ state, settings }: StateAndSettings, sinceMs: number): boolean {
  return settings.watchFiles &&
    Object.values(state.changedFiles).some(({ atMs, problem }) => atMs > sinceMs && !problem);
}

/** Returns why each changed referenced file is not being applied: it is unusable, or `watch_files` is off. */
export function explainPendingFiles({ state, settings }: StateAndSettings): readonly string[] {
  const { sinceMs = Infinity } = findNewestPlan(state) ?? {};
  return Object.entries(state.changedFiles).filter(([, { atMs }]) => atMs > sinceMs).flatMap(([path, { problem }]) =>
    problem ?? (settings.watchFiles ? [] : `${path} has changed, and is applied by \`epochd restart\` or watch_files`)
  );
}

function findNewestPlan({ phase }: State): { readonly plan: Inputs; readonly sinceMs: number } | undefined {
  if (phase.kind === "serving") return { plan: phase.epoch.plan, sinceMs: phase.epoch.spawnedAtMs };
  if (phase.kind !== "replacing") return undefined;
  const { handoff, step, from } = phase;
  if (handoff.isCancelled) return { plan: from.plan, sinceMs: from.spawnedAtMs };
  return { plan: handoff.plan, sinceMs: "child" in step ? step.child.spawnedAtMs : handoff.beganAtMs };
}

/** Returns the change that is being debounced or applied, and that `epochd rollback` would therefore cancel. */
export function findChangeInProgress(state: State, settings: Settings): Inputs | undefined {
  const { phase, debouncing } = state;
  const debounced = debouncing && desiredPlan(withWatchedContent(state, settings));
  const isFirstAttempt = phase.kind === "replacing" && phase.handoff.source !== "retry" && !phase.handoff.isCancelled;
  return [
    isSamePlan(debounced, desiredPlan(state)) ? undefined : debounced,
    isFirstAttempt ? phase.handoff.plan : undefined,
  ]
    .find((plan) => plan !== undefined && !isSamePlan(plan, currentServingEpoch(state)?.plan));
}

/** Returns the digests of the bootstraps or binaries that may still be needed. */
export function listContentInUse(state: State, name: WatchedFile): readonly string[] {
  const { phase, observed: { [name]: observed }, requests, probation, start } = state;
  const selections = [state, ...requests.flatMap(({ before }) => before ?? [])];
  const plans = [
    ...selections.map(({ accepted }) => accepted),
    ...runningEnvoys(state).map(([{ plan }]) => plan),
    phase.kind === "replacing" ? phase.handoff.plan : "goal" in phase ? phase.goal.plan : undefined,
    phase.kind === "superseded" ? phase.epoch.plan : state.resumedEpoch?.plan,
    phase.kind === "stopping" && phase.after !== "stand_by" ? phase.after?.plan : undefined,
    probation?.plan,
    state.lastGood,
    start?.lastGood,
  ];
  return [
    ...plans.map((plan) => plan?.[name]),
    ...selections.flatMap(({ overrides }) => listOverrides(overrides[name])).flatMap((one) => [one.accepted, one.use]),
    observed?.kind === "usable" ? observed.digest : undefined,
    name === "bootstrap" ? probation?.handBackTo : undefined,
  ].filter((digest) => digest !== undefined);
}

/** Returns what a preflight of `plan` must check for it to succeed the serving epoch. */
export function buildPreflightRequest(
  state: State,
  { plan, source, force, cold }: Pick<HandoffRequest, "plan" | "source" | "force" | "cold">,
): PreflightRequest {
  const proven = restartablePlans(state).filter(isChecked).find((one) => isSamePlan(one, plan));
  const serving = currentServingEpoch(state);
  return {
    plan: toInputs(plan),
    replaces: serving && source !== "rollback" && source !== "recovery" ? toInputs(serving.plan) : undefined,
    depth: "full",
    isExact: force || cold && source !== "probation" || source === "rollback" || source === "push" || undefined,
    // A cold restart does not use the hot restart protocol, so the versions need not match.
    hotRestartVersion: cold ? undefined : serving?.hotRestartVersion,
    provenWith: proven?.referencedFiles,
    // An invalid xDS file must not keep a failing epoch serving.
    force: force || source === "probation" || undefined,
  };
}

/** Whether this supervisor, and not a peer, decides what runs. */
export function isInCharge(phase: Phase): boolean {
  if (phase.kind === "stopping") return phase.after !== "stand_by";
  return !["idle", "handing_over", "superseded", "standing_by", "ended"].includes(phase.kind);
}
