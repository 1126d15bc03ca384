/**
 * Decides whether a fleet runs what its spec expects, for the kstatus conditions Ready, Reconciling and Stalled.
 *
 * @module
 */

import { type Fleet, type Pod, SLOTS, type Step } from "./model.ts";
import { getLeadingStatus } from "./progress.ts";
import { getEffectiveGoal, isRolloutStopped, type Rollout } from "./rollout.ts";

/** `reconciling` may become `ready` by itself. `stalled` needs a new change or a command. */
export interface Readiness {
  readonly kind: "ready" | "reconciling" | "stalled";
  readonly reason: string;
  readonly message: string;
}

const reconciling = (reason: string, message: string): Readiness => ({ kind: "reconciling", reason, message });
const stalled = (reason: string, message: string): Readiness => ({ kind: "stalled", reason, message });

/** Returns the fleet's readiness. A node whose state is unknown prevents `ready`. */
export function computeReadiness(fleet: Fleet, rollout: Rollout | undefined, next: Step): Readiness {
  // This comes first: while a sync is half applied, a failure belongs to the previous change.
  const mismatch = findMismatchWithSpec(fleet);
  if (mismatch !== undefined) return reconciling("WorkloadDiffersFromSpec", mismatch);
  const activity = next.kind === "wait" ? `waiting for ${next.for}` : "changing a pod";
  if (rollout !== undefined) {
    const failure = rollout.failures.at(-1);
    if (failure !== undefined) return stalled(failure.reason, `${failure.node} (${failure.pod}): ${failure.message}`);
    if (isRolloutStopped(rollout, fleet)) return stalled("Aborted", "spec.abort has stopped the rollout");
    return reconciling(fleet.spec.paused ? "Paused" : "RollingOut", activity);
  }
  const { images } = getEffectiveGoal(fleet);
  if (SLOTS.some((slot) => images?.[slot] !== fleet.goal.images?.[slot])) {
    return stalled("Undone", "spec.undo keeps the nodes on the previous images");
  }
  const drift = describeTemplateDrift(fleet);
  if (drift !== undefined) return stalled("NeedsNewPods", drift);
  const { pods, workload } = fleet;
  if (!workload.isUpToDate) return reconciling("WorkloadUpdating", "waiting for Kubernetes to update the workload");
  if (pods.length === 0 || pods.length !== workload.podCount) {
    return reconciling("WaitingForPods", `the workload has ${pods.length} pods and wants ${workload.podCount}`);
  }
  for (const pod of pods) {
    const problem = findPodProblem(pod, fleet.goal.bootstrap);
    if (problem !== undefined) return reconciling("WaitingForNode", `${pod.node} (${pod.name}): ${problem}`);
  }
  if (next.kind !== "wait") return reconciling("RollingOut", "completing the rollout");
  return { kind: "ready", reason: "RolledOut", message: `${pods.length} of ${pods.length} nodes are up to date` };
}

/** Describes how pods differ from the template in fields that cannot be patched. Returns undefined if none does. */
export function describeTemplateDrift({ pods, spec }: Fleet): string | undefined {
  const differing = pods.filter(({ differences }) => differences.length > 0);
  if (differing.length === 0) return undefined;
  return `${differing.length} pods differ from the template: ${differing[0]!.differences.slice(0, 5).join(", ")}` +
    (spec.recreate ? "" : "; delete them, or set recreate");
}

function findMismatchWithSpec({ spec: { expected = {} }, goal, workload }: Fleet): string | undefined {
  const compare = (what: string, actual: string | undefined, wanted: string | undefined, length?: number) =>
    wanted === undefined || actual === wanted
      ? undefined
      : `${what} is ${actual?.slice(0, length) ?? "missing"}, but spec.expected has ${wanted.slice(0, length)}`;
  return [
    compare("the bootstrap in the ConfigMap", goal.bootstrap, expected.bootstrap, 12),
    ...(expected.images ?? []).map(({ container, image }) =>
      compare(`the image of ${container} in the workload`, workload.images.get(container), image)
    ),
    compare("the workload's revision", workload.revision, expected.revision),
  ].find((mismatch) => mismatch !== undefined);
}

/** Checks the pod's latest status, because a rollout skips unreachable pods and trusts their annotations. */
function findPodProblem(pod: Pod, bootstrap: string | undefined): string | undefined {
  if (pod.terminating) return "the pod is terminating";
  if (!pod.ready) return "the pod is not Ready";
  const status = getLeadingStatus(pod);
  if (status?.kind === "silent") return `its state is unknown: ${status.problem}`;
  if (status?.kind !== "serves") return "no Envoy is known to serve";
  if (bootstrap === undefined || status.bootstrap === bootstrap) return undefined;
  return `it serves bootstrap ${status.bootstrap.slice(0, 12)}`;
}
