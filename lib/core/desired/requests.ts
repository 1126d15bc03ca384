/**
 * Handles explicit requests: a restart accepts the files, and a push or rollback writes an override. Each then waits for
 * the desired plan.
 *
 * @module
 */

import type { ChangeRequest, FilesRead, WaitingRequest } from "../model/desired.ts";
import {
  activeOverride,
  desiredPlan,
  INPUT_NAMES,
  type InputName,
  type Inputs,
  isSamePlan,
  listDifferentInputs,
  type Selection,
} from "../model/inputs.ts";
import type { Plan } from "../model/epoch.ts";
import { type Refusal, refusal } from "../model/refusal.ts";
import type { Replacing, State } from "../model/state.ts";
import { StepBuilder } from "../model/step_builder.ts";
import { accept, endRollbacks, push, rollBack, withAccepted } from "./selection.ts";
import {
  explainMissingApproval,
  findRollbackRequest,
  isAutomaticRollbackDue,
  listUnappliedInputs,
  observedInputs,
  withWatchedContent,
} from "./plans.ts";
import {
  dequeue,
  enqueue,
  failRequests,
  listIds,
  listQueuedRequests,
  listRequestsInHandoff,
  reportDropped,
  select,
} from "./queue.ts";
import { findLatestMark } from "../model/gate.ts";
import { forgetFailure } from "./retry.ts";
import { listRolledBackInputs } from "./sync.ts";
import { observeFiles } from "./files.ts";

/** The reason for what `epochd rollback` undoes. */
export const ROLLED_BACK_ON_REQUEST: Refusal = refusal("rolled_back", "rolled back on request");

/** Applies a request to the desired plan and queues it, or refuses it if this supervisor cannot start an epoch. */
export function onRequest(b: StepBuilder, request: ChangeRequest, files: FilesRead): void {
  observeFiles(b, files);
  const { id, force, cold } = request;
  const source = "source" in request ? request.source : request.kind === "push" ? "push" : "rollback";
  const refused = findPhaseObstacle(b.state) ?? findRequestObstacle(b, request);
  if (refused !== undefined) return reportDropped(b, source, id === undefined ? [] : [id], refused);
  const jitterMs = request.kind === "settings" ? Math.round(request.jitter * b.settings.jitterMs) : 0;
  // Only a watched epochd.yaml reaches many nodes at the same time. Any other request ends the delay.
  if (source !== "config" || b.state.queued === undefined) b.set({ notBeforeMs: b.nowMs + jitterMs });
  const waiting = applyRequest(b, request, files);
  supersedeLapsedRequests(b);
  // A rollback stays due, and counts its attempts, whatever is requested meanwhile.
  if (!isAutomaticRollbackDue(b.state)) forgetFailure(b);
  enqueue(b, source, { id, source, force, cold, ...waiting });
  if (request.kind === "restart" && !force && !cold) joinHandoffIfNewer(b, files.atMs);
}

/** Reading a new binary takes so long that a watch can begin the handoff that a restart has asked for at `atMs`. */
function joinHandoffIfNewer(b: StepBuilder, atMs: number): void {
  const { phase } = b.state;
  if (phase.kind !== "replacing" || "refusal" in phase.step || phase.handoff.isCancelled) return;
  const isSameChange = listUnappliedInputs(b).length === 0 && listQueuedRequests(b.state).length === 1;
  if (isSameChange && phase.handoff.beganAtMs > atMs) addQueuedRequestsTo(b, phase);
}

function findPhaseObstacle({ phase }: State): Refusal | undefined {
  if (phase.kind === "stopping" && phase.after === undefined) {
    return refusal("stopping", "supervisor is stopping, no new epoch is started");
  }
  if (phase.kind === "handing_over" || phase.kind === "superseded") {
    // The peer watches the same files and receives the same requests.
    return refusal("superseded", `epoch ${phase.epoch.number + 1} of another supervisor takes over`);
  }
  if (phase.kind !== "standing_by" && !(phase.kind === "stopping" && phase.after === "stand_by")) return undefined;
  return refusal(
    "superseded",
    "the other slot of this pod is serving: run this command there, or run `epochd takeover` here",
  );
}

function findRequestObstacle({ state, settings }: StepBuilder, request: ChangeRequest): Refusal | undefined {
  if (request.kind === "push") return findPushObstacle(state);
  const why = request.kind === "settings" && request.hasNewBootstrapPath && explainMissingApproval(state, settings);
  return why ? refusal("gate_closed", why) : undefined;
}

/** Returns why a binary cannot be pushed now, or undefined if it can. */
export function findPushObstacle({ phase, requests }: State): Refusal | undefined {
  if (phase.kind !== "serving" && phase.kind !== "replacing") {
    return refusal(
      "push_not_now",
      `cannot switch the executable: the service is ${phase.kind}, expected a serving epoch`,
    );
  }
  if (!requests.some(({ source }) => source === "push" || source === "rollback")) return undefined;
  return refusal("push_busy", "cannot switch the executable: an earlier push or rollback is not LIVE yet");
}

type Requirements = Pick<WaitingRequest, "requires" | "before" | "handBackTo" | "referencedFiles">;

function applyRequest(b: StepBuilder, request: ChangeRequest, { referencedFiles }: FilesRead): Requirements {
  const hasOptions = request.force || request.cold;
  switch (request.kind) {
    case "restart":
    case "settings": {
      const isRestart = request.kind === "restart";
      if (isRestart && request.force) select(b, endRollbacks(b.state));
      acceptObservedInputs(b, { isGated: !isRestart });
      if (isRestart) reportRolledBackInputs(b, request.id);
      if (hasOptions) return { requires: desiredPlan(b.state) };
      return { requires: {}, referencedFiles: isRestart && request.source === "api" ? referencedFiles : undefined };
    }
    case "push": {
      const { binary } = request;
      if (binary !== desiredPlan(b.state).binary) failRequests(b, listQueuedRequests(b.state), displacedBy("push"));
      // Otherwise the next SIGHUP would accept a file that is older than the push, and end it.
      const before = accept(b.state, { binary: observedInputs(b.state.observed, b.settings).binary || undefined });
      select(b, push(before, binary));
      return { requires: hasOptions ? desiredPlan(b.state) : { binary }, before };
    }
    case "rollback":
      return { requires: request.to, before: rollBackOnRequest(b, request.to) };
    case "hand_back":
      failRequests(b, listQueuedRequests(b.state), displacedBy("rollback"));
      cancelHandoff(b);
      return { requires: {}, handBackTo: request.bootstrap };
  }
}

/** Accepts the current content of all inputs. With `isGated`, a bootstrap needs its approval. */
export function acceptObservedInputs(b: StepBuilder, { isGated = false } = {}): void {
  const contents = observedInputs(b.state.observed, b.settings);
  const isHeldBack = isGated && explainMissingApproval(b.state, b.settings) !== undefined;
  select(b, accept(b.state, isHeldBack ? { ...contents, bootstrap: undefined } : contents));
}

/** Warns of each input that a start or restart does not apply, because it was rolled back. */
export function reportRolledBackInputs(b: StepBuilder, id?: string): void {
  for (const { path } of listRolledBackInputs(b.state, b.settings)) {
    b.report({ kind: "rolled_back_file_ignored", path, requests: id === undefined ? [] : [id] });
  }
}

/** Returns the selection that a failure of the rollback restores. */
function rollBackOnRequest(b: StepBuilder, to: Inputs): Selection {
  displaceRequests(b, to);
  // An edit that is still being debounced is older than the rollback.
  let before = withWatchedContent(b.state, b.settings);
  const names = listDifferentInputs(desiredPlan(before), to);
  const contents = observedInputs(b.state.observed, b.settings);
  for (const name of names) before = accept(before, { [name]: contents[name] || undefined });
  select(b, before);
  for (const name of names) writeRollback(b, name, to[name], ROLLED_BACK_ON_REQUEST);
  return before;
}

/**
 * Makes the last good plan desired, because `failed` has failed its probation. A newer edit may be a typo, so it is no
 * longer accepted. A watch accepts it again after the rollback.
 *
 * @param blamed The inputs of `failed` that stay rolled back.
 */
export function rollBackFailedPlan(b: StepBuilder, failed: Inputs, why: string, blamed = INPUT_NAMES): void {
  const { lastGood } = b.state;
  // The user has chosen another target.
  if (lastGood === undefined || findRollbackRequest(b.state) !== undefined) return;
  displaceRequests(b, lastGood);
  b.set({ notBeforeMs: b.nowMs });
  for (const name of listDifferentInputs(desiredPlan(b.state), lastGood)) {
    const isPushed = activeOverride(b.state, name)?.kind === "push";
    if (!isPushed) select(b, withAccepted(b.state, name, blamed.includes(name) ? failed[name] : lastGood[name]));
    if (!isPushed && desiredPlan(b.state)[name] === lastGood[name]) continue;
    writeRollback(b, name, lastGood[name], refusal("probation_failed", why));
  }
}

function writeRollback(b: StepBuilder, name: InputName, use: string, reason: Refusal): void {
  const mark = name === "bootstrap" ? findLatestMark(b.state.gate, b.state.accepted.bootstrap) : undefined;
  select(b, rollBack(b.state, name, use, { refusal: reason, mark }));
}

/** Fails the requests and cancels the handoff that are for another plan than the target of a rollback. */
function displaceRequests(b: StepBuilder, target: Inputs): void {
  const { phase } = b.state;
  if (!isSamePlan(target, desiredPlan(b.state))) failRequests(b, listQueuedRequests(b.state), displacedBy("rollback"));
  if (phase.kind === "replacing" && !isSamePlan(target, phase.handoff.plan)) cancelHandoff(b);
}

function cancelHandoff(b: StepBuilder): void {
  if (b.state.phase.kind !== "replacing") return;
  failRequests(b, listRequestsInHandoff(b.state), displacedBy("rollback"));
  const { phase } = b.state;
  b.setPhase({ ...phase, handoff: { ...phase.handoff, isCancelled: true } });
}

/** Returns the refusal for a change that a push or rollback has displaced. */
export function displacedBy(what: "push" | "rollback"): Refusal {
  return refusal("superseded", `a ${what} has replaced this change before it served`);
}

/** Fails the queued requests whose content is no longer desired. Undoing one can displace the next. */
export function supersedeLapsedRequests(b: StepBuilder): void {
  const desired = desiredPlan(b.state);
  const lapsed = listQueuedRequests(b.state).filter(({ requires }) =>
    !isSamePlan({ ...desired, ...requires }, desired)
  );
  if (lapsed.length === 0) return;
  failRequests(b, lapsed, refusal("superseded", "a newer change has replaced this one before it served"));
  supersedeLapsedRequests(b);
}

/** Lets the queued requests join the handoff in progress if all of them are plain restarts for the same change. */
export function joinHandoff(b: StepBuilder, phase: Replacing, plan: Plan): boolean {
  const { from } = phase;
  const queued = listQueuedRequests(b.state);
  const isChange = !isSamePlan(plan, from.plan) || plan.referencedFiles !== from.plan.referencedFiles;
  const isSame = ({ referencedFiles }: WaitingRequest) =>
    referencedFiles !== undefined && referencedFiles === plan.referencedFiles;
  if (queued.length === 0 || !isChange || !queued.every(isSame) || listUnappliedInputs(b).length > 0) {
    return false;
  }
  addQueuedRequestsTo(b, phase);
  return true;
}

function addQueuedRequestsTo(b: StepBuilder, phase: Replacing): void {
  const { handoff } = phase;
  const queued = listQueuedRequests(b.state);
  const [requests, { source }] = [listIds(queued), queued[0]!];
  dequeue(b, handoff);
  b.report({ kind: "trigger_coalesced", source, requests, waiting: requests.length, handoff: handoff.id });
  b.setPhase({ ...phase, handoff: { ...handoff, requests: [...handoff.requests, ...requests] } });
}
