// Owns: a restart without a handoff: the serving epoch drains and ends, then epoch 0 of the new plan starts in its place.
// Must not: be a default: connections end and new ones are refused for a moment, so it is asked for by its name.

import type { StepBuilder } from "../model/step_builder.ts";
import type { Exit, Plan } from "../model/epoch.ts";
import type { Connections } from "../model/event.ts";
import type { ColdRestart, StartGoal } from "../model/envoys.ts";
import type { Phase, Replacing, Stopping } from "../model/state.ts";
import { REFUSED_KEPT } from "../model/state.ts";
import { type Refusal, refusal } from "../model/refusal.ts";
import { drainBoundMs } from "../envoys/termination.ts";
import { beginVerdict, verdictDue } from "../probation/judgement.ts";
import { beginTrial, switchFailed } from "../probation/trial.ts";

/** The plan has passed: the connections that would be cut are counted before anything is done. */
export function count(b: StepBuilder, phase: Replacing, attempt: number, plan: Plan): void {
  b.to({ ...phase, step: { kind: "counting", attempt, plan } });
  b.do({ kind: "ask_connections", attempt: phase.from.attempt, admin: phase.from.plan.admin });
}

/** Counted, or not to be asked: the drain begins as on the way out, and goes on to `startAfterDrain`. */
export function counted(b: StepBuilder, phase: Replacing, plan: Plan, connections: Connections | undefined): void {
  const { handoff, from } = phase;
  b.say({
    kind: "drained_restart",
    handoff: handoff.id,
    epoch: from.number,
    connections: connections?.active,
    boundMs: drainBoundMs(b, from),
    requests: handoff.requests,
  });
  // Its file may hold something else by now, and its process is gone when it would be needed again.
  const { attempt, plan: { binaryDigest: digest, binaryPath: path } } = from;
  const keepDigests = [...new Set([digest, ...b.state.proven.map((one) => one.binaryDigest)])];
  b.do({ kind: "keep_binary", attempt, digest, path, keepDigests });
  const stopping: Stopping = {
    kind: "stopping",
    exitCode: 0,
    reason: "drained restart",
    times: 0,
    child: undefined,
    newest: from,
    after: { handoff, from, plan, sinceMs: b.nowMs },
    step: { kind: "ending_child" },
  };
  b.next({ kind: "stop", stopping });
}

/** The last Envoy is gone, so nothing of it has to fit to the next one. */
export function startAfterDrain(b: StepBuilder, drained: ColdRestart): void {
  const after: ColdRestart = { ...drained, endedAtMs: b.nowMs };
  const goal: StartGoal = { ...alone(b, drained.plan), cause: "drained", drained: after };
  b.next({ kind: "start_afresh", goal });
}

/** It serves: both outcomes at once, since no predecessor drains. */
export function tellServes(b: StepBuilder, { handoff, from, plan, sinceMs, endedAtMs }: ColdRestart, to: number): void {
  beginTrial(b, handoff, from.plan, plan);
  const of = { handoff: handoff.id, from: from.number, to, requests: handoff.requests };
  b.say(
    {
      kind: "handoff_live",
      ...of,
      tookMs: b.nowMs - handoff.beganAtMs,
      drainedFirst: true,
      ...verdictDue(b.settings, handoff),
    },
    { kind: "handoff_done", ...of, drainedMs: (endedAtMs ?? b.nowMs) - sinceMs },
  );
  beginVerdict(b, handoff, from, { number: to, plan });
}

/** The new plan did not come up: what served before does, or nothing can. False: that is what has just failed. */
export function goBack(b: StepBuilder, drained: ColdRestart, why: Refusal, exit: Exit): boolean {
  const { from, plan } = drained;
  tellFailed(b, drained, why);
  const { bootstrapDigest, binaryDigest } = plan;
  if (plan.key === from.plan.key) return false;
  // No try is left: each one would cost as many connections as this one did.
  const entry = { refusal: why, bootstrapDigest, binaryDigest, atMs: b.nowMs, tries: b.settings.retryLimit };
  b.set({ refused: [entry, ...b.state.refused].slice(0, REFUSED_KEPT) });
  b.say({ kind: "newest_died", epoch: 0, exit, answer: "rollback" });
  const goal = { ...alone(b, from.plan), gapSinceMs: drained.endedAtMs ?? b.nowMs };
  b.next({ kind: "start_afresh", goal });
  return true;
}

/** The cold restart that this phase belongs to: its caller is told when the phase ends early. */
export function drainedRestartOf(phase: Phase): ColdRestart | undefined {
  switch (phase.kind) {
    case "stopping":
      return phase.after === "stand_by" ? undefined : phase.after;
    case "starting":
    case "pausing":
      return phase.goal.drained;
    case "joining":
      return phase.wish?.drained;
    default:
      return undefined;
  }
}

/** The service is to stop, or another supervisor has taken it: the caller of a cold restart is told. */
export function abandon(b: StepBuilder, phase: Phase, name: "stopping" | "superseded"): void {
  const drained = drainedRestartOf(phase);
  if (drained === undefined) return;
  const why = name === "stopping" ? "supervisor is stopping" : "another supervisor's epoch came first";
  tellFailed(b, drained, refusal(name, why));
}

/** A stop that began as this restart is a real one from now on. */
export function becomeStop(phase: Stopping, reason: string): Stopping {
  const { after: _, ...rest } = phase;
  return { ...rest, times: 1, reason };
}

function tellFailed(b: StepBuilder, { handoff, from }: ColdRestart, why: Refusal): void {
  b.say({
    kind: "handoff_failed",
    handoff: handoff.id,
    from: from.number,
    to: 0,
    requests: handoff.requests,
    refusal: why,
    tookMs: b.nowMs - handoff.beganAtMs,
  });
  switchFailed(b, handoff.requests, why, from.plan);
}

function alone(b: StepBuilder, plan: Plan): StartGoal {
  return { cause: "crash", number: 0, plan, peerEpoch: undefined, gapSinceMs: b.nowMs, tries: 0 };
}
