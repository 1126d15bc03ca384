/**
 * Chooses the operator's next step for a fleet. The functions are pure and all state lives in the Kubernetes API
 * server, so a new leader can continue any rollout.
 *
 * @module
 */

import { type Course, courseOf, goalOf, hasPassed, isEverywhere, isStopped, type Place, targetOf } from "./course.ts";
import { type Fleet, type FleetSpec, type Images, type NodeCount, type Pod, SLOTS, type Step } from "./model.ts";
import { isFor, permissions } from "./permission.ts";
import { isSilent, progressOf, servingSlot } from "./progress.ts";

/** Returns the single next step for the fleet, which is a `wait` if there is nothing to do. */
export function nextStep(fleet: Fleet): Step {
  if (fleet.pods.length === 0) return wait("pods");
  const course = courseOf(fleet);
  return admittedProven(fleet) ?? handedOn(fleet) ?? (course === undefined ? kept(fleet) : onCourse(course, fleet));
}

function onCourse(course: Course, fleet: Fleet): Step {
  const stopped = isStopped(course, fleet);
  return newFailure(course, fleet) ??
    (stopped ? wayBack(course, fleet) : underWay(course, fleet.spec)) ??
    (stopped || fleet.spec.paused ? undefined : beginning(course, fleet)) ??
    wait(stopped ? "a new target or a resume" : waitsFor(course, fleet.spec));
}

/** Returns the step for a fleet with no rollout in progress: record the goal as proven, or wait. */
function kept(fleet: Fleet): Step {
  const goal = goalOf(fleet);
  const { proven } = fleet.memory;
  const isProven = (["images", "bootstrap"] as const).every((aspect) =>
    targetOf(aspect, goal) === targetOf(aspect, proven)
  );
  if (isProven || fleet.spec.undo) return wait("a change");
  return isEverywhere(fleet) ? { kind: "prove", goal } : wait("unreachable epochd instances");
}

/** Approves the proven bootstrap on a pod that lacks it, so that its containers can restart during any rollout. */
function admittedProven({ memory: { proven: { bootstrap } }, pods }: Fleet): Step | undefined {
  if (bootstrap === undefined) return undefined;
  const pod = pods.find(({ terminating, admitted }) => !terminating && !mayTake(admitted, bootstrap));
  return pod && change(pod, { kind: "admit", digests: permissions(...pod.admitted ?? [], bootstrap) });
}

function mayTake(admitted: Pod["admitted"], bootstrap: string): boolean {
  return admitted?.some((word) => isFor(word, bootstrap)) === true;
}

/**
 * Returns the step that publishes the bootstrap for new pods, once all existing pods have it. A new pod must never be
 * the first to load a change. This precedes marking the bootstrap as proven, because afterwards the ConfigMap may have
 * been edited and no other copy of the text exists.
 */
function handedOn(fleet: Fleet): Step | undefined {
  const { goal: { bootstrap }, forNewPods, memory: { proven } } = fleet;
  if (forNewPods === undefined || bootstrap === undefined || forNewPods.bootstrap === bootstrap) return undefined;
  return bootstrap === proven.bootstrap || isEverywhere(fleet, ["bootstrap"])
    ? { kind: "hand_on", bootstrap }
    : undefined;
}

/**
 * Returns a step that records a newly failed or timed-out pod. The failure is persisted before the rollback, so that a
 * new leader does not retry the change.
 */
function newFailure({ places, target }: Course, { spec, nowMs }: Fleet): Step | undefined {
  for (const { pod, kind, progress, sinceMs } of places) {
    if (kind !== "under_way" && kind !== "behind") continue;
    const failure = { pod: pod.name, node: pod.node, target, atMs: nowMs };
    if (progress.kind === "failed") {
      const { reason, message } = progress;
      return { kind: "fail", failure: { ...failure, reason, message } };
    }
    if (progress.kind !== "wait" || nowMs - sinceMs < spec.deadlineMs) continue;
    const reason = progress.atDeadline ?? "DeadlineExceeded";
    const what = isSilent(pod) ? "a response from its epochd" : progress.for;
    return { kind: "fail", failure: { ...failure, reason, message: `timed out waiting for ${what}` } };
  }
  return undefined;
}

function underWay({ places, aspect, target }: Course, spec: FleetSpec): Step | undefined {
  for (const { pod, kind, progress, sinceMs } of places) {
    if (kind !== "under_way") continue;
    // After a resume, stop waiting for a node that is down. Its change starts over when it returns.
    if (isSilent(pod) && !pod.ready && (pod.moves[aspect]?.sinceMs ?? Infinity) < spec.resumedAtMs) {
      return change(pod, { kind: "forget", aspect });
    }
    if (progress.kind === "act") return change(pod, progress.action);
    if (progress.kind === "there") {
      return change(pod, { kind: "arrive" }, { aspect, target, sinceMs, arrived: true });
    }
  }
  return undefined;
}

/**
 * Returns the next step that rolls back an unfinished or failed pod, by restoring its old image or revoking its
 * bootstrap approval. epochd itself rolls back a bootstrap that is already serving. The pod's change marker is removed
 * last, so that its change starts over after a resume.
 */
function wayBack({ places, aspect, target, goal }: Course, { memory: { proven } }: Fleet): Step | undefined {
  for (const { pod, kind } of places) {
    if (kind !== "under_way" && kind !== "failed") continue;
    let isBack = false;
    if (aspect === "images") {
      const before = { images: imagesBefore(pod, goal.images!, proven.images) };
      const progress = progressOf(pod, "images", before, undefined, []);
      if (progress.kind === "act") return change(pod, progress.action);
      isBack = progress.kind === "there";
    }
    if (aspect === "bootstrap" && !hasBootstrap(pod, goal.bootstrap!)) {
      if (mayTake(pod.admitted, goal.bootstrap!)) {
        return change(pod, { kind: "admit", digests: pod.admitted!.filter((word) => !isFor(word, goal.bootstrap!)) });
      }
      isBack = !isSilent(pod);
    }
    const move = pod.moves[aspect];
    if (isBack && move?.target === target && !move.arrived) return change(pod, { kind: "forget", aspect });
  }
  return undefined;
}

function imagesBefore({ images }: Pod, goal: Images, proven: Images | undefined): Images {
  const old = SLOTS.find((slot) => images![slot] !== goal[slot]);
  return old === undefined ? proven ?? goal : { a: images![old], b: images![old] };
}

function hasBootstrap({ readings }: Pod, digest: string): boolean {
  return SLOTS.some((slot) => {
    const reading = readings[slot];
    return reading?.kind === "serves" && reading.bootstrap === digest;
  });
}

function beginning(course: Course, fleet: Fleet): Step | undefined {
  const { places, aspect, target, isKnown } = course;
  const pods = candidates(course, fleet.spec);
  const underWay = places.filter(isUnderWay).length + (aspect === "template" ? fleet.podless : 0);
  const next = pods.find((place) => isFree(place, fleet)) ??
    (isKnown || underWay < atOnce(course, fleet.spec) ? pods[0] : undefined);
  if (next === undefined || next.progress.kind !== "act") return undefined;
  return change(next.pod, next.progress.action, { aspect, target, sinceMs: fleet.nowMs, arrived: false });
}

/** Whether the pod may change regardless of the wave size: on a first installation it serves no traffic yet. */
function isFree({ pod }: Place, { memory: { proven } }: Fleet): boolean {
  return proven.bootstrap === undefined && servingSlot(pod) === undefined;
}

/** Returns the pods that may start the change next. Pods that serve no traffic come first, then by node name. */
function candidates({ places, isKnown }: Course, { canary }: FleetSpec): readonly Place[] {
  const behind = places.filter(({ kind, progress }) => kind === "behind" && progress.kind === "act");
  const rank = ({ pod }: Place) => servingSlot(pod) === undefined ? 0 : 1;
  const sorted = behind.toSorted((one, two) => rank(one) - rank(two) || (one.pod.node < two.pod.node ? -1 : 1));
  if (canary.kind !== "named" || isKnown) return sorted;
  const first = places.filter(({ pod, kind }) => canary.nodes.includes(pod.node) && kind !== "silent");
  return first.every(({ kind }) => kind === "arrived")
    ? sorted
    : sorted.filter(({ pod }) => canary.nodes.includes(pod.node));
}

/**
 * Returns how many nodes may be changing at the same time: the remaining canary count, and after that the wave size.
 */
export function atOnce({ places }: Course, { canary, wave }: FleetSpec): number {
  const all = places.length;
  const passed = places.filter(hasPassed).length;
  const first = canary.kind === "named" ? canary.nodes.length : countOf(canary, all);
  return passed < first ? first - passed : countOf(wave, all);
}

/** Converts a count or percentage into a number of nodes, rounded down but at least 1. */
export function countOf({ kind, value }: NodeCount, all: number): number {
  return Math.max(1, kind === "nodes" ? value : Math.floor(all * value / 100));
}

export const isUnderWay = ({ kind }: Place): boolean => kind === "under_way";

function waitsFor({ places }: Course, { paused }: FleetSpec): string {
  for (const kind of ["under_way", "behind"]) {
    const place = places.find((one) => one.kind === kind && one.progress.kind === "wait");
    if (place?.progress.kind === "wait") return `${place.progress.for} (${place.pod.name})`;
  }
  return paused ? "a resume" : "a reachable node";
}

const wait = (what: string): Step => ({ kind: "wait", for: what });

function change(
  pod: Pod,
  action: Extract<Step, { kind: "change" }>["action"],
  mark?: Extract<Step, { kind: "change" }>["mark"],
): Step {
  return { kind: "change", pod: pod.name, action, mark };
}

/**
 * Returns the fleet as it will be after `step`, or undefined if that cannot be predicted without reading the cluster
 * again. Only approvals and completion markers are predictable. This lets a wave of hundreds of nodes start in one
 * reconcile pass.
 */
export function taken(fleet: Fleet, step: Step): Fleet | undefined {
  if (step.kind !== "change" || (step.action.kind !== "admit" && step.action.kind !== "arrive")) return undefined;
  const { pod: name, action, mark } = step;
  const pods = fleet.pods.map((pod): Pod => {
    if (pod.name !== name) return pod;
    const { aspect, ...move } = mark ?? {};
    return {
      ...pod,
      ...(action.kind === "admit" ? { admitted: action.digests } : {}),
      ...(aspect === undefined ? {} : { moves: { ...pod.moves, [aspect]: move } }),
    };
  });
  return { ...fleet, pods };
}
