/**
 * Tracks which of a pod's two Envoy containers (slots) has been requested to serve, by the slot file or the API.
 * standing_by.ts acts on it.
 *
 * @module
 */

import type { Owner } from "../model/peer_observation.ts";
import type { PodSlot } from "../model/pod_slot.ts";
import type { DesiredSlot } from "../model/peer_phases.ts";
import { type Refusal, refusal } from "../model/refusal.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { reportDropped } from "../desired/queue.ts";
import type { TakeoverRequest } from "../model/desired.ts";

/** Records which container the watched slot file asks to serve, or undefined if it names none. */
export function onSlotFileChanged(b: StepBuilder, named: PodSlot | undefined): void {
  const { desiredSlot, phase } = b.state;
  if (named === desiredSlot.named) return;
  // At startup it is unknown whether a takeover was already attempted for this value, before the container restarted.
  // Leave `isPending` undefined: the serving container records such attempts in owner.json, which is read later.
  const isPending = phase.kind === "idle" ? undefined : true;
  b.set({ desiredSlot: { ...desiredSlot, named, isPending, settled: undefined } });
}

/**
 * Queues an API request that this container take over from the pod's other one, or refuses it. It stays queued while
 * this container is still handing over.
 */
export function queueTakeover(b: StepBuilder, request: TakeoverRequest): void {
  const { requests, force, cold } = request;
  const { phase, desiredSlot } = b.state;
  const { slot } = b.settings;
  const drop = (why: Refusal) => reportDropped(b, "api", requests, why);
  if (slot === undefined) {
    return drop(refusal("no_other_slot", "this epochd is not a slot of a pod: expected `epochd run --slot a|b`"));
  }
  if (phase.kind === "serving") {
    // The other container may have taken over since the last poll.
    const unanswered = [...desiredSlot.unanswered ?? [], { request, atMs: b.nowMs }];
    b.set({ desiredSlot: { ...desiredSlot, unanswered } });
    return b.setTimer("observe_peers", 0);
  }
  const isStoppingForTakeover = phase.kind === "stopping" && phase.after === "stand_by";
  if ((phase.kind === "stopping" && !isStoppingForTakeover) || phase.kind === "ended") {
    return drop(refusal("stopping", "supervisor is stopping, no new epoch is started"));
  }
  if (
    !isStoppingForTakeover && phase.kind !== "standing_by" && phase.kind !== "handing_over" &&
    phase.kind !== "superseded"
  ) {
    return refuseAsAlreadyServing(b, request);
  }
  const before = desiredSlot.requested;
  b.report({ kind: "trigger_accepted", source: "api", requests });
  const requested: TakeoverRequest = {
    requests: [...before?.requests ?? [], ...requests],
    force: force || before?.force,
    cold: cold || before?.cold,
  };
  b.set({ desiredSlot: { ...desiredSlot, requested } });
}

/** Refuses the takeover requests from before a poll that found this container still serving. */
export function refuseTakeoversBefore(b: StepBuilder, polledAtMs: number): void {
  for (const request of takeUnansweredTakeovers(b, polledAtMs)) refuseAsAlreadyServing(b, request);
}

/** Handles the takeover requests that were waiting for a poll, if this container has left the `serving` phase. */
export function requeueUnansweredTakeovers(b: StepBuilder): void {
  if (b.state.phase.kind === "serving") return;
  for (const request of takeUnansweredTakeovers(b, Infinity)) queueTakeover(b, request);
}

function takeUnansweredTakeovers(b: StepBuilder, untilMs: number): readonly TakeoverRequest[] {
  const { desiredSlot, desiredSlot: { unanswered = [] } } = b.state;
  const due = unanswered.filter(({ atMs }) => atMs <= untilMs);
  if (due.length > 0) b.set({ desiredSlot: { ...desiredSlot, unanswered: unanswered.slice(due.length) } });
  return due.map(({ request }) => request);
}

function refuseAsAlreadyServing(b: StepBuilder, { requests }: TakeoverRequest): void {
  const why = refusal("unchanged", `slot ${b.settings.slot} is already serving, or is about to`);
  reportDropped(b, "api", requests, why);
}

/** Whether the watched slot file asks this container to serve and no takeover has been attempted for that yet. */
export function isRequestedBySlotFile(b: StepBuilder, owner: Owner | undefined): boolean {
  const { named, isPending } = b.state.desiredSlot;
  if (named === undefined || named !== b.settings.slot) return false;
  // If owner.json still names this container, it is out of date: the pod's other container has not written it yet.
  return isPending ?? (owner?.slot?.name !== named && owner?.slot?.settled !== named);
}

/**
 * Returns which of the pod's two containers starts first when no Envoy is serving: the one that a takeover is rolled back
 * to, else the requested one, else the last to serve, else `a`.
 */
export function containerPreferredToStartEnvoy({ named, isPending }: DesiredSlot, owner: Owner | undefined): PodSlot {
  if (owner?.slot?.fallback !== undefined) return owner.slot.name === "a" ? "b" : "a";
  const isOver = !(isPending ?? owner?.slot?.settled !== named);
  return (isOver ? undefined : named) ?? owner?.slot?.name ?? "a";
}

/**
 * Marks the current value of the file that names the serving container as handled, so that it causes no further
 * takeover.
 */
export function markSlotFileHandled(b: StepBuilder): void {
  const { desiredSlot } = b.state;
  b.set({ desiredSlot: { ...desiredSlot, isPending: false, settled: desiredSlot.named } });
}

/**
 * Updates the request for which container should serve, after the Envoy in the pod's other container has died. A
 * request for that container counts as handled only if it did serve.
 */
export function settleSlotRequestAfterOtherEnvoyDied(b: StepBuilder, owner: Owner | undefined): void {
  const { desiredSlot } = b.state;
  const { named } = desiredSlot;
  const settled = owner?.slot?.name === named ? named : owner?.slot?.settled;
  b.set({ desiredSlot: { ...desiredSlot, isPending: false, settled } });
}

/** Drops a queued request that this container take over, because it is serving again. */
export function dropTakeoverRequestIfAlreadyServing(b: StepBuilder): void {
  const { phase, desiredSlot } = b.state;
  const { requested } = desiredSlot;
  if (requested === undefined || phase.kind !== "serving") return;
  b.set({ desiredSlot: { ...desiredSlot, requested: undefined } });
  const why = refusal("unchanged", "this slot is still serving: the successor of its epoch has disappeared");
  reportDropped(b, "api", requested.requests, why);
}
