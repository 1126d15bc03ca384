// Owns: how wishes for a new epoch gather until their turn: content, debounce, coalescing, gap.
// Must not: start anything; replacing.ts does.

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

/** Sources that are watched files: a fleet sees a change of one at the same time. */
const FILES: readonly TriggerSource[] = ["bootstrap", "binary", "files", "config"];
const SUBJECTS: readonly Subject[] = ["bootstrap", "binary"];

/** The plan that is running or, past its preflight, about to run: what a change is a change from. */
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

/** Envoy reads what its bootstrap names when it starts: the newest epoch, or the child that follows it, has not read the last change. */
export function filesAreNewer(state: State): boolean {
  const newest = livingEnvoys(state)[0]?.[0];
  return newest !== undefined && newest.spawnedAtMs < state.filesChangedAtMs;
}

/** What differs from the newest plan, as the sources of a trigger. */
function changedSources(state: State): readonly (Subject | "files")[] {
  return [
    ...SUBJECTS.filter((subject) => differs(state, subject)),
    ...(filesAreNewer(state) ? ["files" as const] : []),
  ];
}

/** True when every watched path holds just what the newest plan runs. */
export function unchanged(state: State): boolean {
  return !filesAreNewer(state) && SUBJECTS.some((subject) => state.seen[subject] !== undefined) &&
    SUBJECTS.every((subject) => state.seen[subject]?.kind !== "unusable" && !differs(state, subject));
}

/** The watched content that was refused already, and why; a file that it names may have been mended since. */
export function refusedBefore(state: State, bootstrapDigest: string, binaryDigest: string): Refused | undefined {
  return state.refused.find((one) =>
    isAbout(one, { bootstrapDigest, binaryDigest }) && one.atMs >= state.filesChangedAtMs
  );
}

/** A watched path holds something else, or can't be used: told, and debounced where it is a change. */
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
  // What returns may be something else by now.
  if (before?.kind === "unusable" && !differs(b.state, subject)) b.say({ kind: "content_back", subject, digest });
  else if (before !== undefined && (before.kind === "unusable" || before.digest !== digest)) {
    b.say({ kind: "content_changed", subject, digest });
  }
  // The other one may have been refused together with what this one held until now.
  if (b.state.debouncing === undefined && !SUBJECTS.some((one) => differs(b.state, one))) return;
  debounce(b, subject, jitter);
}

/** Certificate and key come one after the other, and with an edit of the bootstrap. */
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
 * An edit that came while a preflight was reading the one before it was no change then and is one now: what became LIVE is compared
 * with what was seen last.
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

/** What a handoff would be to: the content that was seen last, or what runs where nothing is watched. */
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

/** Remembered for a change that waits, now or in a moment. */
export function checkedEarly(
  b: StepBuilder,
  why: Refusal,
  looked: { readonly bootstrapDigest: string; readonly binaryDigest: string },
): void {
  if (ABOUT_CONTENT.includes(why.name)) b.set({ earlyRefusal: { refusal: why, ...looked } });
}

/**
 * A change that waits, and is known to be refused, does not wait for its turn to say so: the user who edited the file learns of it now. What
 * was asked for by name waits on: a person may be about to mend it.
 */
export function refuseWaiting(b: StepBuilder, pending: Pending): boolean {
  const { earlyRefusal, refused, seen } = b.state;
  const plan = targetPlan(b.state);
  if (earlyRefusal === undefined || plan === undefined) return false;
  if (pending.when !== "changed" || pending.requests.length > 0) return false;
  // It has to fail while it holds the lock, which then stops the fleet.
  if (needsLock(b.state, pending)) return false;
  const [bootstrapDigest, binaryDigest] = wantedDigests(seen, plan);
  if (earlyRefusal.bootstrapDigest !== bootstrapDigest || earlyRefusal.binaryDigest !== binaryDigest) return false;
  const others = refused.filter((one) => one.bootstrapDigest !== bootstrapDigest || one.binaryDigest !== binaryDigest);
  const entry: Refused = { refusal: earlyRefusal.refusal, bootstrapDigest, binaryDigest, atMs: b.nowMs, tries: 0 };
  b.set({ earlyRefusal: undefined, refused: [entry, ...others].slice(0, REFUSED_KEPT) });
  dropPending(b, earlyRefusal.refusal);
  return true;
}

/** The content has rested, or never does: one trigger for each subject that differs now. */
export function debounceOver(b: StepBuilder): void {
  const debouncing = b.state.debouncing;
  if (debouncing === undefined) return;
  b.set({ debouncing: undefined });
  const changed = changedSources(b.state);
  if (changed.length === 0) {
    // Edited and put back, or caught up by a handoff meanwhile.
    return drop(b, debouncing.subject, [], refusal("unchanged", unchangedDetail(b.state)));
  }
  for (const source of changed) {
    accept(b, { source, requests: [], when: "changed", force: false, isGated: true, jitter: debouncing.jitter });
  }
}

function unchangedDetail(state: State): string {
  for (const subject of SUBJECTS) {
    const content = state.seen[subject];
    if (content?.kind === "unusable") return `${subject} can't be used: ${content.problem}`;
  }
  return "content is what the newest epoch runs";
}

/** Every request that waits gets an answer, also when no turn will come. */
export function dropPending(b: StepBuilder, why: Refusal): void {
  const { pending } = b.state;
  if (pending === undefined) return;
  const { sources, requests } = take(b, pending);
  drop(b, sources[0] ?? "signal", requests, why);
}

/** The requested epoch does not come, and each request is told why. */
export function drop(b: StepBuilder, source: TriggerSource, requests: readonly string[], why: Refusal): void {
  b.say({ kind: "trigger_dropped", source, requests, refusal: why });
  switchFailed(b, requests, why, newestEpoch(b.state)?.plan);
}

/** Takes a wish in: the first one waits for its turn, later ones join it. */
export function accept(b: StepBuilder, trigger: Trigger): void {
  if (trigger.takeover) return askTakeover(b, trigger);
  const { phase, pending } = b.state;
  const { source, requests } = trigger;
  switchAsked(b, trigger);
  if ((phase.kind === "stopping" && phase.after === undefined) || phase.kind === "ended") {
    return drop(b, source, requests, refusal("stopping", "supervisor is stopping, no new epoch is started"));
  }
  if (phase.kind === "handing_over" || phase.kind === "superseded") {
    // It sees the same files, or is asked in the same way.
    const why = refusal("superseded", `epoch ${phase.epoch.number + 1} of another supervisor takes over`);
    return drop(b, source, requests, why);
  }
  if (phase.kind === "standing_by" || (phase.kind === "stopping" && phase.after === "stand_by")) {
    const why = refusal("superseded", "the other slot of this pod serves: expected `epochd takeover`, or to ask there");
    return drop(b, source, requests, why);
  }
  // A new request replaces epochd's own plan to try again.
  if (trigger.source !== "retry") {
    b.set({ retry: undefined });
  }
  const byContent = FILES.includes(trigger.source);
  const jitterMs = byContent ? Math.round(trigger.jitter * b.settings.jitterMs) : 0;
  if (pending === undefined) {
    b.say({ kind: "trigger_accepted", source: trigger.source, requests: trigger.requests });
    b.set({ pending: fresh(b, trigger, jitterMs) });
  } else {
    // epochd's own retry is no source beside a request.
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
        // One trigger that does not wait at the gate takes the others along; epochd's own retry asks for nothing new.
        ...(trigger.source === "retry" ? {} : { isGated: pending.isGated === true && trigger.isGated === true }),
        // A person does not wait for a fleet's jitter.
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

/** Takes the waiting triggers out; their turn has come. */
export function take(b: StepBuilder, pending: Pending): Pending {
  b.set({ pending: undefined });
  return pending;
}
