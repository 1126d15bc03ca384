// Owns: which change of a fleet is under way, and where each pod stands in it. Must not: say what is done next.

import { type Aspect, ASPECTS, type Failure, type Fleet, type Goal, type Pod } from "./model.ts";
import { permissionOf, permissions } from "./permission.ts";
import { isSilent, type Progress, progressOf, servingSlot } from "./progress.ts";

/** One aspect of the goal that a pod does not have yet. */
export interface Course {
  readonly aspect: Aspect;
  readonly goal: Goal;
  /** Names what the pods are to have. */
  readonly target: string;
  /** To take it, where that is a bootstrap. */
  readonly permission: string | undefined;
  /** The fleet had it before: all nodes may go there at once, and without a trial. */
  readonly isKnown: boolean;
  /** What counts against the target. */
  readonly failures: readonly Failure[];
  readonly places: readonly Place[];
}

export interface Place {
  readonly pod: Pod;
  /** `silent`: it is not known what the pod has. It holds up nothing, and is not touched. */
  readonly kind: "arrived" | "behind" | "under_way" | "failed" | "silent";
  /** Towards the target. */
  readonly progress: Progress;
  /** When the change of this pod began. */
  readonly sinceMs: number;
  /** False if the pod got the target out of turn, as by a SIGHUP, so that only its own report speaks for it. */
  readonly isChecked: boolean;
}

/** Whether the pod has the target and has passed the checks of a canary. */
export function hasPassed({ kind, isChecked }: Place): boolean {
  return kind === "arrived" && isChecked;
}

/** Undefined where every pod has what is asked for. Images that are under way wait for a new bootstrap: a takeover would bring it along. */
export function courseOf(fleet: Fleet): Course | undefined {
  return allCourses(fleet).find(({ places }) => places.some(({ kind }) => kind !== "arrived" && kind !== "silent"));
}

/** The way back to what the fleet had is not stopped by a node that fails on it. */
export function isStopped({ isKnown, failures }: Course, { spec }: Fleet): boolean {
  return !isKnown && (failures.length > 0 || spec.abort);
}

/** Every pod has what is asked for; one that is silent and not Ready is no witness, but one has to be there. */
export function isEverywhere(fleet: Fleet, aspects: readonly Aspect[] = ASPECTS): boolean {
  return allCourses(fleet).filter(({ aspect }) => aspects.includes(aspect)).every(({ places }) =>
    places.some(({ kind }) => kind === "arrived") &&
    places.every(({ kind, pod }) => kind === "arrived" || (kind === "silent" && !pod.ready))
  );
}

function allCourses(fleet: Fleet): readonly Course[] {
  const { spec, memory: { proven } } = fleet;
  const goal = goalOf(fleet);
  return ASPECTS.flatMap((aspect) => {
    const target = targetOf(aspect, goal);
    if (target === undefined) return [];
    const known = fleet.memory.failures.filter((one) => one.target === target);
    // Both have whole seconds: a resume right after the failure counts, and what fails again is told again.
    const failures = known.filter(({ atMs }) => atMs > spec.resumedAtMs);
    const isKnown = targetOf(aspect, proven) === target;
    const mark = known.length > failures.length ? `${spec.resumedAtMs}` : undefined;
    const permission = aspect === "bootstrap" ? permissionOf(goal.bootstrap!, mark) : undefined;
    const places = fleet.pods.filter((pod) => !pod.terminating || aspect === "template")
      .map((pod) => placeOf(pod, { aspect, goal, target, permission, isKnown, failures }, fleet));
    return [{ aspect, goal, target, permission, isKnown, failures, places }];
  });
}

/** What the fleet had before, where it is asked to go back. A bootstrap's content is the ConfigMap's: only that can go back. */
export function goalOf({ spec, goal, memory: { proven } }: Fleet): Goal {
  return spec.undo && proven.images !== undefined ? { ...goal, images: proven.images } : goal;
}

export function targetOf(aspect: Aspect, { images, bootstrap, template }: Goal): string | undefined {
  if (aspect === "images") return images && `images:${images.a}${images.a === images.b ? "" : `+${images.b}`}`;
  if (aspect === "template") return template && `template:${template}`;
  return bootstrap && `bootstrap:${bootstrap}`;
}

function placeOf(pod: Pod, course: Omit<Course, "places">, { spec, memory, pods, nowMs }: Fleet): Place {
  const { aspect, goal, target, isKnown, failures } = course;
  const move = pod.moves[aspect]?.target === target ? pod.moves[aspect] : undefined;
  if (aspect === "template") return placeInTemplate(pod, goal, failures, nowMs);
  const heldUpUntilMs = aspect === "images" ? pods.map(({ moves }) => moves.bootstrap?.sinceMs ?? 0) : [];
  const sinceMs = Math.max(move?.sinceMs ?? nowMs, spec.resumedAtMs, ...heldUpUntilMs);
  const isChecked = move !== undefined;
  const trial = isKnown || !isChecked ? undefined : { holdMs: spec.holdMs };
  const progress = progressOf(pod, aspect, goal, trial, permissions(course.permission, memory.proven.bootstrap));
  const at = (kind: Place["kind"]): Place => ({ pod, kind, progress, sinceMs, isChecked });
  if (failures.some((failure) => failure.pod === pod.name)) return at("failed");
  // A node that counted does not stop counting because its epochd is silent for a moment.
  if (move?.arrived === true && !contradicts(pod, aspect, goal)) return at("arrived");
  if (move !== undefined && !move.arrived) return at("under_way");
  if (isSilent(pod)) return at("silent");
  // No change has failed here: the pod has had these images all the time. A standby also refuses a bad bootstrap until kubelet brings the next one.
  if (progress.kind === "failed" && progress.reason === "SlotUnable" && !contradicts(pod, aspect, goal)) {
    return { ...at("behind"), progress: { kind: "wait", for: `a usable standby: ${progress.message}` } };
  }
  if (progress.kind !== "there") return at("behind");
  // The fleet waits for a named canary, so one that got the change out of turn has its checks now.
  const isNamedCanary = spec.canary.kind === "named" && spec.canary.nodes.includes(pod.node);
  const isChange = !isKnown && targetOf(aspect, memory.proven) !== undefined;
  return isNamedCanary && isChange && !isChecked
    ? { ...at("behind"), progress: { kind: "act", action: { kind: "check" } } }
    : at("arrived");
}

/** A new pod is under way until it is Ready. */
function placeInTemplate(pod: Pod, goal: Goal, failures: readonly Failure[], nowMs: number): Place {
  const progress = pod.terminating
    ? { kind: "wait" as const, for: "the old pod to end" }
    : progressOf(pod, "template", goal, undefined, []);
  const isOld = pod.differences.length > 0 && !pod.terminating;
  const sinceMs = isOld ? nowMs : pod.endsAtMs ?? pod.createdAtMs;
  const at = (kind: Place["kind"]): Place => ({ pod, kind, progress, sinceMs, isChecked: true });
  if (failures.some((failure) => failure.pod === pod.name)) return at("failed");
  if (progress.kind === "there") return at("arrived");
  return at(isOld ? "behind" : "under_way");
}

function contradicts(pod: Pod, aspect: Aspect, { images, bootstrap }: Goal): boolean {
  if (aspect === "images") return pod.images?.a !== images?.a || pod.images?.b !== images?.b;
  const slot = servingSlot(pod);
  const reading = slot === undefined ? undefined : pod.readings[slot];
  return reading?.kind === "serves" && reading.bootstrap !== bootstrap;
}
