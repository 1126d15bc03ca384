/**
 * Computes what a single pod needs next in order to reach the fleet's goal.
 *
 * @module
 */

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
  /** `atDeadline` is the failure reason to report if the wait times out. It defaults to `DeadlineExceeded`. */
  | { readonly kind: "wait"; readonly for: string; readonly atDeadline?: FailureReason }
  | { readonly kind: "failed"; readonly reason: FailureReason; readonly message: string };

/** The checks that a node must pass before it counts as updated. A rollback to the proven version has none. */
export interface Trial {
  readonly holdMs: number;
}

export const there: Progress = { kind: "there" };

/**
 * Returns what the pod needs next to reach one aspect of the goal. `approvals` lists the bootstrap approvals that the
 * pod should have, with the goal's first.
 */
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

/** Returns the slot whose Envoy serves traffic, or undefined if none does. */
export function servingSlot({ readings }: Pod): Slot | undefined {
  return SLOTS.find((slot) => readings[slot]?.kind === "serves");
}

/** Whether the operator could not get a status from any of the pod's epochd containers. */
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
    // Ignore a rollback from before the last resume, so that the bootstrap is retried.
    .find((one) => one.bootstrap === digest && !(one.isVerdict && mark !== undefined && one.mark !== mark));
  if (refused !== undefined) {
    return { kind: "failed", reason: refused.isVerdict ? "VerdictBad" : "BootstrapRefused", message: refused.detail };
  }
  const isAdmitted = pod.admitted?.some((word) => mark === undefined ? isFor(word, digest) : word === permission);
  if (isAdmitted !== true) return { kind: "act", action: { kind: "admit", digests: admitted } };
  return { kind: "wait", for: "epochd to load the bootstrap" };
}

function towardsImages(pod: Pod, goal: Images, trial: Trial | undefined): Progress {
  const { images } = pod;
  if (images === undefined) return there;
  const serving = servingSlot(pod);
  if (serving === undefined) {
    return SLOTS.every((slot) => images[slot] === goal[slot])
      ? { kind: "wait", for: "a slot to serve" }
      // If neither slot can start its image, there is no serving Envoy to take over from.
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

/**
 * Returns the next step in giving a slot a new image. The image is pulled first, because kubelet stops a container
 * before it pulls the replacement image.
 */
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

/** Returns a wait or a failure if the slot cannot take over yet, or undefined if it is ready. */
function standsBy({ readings }: Pod, slot: Slot): Progress | undefined {
  const reading = readings[slot];
  if (reading?.kind !== "stands_by" || reading.able === "unknown") {
    return { kind: "wait", for: `slot ${slot} to stand by` };
  }
  if (reading.able === "yes") return undefined;
  const detail = reading.refusals[0]?.detail ?? "run epochd status in that container for the reason";
  return { kind: "failed", reason: "SlotUnable", message: `slot ${slot} cannot take over: ${detail}` };
}

/** Applies the canary checks to a serving slot: its traffic verdict must pass and the hold period must be over. */
function judged({ verdict, liveForMs }: Extract<Reading, { kind: "serves" }>, trial: Trial | undefined): Progress {
  if (trial === undefined) return there;
  if (verdict.kind === "bad") return { kind: "failed", reason: "VerdictBad", message: verdict.detail };
  if (verdict.kind === "pending") return { kind: "wait", for: "the verdict" };
  if (liveForMs < trial.holdMs) return { kind: "wait", for: "the hold period to end" };
  if (verdict.kind === "none") return { kind: "wait", for: `a verdict: ${verdict.detail}`, atDeadline: "NoVerdict" };
  return there;
}

function refusalsOf(reading: Reading | undefined) {
  return reading === undefined || reading.kind === "silent" ? [] : reading.refusals;
}
