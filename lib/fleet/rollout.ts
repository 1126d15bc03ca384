/**
 * Determines which change is being rolled out to a fleet and how far each pod has progressed.
 *
 * @module
 */

import { type Aspect, ASPECTS, type Failure, type Fleet, type Goal, type Pod } from "./model.ts";
import { formatBootstrapApproval, uniqueApprovals } from "./approval.ts";
import { computeNextActionForPod, findServingContainer, isUnreachable, type Progress } from "./progress.ts";

/** The rollout of one aspect of the goal (template, bootstrap or images) to all pods of a fleet. */
export interface Rollout {
  readonly aspect: Aspect;
  readonly goal: Goal;
  /** Identifies the desired version, for example `bootstrap:DIGEST`. */
  readonly target: string;
  /** The approval that lets a pod load the target. Only set for a bootstrap rollout. */
  readonly approval: string | undefined;
  /**
   * True if the target is the last version that was rolled out to the whole fleet. All nodes may then change together,
   * without canary checks.
   */
  readonly isRollback: boolean;
  /** Failures of this target since the fleet was last resumed. */
  readonly failures: readonly Failure[];
  readonly podStates: readonly PodRolloutState[];
}

/** One pod's state within a rollout. */
export interface PodRolloutState {
  readonly pod: Pod;
  /**
   * `silent` means that the pod's epochd is unreachable. The rollout neither changes such a pod nor waits for it.
   * `suspect` means that the pod has the target, but that the target has failed in another pod.
   */
  readonly kind: "arrived" | "behind" | "in_progress" | "failed" | "suspect" | "silent";
  /** What the pod needs next in order to reach the target. */
  readonly progress: Progress;
  /** When the operator started to change this pod or to wait for it, in milliseconds since the Unix epoch. */
  readonly sinceMs: number;
  /**
   * False if the pod got the target outside the rollout (by a SIGHUP, for example) and so skipped the canary checks.
   */
  readonly isChecked: boolean;
}

/** Whether the pod has the target and has passed the canary checks. */
export function hasPassedCanaryChecks({ kind, isChecked }: PodRolloutState): boolean {
  return kind === "arrived" && isChecked;
}

/**
 * Returns the rollout in progress, or undefined if every reachable pod matches the goal. A bootstrap rollout goes
 * before an unfinished image rollout, because a container that takes over with a new image would also load the new
 * bootstrap.
 */
export function findActiveRollout(fleet: Fleet): Rollout | undefined {
  const rollouts = listRollouts(fleet);
  return rollouts.find((rollout) =>
    hasFailedTarget(rollout) || rollout.podStates.some(({ kind }) => kind !== "arrived" && kind !== "silent")
  ) ?? rollouts.find((rollout) => isTargetRejected(rollout, fleet));
}

/** Whether a new bootstrap or image has failed. Deleting the pod in which it failed does not change that. */
export function hasFailedTarget({ aspect, isRollback, failures }: Omit<Rollout, "podStates">): boolean {
  return aspect !== "template" && !isRollback && failures.length > 0;
}

/** Whether a new bootstrap or image must not spread or be proven, because it has failed or was aborted. */
function isTargetRejected(rollout: Rollout, fleet: Fleet): boolean {
  return rollout.aspect !== "template" && isRolloutStopped(rollout, fleet);
}

/**
 * Whether a node failure or `spec.abort` has stopped the rollout. A rollback to the last fully rolled-out version never
 * stops.
 */
export function isRolloutStopped({ isRollback, failures }: Rollout, { spec }: Fleet): boolean {
  return !isRollback && (failures.length > 0 || spec.abort);
}

/**
 * Whether all pods match the desired state in the given aspects (template, bootstrap, images). Pods that are both
 * unreachable and not Ready are ignored, but at least one pod must match.
 */
export function isGoalReached(fleet: Fleet, aspects: readonly Aspect[] = ASPECTS): boolean {
  return listRollouts(fleet).filter(({ aspect }) => aspects.includes(aspect)).every((rollout) =>
    !isTargetRejected(rollout, fleet) && rollout.podStates.some(({ kind }) => kind === "arrived") &&
    rollout.podStates.every(({ kind, pod }) => kind === "arrived" || (kind === "silent" && !pod.ready))
  );
}

/** Returns a rollout for each aspect that the goal sets, including those that are complete. */
export function listRollouts(fleet: Fleet): readonly Rollout[] {
  const { spec, persisted: { proven } } = fleet;
  const goal = getEffectiveGoal(fleet);
  const rollouts = ASPECTS.flatMap((aspect) => {
    const target = formatRolloutTargetId(aspect, goal);
    if (target === undefined) return [];
    const targetFailures = fleet.persisted.failures.filter((one) => one.target === target);
    // Both timestamps have a resolution of one second. On a tie the resume wins; a node that fails again is recorded
    // again.
    const failures = targetFailures.filter(({ atMs }) => atMs > spec.resumedAtMs);
    const isRollback = formatRolloutTargetId(aspect, proven) === target;
    const mark = targetFailures.length > failures.length ? `${spec.resumedAtMs}` : undefined;
    const approval = aspect === "bootstrap" ? formatBootstrapApproval(goal.bootstrap!, mark) : undefined;
    const podStates = fleet.pods.filter((pod) => !pod.terminating || aspect === "template")
      .map((pod) => computePodState(pod, { aspect, goal, target, approval, isRollback, failures }, fleet));
    return [{ aspect, goal, target, approval, isRollback, failures, podStates }];
  });
  // A recreated pod starts with the template's images, so recreate none while those are rejected or undone.
  const images = rollouts.find(({ aspect }) => aspect === "images");
  const mayRecreate = images === undefined ||
    (!isTargetRejected(images, fleet) && images.target === formatRolloutTargetId("images", fleet.goal));
  return rollouts.filter(({ aspect }) => aspect !== "template" || mayRecreate);
}

/**
 * Returns the fleet's desired state, with the last fully rolled-out images substituted if `spec.undo` is set. Undo does
 * not cover the bootstrap, which can only be rolled back by editing its ConfigMap.
 */
export function getEffectiveGoal({ spec, goal, persisted: { proven } }: Fleet): Goal {
  return spec.undo && proven.images !== undefined ? { ...goal, images: proven.images } : goal;
}

/**
 * Returns the string that identifies the desired template, bootstrap or images in annotations and status, or undefined
 * if it is not set.
 */
export function formatRolloutTargetId(aspect: Aspect, { images, bootstrap, template }: Goal): string | undefined {
  if (aspect === "images") return images && `images:${images.a}${images.a === images.b ? "" : `+${images.b}`}`;
  if (aspect === "template") return template && `template:${template}`;
  return bootstrap && `bootstrap:${bootstrap}`;
}

function computePodState(
  pod: Pod,
  rollout: Omit<Rollout, "podStates">,
  { spec, persisted, pods, nowMs }: Fleet,
): PodRolloutState {
  const { aspect, goal, target, isRollback, failures } = rollout;
  const marker = pod.changeMarkers[aspect]?.target === target ? pod.changeMarkers[aspect] : undefined;
  if (aspect === "template") return computeTemplatePodState(pod, goal, failures, nowMs);
  const heldUpUntilMs = aspect === "images"
    ? pods.map(({ changeMarkers }) => changeMarkers.bootstrap?.sinceMs ?? 0)
    : [];
  const started = marker?.arrived === false
    ? marker
    : persisted.blocked?.find((one) => one.pod === pod.name && one.target === target);
  const sinceMs = Math.max(started?.sinceMs ?? nowMs, spec.resumedAtMs, ...heldUpUntilMs);
  const isChecked = marker !== undefined;
  const isNewFleet = formatRolloutTargetId(aspect, persisted.proven) === undefined;
  const required = isRollback || !isChecked ? "none" : isNewFleet ? "handoffs" : "all";
  const progress = computeNextActionForPod(
    pod,
    aspect,
    goal,
    required,
    uniqueApprovals(rollout.approval, persisted.proven.bootstrap),
  );
  const withKind = (kind: PodRolloutState["kind"]): PodRolloutState => ({ pod, kind, progress, sinceMs, isChecked });
  if (failures.some((failure) => failure.pod === pod.name)) return withKind("failed");
  const atTarget = withKind(hasFailedTarget(rollout) ? "suspect" : "arrived");
  // A pod that completed the change stays complete even if its epochd is briefly unreachable.
  if (marker?.arrived === true && !contradictsGoal(pod, aspect, goal)) return atTarget;
  if (marker !== undefined && !marker.arrived) return withKind("in_progress");
  if (isUnreachable(pod)) return withKind("silent");
  // The pod already had these images, so it is not a failure of this rollout if its standby container cannot take over.
  // That container also rejects a bad bootstrap until kubelet delivers the next one.
  if (progress.kind === "failed" && progress.reason === "SlotUnable" && !contradictsGoal(pod, aspect, goal)) {
    const wait = { kind: "wait", for: `a usable standby: ${progress.message}`, atDeadline: "SlotUnable" } as const;
    return { ...withKind("behind"), progress: wait };
  }
  if (progress.kind !== "there") return withKind("behind");
  // The rollout waits for named canary nodes, so run the checks now on one that got the change outside the rollout.
  const isNamedCanary = spec.canary.kind === "named" && spec.canary.nodes.includes(pod.node);
  return isNamedCanary && !isRollback && !isNewFleet && !isChecked && atTarget.kind === "arrived"
    ? { ...withKind("behind"), progress: { kind: "act", action: { kind: "check" } } }
    : atTarget;
}

/** Returns a pod's state in a pod template rollout. A replacement pod counts as in progress until it is Ready. */
function computeTemplatePodState(pod: Pod, goal: Goal, failures: readonly Failure[], nowMs: number): PodRolloutState {
  const progress = pod.terminating
    ? { kind: "wait" as const, for: "the old pod to terminate" }
    : computeNextActionForPod(pod, "template", goal, "none", []);
  const isOld = pod.differences.length > 0 && !pod.terminating;
  const sinceMs = isOld ? nowMs : pod.deletionDeadlineMs ?? pod.createdAtMs;
  const withKind = (kind: PodRolloutState["kind"]): PodRolloutState => ({
    pod,
    kind,
    progress,
    sinceMs,
    isChecked: true,
  });
  if (failures.some((failure) => failure.pod === pod.name)) return withKind("failed");
  if (progress.kind === "there") return withKind("arrived");
  return withKind(isOld ? "behind" : "in_progress");
}

/** Whether the pod is known to have other images, or to serve another bootstrap, than the goal specifies. */
function contradictsGoal(pod: Pod, aspect: Aspect, { images, bootstrap }: Goal): boolean {
  if (aspect === "images") return pod.images?.a !== images?.a || pod.images?.b !== images?.b;
  const slot = findServingContainer(pod);
  const status = slot === undefined ? undefined : pod.slotStatuses[slot];
  return status?.kind === "serves" && status.bootstrap !== bootstrap;
}
