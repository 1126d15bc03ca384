/**
 * The queued change and the requests that wait for it. handoff/scheduling.ts decides when it starts.
 *
 * @module
 */

import type { Handoff, HandoffRequest } from "../model/envoys.ts";
import { desiredPlan, INPUT_NAMES, type Selection } from "../model/inputs.ts";
import type { QueuedChange, TriggerSource, WaitingRequest } from "../model/desired.ts";
import { type Refusal, refusal } from "../model/refusal.ts";
import type { State } from "../model/state.ts";
import { StepBuilder } from "../model/step_builder.ts";
import { isAutomaticRollbackDue } from "./plans.ts";
import { withOverride } from "./selection.ts";

/** The reason why a change needs no handoff. */
export const ALREADY_SERVING: Refusal = refusal("unchanged", "the serving epoch already runs this content");

/** Replaces the accepted inputs and the overrides. */
export function select(b: StepBuilder, { accepted, overrides }: Selection): void {
  if (accepted !== b.state.accepted || overrides !== b.state.overrides) b.set({ accepted, overrides });
}

/** Queues a change, or adds its source and request to the one that is queued. */
export function enqueue(b: StepBuilder, source: TriggerSource, request?: WaitingRequest): void {
  const { queued, requests: waiting } = b.state;
  // Signals have no result, so one entry stands for any number of them.
  const isRepeated = request?.id === undefined && listQueuedRequests(b.state).some(({ id }) => id === undefined);
  if (request !== undefined && !isRepeated) b.set({ requests: [...waiting, request] });
  const requests = listIds(request ? [request] : []);
  if (queued === undefined) {
    b.set({ queued: { sources: [source], sinceMs: b.nowMs } });
    return b.report({ kind: "trigger_accepted", source, requests });
  }
  const sources = [...new Set([...queued.sources.filter((one) => one !== "retry"), source])];
  b.set({ queued: { ...queued, sources, refusal: undefined } });
  b.report({ kind: "trigger_coalesced", source, requests, waiting: listIds(listQueuedRequests(b.state)).length });
}

/** Returns the requests that no handoff has taken yet. */
export function listQueuedRequests({ requests }: State): readonly WaitingRequest[] {
  return requests.filter(({ handoff }) => handoff === undefined);
}

/** Returns the requests that the handoff in progress applies. */
export function listRequestsInHandoff({ requests }: State): readonly WaitingRequest[] {
  return requests.filter(({ handoff }) => handoff !== undefined);
}

/** Returns the ids of the requests that have one. */
export function listIds(requests: readonly WaitingRequest[]): readonly string[] {
  return requests.flatMap(({ id }) => id ?? []);
}

/** Returns the handoff that would apply the queued change now. */
export function describeQueuedHandoff(state: State, { sources, isReplacement }: QueuedChange): HandoffRequest {
  const requests = listNextRequests(state);
  const isManual = requests.some(({ source }) => source === "rollback");
  const isAutomatic = !isManual && isAutomaticRollbackDue(state);
  const isPush = requests.some(({ source }) => source === "push");
  const first = sources.find((one) => one !== "probation") ?? "retry";
  return {
    source: isManual ? "rollback" : isAutomatic ? "probation" : isPush ? "push" : first,
    requests: listIds(requests),
    // The last good plan has served, so its first attempt does not wait for a preflight.
    plan: isAutomatic && state.failure === undefined ? state.lastGood! : desiredPlan(state),
    force: requests.some(({ force }) => force),
    cold: requests.some(({ cold }) => cold) || (isAutomatic && state.probation?.needsColdRestart),
    handBackTo: requests[0]?.handBackTo,
    isReplacement,
  };
}

/** A hand-back applies none of this container's content, so it takes no other request along. */
function listNextRequests(state: State): readonly WaitingRequest[] {
  const requests = listQueuedRequests(state);
  const handBack = requests.findLast(({ handBackTo }) => handBackTo !== undefined);
  return handBack === undefined ? requests : [handBack];
}

/** Removes the queued change, and assigns its requests to the handoff that applies it. */
export function dequeue(b: StepBuilder, { id: handoff }: Handoff): void {
  const taken = listNextRequests(b.state);
  // hand_back.ts reports the result of a hand-back, whose failure leaves nothing to undo.
  const requests = b.state.requests.flatMap((one) =>
    !taken.includes(one) ? one : one.handBackTo === undefined ? { ...one, handoff } : []
  );
  const sources = [...new Set(listQueuedRequests({ ...b.state, requests }).map(({ source }) => source))];
  b.set({ requests, queued: sources.length === 0 ? undefined : { sources, sinceMs: b.nowMs } });
}

/** Changes what is recorded about the wait of the queued change. */
export function updateQueuedChange(b: StepBuilder, patch: Partial<Omit<QueuedChange, "sources">>): void {
  if (b.state.queued !== undefined) b.set({ queued: { ...b.state.queued, ...patch } });
}

/** Takes the requests for which `isTaken` is true away from the handoff in progress, and queues them again. */
export function requeueRequests(b: StepBuilder, isTaken: (request: WaitingRequest) => boolean): void {
  const taken = listRequestsInHandoff(b.state).filter(isTaken);
  if (taken.length === 0) return;
  removeRequests(b, taken);
  const { requests, queued } = b.state;
  const sources = [...new Set([...taken.map(({ source }) => source), ...queued?.sources ?? []])];
  b.set({
    requests: [...taken.map((one) => ({ ...one, handoff: undefined })), ...requests],
    queued: { sinceMs: b.nowMs, ...queued, sources },
  });
}

/** Forgets requests whose result the caller reports. The handoff in progress then no longer lists them. */
export function removeRequests(b: StepBuilder, removed: readonly WaitingRequest[]): void {
  const { phase, queued } = b.state;
  b.set({ requests: b.state.requests.filter((one) => !removed.includes(one)) });
  const isGone = (source: TriggerSource) =>
    removed.some((one) => one.source === source && one.handoff === undefined) &&
    !listQueuedRequests(b.state).some((one) => one.source === source);
  const sources = queued?.sources.filter((source) => !isGone(source)) ?? [];
  b.set({ queued: queued && sources.length > 0 ? { ...queued, sources } : undefined });
  if (phase.kind !== "replacing") return;
  const requests = phase.handoff.requests.filter((id) => !listIds(removed).includes(id));
  b.setPhase({ ...phase, handoff: { ...phase.handoff, requests } });
}

/** Forgets failed requests, and undoes the overrides that they have written unless something newer has replaced them. */
export function undoRequests(b: StepBuilder, failed: readonly WaitingRequest[]): void {
  removeRequests(b, failed);
  for (const { before, requires } of failed.toReversed()) {
    if (before === undefined) continue;
    for (const name of INPUT_NAMES) {
      const isOwn = desiredPlan(b.state)[name] === requires[name] && b.state.accepted[name] === before.accepted[name];
      if (isOwn) select(b, withOverride(b.state, name, before.overrides[name]));
    }
  }
}

/** Reports the failure of requests that no handoff will report, and undoes them. */
export function failRequests(b: StepBuilder, failed: readonly WaitingRequest[], reason: Refusal): void {
  if (failed[0] === undefined) return;
  reportDropped(b, failed[0].source, listIds(failed), reason);
  undoRequests(b, failed);
}

/** Empties the queue, and reports the refusal to every request in it. */
export function dropQueuedChange(b: StepBuilder, reason: Refusal): void {
  const { queued } = b.state;
  if (queued === undefined) return;
  const requests = listQueuedRequests(b.state);
  reportDropped(b, queued.sources[0]!, listIds(requests), reason);
  undoRequests(b, requests);
  b.set({ queued: undefined });
}

/** Reports to these requests that their epoch will not start. */
export function reportDropped(b: StepBuilder, source: TriggerSource, requests: readonly string[], why: Refusal): void {
  b.report({ kind: "trigger_dropped", source, requests, refusal: why });
}
