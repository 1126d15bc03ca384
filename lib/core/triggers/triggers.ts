/**
 * Collects requests for a new epoch: detects changed content, debounces it, and coalesces triggers into one queue
 * entry. handoff/scheduling.ts decides when that entry starts.
 *
 * @module
 */

import { digestInPlan, type Plan } from "../model/epoch.ts";
import type { Content, Trigger, TriggerSource, WatchedFile } from "../model/event.ts";
import { currentServingEpoch, runningEnvoys } from "../envoys/running.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import type { QueuedTriggers, RefusedContent, State } from "../model/state.ts";
import { type Refusal, refusal } from "../model/refusal.ts";
import { queueTakeover } from "./desired_slot.ts";
import { liftRollback } from "../probation/last_good.ts";
import { recordBinarySwitch, revertBinarySymlinksOfFailedRequest } from "../probation/binary_symlinks.ts";
import { refusalPolicy } from "../model/refusal_policy.ts";
import { rememberRefusal } from "../envoys/refused_content.ts";

/** Triggers from watched files. All nodes of a fleet see these at the same time, so jitter applies to them. */
const FILE_SOURCES: readonly TriggerSource[] = ["bootstrap", "binary", "files", "config"];
const SUBJECTS: readonly WatchedFile[] = ["bootstrap", "binary"];

/**
 * Returns the plan (binary and bootstrap) to compare watched files with: the one that is running or, after preflight,
 * about to run.
 */
export function runningOrStartingPlan(state: State): Plan | undefined {
  const phase = state.phase;
  switch (phase.kind) {
    case "serving":
      return phase.epoch.plan;
    case "replacing":
      switch (phase.step.kind) {
        case "preflight":
        case "counting":
        case "repairing":
          return phase.from.plan;
        case "awaiting_control_plane":
        case "freeing_memory":
        case "locking":
          return phase.step.plan;
        case "initialising":
        case "ending":
          return phase.step.child.plan;
      }
      break;
    case "starting":
    case "pausing":
      return phase.goal.plan;
    case "handing_over":
    case "superseded":
      return phase.epoch.plan;
    case "stopping":
      return phase.after === "stand_by" ? undefined : phase.after?.plan;
    case "joining":
    case "standing_by":
    case "idle":
    case "ended":
      return undefined;
  }
}

function differsFromPlan(state: State, subject: WatchedFile): boolean {
  const content = state.seen[subject];
  const plan = runningOrStartingPlan(state);
  return content?.kind === "usable" && plan !== undefined && content.digest !== digestInPlan(plan, subject);
}

/** Whether a watched file has content that the next handoff would apply. Rolled-back content is not applied. */
function hasChangeToApply(state: State, subject: WatchedFile): boolean {
  return differsFromPlan(state, subject) && state.rolledBack[subject] === undefined;
}

/**
 * Whether a file that the bootstrap references changed after the newest Envoy was spawned. Envoy reads such files only
 * at startup.
 */
export function hasNewerReferencedFiles(state: State): boolean {
  const newest = runningEnvoys(state)[0]?.[0];
  return newest !== undefined && newest.spawnedAtMs < state.filesChangedAtMs;
}

/** Returns one trigger source for each watched input that differs from the current plan. */
export function changedSources(state: State): readonly (WatchedFile | "files")[] {
  return [
    ...SUBJECTS.filter((subject) => hasChangeToApply(state, subject)),
    ...(hasNewerReferencedFiles(state) ? ["files" as const] : []),
  ];
}

/** Whether every watched file matches the current plan. False if nothing is watched or a file is unreadable. */
export function doWatchedFilesMatchCurrentPlan(state: State): boolean {
  return !hasNewerReferencedFiles(state) && SUBJECTS.some((subject) => state.seen[subject] !== undefined) &&
    SUBJECTS.every((subject) => state.seen[subject]?.kind !== "unusable" && !differsFromPlan(state, subject));
}

/** Whether a refusal applies to this combination of bootstrap and binary. */
export function isRefusalFor(refused: RefusedContent, plan: Pick<Plan, "bootstrapDigest" | "binaryDigest">): boolean {
  return refused.bootstrapDigest === plan.bootstrapDigest && refused.binaryDigest === plan.binaryDigest;
}

/**
 * Returns an earlier refusal of this bootstrap and binary, unless a file that the bootstrap references has changed
 * since.
 */
export function findEarlierRefusal(
  state: State,
  bootstrapDigest: string,
  binaryDigest: string,
): RefusedContent | undefined {
  return state.refused.find((one) =>
    isRefusalFor(one, { bootstrapDigest, binaryDigest }) && one.atMs >= state.filesChangedAtMs
  );
}

/**
 * Records and reports the new content of a watched file, and starts the debounce if it differs from the current plan.
 */
export function onContentRead(b: StepBuilder, subject: WatchedFile, content: Content, jitter: number): void {
  const before = b.state.seen[subject];
  b.set({ seen: { ...b.state.seen, [subject]: content }, seenChangedAtMs: b.nowMs, earlyRefusal: undefined });
  if (content.kind === "usable") liftRollback(b, (one, { digest }) => one === subject && digest !== content.digest);
  if (content.kind === "unusable") {
    if (before?.kind !== "unusable" || before.problem !== content.problem) {
      b.report({ kind: "content_unusable", subject, problem: content.problem });
    }
    return;
  }
  const { digest } = content;
  // A file that becomes readable again may have different content.
  if (before?.kind === "unusable" && !differsFromPlan(b.state, subject)) {
    b.report({ kind: "content_restored", subject, digest });
  } else if (before !== undefined && (before.kind === "unusable" || before.digest !== digest)) {
    b.report({ kind: "content_changed", subject, digest });
  }
  // Compare both files: the other one may have been refused only in combination with this one's previous content.
  if (b.state.debouncing === undefined && !SUBJECTS.some((one) => hasChangeToApply(b.state, one))) return;
  debounce(b, subject, jitter);
}

/**
 * Debounces a change to a file that the bootstrap references. A certificate, its key and the bootstrap often change in
 * quick succession.
 */
export function onReferencedFileChanged(b: StepBuilder, path: string, jitter: number): void {
  b.report({ kind: "referenced_file_changed", path });
  b.set({ filesChangedAtMs: b.nowMs, seenChangedAtMs: b.nowMs, earlyRefusal: undefined });
  debounce(b, "files", jitter);
}

function debounce(b: StepBuilder, subject: WatchedFile | "files", jitter: number): void {
  if (b.state.debouncing === undefined) {
    b.set({ debouncing: { jitter, subject } });
    b.setTimer("debounce_max", b.settings.debounceMaxMs);
  }
  b.setTimer("debounce", b.settings.debounceMs);
}

/**
 * Compares the watched files with the current plan again and debounces any difference. This catches edits made while a
 * handoff was applying older content.
 */
export function recheckWatchedFiles(b: StepBuilder): void {
  const { debouncing, pending } = b.state;
  const plan = runningOrStartingPlan(b.state);
  const [subject] = changedSources(b.state);
  if (debouncing !== undefined || pending !== undefined || subject === undefined || plan === undefined) return;
  const [bootstrap, binary] = digestsForNextHandoff(b.state, plan);
  if (findEarlierRefusal(b.state, bootstrap, binary) !== undefined) return;
  b.set({ debouncing: { jitter: 0, subject } });
  b.setTimer("debounce", b.settings.debounceMs);
}

/**
 * Returns the bootstrap and binary digests that the next handoff would use. An unwatched file keeps the plan's digest.
 */
export function digestsForNextHandoff(state: State, plan: Plan): readonly [string, string] {
  const digest = (one: WatchedFile) => {
    const content = state.seen[one];
    return content?.kind === "usable" && hasChangeToApply(state, one) ? content.digest : digestInPlan(plan, one);
  };
  return [digest("bootstrap"), digest("binary")];
}

/**
 * Remembers that a background check refused the changed bootstrap or binary, if the handoff's own preflight would
 * certainly refuse it too.
 */
export function recordBackgroundCheckFailure(
  b: StepBuilder,
  reason: Refusal,
  checkedDigests: { readonly bootstrapDigest: string; readonly binaryDigest: string },
): void {
  if (refusalPolicy(reason).decidedBy === "content") b.set({ earlyRefusal: { refusal: reason, ...checkedDigests } });
}

/**
 * Drops a queued file change that an early check has refused, so that the user learns of the error without waiting.
 * Explicit requests stay queued, since their author may be about to fix the file.
 *
 * @returns Whether the change was dropped.
 */
export function dropQueuedChangeIfKnownInvalid(b: StepBuilder, pending: QueuedTriggers): boolean {
  const { earlyRefusal } = b.state;
  const plan = runningOrStartingPlan(b.state);
  if (earlyRefusal === undefined || plan === undefined) return false;
  if (pending.when !== "changed" || pending.requests.length > 0) return false;
  const [bootstrapDigest, binaryDigest] = digestsForNextHandoff(b.state, plan);
  if (earlyRefusal.bootstrapDigest !== bootstrapDigest || earlyRefusal.binaryDigest !== binaryDigest) return false;
  rememberRefusal(b, earlyRefusal.refusal, earlyRefusal, 0);
  b.set({ earlyRefusal: undefined });
  dropQueuedTriggers(b, earlyRefusal.refusal);
  return true;
}

/** Queues one trigger for each watched input that still differs when the debounce ends. */
export function onDebounceElapsed(b: StepBuilder): void {
  const debouncing = b.state.debouncing;
  if (debouncing === undefined) return;
  b.set({ debouncing: undefined });
  const changed = changedSources(b.state);
  if (changed.length === 0) {
    // The edit was reverted, or a handoff has applied it in the meantime.
    return dropRequests(b, debouncing.subject, [], refusal("unchanged", explainWhyContentIsUnchanged(b.state)));
  }
  for (const source of changed) {
    queueTrigger(b, { source, requests: [], when: "changed", force: false, isGated: true, jitter: debouncing.jitter });
  }
}

function explainWhyContentIsUnchanged(state: State): string {
  for (const subject of SUBJECTS) {
    const content = state.seen[subject];
    if (content?.kind === "unusable") return `${subject} cannot be used: ${content.problem}`;
  }
  return "the serving epoch already runs this content";
}

/** Empties the trigger queue and reports the refusal to every request in it. */
export function dropQueuedTriggers(b: StepBuilder, reason: Refusal): void {
  const { pending } = b.state;
  if (pending === undefined) return;
  const { sources, requests } = dequeueTriggers(b, pending);
  dropRequests(b, sources[0] ?? "signal", requests, reason);
}

/** Reports to these requests that their epoch will not start, and undoes a binary switch that one of them made. */
export function dropRequests(
  b: StepBuilder,
  source: TriggerSource,
  requests: readonly string[],
  reason: Refusal,
): void {
  b.report({ kind: "trigger_dropped", source, requests, refusal: reason });
  revertBinarySymlinksOfFailedRequest(b, requests, reason, currentServingEpoch(b.state)?.plan);
}

/** Queues a trigger, merges it into the one already queued, or refuses it if this supervisor cannot start an epoch. */
export function queueTrigger(b: StepBuilder, trigger: Trigger): void {
  if (trigger.takeover) return queueTakeover(b, trigger);
  const { phase, pending } = b.state;
  const { source, requests } = trigger;
  recordBinarySwitch(b, trigger);
  if ((phase.kind === "stopping" && phase.after === undefined) || phase.kind === "ended") {
    return dropRequests(b, source, requests, refusal("stopping", "supervisor is stopping, no new epoch is started"));
  }
  if (phase.kind === "handing_over" || phase.kind === "superseded") {
    // The peer watches the same files and receives the same requests.
    const reason = refusal("superseded", `epoch ${phase.epoch.number + 1} of another supervisor takes over`);
    return dropRequests(b, source, requests, reason);
  }
  if (phase.kind === "standing_by" || (phase.kind === "stopping" && phase.after === "stand_by")) {
    const reason = refusal(
      "superseded",
      "the other slot of this pod is serving: run this command there, or run `epochd takeover` here",
    );
    return dropRequests(b, source, requests, reason);
  }
  liftRollback(b, (subject) => asksToApply(trigger, subject));
  if (source === "signal" || (source === "api" && !trigger.isSettingsChange)) {
    for (const { path } of Object.values(b.state.rolledBack)) {
      b.report({ kind: "rolled_back_file_ignored", path, requests });
    }
  }
  // A new request replaces a scheduled retry.
  if (trigger.source !== "retry") {
    b.set({ retry: undefined });
  }
  const byContent = FILE_SOURCES.includes(trigger.source);
  const jitterMs = byContent ? Math.round(trigger.jitter * b.settings.jitterMs) : 0;
  if (pending === undefined) {
    b.report({ kind: "trigger_accepted", source: trigger.source, requests: trigger.requests });
    b.set({ pending: createQueuedTriggers(b, trigger, jitterMs) });
  } else {
    // List `retry` as a source only if there is no other.
    const requestedSources = pending.sources.filter((source) => source !== "retry");
    const sources =
      requestedSources.length > 0 && (trigger.source === "retry" || requestedSources.includes(trigger.source))
        ? requestedSources
        : [...requestedSources, trigger.source];
    const requests = [...pending.requests, ...trigger.requests];
    b.report({
      kind: "trigger_coalesced",
      source: trigger.source,
      requests: trigger.requests,
      waiting: requests.length,
    });
    b.set({
      pending: {
        ...pending,
        sources,
        requests,
        when: pending.when === "always" ? "always" : trigger.when,
        force: pending.force || trigger.force,
        cold: pending.cold || trigger.cold,
        rollbackTo: trigger.rollbackTo ?? pending.rollbackTo,
        inputs: trigger.inputs === pending.inputs ? pending.inputs : undefined,
        // One trigger that bypasses the gate makes the merged entry bypass it. A retry does not change this.
        isGated: pending.isGated && (trigger.source === "retry" || trigger.isGated),
        // An explicit request cancels the jitter delay.
        notBeforeMs: byContent ? pending.notBeforeMs : Math.min(pending.notBeforeMs, b.nowMs),
      },
    });
  }
}

/** Whether the user asks with this trigger for the current content of a file, even if that was rolled back. */
function asksToApply({ source, force, isSettingsChange }: Trigger, subject: WatchedFile): boolean {
  return (source === "api" && force && !isSettingsChange) || (source === "push" && subject === "binary");
}

function createQueuedTriggers(b: StepBuilder, trigger: Trigger, jitterMs: number): QueuedTriggers {
  return {
    sources: [trigger.source],
    requests: trigger.requests,
    when: trigger.when,
    force: trigger.force,
    cold: trigger.cold,
    rollbackTo: trigger.rollbackTo,
    isGated: trigger.isGated,
    inputs: trigger.inputs,
    sinceMs: b.nowMs,
    notBeforeMs: b.nowMs + jitterMs,
    waitReason: undefined,
  };
}

/** Removes the queued triggers from the state and returns them. */
export function dequeueTriggers(b: StepBuilder, pending: QueuedTriggers): QueuedTriggers {
  b.set({ pending: undefined });
  return pending;
}
