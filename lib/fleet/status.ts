// Owns: the status of an EnvoyFleet: what the operator remembers there, and what people read. Must not: write it.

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
  bootstrap: z.string().optional().describe("the first digits of its digest"),
  epoch: count.optional(),
  liveAt: z.iso.datetime().optional(),
  verdict: z.string().optional(),
  drains: z.boolean().optional().describe("an epoch before it still drains"),
  refusals: count.optional().describe("what epochd refused and will not try again by itself"),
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
  target: z.string().optional().describe("what the pods are brought to now"),
  proven: z.object({ images: images.optional(), bootstrap: z.string().optional() }).optional()
    .describe("what all nodes had last"),
  failures: z.array(failure).optional(),
  conditions: z.array(condition).optional(),
  members: z.array(member).optional(),
});

export type FleetStatus = z.infer<typeof statusSchema>;
export interface Member extends z.infer<typeof member> {
  /** Where one supervisor of a list of hosts runs several; a pod of a fleet runs one. */
  readonly service?: string;
}

/** As a fleet is shown; one that no operator has seen yet has no status. */
export interface NamedStatus {
  readonly name: string;
  readonly status: Partial<Omit<FleetStatus, "members">> & { readonly members?: readonly Member[] | undefined };
}

export function memoryOf(status: FleetStatus | undefined): Memory {
  const { images, bootstrap } = status?.proven ?? {};
  return {
    proven: { ...(images === undefined ? {} : { images }), ...(bootstrap === undefined ? {} : { bootstrap }) },
    failures: (status?.failures ?? []).map(({ at, reason, ...rest }) => ({
      ...rest,
      reason: reason as Failure["reason"],
      atMs: Date.parse(at),
    })),
  };
}

/** `before`: so that what has not changed keeps its time, and an equal status need not be written. */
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
    ...(course === undefined ? {} : { target: course.target }),
    proven: {
      ...(proven.images === undefined ? {} : { images: proven.images }),
      ...(proven.bootstrap === undefined ? {} : { bootstrap: proven.bootstrap }),
    },
    failures: failures.map(({ atMs, ...rest }) => ({ ...rest, at: timeText(atMs) })),
    conditions,
    members,
  };
}

/** The operator can do nothing for the fleet; what it remembers of it stays. */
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
  const waits = next.kind === "wait" ? `waits for ${next.for}` : "changes a pod";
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
        ? "no pod differs from the template in what can't be patched"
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
    ? { state: "silent", problem: "epochd was not asked yet" }
    : memberOfReading(reading, nowMs);
  // Two clocks and a network lie between: the same epoch keeps its time.
  const isSame = told.liveAt !== undefined && before?.epoch === told.epoch &&
    Math.abs(Date.parse(before?.liveAt ?? "") - Date.parse(told.liveAt)) < 10_000;
  return {
    ...told,
    ...(isSame ? { liveAt: before!.liveAt! } : {}),
    node: pod.node,
    pod: pod.name,
    state: place === undefined ? told.state : STATES[place.kind],
  };
}

export function memberOfReading(reading: Reading, nowMs: number): Omit<Member, "node"> {
  if (reading.kind === "silent") return { state: "silent", problem: reading.problem };
  if (reading.kind !== "serves") {
    return { state: "moving", problem: reading.kind === "busy" ? reading.phase : "no slot serves" };
  }
  return {
    state: "current",
    ...(reading.version === undefined ? {} : { envoy: reading.version }),
    bootstrap: reading.bootstrap.slice(0, 12),
    epoch: reading.epoch,
    liveAt: timeText(nowMs - reading.liveForMs),
    verdict: reading.verdict.kind,
    drains: reading.drains,
    refusals: reading.refusals.length,
  };
}

/** Kubernetes' times have whole seconds. */
export function timeText(ms: number): string {
  return `${new Date(ms).toISOString().slice(0, 19)}Z`;
}
