// Owns: how far one pod is on its way to a goal, and what it needs next. Must not: know other pods.

import {
  type Action,
  type Aspect,
  type FailureReason,
  type Goal,
  type Images,
  otherSlot,
  type Pod,
  type Reading,
  type Slot,
  SLOTS,
} from "./model.ts";
import { isFor, markIn } from "./permission.ts";

export type Progress =
  | { readonly kind: "there" }
  | { readonly kind: "act"; readonly action: Action }
  /** `atDeadline` is the reason of the failure if the wait times out; default `DeadlineExceeded`. */
  | { readonly kind: "wait"; readonly for: string; readonly atDeadline?: FailureReason }
  | { readonly kind: "failed"; readonly reason: FailureReason; readonly message: string };

/** What a node has to show before it counts. Nothing, where the fleet had the same before. */
export interface Trial {
  readonly holdMs: number;
}

export const there: Progress = { kind: "there" };

/** `admitted`: what the pod is to have of permissions, that for the goal first. */
export function progressOf(
  pod: Pod,
  aspect: Aspect,
  goal: Goal,
  trial: Trial | undefined,
  admitted: readonly string[],
): Progress {
  if (aspect === "images") return goal.images === undefined ? there : towardsImages(pod, goal.images, trial);
  if (aspect === "bootstrap") {
    return goal.bootstrap === undefined ? there : towardsBootstrap(pod, goal.bootstrap, trial, admitted);
  }
  if (goal.template === undefined) return there;
  if (pod.differences.length > 0) return { kind: "act", action: { kind: "delete" } };
  return pod.ready ? there : { kind: "wait", for: "the new pod to be Ready" };
}

export function servingSlot({ readings }: Pod): Slot | undefined {
  return SLOTS.find((slot) => readings[slot]?.kind === "serves");
}

/** Whether no reading of it could be had. */
export function isSilent({ readings }: Pod): boolean {
  return SLOTS.every((slot) => readings[slot] === undefined || readings[slot].kind === "silent");
}

function towardsBootstrap(
  pod: Pod,
  digest: string,
  trial: Trial | undefined,
  admitted: readonly string[],
): Progress {
  const slot = servingSlot(pod);
  const reading = slot === undefined ? undefined : pod.readings[slot];
  if (reading?.kind === "serves" && reading.bootstrap === digest) return judged(reading, trial);
  const [permission = digest] = admitted;
  const mark = markIn(permission);
  const refused = SLOTS.flatMap((slot) => refusalsOf(pod.readings[slot]))
    // What was taken back before the fleet was resumed is tried again.
    .find((one) => one.bootstrap === digest && !(one.isVerdict && mark !== undefined && one.mark !== mark));
  if (refused !== undefined) {
    return { kind: "failed", reason: refused.isVerdict ? "VerdictBad" : "BootstrapRefused", message: refused.detail };
  }
  const isAdmitted = pod.admitted?.some((word) => mark === undefined ? isFor(word, digest) : word === permission);
  if (isAdmitted !== true) return { kind: "act", action: { kind: "admit", digests: admitted } };
  return { kind: "wait", for: "epochd to take the bootstrap" };
}

function towardsImages(pod: Pod, goal: Images, trial: Trial | undefined): Progress {
  const { images } = pod;
  if (images === undefined) return there;
  const serving = servingSlot(pod);
  if (serving === undefined) {
    return SLOTS.every((slot) => images[slot] === goal[slot])
      ? { kind: "wait", for: "a slot to serve" }
      // An image that no slot can start leaves nothing to hand over from: the pod can only gain.
      : { kind: "wait", for: "a slot to serve, so that it can hand over" };
  }
  const other = otherSlot(serving);
  if (images[serving] === goal[serving]) {
    const reading = pod.readings[serving]!;
    const verdict = reading.kind === "serves" ? judged(reading, trial) : there;
    if (verdict.kind !== "there") return verdict;
  }
  if (images[other] !== goal[other]) return brought(pod, other, goal[other]);
  const standby = standsBy(pod, other);
  if (standby !== undefined) return standby;
  if (images[serving] === goal[serving]) return there;
  return pod.activeSlot === other
    ? { kind: "wait", for: `slot ${other} to take over` }
    : { kind: "act", action: { kind: "activate", slot: other } };
}

/** kubelet ends the container before it pulls, so the image has to be there first. */
function brought({ images, pulls }: Pod, slot: Slot, image: string): Progress {
  const act: Progress = { kind: "act", action: { kind: "set_image", slot, image } };
  if (images?.[otherSlot(slot)] === image) return act;
  const pull = pulls[image];
  switch (pull?.kind) {
    case undefined:
      return { kind: "act", action: { kind: "pull", image } };
    case "under_way":
      return { kind: "wait", for: `the node to pull ${image}` };
    case "failed":
      return { kind: "failed", reason: "ImageNotPulled", message: pull.problem };
    case "done":
      return act;
  }
}

/** What speaks against a handover to it; undefined where nothing does. */
function standsBy({ readings }: Pod, slot: Slot): Progress | undefined {
  const reading = readings[slot];
  if (reading?.kind !== "stands_by" || reading.able === "unknown") {
    return { kind: "wait", for: `slot ${slot} to stand by` };
  }
  if (reading.able === "yes") return undefined;
  const detail = reading.refusals[0]?.detail ?? "epochd status of that container says why";
  return { kind: "failed", reason: "SlotUnable", message: `slot ${slot} can't take over: ${detail}` };
}

function judged({ verdict, liveForMs }: Extract<Reading, { kind: "serves" }>, trial: Trial | undefined): Progress {
  if (trial === undefined) return there;
  if (verdict.kind === "bad") return { kind: "failed", reason: "VerdictBad", message: verdict.detail };
  if (verdict.kind === "pending") return { kind: "wait", for: "the verdict" };
  if (liveForMs < trial.holdMs) return { kind: "wait", for: "the hold to be over" };
  if (verdict.kind === "none") return { kind: "wait", for: `a verdict: ${verdict.detail}`, atDeadline: "NoVerdict" };
  return there;
}

function refusalsOf(reading: Reading | undefined) {
  return reading === undefined || reading.kind === "silent" ? [] : reading.refusals;
}
