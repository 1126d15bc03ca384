/**
 * Rolls back a takeover between a pod's two Envoy containers (slots). The serving container asks for that in
 * owner.json, and the other one takes over again by an ordinary handoff (standing_by.ts).
 *
 * @module
 */

import type { HandoffRequest, PendingHandBack } from "../model/envoys.ts";
import { digestOfSnapshot, type Epoch, snapshotName } from "../model/epoch.ts";
import type { Owner, OwnerSlot, PeerObservation } from "../model/peer_observation.ts";
import type { RollbackTarget, RolledBackFile } from "../model/probation.ts";
import { type Refusal, refusal } from "../model/refusal.ts";
import type { Settings } from "../model/settings.ts";
import type { State } from "../model/state.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { HAND_BACK_WAIT_MS } from "../model/timing.ts";
import {
  buildAutomaticRollback,
  findFileToBlock,
  finishRollback,
  handBackSnapshot,
  isRollbackPossible,
} from "./rollback.ts";
import { listPredecessors } from "../envoys/running.ts";
import { updateDrainingEpoch } from "../drain/draining.ts";

/** Whether the other container is to serve next if the serving Envoy dies now. */
export function isCrashHandedBack({ state, settings }: StepBuilder): boolean {
  return state.handBack !== undefined || handBackSnapshot(state, settings) !== undefined;
}

/** Asks the other container to take over, if the failed probation is that of a takeover. */
export function handBackAfterFailedProbation(b: StepBuilder, epoch: Epoch): void {
  const request = b.state.handBack === undefined ? buildAutomaticRollback(b) : undefined;
  if (request?.rollbackTo?.isInOtherSlot) beginHandBack(b, epoch, request, request.rollbackTo);
}

/** Asks the other container to take over from `epoch`, and to restore `target`. */
export function beginHandBack(b: StepBuilder, { number }: Epoch, asked: HandoffRequest, target: RollbackTarget): void {
  const { requests, cold, force } = asked;
  const { snapshot, why } = target;
  const source = why === undefined ? "rollback" : "probation";
  const file = findFileToBlock(b, "bootstrap", digestOfSnapshot(snapshot), target);
  // The failed plan may itself have run in place of a rolled-back file.
  const rolledBack = why === undefined ? file : b.state.rolledBack.bootstrap ?? file;
  const handoff = b.createHandoff(asked);
  const request = { source, snapshot, rolledBack, drained: cold, force: force || undefined, why } as const;
  b.set({ handBack: { handoff, from: number, request }, retry: undefined });
  b.report({ kind: "hand_back_requested", handoff: handoff.id, epoch: number, source, requests });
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
  const { lastGood, probation, rolledBack, handBack } = state;
  const isOnTakeoverProbation = probation?.handBackTo !== undefined && probation.step.kind !== "ended";
  return {
    lastGood: isOnTakeoverProbation ? undefined : lastGood && snapshotName(lastGood),
    rolledBack: rolledBack.bootstrap,
    fallback: handBack?.request.snapshot ?? handBackSnapshot(state, settings),
    handBack: handBack?.request,
  };
}

/** Takes the record of a rolled-back bootstrap from owner.json, if the pod's other container has written that. */
export function learnRolledBackBootstrap(b: StepBuilder, { owner }: PeerObservation): void {
  const { slot } = b.settings;
  if (slot === undefined || owner?.slot === undefined || owner.slot.name === slot) return;
  adoptRolledBackBootstrap(b, owner.slot.rolledBack);
}

/** Replaces the record of a rolled-back bootstrap with the other container's, unless the file has changed since. */
export function adoptRolledBackBootstrap(b: StepBuilder, file: RolledBackFile | undefined): void {
  const { seen, rolledBack: { bootstrap: _, ...others } } = b.state;
  const isChanged = seen.bootstrap?.kind === "usable" && seen.bootstrap.digest !== file?.digest;
  b.set({ rolledBack: file === undefined || isChanged ? others : { ...others, bootstrap: file } });
}
