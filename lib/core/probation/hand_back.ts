/**
 * Rolls back a takeover between a pod's two Envoy containers (slots). The serving container asks for that in
 * owner.json, and the other one takes over again by an ordinary handoff (standing_by.ts).
 *
 * @module
 */

import type { Handoff, PendingHandBack } from "../model/envoys.ts";
import { digestOfSnapshot, type Epoch, snapshotName } from "../model/epoch.ts";
import type { Owner, OwnerSlot, PeerObservation } from "../model/peer_observation.ts";
import type { RolledBackFile } from "../model/probation.ts";
import { type Refusal, refusal } from "../model/refusal.ts";
import type { Settings } from "../model/settings.ts";
import type { State } from "../model/state.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { HAND_BACK_WAIT_MS } from "../model/timing.ts";
import { findHandBackBootstrap, finishRollback, isRollbackPossible } from "./rollback.ts";
import { listPredecessors } from "../envoys/running.ts";
import { updateDrainingEpoch } from "../drain/draining.ts";
import { ROLLED_BACK_ON_REQUEST } from "../desired/requests.ts";
import { adoptBootstrapOverride } from "../desired/start.ts";
import { findLatestMark } from "../model/gate.ts";
import { observedInputs } from "../desired/plans.ts";

/** Whether the other container is to serve next if the serving Envoy dies now. */
export function isCrashHandedBack({ state, settings }: StepBuilder): boolean {
  return state.handBack !== undefined || findHandBackBootstrap(state, settings) !== undefined;
}

/** Asks the other container to take over, if the failed probation is that of a takeover. */
export function handBackAfterFailedProbation(b: StepBuilder, epoch: Epoch): void {
  const { probation, handBack } = b.state;
  const bootstrap = findHandBackBootstrap(b.state, b.settings);
  if (probation?.step.kind !== "rolling_back" || handBack !== undefined || bootstrap === undefined) return;
  const { plan, needsColdRestart: cold } = probation;
  beginHandBack(b, epoch, b.createHandoff({ source: "probation", requests: [], plan, cold }), bootstrap);
}

/** Asks the other container to take over from `epoch`, and to serve `bootstrap`. */
export function beginHandBack(b: StepBuilder, { number }: Epoch, handoff: Handoff, bootstrap: string): void {
  const { state: { probation, gate }, settings: { envoyConfig: path } } = b;
  const { requests, cold, force, plan } = handoff;
  const why = handoff.source === "probation" && probation?.step.kind === "rolling_back"
    ? probation.step.why
    : undefined;
  const source = why === undefined ? "rollback" : "probation";
  const digest = why === undefined ? observedInputs(b.state.observed, b.settings).bootstrap : plan.bootstrap;
  const reason = why === undefined ? ROLLED_BACK_ON_REQUEST : refusal("probation_failed", why);
  const file = digest === bootstrap ? undefined : { path, digest, refusal: reason, mark: findLatestMark(gate, digest) };
  // The failed plan may itself have run in place of a rolled-back file.
  const rolledBack = why === undefined ? file : findRolledBackFile(b.state, b.settings) ?? file;
  const snapshot = snapshotName(bootstrap, path);
  const request = { source, snapshot, rolledBack, drained: cold || undefined, force: force || undefined, why } as const;
  b.set({ handBack: { handoff, from: number, request } });
  b.report({ kind: "hand_back_requested", handoff: handoff.id, epoch: number, source, requests });
}

function findRolledBackFile(
  { overrides: { bootstrap } }: State,
  { envoyConfig }: Settings,
): RolledBackFile | undefined {
  if (bootstrap?.kind !== "rollback") return undefined;
  return { path: envoyConfig, digest: bootstrap.accepted, refusal: bootstrap.refusal, mark: bootstrap.mark };
}

/** Completes the hand-back, because the other container has published `owner`. */
export function finishHandBack(b: StepBuilder, owner: Owner): void {
  const { handBack } = b.state;
  if (handBack === undefined) return;
  const { handoff, from } = handBack;
  const of = { handoff: handoff.id, from, to: owner.epoch, requests: handoff.requests };
  const entry = listPredecessors(b.state).find(({ number }) => number === from);
  const isCold = entry === undefined || undefined;
  b.report({ kind: "handoff_live", ...of, tookMs: b.nowMs - handoff.beganAtMs, isCold });
  if (entry === undefined) b.report({ kind: "handoff_done", ...of, drainedMs: 0 });
  else updateDrainingEpoch(b, entry, { handoff });
  b.set({ handBack: undefined });
  finishRollback(b, owner.epoch);
}

/**
 * Withdraws the request if the other container has not taken over in time. A change that this container has made since
 * its takeover is then still rolled back here.
 */
export function abandonOverdueHandBack(b: StepBuilder, { handoffUnderWay }: PeerObservation): void {
  const { handBack } = b.state;
  if (handBack === undefined) return;
  const timeoutMs = HAND_BACK_WAIT_MS + (handoffUnderWay === true ? b.settings.liveTimeoutMs : 0);
  if (b.nowMs - handBack.handoff.beganAtMs < timeoutMs) return;
  const why = `the other slot did not take over within ${
    timeoutMs / 1000
  } s: run \`epochd status\` there for the reason`;
  withdrawRequest(b, handBack, refusal("no_other_slot", why));
  if (!isRollbackPossible(b.state)) finishRollback(b, undefined);
}

/** Fails the hand-back, if any, because this container has started an Envoy again or is exiting. */
export function failHandBack(b: StepBuilder, reason: Refusal): void {
  const { handBack } = b.state;
  if (handBack === undefined) return;
  withdrawRequest(b, handBack, reason);
  finishRollback(b, undefined);
}

function withdrawRequest(b: StepBuilder, { handoff, from }: PendingHandBack, reason: Refusal): void {
  const { id, requests, cold, beganAtMs } = handoff;
  const to = cold ? 0 : from + 1;
  b.report({ kind: "handoff_failed", handoff: id, from, to, requests, refusal: reason, tookMs: b.nowMs - beganAtMs });
  const { probation } = b.state;
  const isFailed = probation?.step.kind === "rolling_back";
  b.set({ handBack: undefined, probation: isFailed ? { ...probation, handBackTo: undefined } : probation });
}

/** Returns the fields of owner.json that the other container needs in order to roll back, or to be rolled back. */
export function buildRollbackFieldsForOwnerFile(
  state: State,
  settings: Settings,
): Pick<OwnerSlot, "lastGood" | "rolledBack" | "fallback" | "handBack"> {
  const { lastGood, probation, handBack } = state;
  const toName = (digest: string | undefined) => digest && snapshotName(digest, settings.envoyConfig);
  const isOnTakeoverProbation = probation?.handBackTo !== undefined && probation.step.kind !== "ended";
  return {
    lastGood: isOnTakeoverProbation ? undefined : toName(lastGood?.bootstrap),
    rolledBack: findRolledBackFile(state, settings),
    fallback: handBack?.request.snapshot ?? toName(findHandBackBootstrap(state, settings)),
    handBack: handBack?.request,
  };
}

/** Takes the record of a rolled-back bootstrap from owner.json, if the pod's other container has written that. */
export function learnRolledBackBootstrap(b: StepBuilder, { owner }: PeerObservation): void {
  const { slot } = b.settings;
  if (slot === undefined || owner?.slot === undefined || owner.slot.name === slot) return;
  const { rolledBack, lastGood, bootstrap } = owner.slot;
  adoptBootstrapOverride(b, rolledBack, digestOfSnapshot(lastGood ?? bootstrap));
}
