/**
 * Builds an EnvoyFleet's `status`, which holds both the operator's persisted state and the progress shown to users.
 *
 * @module
 */

import * as z from "zod";
import { type Course, courseOf, hasPassed, isStopped } from "./course.ts";
import type { Failure, Fleet, Memory, Pod, Reading, Step } from "./model.ts";
import { servingSlot } from "./progress.ts";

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
  verdict: z.string().optional(),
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
export function memoryOf(status: FleetStatus | undefined): Memory {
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
export function statusOf(fleet: Fleet, next: Step, generation: number, before: FleetStatus | undefined): FleetStatus {
  const { memory: { proven, failures }, pods } = fleet;
  const course = courseOf(fleet);
  const members = pods.filter(({ terminating }) => !terminating)
    .map((pod) => memberOf(pod, course, fleet.nowMs, before?.members?.find((one) => one.pod === pod.name)))
    .sort((one, other) => one.node < other.node ? -1 : one.node > other.node ? 1 : 0);
  const phase = phaseOf(fleet, course);
  const current = failures.filter((one) => course?.failures.includes(one));
  const conditions = conditionsOf(fleet, course, next, phase).map((one) => {
    const old = before?.conditions?.find(({ type }) => type === one.type);
    const isSame = old?.status === one.status && old.reason === one.reason;
    const lastTransitionTime = isSame ? old.lastTransitionTime : timeText(fleet.nowMs);
    return { ...one, lastTransitionTime, observedGeneration: generation };
  });
  return {
    phase,
    observedGeneration: generation,
    nodes: members.length,
    updated: members.filter(({ state }) => state === "current").length,
    failed: new Set(current.map(({ node }) => node)).size,
    target: course?.target,
    proven: { images: proven.images, bootstrap: proven.bootstrap },
    failures: failures.map(({ atMs, ...rest }) => ({ ...rest, at: timeText(atMs) })),
    conditions,
    members,
  };
}

/** Builds the status of a fleet that the operator cannot manage because of `problem`. Persisted state is preserved. */
export function unusableStatus(
  problem: string,
  generation: number,
  nowMs: number,
  before: FleetStatus | undefined,
): FleetStatus {
  const old = before?.conditions?.find(({ reason, message }) => reason === "Unusable" && message === problem);
  return {
    ...(before ?? { nodes: 0, updated: 0, failed: 0 }),
    phase: "Unusable",
    observedGeneration: generation,
    conditions: [{
      type: "Current",
      status: "False",
      reason: "Unusable",
      message: problem,
      lastTransitionTime: old?.lastTransitionTime ?? timeText(nowMs),
      observedGeneration: generation,
    }],
  };
}

function phaseOf(fleet: Fleet, course: Course | undefined): string {
  const { spec, pods } = fleet;
  if (pods.length === 0) return "Empty";
  if (course === undefined) return spec.undo ? "Undone" : "Current";
  if (isStopped(course, fleet)) return course.failures.length > 0 ? "Stopped" : "Aborted";
  if (spec.undo) return "Undoing";
  if (spec.paused) return "Paused";
  return course.places.some(hasPassed) ? "Rolling" : "Canary";
}

function conditionsOf(fleet: Fleet, course: Course | undefined, next: Step, phase: string) {
  const waits = next.kind === "wait" ? `waiting for ${next.for}` : "changing a pod";
  const failure = course?.failures.at(-1);
  const differing = fleet.pods.filter(({ differences }) => differences.length > 0);
  const is = (value: boolean) => value ? "True" as const : "False" as const;
  return [
    { type: "Current", status: is(course === undefined), reason: phase, message: waits },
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
  under_way: "moving",
  failed: "failed",
  silent: "silent",
} as const;

function memberOf(pod: Pod, course: Course | undefined, nowMs: number, before: Member | undefined): Member {
  const slot = servingSlot(pod);
  const reading = slot === undefined ? pod.readings.a ?? pod.readings.b : pod.readings[slot];
  const place = course?.places.find((one) => one.pod === pod);
  const told: Omit<Member, "node"> = reading === undefined
    ? { state: "silent", problem: "epochd has not been queried yet" }
    : memberOfReading(reading, nowMs);
  // `liveAt` is derived from two clocks and a network delay, so it jitters. Keep the previous value for the same epoch.
  const isSame = told.liveAt !== undefined && before?.epoch === told.epoch &&
    Math.abs(Date.parse(before?.liveAt ?? "") - Date.parse(told.liveAt)) < 10_000;
  return {
    ...told,
    liveAt: isSame ? before!.liveAt : told.liveAt,
    node: pod.node,
    pod: pod.name,
    state: place === undefined ? told.state : STATES[place.kind],
  };
}

/** Converts one epochd's status into an entry of `status.members`, without the node name. */
export function memberOfReading(reading: Reading, nowMs: number): Omit<Member, "node"> {
  if (reading.kind === "silent") return { state: "silent", problem: reading.problem };
  if (reading.kind !== "serves") {
    return { state: "moving", problem: reading.kind === "busy" ? reading.phase : "no slot is serving" };
  }
  return {
    state: "current",
    envoy: reading.version,
    bootstrap: reading.bootstrap.slice(0, 12),
    epoch: reading.epoch,
    liveAt: timeText(nowMs - reading.liveForMs),
    verdict: reading.verdict.kind,
    drains: reading.drains,
    refusals: reading.refusals.length,
  };
}

/** Formats a time as RFC 3339 in whole seconds, the resolution of Kubernetes timestamps. */
export function timeText(ms: number): string {
  return `${new Date(ms).toISOString().slice(0, 19)}Z`;
}
