// Owns: the one next step of a fleet. Must not: remember anything: all it needs stands in the API server, so that any leader goes on.

import { type Course, courseOf, goalOf, hasPassed, isEverywhere, isStopped, type Place, targetOf } from "./course.ts";
import { type Fleet, type FleetSpec, type Images, type NodeCount, type Pod, SLOTS, type Step } from "./model.ts";
import { isFor, permissions } from "./permission.ts";
import { isSilent, progressOf, servingSlot } from "./progress.ts";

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
    wait(stopped ? "another target, or to be resumed" : waitsFor(course, fleet.spec));
}

/** Every pod has what is asked for. */
function kept(fleet: Fleet): Step {
  const goal = goalOf(fleet);
  const { proven } = fleet.memory;
  const isProven = (["images", "bootstrap"] as const).every((aspect) =>
    targetOf(aspect, goal) === targetOf(aspect, proven)
  );
  if (isProven || fleet.spec.undo) return wait("a change");
  return isEverywhere(fleet) ? { kind: "prove", goal } : wait("epochds that don't answer");
}

/** So that a container can start again, and a new pod start, whatever is asked for meanwhile. */
function admittedProven({ memory: { proven: { bootstrap } }, pods }: Fleet): Step | undefined {
  if (bootstrap === undefined) return undefined;
  const pod = pods.find(({ terminating, admitted }) => !terminating && !mayTake(admitted, bootstrap));
  return pod && change(pod, { kind: "admit", digests: permissions(...pod.admitted ?? [], bootstrap) });
}

function mayTake(admitted: Pod["admitted"], bootstrap: string): boolean {
  return admitted?.some((word) => isFor(word, bootstrap)) === true;
}

/**
 * A new pod must not be the first to take a change. It is done before the bootstrap counts as proven: by then its text may have been edited, and
 * nothing else has it.
 */
function handedOn(fleet: Fleet): Step | undefined {
  const { goal: { bootstrap }, forNewPods, memory: { proven } } = fleet;
  if (forNewPods === undefined || bootstrap === undefined || forNewPods.bootstrap === bootstrap) return undefined;
  return bootstrap === proven.bootstrap || isEverywhere(fleet, ["bootstrap"])
    ? { kind: "hand_on", bootstrap }
    : undefined;
}

/** It is remembered before anything is done about it: a leader that dies in between must not try again. */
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
    const what = isSilent(pod) ? "an answer of its epochd" : progress.for;
    return { kind: "fail", failure: { ...failure, reason, message: `waited in vain for ${what}` } };
  }
  return undefined;
}

function underWay({ places, aspect, target }: Course, spec: FleetSpec): Step | undefined {
  for (const { pod, kind, progress, sinceMs } of places) {
    if (kind !== "under_way") continue;
    // Told to go on, the fleet does not wait for a node that is gone. Once it is back it begins anew.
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
 * What has not arrived goes back: to the image that the pod has still, or to no admission. A bootstrap that serves is epochd's to judge.
 * Then the pod's mark goes, too: told to go on, the fleet begins with it anew.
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

/** Nothing is proven yet and the pod serves nothing: it can lose nothing, and a first installation needs no waves. */
function isFree({ pod }: Place, { memory: { proven } }: Fleet): boolean {
  return proven.bootstrap === undefined && servingSlot(pod) === undefined;
}

/** In the order in which they begin: pods that serve nothing lose nothing. */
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

/** How many nodes may be under way. */
export function atOnce({ places }: Course, { canary, wave }: FleetSpec): number {
  const all = places.length;
  const passed = places.filter(hasPassed).length;
  const first = canary.kind === "named" ? canary.nodes.length : countOf(canary, all);
  return passed < first ? first - passed : countOf(wave, all);
}

export function countOf({ kind, value }: NodeCount, all: number): number {
  return Math.max(1, kind === "nodes" ? value : Math.floor(all * value / 100));
}

export const isUnderWay = ({ kind }: Place): boolean => kind === "under_way";

function waitsFor({ places }: Course, { paused }: FleetSpec): string {
  for (const kind of ["under_way", "behind"]) {
    const place = places.find((one) => one.kind === kind && one.progress.kind === "wait");
    if (place?.progress.kind === "wait") return `${place.progress.for} (${place.pod.name})`;
  }
  return paused ? "to be resumed" : "a node that can be asked";
}

const wait = (what: string): Step => ({ kind: "wait", for: what });

function change(
  pod: Pod,
  action: Extract<Step, { kind: "change" }>["action"],
  mark?: Extract<Step, { kind: "change" }>["mark"],
): Step {
  return { kind: "change", pod: pod.name, action, ...(mark === undefined ? {} : { mark }) };
}

/**
 * The fleet once a step is taken, where that is known without another look: only marks and admissions are. So the nodes of a wave begin together,
 * and hundreds of them cost one look.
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
