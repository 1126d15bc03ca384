/**
 * Collects requests for a new epoch: detects changed content, debounces it, and coalesces triggers into one queue
 * entry. handoff/scheduling.ts decides when that entry starts.
 *
 * @module
 */

import type { Plan } from "../model/epoch.ts";
import type { Content, Subject, Trigger, TriggerSource } from "../model/event.ts";
import { livingEnvoys, newestEpoch } from "../envoys/running.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { type Pending, type Refused, REFUSED_KEPT, type State } from "../model/state.ts";
import { type Refusal, refusal, type RefusalName } from "../model/refusal.ts";
import { needsLock, putBack } from "../gate/gate.ts";
import { mayComeAgain } from "../gate/taken_back.ts";
import { askTakeover } from "./desired_slot.ts";
import { isAbout } from "../probation/refused_plans.ts";
import { switchAsked, switchFailed } from "../probation/trial.ts";

/** Triggers from watched files. All nodes of a fleet see these at the same time, so jitter applies to them. */
const FILES: readonly TriggerSource[] = ["bootstrap", "binary", "files", "config"];
const SUBJECTS: readonly Subject[] = ["bootstrap", "binary"];

/** Returns the plan to compare watched files with: the one that is running or, after preflight, about to run. */
export function targetPlan(state: State): Plan | undefined {
  const phase = state.phase;
  switch (phase.kind) {
    case "serving":
      return phase.epoch.plan;
    case "replacing":
      switch (phase.step.kind) {
        case "preflight":
        case "counting":
        case "checking_admin":
        case "repairing":
          return phase.from.plan;
        case "awaiting_control_plane":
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

function digestOf(plan: Plan, subject: Subject): string {
  return subject === "bootstrap" ? plan.bootstrapDigest : plan.binaryDigest;
}

function differs(state: State, subject: Subject): boolean {
  const content = state.seen[subject];
  const plan = targetPlan(state);
  return content?.kind === "usable" && plan !== undefined && content.digest !== digestOf(plan, subject);
}

/**
 * Whether a file that the bootstrap references changed after the newest Envoy was spawned. Envoy reads such files only
 * at startup.
 */
export function filesAreNewer(state: State): boolean {
  const newest = livingEnvoys(state)[0]?.[0];
  return newest !== undefined && newest.spawnedAtMs < state.filesChangedAtMs;
}

/** Returns one trigger source for each watched input that differs from the current plan. */
function changedSources(state: State): readonly (Subject | "files")[] {
  return [
    ...SUBJECTS.filter((subject) => differs(state, subject)),
    ...(filesAreNewer(state) ? ["files" as const] : []),
  ];
}

/** Whether every watched file matches the current plan. False if nothing is watched or a file is unreadable. */
export function unchanged(state: State): boolean {
  return !filesAreNewer(state) && SUBJECTS.some((subject) => state.seen[subject] !== undefined) &&
    SUBJECTS.every((subject) => state.seen[subject]?.kind !== "unusable" && !differs(state, subject));
}

/**
 * Returns an earlier refusal of this bootstrap and binary, unless a file that the bootstrap references has changed
 * since.
 */
export function refusedBefore(state: State, bootstrapDigest: string, binaryDigest: string): Refused | undefined {
  return state.refused.find((one) =>
    isAbout(one, { bootstrapDigest, binaryDigest }) && one.atMs >= state.filesChangedAtMs
  );
}

/**
 * Records and reports the new content of a watched file, and starts the debounce if it differs from the current plan.
 */
export function contentSeen(b: StepBuilder, subject: Subject, content: Content, jitter: number): void {
  const before = b.state.seen[subject];
  b.set({ seen: { ...b.state.seen, [subject]: content }, seenChangedAtMs: b.nowMs, earlyRefusal: undefined });
  if (before !== undefined && unchanged(b.state)) putBack(b);
  if (content.kind === "unusable") {
    if (before?.kind !== "unusable" || before.problem !== content.problem) {
      b.say({ kind: "content_unusable", subject, problem: content.problem });
    }
    return;
  }
  const { digest } = content;
  // A file that becomes readable again may have different content.
  if (before?.kind === "unusable" && !differs(b.state, subject)) b.say({ kind: "content_back", subject, digest });
  else if (before !== undefined && (before.kind === "unusable" || before.digest !== digest)) {
    b.say({ kind: "content_changed", subject, digest });
  }
  // Compare both files: the other one may have been refused only in combination with this one's previous content.
  if (b.state.debouncing === undefined && !SUBJECTS.some((one) => differs(b.state, one))) return;
  debounce(b, subject, jitter);
}

/**
 * Debounces a change to a file that the bootstrap references. A certificate, its key and the bootstrap often change in
 * quick succession.
 */
export function namedFileChanged(b: StepBuilder, path: string, jitter: number): void {
  b.say({ kind: "named_file_changed", path });
  b.set({ filesChangedAtMs: b.nowMs, seenChangedAtMs: b.nowMs, earlyRefusal: undefined });
  debounce(b, "files", jitter);
}

function debounce(b: StepBuilder, subject: Subject | "files", jitter: number): void {
  if (b.state.debouncing === undefined) {
    b.set({ debouncing: { jitter, subject } });
    b.timer("debounce_max", b.settings.debounceMaxMs);
  }
  b.timer("debounce", b.settings.debounceMs);
}

/**
 * Compares the watched files with the current plan again and debounces any difference. This catches edits made while a
 * handoff was applying older content.
 */
export function catchUp(b: StepBuilder): void {
  const { debouncing, pending, seen } = b.state;
  const plan = targetPlan(b.state);
  const [subject] = changedSources(b.state);
  if (debouncing !== undefined || pending !== undefined || subject === undefined || plan === undefined) return;
  const [bootstrap, binary] = wantedDigests(seen, plan);
  const before = refusedBefore(b.state, bootstrap, binary);
  if (before !== undefined && !mayComeAgain(b.state, before)) return;
  b.set({ debouncing: { jitter: 0, subject } });
  b.timer("debounce", b.settings.debounceMs);
}

/**
 * Returns the bootstrap and binary digests that the next handoff would use. An unwatched file keeps the plan's digest.
 */
function wantedDigests(seen: State["seen"], plan: Plan): readonly [string, string] {
  const digest = (one: Subject) => {
    const content = seen[one];
    return content?.kind === "usable" ? content.digest : digestOf(plan, one);
  };
  return [digest("bootstrap"), digest("binary")];
}

/** Refusals that are about the content alone: its turn would bring no other. */
const ABOUT_CONTENT: readonly RefusalName[] = [
  "admin_address_differs",
  "admin_address_missing",
  "binary_not_elf",
  "binary_not_executable",
  "binary_wrong_architecture",
  "bootstrap_invalid",
];

/** Remembers that an early check refused the watched content, if a later preflight would certainly refuse it too. */
export function checkedEarly(
  b: StepBuilder,
  why: Refusal,
  looked: { readonly bootstrapDigest: string; readonly binaryDigest: string },
): void {
  if (ABOUT_CONTENT.includes(why.name)) b.set({ earlyRefusal: { refusal: why, ...looked } });
}

/**
 * Drops a queued file change that an early check has refused, so that the user learns of the error without waiting.
 * Explicit requests stay queued, since their author may be about to fix the file.
 *
 * @returns Whether the change was dropped.
 */
export function refuseWaiting(b: StepBuilder, pending: Pending): boolean {
  const { earlyRefusal, refused, seen } = b.state;
  const plan = targetPlan(b.state);
  if (earlyRefusal === undefined || plan === undefined) return false;
  if (pending.when !== "changed" || pending.requests.length > 0) return false;
  // A gated change must fail while it holds the fleet lock, because that is what stops the rollout.
  if (needsLock(b.state, pending)) return false;
  const [bootstrapDigest, binaryDigest] = wantedDigests(seen, plan);
  if (earlyRefusal.bootstrapDigest !== bootstrapDigest || earlyRefusal.binaryDigest !== binaryDigest) return false;
  const others = refused.filter((one) => one.bootstrapDigest !== bootstrapDigest || one.binaryDigest !== binaryDigest);
  const entry: Refused = { refusal: earlyRefusal.refusal, bootstrapDigest, binaryDigest, atMs: b.nowMs, tries: 0 };
  b.set({ earlyRefusal: undefined, refused: [entry, ...others].slice(0, REFUSED_KEPT) });
  dropPending(b, earlyRefusal.refusal);
  return true;
}

/** Queues one trigger for each watched input that still differs when the debounce ends. */
export function debounceOver(b: StepBuilder): void {
  const debouncing = b.state.debouncing;
  if (debouncing === undefined) return;
  b.set({ debouncing: undefined });
  const changed = changedSources(b.state);
  if (changed.length === 0) {
    // The edit was reverted, or a handoff has applied it in the meantime.
    return drop(b, debouncing.subject, [], refusal("unchanged", unchangedDetail(b.state)));
  }
  for (const source of changed) {
    accept(b, { source, requests: [], when: "changed", force: false, isGated: true, jitter: debouncing.jitter });
  }
}

function unchangedDetail(state: State): string {
  for (const subject of SUBJECTS) {
    const content = state.seen[subject];
    if (content?.kind === "unusable") return `${subject} cannot be used: ${content.problem}`;
  }
  return "the serving epoch already runs this content";
}

/** Empties the trigger queue and reports the refusal to every request in it. */
export function dropPending(b: StepBuilder, why: Refusal): void {
  const { pending } = b.state;
  if (pending === undefined) return;
  const { sources, requests } = take(b, pending);
  drop(b, sources[0] ?? "signal", requests, why);
}

/** Reports to these requests that their epoch will not start, and undoes a binary switch that one of them made. */
export function drop(b: StepBuilder, source: TriggerSource, requests: readonly string[], why: Refusal): void {
  b.say({ kind: "trigger_dropped", source, requests, refusal: why });
  switchFailed(b, requests, why, newestEpoch(b.state)?.plan);
}

/** Queues a trigger, merges it into the one already queued, or refuses it if this supervisor cannot start an epoch. */
export function accept(b: StepBuilder, trigger: Trigger): void {
  if (trigger.takeover) return askTakeover(b, trigger);
  const { phase, pending } = b.state;
  const { source, requests } = trigger;
  switchAsked(b, trigger);
  if ((phase.kind === "stopping" && phase.after === undefined) || phase.kind === "ended") {
    return drop(b, source, requests, refusal("stopping", "supervisor is stopping, no new epoch is started"));
  }
  if (phase.kind === "handing_over" || phase.kind === "superseded") {
    // The peer watches the same files and receives the same requests.
    const why = refusal("superseded", `epoch ${phase.epoch.number + 1} of another supervisor takes over`);
    return drop(b, source, requests, why);
  }
  if (phase.kind === "standing_by" || (phase.kind === "stopping" && phase.after === "stand_by")) {
    const why = refusal(
      "superseded",
      "the other slot of this pod is serving: run this command there, or run `epochd takeover` here",
    );
    return drop(b, source, requests, why);
  }
  // A new request replaces a scheduled retry.
  if (trigger.source !== "retry") {
    b.set({ retry: undefined });
  }
  const byContent = FILES.includes(trigger.source);
  const jitterMs = byContent ? Math.round(trigger.jitter * b.settings.jitterMs) : 0;
  if (pending === undefined) {
    b.say({ kind: "trigger_accepted", source: trigger.source, requests: trigger.requests });
    b.set({ pending: fresh(b, trigger, jitterMs) });
  } else {
    // List `retry` as a source only if there is no other.
    const wishes = pending.sources.filter((source) => source !== "retry");
    const sources = wishes.length > 0 && (trigger.source === "retry" || wishes.includes(trigger.source))
      ? wishes
      : [...wishes, trigger.source];
    const requests = [...pending.requests, ...trigger.requests];
    b.say({ kind: "trigger_coalesced", source: trigger.source, requests: trigger.requests, waiting: requests.length });
    b.set({
      pending: {
        ...pending,
        sources,
        requests,
        when: pending.when === "always" ? "always" : trigger.when,
        force: pending.force || trigger.force,
        ...(pending.drained || trigger.drained ? { drained: true } : {}),
        // One trigger that bypasses the gate makes the merged entry bypass it. A retry does not change this.
        ...(trigger.source === "retry" ? {} : { isGated: pending.isGated === true && trigger.isGated === true }),
        // An explicit request cancels the jitter delay.
        notBeforeMs: byContent ? pending.notBeforeMs : Math.min(pending.notBeforeMs, b.nowMs),
      },
    });
  }
}

function fresh(b: StepBuilder, trigger: Trigger, jitterMs: number): Pending {
  return {
    sources: [trigger.source],
    requests: trigger.requests,
    when: trigger.when,
    force: trigger.force,
    ...(trigger.drained ? { drained: true } : {}),
    ...(trigger.isGated ? { isGated: true } : {}),
    sinceMs: b.nowMs,
    notBeforeMs: b.nowMs + jitterMs,
    told: undefined,
  };
}

/** Removes the queued triggers from the state and returns them. */
export function take(b: StepBuilder, pending: Pending): Pending {
  b.set({ pending: undefined });
  return pending;
}
