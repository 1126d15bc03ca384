/**
 * Chooses the operator's next step for a fleet. The functions are pure and all state lives in the Kubernetes API
 * server, so a new leader can continue any rollout.
 *
 * @module
 */

import {
  findActiveRollout,
  formatRolloutTargetId,
  getEffectiveGoal,
  hasPassedCanaryChecks,
  isGoalReached,
  isRolloutStopped,
  listRollouts,
  type PodRolloutState,
  type Rollout,
} from "./rollout.ts";
import {
  type Failure,
  type Fleet,
  type FleetSpec,
  type Images,
  type NodeCount,
  type PersistedFleetState,
  type Pod,
  SLOTS,
  type Step,
} from "./model.ts";
import { formatBootstrapApproval, getApprovedDigest, isApprovalFor, uniqueApprovals } from "./approval.ts";
import {
  computeNextActionForPod,
  describeStandbyProblem,
  findServingContainer,
  getLeadingStatus,
  isUnreachable,
} from "./progress.ts";

/** Returns the single next step for the fleet, which is a `wait` if there is nothing to do. */
export function nextStep(fleet: Fleet): Step {
  if (fleet.pods.length === 0) return waitStep("pods");
  const rollout = findActiveRollout(fleet);
  const step = planApprovalOfLastGoodBootstrap(fleet) ?? planRevokingAbandonedApprovals(fleet) ??
    planPublishingBootstrapForNewPods(fleet) ??
    (rollout === undefined ? nextIdleStep(fleet) : nextRolloutStep(rollout, fleet));
  if (step.kind !== "wait") return step;
  const persisted = updatePersistedState(rollout, fleet);
  return persisted === undefined ? step : { ...step, persisted };
}

/** Returns the persisted state with the pods that are blocked now and without resolved failures, if that changes it. */
function updatePersistedState(rollout: Rollout | undefined, fleet: Fleet): PersistedFleetState | undefined {
  const { proven, failures, blocked: before = [] } = fleet.persisted;
  const isRunning = rollout !== undefined && !isRolloutStopped(rollout, fleet) && !fleet.spec.paused;
  const blocked = !isRunning ? [] : rollout.podStates
    .filter(({ kind, progress }) => kind === "behind" && progress.kind === "wait")
    .map(({ pod: { name: pod } }) =>
      before.find((one) => one.pod === pod && one.target === rollout.target) ??
        { pod, target: rollout.target, sinceMs: fleet.nowMs }
    );
  const resolved = listResolvedFailures(fleet);
  const isSame = blocked.length === before.length && blocked.every((one) => before.includes(one));
  if (isSame && resolved.length === 0) return undefined;
  return {
    proven,
    failures: failures.filter((one) => !resolved.includes(one)),
    ...(blocked.length > 0 ? { blocked } : {}),
  };
}

/**
 * Returns the failures to reach the last fully rolled-out version whose pod has since reached it or was deleted. They
 * say nothing about that version, so they need no resume.
 */
function listResolvedFailures(fleet: Fleet): readonly Failure[] {
  if (fleet.persisted.failures.length === 0) return [];
  return listRollouts(fleet).filter(({ isRollback }) => isRollback).flatMap(({ failures, podStates }) =>
    failures.filter((failure) =>
      podStates.every(({ pod, progress }) => pod.name !== failure.pod || progress.kind === "there")
    )
  );
}

function nextRolloutStep(rollout: Rollout, fleet: Fleet): Step {
  const stopped = isRolloutStopped(rollout, fleet);
  return planRecordingPodFailure(rollout, fleet) ??
    (stopped ? nextRollbackStep(rollout, fleet) : nextStepForUpdatingPod(rollout, fleet.spec)) ??
    (stopped || fleet.spec.paused ? undefined : planNextPodUpdate(rollout, fleet)) ??
    waitStep(stopped ? "a new target or a resume" : describeWait(rollout, fleet.spec));
}

/**
 * Returns the step for a fleet with no rollout in progress: record that all nodes have reached the desired state, or
 * wait.
 */
function nextIdleStep(fleet: Fleet): Step {
  const goal = getEffectiveGoal(fleet);
  const { proven } = fleet.persisted;
  const isProven = (["images", "bootstrap"] as const).every((aspect) =>
    formatRolloutTargetId(aspect, goal) === formatRolloutTargetId(aspect, proven)
  );
  if (isProven || fleet.spec.undo) return waitStep("a change");
  return isGoalReached(fleet) ? { kind: "prove", goal } : waitStep("unreachable epochd instances");
}

/**
 * Approves the last fully rolled-out bootstrap on a pod that lacks it, so that its containers can restart during any
 * rollout.
 */
function planApprovalOfLastGoodBootstrap({ persisted: { proven: { bootstrap } }, pods }: Fleet): Step | undefined {
  if (bootstrap === undefined) return undefined;
  const pod = pods.find(({ terminating, approvals }) => !terminating && !isApproved(approvals, bootstrap));
  return pod &&
    buildPodChangeStep(pod, { kind: "approve", digests: uniqueApprovals(...pod.approvals ?? [], bootstrap) });
}

/**
 * Revokes a pod's approval of a bootstrap that is no longer wanted, and that has failed or not finished its probation.
 * epochd forgets a rollback when the file changes, so it would apply that bootstrap out of turn if the edit came back.
 */
function planRevokingAbandonedApprovals({ goal, persisted: { proven, failures }, pods }: Fleet): Step | undefined {
  const failed = new Set(failures.map(({ target }) => target));
  for (const pod of pods) {
    const { approvals = [], changeMarkers: { bootstrap: marker } } = pod;
    const digests = approvals.filter((approval) => {
      const bootstrap = getApprovedDigest(approval);
      const target = formatRolloutTargetId("bootstrap", { bootstrap })!;
      const isSuspect = failed.has(target) || (marker?.target === target && !marker.arrived);
      return !isSuspect || bootstrap === goal.bootstrap || bootstrap === proven.bootstrap;
    });
    if (digests.length < approvals.length && !pod.terminating) {
      return buildPodChangeStep(pod, { kind: "approve", digests });
    }
  }
  return undefined;
}

function isApproved(approvals: Pod["approvals"], bootstrap: string): boolean {
  return approvals?.some((approval) => isApprovalFor(approval, bootstrap)) === true;
}

/**
 * Returns the step that publishes the bootstrap for new pods, once all existing pods have it. A new pod must never be
 * the first to load a change. This precedes recording the rollout as complete, because afterwards the ConfigMap may
 * have been edited and no other copy of the text exists.
 */
function planPublishingBootstrapForNewPods(fleet: Fleet): Step | undefined {
  const { goal: { bootstrap }, forNewPods, persisted: { proven } } = fleet;
  if (forNewPods === undefined || bootstrap === undefined || forNewPods.bootstrap === bootstrap) return undefined;
  return bootstrap === proven.bootstrap || isGoalReached(fleet, ["bootstrap"])
    ? { kind: "hand_on", bootstrap }
    : undefined;
}

/**
 * Returns a step that records a newly failed or timed-out pod. The failure is persisted before the rollback, so that a
 * new leader does not retry the change.
 */
function planRecordingPodFailure({ podStates, target }: Rollout, { spec, nowMs }: Fleet): Step | undefined {
  for (const { pod, kind, progress, sinceMs } of podStates) {
    if (kind !== "in_progress" && kind !== "behind") continue;
    const failure = { pod: pod.name, node: pod.node, target, atMs: nowMs };
    if (progress.kind === "failed") {
      const { reason, message } = progress;
      return { kind: "fail", failure: { ...failure, reason, message } };
    }
    if (progress.kind !== "wait" || nowMs - sinceMs < spec.deadlineMs) continue;
    const reason = progress.atDeadline ?? "DeadlineExceeded";
    const what = isUnreachable(pod) ? "a response from its epochd" : progress.for;
    return { kind: "fail", failure: { ...failure, reason, message: `timed out waiting for ${what}` } };
  }
  return undefined;
}

function nextStepForUpdatingPod({ podStates, aspect, target }: Rollout, spec: FleetSpec): Step | undefined {
  for (const { pod, kind, progress, sinceMs } of podStates) {
    if (kind !== "in_progress") continue;
    const isResumed = (pod.changeMarkers[aspect]?.sinceMs ?? Infinity) < spec.resumedAtMs;
    // After a resume, stop waiting for a node that is down. Its change starts over when it returns.
    if (isUnreachable(pod) && !pod.ready && isResumed) {
      return buildPodChangeStep(pod, { kind: "forget", aspect });
    }
    const isUndecided = progress.kind === "wait" && progress.atDeadline === "ProbationUnknown";
    const retry = isUndecided && isResumed ? planRepeatingProbation(pod, spec) : undefined;
    if (retry !== undefined) return retry;
    if (progress.kind === "act") return buildPodChangeStep(pod, progress.action);
    if (progress.kind === "there") {
      return buildPodChangeStep(pod, { kind: "arrive" }, { aspect, target, sinceMs, arrived: true });
    }
  }
  return undefined;
}

/** Approves the serving bootstrap with a new mark, once for each resume. epochd then repeats an undecided probation. */
function planRepeatingProbation(pod: Pod, { resumedAtMs }: FleetSpec): Step | undefined {
  const status = getLeadingStatus(pod);
  const { approvals = [] } = pod;
  // The status comes from the pod, so it must not be able to add an approval.
  if (status?.kind !== "serves" || !isApproved(approvals, status.bootstrap)) return undefined;
  const approval = formatBootstrapApproval(status.bootstrap, `${resumedAtMs}`);
  if (approvals.includes(approval)) return undefined;
  const others = approvals.filter((one) => !isApprovalFor(one, status.bootstrap));
  return buildPodChangeStep(pod, { kind: "approve", digests: [approval, ...others] });
}

/**
 * Returns the next step that rolls back an unfinished or failed pod, by restoring its old image or revoking its
 * bootstrap approval. epochd itself rolls back a change whose probation has failed. The annotation that records the
 * pod's change is removed last, so that its change starts over after a resume.
 */
function nextRollbackStep(
  { podStates, aspect, target, goal }: Rollout,
  { persisted: { proven }, spec, nowMs }: Fleet,
): Step | undefined {
  for (const { pod, kind, sinceMs } of podStates) {
    if (kind !== "in_progress" && kind !== "failed") continue;
    let isBack = false;
    if (aspect === "images") {
      const before = { images: getRollbackImages(pod, goal.images!, proven.images) };
      const progress = computeNextActionForPod(pod, "images", before, "none", []);
      if (progress.kind === "act") return buildPodChangeStep(pod, progress.action);
      const problem = describeStandbyProblem(progress);
      if (kind === "in_progress" && problem !== undefined && nowMs - sinceMs >= spec.deadlineMs) {
        const message = `timed out rolling back: ${problem}`;
        return {
          kind: "fail",
          failure: { pod: pod.name, node: pod.node, target, reason: "SlotUnable", message, atMs: nowMs },
        };
      }
      isBack = progress.kind === "there";
    }
    if (aspect === "bootstrap" && !isServingBootstrap(pod, goal.bootstrap!)) {
      if (isApproved(pod.approvals, goal.bootstrap!)) {
        return buildPodChangeStep(pod, {
          kind: "approve",
          digests: pod.approvals!.filter((approval) => !isApprovalFor(approval, goal.bootstrap!)),
        });
      }
      isBack = !isUnreachable(pod);
    }
    const marker = pod.changeMarkers[aspect];
    if (isBack && marker?.target === target && !marker.arrived) {
      return buildPodChangeStep(pod, { kind: "forget", aspect });
    }
  }
  return undefined;
}

function getRollbackImages({ images }: Pod, goal: Images, proven: Images | undefined): Images {
  const old = SLOTS.find((slot) => images![slot] !== goal[slot]);
  return old === undefined ? proven ?? goal : { a: images![old], b: images![old] };
}

function isServingBootstrap({ slotStatuses }: Pod, digest: string): boolean {
  return SLOTS.some((slot) => {
    const status = slotStatuses[slot];
    return status?.kind === "serves" && status.bootstrap === digest;
  });
}

function planNextPodUpdate(rollout: Rollout, fleet: Fleet): Step | undefined {
  const { podStates, aspect, target, isRollback } = rollout;
  const pods = listPodsToUpdateNext(rollout, fleet.spec);
  const inProgress = podStates.filter(isInProgress).length + (aspect === "template" ? fleet.nodesWithoutPod : 0);
  const next = pods.find((podState) => isExemptFromWaves(podState, fleet)) ??
    (isRollback || inProgress < getConcurrencyLimit(rollout, fleet.spec) ? pods[0] : undefined);
  if (next === undefined || next.progress.kind !== "act") return undefined;
  return buildPodChangeStep(next.pod, next.progress.action, { aspect, target, sinceMs: fleet.nowMs, arrived: false });
}

/** Whether the pod may change regardless of the wave size: on a first installation it serves no traffic yet. */
function isExemptFromWaves({ pod }: PodRolloutState, { persisted: { proven } }: Fleet): boolean {
  return proven.bootstrap === undefined && findServingContainer(pod) === undefined;
}

/** Returns the pods that may start the change next. Pods that serve no traffic come first, then by node name. */
function listPodsToUpdateNext(
  { podStates, isRollback }: Rollout,
  { canary }: FleetSpec,
): readonly PodRolloutState[] {
  const behind = podStates.filter(({ kind, progress }) => kind === "behind" && progress.kind === "act");
  const rank = ({ pod }: PodRolloutState) => findServingContainer(pod) === undefined ? 0 : 1;
  const sorted = behind.toSorted((one, two) => rank(one) - rank(two) || (one.pod.node < two.pod.node ? -1 : 1));
  if (canary.kind !== "named" || isRollback) return sorted;
  const first = podStates.filter(({ pod, kind }) => canary.nodes.includes(pod.node) && kind !== "silent");
  return first.every(({ kind }) => kind === "arrived")
    ? sorted
    : sorted.filter(({ pod }) => canary.nodes.includes(pod.node));
}

/**
 * Returns how many nodes may be changing at the same time: the remaining canary count, and after that the wave size.
 */
function getConcurrencyLimit({ podStates }: Rollout, { canary, wave }: FleetSpec): number {
  const all = podStates.length;
  const passed = podStates.filter(hasPassedCanaryChecks).length;
  const first = canary.kind === "named" ? canary.nodes.length : resolveNodeCount(canary, all);
  return passed < first ? first - passed : resolveNodeCount(wave, all);
}

/** Converts a count or percentage into a number of nodes, rounded down but at least 1. */
function resolveNodeCount({ kind, value }: NodeCount, totalNodes: number): number {
  return Math.max(1, kind === "nodes" ? value : Math.floor(totalNodes * value / 100));
}

const isInProgress = ({ kind }: PodRolloutState): boolean => kind === "in_progress";

function describeWait({ podStates }: Rollout, { paused }: FleetSpec): string {
  for (const kind of ["in_progress", "behind"]) {
    const podState = podStates.find((one) => one.kind === kind && one.progress.kind === "wait");
    if (podState?.progress.kind === "wait") return `${podState.progress.for} (${podState.pod.name})`;
  }
  return paused ? "a resume" : "a reachable node";
}

const waitStep = (what: string): Step => ({ kind: "wait", for: what });

function buildPodChangeStep(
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
export function predictFleetAfter(fleet: Fleet, step: Step): Fleet | undefined {
  if (step.kind !== "change" || (step.action.kind !== "approve" && step.action.kind !== "arrive")) return undefined;
  const { pod: name, action, mark } = step;
  const pods = fleet.pods.map((pod): Pod => {
    if (pod.name !== name) return pod;
    const { aspect, ...marker } = mark ?? {};
    return {
      ...pod,
      ...(action.kind === "approve" ? { approvals: action.digests } : {}),
      ...(aspect === undefined ? {} : { changeMarkers: { ...pod.changeMarkers, [aspect]: marker } }),
    };
  });
  return { ...fleet, pods };
}
