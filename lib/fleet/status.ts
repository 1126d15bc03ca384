/**
 * Builds an EnvoyFleet's `status`, which holds both the operator's persisted state and the progress shown to users.
 *
 * @module
 */

import * as z from "zod";
import {
  findActiveRollout,
  getEffectiveGoal,
  hasFailedTarget,
  hasPassedCanaryChecks,
  isRolloutStopped,
  listRollouts,
  type Rollout,
} from "./rollout.ts";
import {
  type Failure,
  type Fleet,
  otherSlot,
  type PersistedFleetState,
  type Pod,
  type SlotStatus,
  type Step,
} from "./model.ts";
import {
  checkStandbyContainerCanTakeOver,
  describeStandbyProblem,
  findServingContainer,
  getLeadingStatus,
} from "./progress.ts";
import { controlsSchema, parseFleetSpec } from "./resource.ts";
import { computeReadiness, describeTemplateDrift, type Readiness } from "./readiness.ts";

const count = z.int().min(0);
const images = z.object({ a: z.string(), b: z.string() });

const failure = z.object({
  pod: z.string(),
  node: z.string(),
  target: z.string(),
  reason: z.string(),
  message: z.string(),
  at: z.iso.datetime(),
  active: z.boolean().optional().describe("false if the fleet was resumed since, or has another target"),
});

const member = z.object({
  node: z.string(),
  pod: z.string().optional(),
  state: z.enum(["current", "behind", "held", "moving", "failed", "silent"])
    .describe("held: the node keeps its version because the rollout is stopped, aborted or paused"),
  image: z.string().optional().describe("the image of the slot that serves"),
  targetImage: z.string().optional().describe("the image that this slot should have"),
  envoy: z.string().optional().describe("Envoy's version"),
  bootstrap: z.string().optional().describe("the first 12 characters of the bootstrap's digest"),
  epoch: count.optional(),
  liveAt: z.iso.datetime().optional(),
  probation: z.string().optional().describe("none, running, passed, failed, unknown or rolled_back"),
  drains: z.boolean().optional().describe("whether a previous epoch is still draining"),
  refusals: count.optional().describe("number of changes that epochd has refused or rolled back"),
  problem: z.string().optional(),
});

const condition = z.object({
  type: z.string(),
  status: z.enum(["True", "False", "Unknown"]),
  reason: z.string(),
  message: z.string(),
  lastTransitionTime: z.iso.datetime(),
  observedGeneration: count.optional(),
});

export const statusSchema = z.object({
  phase: z.string(),
  observedGeneration: z.int().min(-1).optional().describe("the generation that this status describes; -1 for none"),
  nodes: count,
  updated: count,
  failed: count,
  target: z.string().optional().describe("the version that is being rolled out"),
  proven: z.object({ images: images.optional(), bootstrap: z.string().optional() }).optional()
    .describe("the last version that all nodes reached"),
  goal: z.object({ images: images.optional(), bootstrap: z.string().optional() }).optional()
    .describe("the version that all nodes should reach"),
  bootstrapConfigMap: z.string().optional().describe("the ConfigMap that holds the bootstrap"),
  failures: z.array(failure).optional(),
  blocked: z.array(z.object({ pod: z.string(), target: z.string(), since: z.iso.datetime() })).optional()
    .describe("pods that the operator waits for before it can change them; they fail when spec.deadline expires"),
  controls: controlsSchema.optional().describe("the values that apply while these fields are absent from the spec"),
  conditions: z.array(condition).optional(),
  members: z.array(member).optional(),
});

export type FleetStatus = z.infer<typeof statusSchema>;
export type Member = z.infer<typeof member>;

/** A fleet's name and status, for display. The status is empty until an operator has reconciled the fleet. */
export interface NamedStatus {
  readonly name: string;
  readonly namespace?: string;
  /** The workload as kubectl names it, for example `daemonset/edge`. */
  readonly workload?: string;
  /** The Helm release that the EnvoyFleet belongs to. */
  readonly release?: string;
  readonly status: Partial<FleetStatus>;
}

/** Extracts what is displayed of an EnvoyFleet object. */
export function toNamedStatus({ metadata, spec, status = {} }: {
  readonly metadata: { name?: string; namespace?: string; annotations?: Readonly<Record<string, string>> };
  readonly spec?: unknown;
  readonly status?: NamedStatus["status"];
}): NamedStatus {
  const parsed = parseFleetSpec(spec);
  return {
    name: metadata.name!,
    namespace: metadata.namespace,
    workload: parsed.kind === "read" ? `${parsed.workload.kind.toLowerCase()}/${parsed.workload.name}` : undefined,
    release: metadata.annotations?.["meta.helm.sh/release-name"],
    status,
  };
}

/** The part of the status that cannot be derived from the cluster. The operator keeps a copy outside the EnvoyFleet. */
export const savedStatusSchema = statusSchema.pick({ proven: true, failures: true, controls: true });

/** Extracts the operator's persisted state from an EnvoyFleet's status. */
export function readPersistedState(status: Partial<FleetStatus> | undefined): PersistedFleetState {
  const blocked = status?.blocked?.map(({ since, ...rest }) => ({ ...rest, sinceMs: Date.parse(since) }));
  return {
    ...(blocked === undefined ? {} : { blocked }),
    proven: status?.proven ?? {},
    failures: (status?.failures ?? []).map(({ at, reason, active: _active, ...rest }) => ({
      ...rest,
      reason: reason as Failure["reason"],
      atMs: Date.parse(at),
    })),
  };
}

/**
 * Builds the status of an EnvoyFleet. Timestamps of unchanged entries are copied from the previous status, so that the
 * caller can skip a write that would change nothing.
 */
export function buildFleetStatus(
  fleet: Fleet,
  next: Step,
  generation: number,
  previous: FleetStatus | undefined,
): FleetStatus {
  const { persisted: { failures }, pods, spec: { paused, abort, undo, resumedAtMs } } = fleet;
  const { template: _template, ...proven } = fleet.persisted.proven;
  const rollout = findActiveRollout(fleet);
  // A pod that has a failed image is shown as such, even while a bootstrap is being rolled out.
  const failed = listRollouts(fleet).filter(hasFailedTarget);
  const findShownRollout = (pod: Pod) =>
    failed.find(({ podStates }) => podStates.some((one) => one.pod === pod && STATES[one.kind] === "failed")) ??
      rollout;
  const members = pods.filter(({ terminating }) => !terminating)
    .map((pod) =>
      buildNodeStatusEntry(pod, findShownRollout(pod), fleet, previous?.members?.find((one) => one.pod === pod.name))
    )
    .sort((one, other) => one.node < other.node ? -1 : one.node > other.node ? 1 : 0);
  const phase = computePhase(fleet, rollout);
  const current = failures.filter((one) => rollout?.failures.includes(one));
  const conditions = stampConditions(buildConditions(fleet, rollout, next), generation, fleet.nowMs, previous);
  return {
    phase,
    observedGeneration: generation,
    nodes: members.length,
    updated: members.filter(({ state }) => state === "current").length,
    failed: new Set(current.map(({ node }) => node)).size,
    target: rollout?.target,
    proven,
    goal: { images: getEffectiveGoal(fleet).images, bootstrap: fleet.goal.bootstrap },
    bootstrapConfigMap: fleet.bootstrapConfigMap,
    failures: failures.map((one) => {
      const { atMs, ...rest } = one;
      return { ...rest, at: formatTimestamp(atMs), active: current.includes(one) };
    }),
    blocked: fleet.persisted.blocked?.map(({ sinceMs, ...rest }) => ({ ...rest, since: formatTimestamp(sinceMs) })),
    controls: { paused, abort, undo, resumedAt: resumedAtMs === 0 ? undefined : new Date(resumedAtMs).toISOString() },
    conditions,
    members,
  };
}

/**
 * Builds the status of a fleet that the operator cannot manage because of `problem`. Persisted state is preserved.
 *
 * @param kind `reconciling` if the problem is a missing object, which the same sync may still create.
 */
export function buildUnusableStatus(
  problem: string,
  generation: number,
  nowMs: number,
  previous: FleetStatus | undefined,
  kind: "stalled" | "reconciling" = "stalled",
): FleetStatus {
  const conditions = buildReadinessConditions({ kind, reason: "Unusable", message: problem });
  return {
    ...{ nodes: 0, updated: 0, failed: 0 },
    ...previous,
    phase: "Unusable",
    observedGeneration: generation,
    conditions: stampConditions(conditions, generation, nowMs, previous),
  };
}

type Condition = z.infer<typeof condition>;
type UnstampedCondition = Omit<Condition, "lastTransitionTime" | "observedGeneration">;

/** Adds the generation to each condition, and the time at which its status last changed. */
function stampConditions(
  conditions: readonly UnstampedCondition[],
  observedGeneration: number,
  nowMs: number,
  previous: FleetStatus | undefined,
): Condition[] {
  return conditions.map((one) => {
    const old = previous?.conditions?.find(({ type, status }) => type === one.type && status === one.status);
    return { ...one, lastTransitionTime: old?.lastTransitionTime ?? formatTimestamp(nowMs), observedGeneration };
  });
}

const is = (value: boolean) => value ? "True" as const : "False" as const;

/** Builds the kstatus conditions. Exactly one is true, because kstatus treats "none is true" as success. */
function buildReadinessConditions({ kind, reason, message }: Readiness): readonly UnstampedCondition[] {
  return [
    { type: "Ready", status: is(kind === "ready"), reason, message },
    { type: "Reconciling", status: is(kind === "reconciling"), reason, message },
    { type: "Stalled", status: is(kind === "stalled"), reason, message },
  ];
}

function computePhase(fleet: Fleet, rollout: Rollout | undefined): string {
  const { spec, pods } = fleet;
  if (pods.length === 0) return "Empty";
  if (rollout === undefined) return spec.undo ? "Undone" : "Current";
  if (isRolloutStopped(rollout, fleet)) return rollout.failures.length > 0 ? "Stopped" : "Aborted";
  // A failure does not stop a rollback on the other nodes, but the rollback cannot complete.
  if (rollout.failures.length > 0 && !rollout.podStates.some(({ kind }) => kind === "in_progress")) return "Stopped";
  if (spec.undo) return "Undoing";
  if (spec.paused) return "Paused";
  return rollout.podStates.some(hasPassedCanaryChecks) ? "Rolling" : "Canary";
}

function buildConditions(fleet: Fleet, rollout: Rollout | undefined, next: Step): readonly UnstampedCondition[] {
  const failure = rollout?.failures.at(-1);
  const drift = describeTemplateDrift(fleet);
  return [
    ...buildReadinessConditions(computeReadiness(fleet, rollout, next)),
    {
      type: "Stopped",
      status: is(failure !== undefined),
      reason: failure?.reason ?? "NoFailure",
      message: failure === undefined ? "no node has failed" : `${failure.node} (${failure.pod}): ${failure.message}`,
    },
    {
      type: "NeedsNewPods",
      status: is(drift !== undefined),
      reason: drift === undefined ? "PodsFit" : "TemplateChanged",
      message: drift ?? "no pod needs to be recreated to match the template",
    },
  ];
}

const STATES = {
  arrived: "current",
  behind: "behind",
  in_progress: "moving",
  failed: "failed",
  suspect: "failed",
  silent: "silent",
} as const;

function buildNodeStatusEntry(
  pod: Pod,
  rollout: Rollout | undefined,
  fleet: Fleet,
  previous: Member | undefined,
): Member {
  const { nowMs, spec } = fleet;
  const slot = findServingContainer(pod);
  const slotStatus = getLeadingStatus(pod);
  const podState = rollout?.podStates.find((one) => one.pod === pod);
  const reported: Omit<Member, "node"> = slotStatus === undefined
    ? { state: "silent", problem: "epochd has not been queried yet" }
    : containerStatusToNodeEntry(slotStatus, nowMs);
  // `liveAt` is derived from two clocks and a network delay, so it jitters. Keep the previous value for the same epoch.
  const isSame = reported.liveAt !== undefined && previous?.epoch === reported.epoch &&
    Math.abs(Date.parse(previous?.liveAt ?? "") - Date.parse(reported.liveAt)) < 10_000;
  const isSuspect = podState?.kind === "suspect";
  const isHeld = rollout !== undefined && (podState?.kind === "behind" || (isSuspect && podState.isChecked)) &&
    (spec.paused || isRolloutStopped(rollout, fleet));
  const suspicion = isSuspect ? `has the version that failed on ${rollout!.failures.at(-1)!.node}` : undefined;
  const standbyProblem = slot === undefined || pod.images === undefined
    ? undefined
    : describeStandbyProblem(checkStandbyContainerCanTakeOver(pod, otherSlot(slot)));
  const isWaitedFor = podState?.kind === "in_progress" || (podState?.kind === "behind" && !isHeld);
  const wait = isWaitedFor && podState.progress.kind === "wait" ? `waiting for ${podState.progress.for}` : undefined;
  // A standby also checks a bootstrap that the rollout has rejected. That is no problem of a node that never loaded it.
  const problem = reported.problem ?? suspicion ?? wait ??
    (rollout?.aspect === "bootstrap" ? undefined : standbyProblem);
  return {
    ...reported,
    problem,
    image: slot && pod.images?.[slot],
    targetImage: getEffectiveGoal(fleet).images?.[slot ?? "a"],
    liveAt: isSame ? previous!.liveAt : reported.liveAt,
    node: pod.node,
    pod: pod.name,
    state: podState === undefined ? reported.state : isHeld ? "held" : STATES[podState.kind],
  };
}

/** Converts one epochd's status into an entry of `status.members`, without the node name. */
function containerStatusToNodeEntry(slotStatus: SlotStatus, nowMs: number): Omit<Member, "node"> {
  if (slotStatus.kind === "silent") return { state: "silent", problem: slotStatus.problem };
  if (slotStatus.kind !== "serves") {
    return { state: "moving", problem: slotStatus.kind === "busy" ? slotStatus.phase : "no slot is serving" };
  }
  return {
    state: "current",
    envoy: slotStatus.version,
    bootstrap: slotStatus.bootstrap.slice(0, 12),
    epoch: slotStatus.epoch,
    liveAt: formatTimestamp(nowMs - slotStatus.liveForMs),
    probation: slotStatus.probation.outcome,
    drains: slotStatus.drains,
    refusals: slotStatus.refusals.length,
  };
}

/** Formats a time as RFC 3339 in whole seconds, the resolution of Kubernetes timestamps. */
function formatTimestamp(ms: number): string {
  return `${new Date(ms).toISOString().slice(0, 19)}Z`;
}
