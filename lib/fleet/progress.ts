/**
 * Computes what a single pod needs next in order to reach the fleet's desired state.
 *
 * @module
 */

import {
  type Aspect,
  type FailureReason,
  type Goal,
  type Images,
  type NodeProbation,
  otherSlot,
  type Pod,
  type PodAction,
  type Slot,
  SLOTS,
  type SlotStatus,
} from "./model.ts";
import { getRetryToken, isApprovalFor } from "./approval.ts";

export type Progress =
  | { readonly kind: "there" }
  | { readonly kind: "act"; readonly action: PodAction }
  /** `atDeadline` is the failure reason to report if the wait times out. It defaults to `DeadlineExceeded`. */
  | { readonly kind: "wait"; readonly for: string; readonly atDeadline?: FailureReason }
  | { readonly kind: "failed"; readonly reason: FailureReason; readonly message: string };

/**
 * Which probations a node must pass before it counts as updated. `none` is for a rollback to the last fully rolled-out
 * version, and `handoffs` for a new fleet, whose first Envoys replace nothing and may have no traffic yet.
 */
export type RequiredProbations = "all" | "handoffs" | "none";

const AT_TARGET: Progress = { kind: "there" };

/**
 * Returns what the pod needs next to reach the desired template, bootstrap or images. `approvals` lists the bootstrap
 * approvals that the pod should have, with the one for the desired bootstrap first.
 */
export function computeNextActionForPod(
  pod: Pod,
  aspect: Aspect,
  goal: Goal,
  required: RequiredProbations,
  approvals: readonly string[],
): Progress {
  if (aspect === "images") {
    return goal.images === undefined ? AT_TARGET : computeNextImageAction(pod, goal.images, required);
  }
  if (aspect === "bootstrap") {
    return goal.bootstrap === undefined
      ? AT_TARGET
      : computeNextBootstrapAction(pod, goal.bootstrap, required, approvals);
  }
  if (goal.template === undefined) return AT_TARGET;
  if (pod.differences.length > 0) return { kind: "act", action: { kind: "delete" } };
  return pod.ready ? AT_TARGET : { kind: "wait", for: "the new pod to be Ready" };
}

/** Returns which of the pod's Envoy containers (slots) serves traffic, or undefined if none does. */
export function findServingContainer({ slotStatuses }: Pod): Slot | undefined {
  return SLOTS.find((slot) => slotStatuses[slot]?.kind === "serves");
}

/** Returns the status of the container that serves, or else of one that may serve because it has not responded. */
export function getLeadingStatus({ slotStatuses }: Pod): SlotStatus | undefined {
  const all = SLOTS.flatMap((slot) => slotStatuses[slot] ?? []);
  return all.find(({ kind }) => kind === "serves") ?? all.find(({ kind }) => kind === "silent") ?? all[0];
}

/** Whether the operator has no status from any of the pod's epochd containers, or from the one that makes it Ready. */
export function isUnreachable(pod: Pod): boolean {
  if (pod.ready && getLeadingStatus(pod)?.kind === "silent") return true;
  return SLOTS.every((slot) => (pod.slotStatuses[slot]?.kind ?? "silent") === "silent");
}

function computeNextBootstrapAction(
  pod: Pod,
  digest: string,
  required: RequiredProbations,
  approvals: readonly string[],
): Progress {
  const slot = findServingContainer(pod);
  const status = slot === undefined ? undefined : pod.slotStatuses[slot];
  if (status?.kind === "serves" && status.bootstrap === digest) return evaluateProbation(status.probation, required);
  const [approval = digest] = approvals;
  const mark = getRetryToken(approval);
  const refused = SLOTS.flatMap((slot) => getRefusals(pod.slotStatuses[slot]))
    // Ignore a rollback from before the last resume, so that the bootstrap is retried.
    .find((one) => one.bootstrap === digest && !(one.isRolledBack && mark !== undefined && one.mark !== mark));
  if (refused !== undefined) {
    return {
      kind: "failed",
      reason: refused.isRolledBack ? "ProbationFailed" : "BootstrapRefused",
      message: refused.detail,
    };
  }
  const isApproved = pod.approvals?.some((entry) =>
    mark === undefined ? isApprovalFor(entry, digest) : entry === approval
  );
  if (isApproved !== true) return { kind: "act", action: { kind: "approve", digests: approvals } };
  return { kind: "wait", for: "epochd to load the bootstrap" };
}

function computeNextImageAction(pod: Pod, goal: Images, required: RequiredProbations): Progress {
  const { images } = pod;
  if (images === undefined) return AT_TARGET;
  const serving = findServingContainer(pod);
  if (serving === undefined) {
    return SLOTS.every((slot) => images[slot] === goal[slot])
      ? { kind: "wait", for: "a slot to serve" }
      // If neither of the pod's Envoy containers can start its image, there is no serving Envoy to take over from.
      : { kind: "wait", for: "a slot to serve, so that it can hand over" };
  }
  const other = otherSlot(serving);
  if (images[serving] === goal[serving]) {
    const status = pod.slotStatuses[serving]!;
    const probation = status.kind === "serves" ? evaluateProbation(status.probation, required) : AT_TARGET;
    if (probation.kind !== "there") return probation;
  }
  if (images[other] !== goal[other]) {
    // epochd acts on each value of the annotation once. After a rollback or a failover it still names the standby.
    if (pod.activeSlot === other) return { kind: "act", action: { kind: "activate", slot: serving } };
    const next = planImagePullOrSwap(pod, other, goal[other]);
    // kubelet restarts a container whose image changes, which would cut the connections of its draining epochs.
    const wouldCut = next.kind === "act" && next.action.kind === "set_image" && isSlotDraining(pod, other);
    return wouldCut ? { kind: "wait", for: `the epochs of slot ${other} to drain` } : next;
  }
  const failure = images[serving] === goal[serving] || required === "none"
    ? undefined
    : getProbationFailure(pod, other);
  if (failure !== undefined) return { kind: "failed", reason: "ProbationFailed", message: failure };
  const standby = checkStandbyContainerCanTakeOver(pod, other);
  if (standby !== undefined) return standby;
  if (images[serving] === goal[serving]) return AT_TARGET;
  return pod.activeSlot === other
    ? { kind: "wait", for: `slot ${other} to take over`, atDeadline: "SlotUnable" }
    : { kind: "act", action: { kind: "activate", slot: other } };
}

/** Returns why the standby container's takeover was rolled back, if it was. A new image restarts it, which clears that. */
function getProbationFailure({ slotStatuses }: Pod, standby: Slot): string | undefined {
  const status = slotStatuses[standby];
  return status?.kind === "standby_began" ? status.probationFailure : undefined;
}

/** Whether a container that does not serve still runs epochs. The serving one knows that even if it is unreachable. */
function isSlotDraining({ slotStatuses }: Pod, slot: Slot): boolean {
  const [own, serving] = [slotStatuses[slot], slotStatuses[otherSlot(slot)]];
  return (own?.kind === "standby_began" && own.isDraining === true) ||
    (own?.kind === "busy" && (own.phase === "handing_over" || own.phase === "superseded")) ||
    (serving?.kind === "serves" && serving.isOtherSlotDraining === true);
}

/**
 * Returns the next step in giving one of the pod's two Envoy containers a new image. The image is pulled first, because
 * kubelet stops a container before it pulls the replacement image.
 */
function planImagePullOrSwap({ images, pulls }: Pod, slot: Slot, image: string): Progress {
  const act: Progress = { kind: "act", action: { kind: "set_image", slot, image } };
  if (images?.[otherSlot(slot)] === image) return act;
  const pull = pulls[image];
  switch (pull?.kind) {
    case undefined:
      return { kind: "act", action: { kind: "pull", image } };
    case "in_progress":
      return { kind: "wait", for: `the node to pull ${image}` };
    case "failed":
      return { kind: "failed", reason: "ImageNotPulled", message: pull.problem };
    case "done":
      return act;
  }
}

/** Returns a wait or a failure if the pod's standby container cannot take over traffic yet, or undefined if it can. */
export function checkStandbyContainerCanTakeOver({ slotStatuses }: Pod, slot: Slot): Progress | undefined {
  const status = slotStatuses[slot];
  if (status?.kind !== "standby_began" || status.able === "unknown") {
    const why = status?.kind === "silent"
      ? status.problem
      : status?.kind === "busy"
      ? `its phase is ${status.phase}`
      : status?.kind === "standby_began"
      ? status.whyUnknown
      : undefined;
    return { kind: "wait", for: `slot ${slot} to stand by${why ? `: ${why}` : ""}`, atDeadline: "SlotUnable" };
  }
  if (status.able === "yes") return undefined;
  const detail = status.refusals[0]?.detail ?? "run epochd status in that container for the reason";
  return { kind: "failed", reason: "SlotUnable", message: `slot ${slot} cannot take over: ${detail}` };
}

/** Returns why the standby container holds up `progress`, or undefined if it does not. */
export function describeStandbyProblem(progress: Progress | undefined): string | undefined {
  if (progress?.kind === "failed" && progress.reason === "SlotUnable") return progress.message;
  return progress?.kind === "wait" && progress.atDeadline === "SlotUnable" ? `waiting for ${progress.for}` : undefined;
}

/** Returns whether a container that serves the target has passed its probation, has failed it, or must be waited for. */
function evaluateProbation({ outcome, why, isFirstStart }: NodeProbation, required: RequiredProbations): Progress {
  if (required === "none" || (required === "handoffs" && (isFirstStart || outcome === "none"))) return AT_TARGET;
  switch (outcome) {
    case "passed":
      return AT_TARGET;
    case "rolled_back":
      // A later change has failed, and the target is what it was rolled back to.
      return AT_TARGET;
    case "running":
      return { kind: "wait", for: "the probation to end" };
    case "failed":
      return { kind: "failed", reason: "ProbationFailed", message: why };
    case "unknown":
    case "none":
      return { kind: "wait", for: `a probation that passes: ${why}`, atDeadline: "ProbationUnknown" };
  }
}

function getRefusals(status: SlotStatus | undefined) {
  return status === undefined || status.kind === "silent" ? [] : status.refusals;
}
