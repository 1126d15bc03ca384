/**
 * Builds an EnvoyFleet's `status`, which holds both the operator's persisted state and the progress shown to users.
 *
 * @module
 */

import * as z from "zod";
import { findActiveRollout, hasPassedCanaryChecks, isRolloutStopped, type Rollout } from "./rollout.ts";
import type { Failure, Fleet, PersistedFleetState, Pod, SlotStatus, Step } from "./model.ts";
import { findServingContainer } from "./progress.ts";

const count = z.int().min(0);
const images = z.object({ a: z.string(), b: z.string() });

const failure = z.object({
  pod: z.string(),
  node: z.string(),
  target: z.string(),
  reason: z.string(),
  message: z.string(),
  at: z.iso.datetime(),
});

const member = z.object({
  node: z.string(),
  pod: z.string().optional(),
  state: z.enum(["current", "behind", "moving", "failed", "silent"]),
  envoy: z.string().optional().describe("Envoy's version"),
  bootstrap: z.string().optional().describe("the first 12 characters of the bootstrap's digest"),
  epoch: count.optional(),
  liveAt: z.iso.datetime().optional(),
  probation: z.string().optional().describe("none, running, passed, failed, unknown or rolled_back"),
  drains: z.boolean().optional().describe("whether a previous epoch is still draining"),
  refusals: count.optional().describe("number of changes that epochd refused and will not retry automatically"),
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
  observedGeneration: count.optional(),
  nodes: count,
  updated: count,
  failed: count,
  target: z.string().optional().describe("the version that is being rolled out"),
  proven: z.object({ images: images.optional(), bootstrap: z.string().optional() }).optional()
    .describe("the last version that all nodes reached"),
  failures: z.array(failure).optional(),
  conditions: z.array(condition).optional(),
  members: z.array(member).optional(),
});

export type FleetStatus = z.infer<typeof statusSchema>;
export interface Member extends z.infer<typeof member> {
  /** The service name. Only set with `epochd fleet status --hosts`, where one epochd may run several services. */
  readonly service?: string;
}

/** A fleet's name and status, for display. The status is empty until an operator has reconciled the fleet. */
export interface NamedStatus {
  readonly name: string;
  readonly status: Partial<Omit<FleetStatus, "members">> & { readonly members?: readonly Member[] };
}

/** Extracts the operator's persisted state from an EnvoyFleet's status. */
export function readPersistedState(status: FleetStatus | undefined): PersistedFleetState {
  return {
    proven: status?.proven ?? {},
    failures: (status?.failures ?? []).map(({ at, reason, ...rest }) => ({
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
  const { persisted: { failures }, pods } = fleet;
  const { template: _template, ...proven } = fleet.persisted.proven;
  const rollout = findActiveRollout(fleet);
  const members = pods.filter(({ terminating }) => !terminating)
    .map((pod) =>
      buildNodeStatusEntry(pod, rollout, fleet.nowMs, previous?.members?.find((one) => one.pod === pod.name))
    )
    .sort((one, other) => one.node < other.node ? -1 : one.node > other.node ? 1 : 0);
  const phase = computePhase(fleet, rollout);
  const current = failures.filter((one) => rollout?.failures.includes(one));
  const conditions = buildConditions(fleet, rollout, next, phase).map((one) => {
    const old = previous?.conditions?.find(({ type }) => type === one.type);
    const isSame = old?.status === one.status && old.reason === one.reason;
    const lastTransitionTime = isSame ? old.lastTransitionTime : formatTimestamp(fleet.nowMs);
    return { ...one, lastTransitionTime, observedGeneration: generation };
  });
  return {
    phase,
    observedGeneration: generation,
    nodes: members.length,
    updated: members.filter(({ state }) => state === "current").length,
    failed: new Set(current.map(({ node }) => node)).size,
    target: rollout?.target,
    proven,
    failures: failures.map(({ atMs, ...rest }) => ({ ...rest, at: formatTimestamp(atMs) })),
    conditions,
    members,
  };
}

/** Builds the status of a fleet that the operator cannot manage because of `problem`. Persisted state is preserved. */
export function buildUnusableStatus(
  problem: string,
  generation: number,
  nowMs: number,
  previous: FleetStatus | undefined,
): FleetStatus {
  const old = previous?.conditions?.find(({ reason, message }) => reason === "Unusable" && message === problem);
  return {
    ...(previous ?? { nodes: 0, updated: 0, failed: 0 }),
    phase: "Unusable",
    observedGeneration: generation,
    conditions: [{
      type: "Current",
      status: "False",
      reason: "Unusable",
      message: problem,
      lastTransitionTime: old?.lastTransitionTime ?? formatTimestamp(nowMs),
      observedGeneration: generation,
    }],
  };
}

function computePhase(fleet: Fleet, rollout: Rollout | undefined): string {
  const { spec, pods } = fleet;
  if (pods.length === 0) return "Empty";
  if (rollout === undefined) return spec.undo ? "Undone" : "Current";
  if (isRolloutStopped(rollout, fleet)) return rollout.failures.length > 0 ? "Stopped" : "Aborted";
  if (spec.undo) return "Undoing";
  if (spec.paused) return "Paused";
  return rollout.podStates.some(hasPassedCanaryChecks) ? "Rolling" : "Canary";
}

function buildConditions(fleet: Fleet, rollout: Rollout | undefined, next: Step, phase: string) {
  const activity = next.kind === "wait" ? `waiting for ${next.for}` : "changing a pod";
  const failure = rollout?.failures.at(-1);
  const differing = fleet.pods.filter(({ differences }) => differences.length > 0);
  const is = (value: boolean) => value ? "True" as const : "False" as const;
  return [
    { type: "Current", status: is(rollout === undefined), reason: phase, message: activity },
    {
      type: "Stopped",
      status: is(failure !== undefined),
      reason: failure?.reason ?? "NoFailure",
      message: failure === undefined ? "no node has failed" : `${failure.node} (${failure.pod}): ${failure.message}`,
    },
    {
      type: "NeedsNewPods",
      status: is(differing.length > 0),
      reason: differing.length > 0 ? "TemplateChanged" : "PodsFit",
      message: differing.length === 0
        ? "no pod needs to be recreated to match the template"
        : `${differing.length} pods differ from the template: ${differing[0]!.differences.slice(0, 5).join(", ")}` +
          (fleet.spec.recreate ? "" : "; delete them, or set recreate"),
    },
  ];
}

const STATES = {
  arrived: "current",
  behind: "behind",
  in_progress: "moving",
  failed: "failed",
  silent: "silent",
} as const;

function buildNodeStatusEntry(
  pod: Pod,
  rollout: Rollout | undefined,
  nowMs: number,
  previous: Member | undefined,
): Member {
  const slot = findServingContainer(pod);
  const slotStatus = slot === undefined ? pod.slotStatuses.a ?? pod.slotStatuses.b : pod.slotStatuses[slot];
  const podState = rollout?.podStates.find((one) => one.pod === pod);
  const reported: Omit<Member, "node"> = slotStatus === undefined
    ? { state: "silent", problem: "epochd has not been queried yet" }
    : containerStatusToNodeEntry(slotStatus, nowMs);
  // `liveAt` is derived from two clocks and a network delay, so it jitters. Keep the previous value for the same epoch.
  const isSame = reported.liveAt !== undefined && previous?.epoch === reported.epoch &&
    Math.abs(Date.parse(previous?.liveAt ?? "") - Date.parse(reported.liveAt)) < 10_000;
  return {
    ...reported,
    liveAt: isSame ? previous!.liveAt : reported.liveAt,
    node: pod.node,
    pod: pod.name,
    state: podState === undefined ? reported.state : STATES[podState.kind],
  };
}

/** Converts one epochd's status into an entry of `status.members`, without the node name. */
export function containerStatusToNodeEntry(slotStatus: SlotStatus, nowMs: number): Omit<Member, "node"> {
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
export function formatTimestamp(ms: number): string {
  return `${new Date(ms).toISOString().slice(0, 19)}Z`;
}
