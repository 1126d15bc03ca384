import { getHealth, isAdminSilent, isHung } from "../envoys/health.ts";
import { listenerProblem } from "../envoys/listener_health.ts";
import { formatAddress } from "../../base/address.ts";
import { type Child, type Epoch, extractEnvoyReleaseNumber } from "../model/epoch.ts";
import { lastKnownResources } from "../envoys/inventory.ts";
import type { Role } from "../model/fact.ts";
import type { DrainingEpoch } from "../model/envoys.ts";
import { drainDeadlineMs, isBeingTerminated } from "../drain/draining.ts";
import type { StandingBy } from "../model/peer_phases.ts";
import type { State } from "../model/state.ts";
import type { DrainingStatus, EpochStatus, ProbationStatus, ServiceStatus } from "./status.ts";
import { currentServingEpoch, listPredecessors, runningEnvoys, watchedEpoch } from "../envoys/running.ts";
import { isReady } from "./readiness.ts";
import type { Probation } from "../model/probation.ts";
import { FILE_INPUTS } from "../model/inputs.ts";
import type { QueuedChange } from "../model/desired.ts";
import type { Settings } from "../model/settings.ts";
import { deriveSyncStatus, listRolledBackInputs } from "../desired/sync.ts";

/** Derives the status of a service from its state. `nowMs` is on the monotonic clock of the events. */
export function deriveStatus(state: State, settings: Settings, nowMs: number): ServiceStatus {
  const { phase, queued } = state;
  const step = currentStep(state);
  const watched = watchedEpoch(state);
  const notes = [...(watched ? healthNotes(state, watched) : []), statusNote(state)];
  return {
    phase: phase.kind,
    step,
    ready: isReady(state),
    note: notes.filter((note) => note !== undefined).join("; ") || undefined,
    isAdminSilent: (watched && isAdminSilent(state, watched)) || undefined,
    isStalled: (watched && getHealth(state, watched).stall?.isOverdue) || undefined,
    epochs: runningEnvoys(state).map(([child, role]) => epochStatus(child, role, nowMs)),
    draining: state.draining.map((entry) => drainingStatus(state, entry, nowMs)),
    hasAdminLayer: currentServingEpoch(state)?.plan.adminLayer !== undefined || undefined,
    hasUdpListeners: state.hasUdpListeners || undefined,
    probation: state.probation && probationStatus(state.probation, nowMs),
    ...loadedResourcesStatus(state, nowMs),
    handoffs: state.handoffs - state.refusals,
    refusals: state.refusals,
    ...(state.debouncing && { isDebouncing: true }),
    waiting: queued && waitingStatus(state, queued, nowMs),
    sync: deriveSyncStatus(state, settings),
    refused: listRefusals(state, settings, nowMs),
    watch: FILE_INPUTS.flatMap((subject) => {
      const mode = state.watch[subject];
      if (mode === undefined) return [];
      const seen = state.observed[subject];
      const content = seen === undefined ? "not read yet" : seen.kind === "usable" ? seen.digest : seen.problem;
      return [{ subject, mode, content }];
    }),
    exitCode: phase.kind === "ended" ? phase.exitCode : undefined,
  };
}

type RefusalStatus = ServiceStatus["refused"][number];

function listRefusals(state: State, settings: Settings, nowMs: number): readonly RefusalStatus[] {
  const { failure, desiredSlot: { failure: takeover } } = state;
  const refusals = listRolledBackInputs(state, settings).map((
    { name, accepted, refusal, path, mark },
  ): RefusalStatus => ({
    refusal,
    bootstrapDigest: name === "bootstrap" ? accepted : undefined,
    binaryDigest: name === "binary" ? accepted : undefined,
    rolledBackFile: path,
    mark,
  }));
  if (takeover !== undefined) refusals.push({ refusal: takeover.refusal, agoMs: nowMs - takeover.atMs });
  if (failure === undefined) return refusals;
  const { refusal, plan, atMs, retry, isAtStart } = failure;
  const digests = { bootstrapDigest: plan.bootstrap || undefined, binaryDigest: plan.binary || undefined };
  const retryInMs = retry?.kind === "timer" ? Math.max(0, retry.atMs - nowMs) : undefined;
  return [...refusals, { refusal, ...digests, agoMs: nowMs - atMs, retryInMs, isAtStart }];
}

function currentStep({ phase, draining }: State): string | undefined {
  switch (phase.kind) {
    case "starting":
    case "replacing":
      return phase.step.kind === "initialising" && phase.step.lastResponse?.state === "LIVE"
        ? "checking"
        : phase.step.kind;
    case "stopping":
    case "joining":
      return phase.step.kind;
    case "handing_over":
      return phase.repairStep ?? (phase.vanishedSinceMs === undefined ? "successor_attached" : "successor_vanished");
    case "superseded":
      return phase.markerHeld ? "awaiting_ready" : undefined;
    case "serving":
      return draining.length === 0 ? undefined : "predecessor_drains";
    case "standing_by":
      return phase.cold?.plan === undefined ? phase.check.kind : "awaiting_end";
    case "pausing":
      return phase.goal.cause;
    case "idle":
    case "ended":
      return undefined;
  }
}

function waitingStatus(
  state: State,
  queued: QueuedChange,
  nowMs: number,
): NonNullable<ServiceStatus["waiting"]> {
  const { phase } = state;
  const { sources, sinceMs, waitReason: reason, untilMs, refusal } = queued;
  const common = {
    sources,
    forMs: nowMs - sinceMs,
    reason,
    startsInMs: untilMs === undefined ? undefined : Math.max(0, untilMs - nowMs),
    refusal,
  };
  if (reason === "handoff" && phase.kind === "replacing") return { ...common, handoff: phase.handoff.id };
  return reason === "predecessor_drains" ? { ...common, epoch: listPredecessors(state).at(-1)?.number } : common;
}

function drainingStatus(state: State, entry: DrainingEpoch, nowMs: number): DrainingStatus {
  const { number, process, sinceMs, usage, sharesUdp, isAborted } = entry;
  return {
    epoch: number,
    pid: process?.pid,
    drainingForMs: nowMs - sinceMs,
    endsInMs: Math.max(0, Math.min(drainDeadlineMs(state, entry), state.stopDrainsAtMs ?? Infinity) - nowMs),
    connections: usage?.connections,
    busyConnections: usage?.busyConnections,
    memoryBytes: usage?.memoryBytes,
    sharesUdp: sharesUdp || undefined,
    isAborted,
    isTerminating: isBeingTerminated(entry) || undefined,
  };
}

function probationStatus({ epoch, handoff, step }: Probation, nowMs: number): ProbationStatus {
  switch (step.kind) {
    case "running":
      return { epoch, handoff, outcome: "running", endsInMs: Math.max(0, step.endsAtMs - nowMs) };
    case "rolling_back": {
      const agoMs = nowMs - step.failedAtMs;
      return { epoch, handoff, outcome: "failed", why: step.why, agoMs, rollback: { kind: "pending" } };
    }
    case "ended": {
      const { outcome, why, endedAtMs, rollbackEpoch } = step;
      const rollback = rollbackEpoch === undefined ? undefined : { kind: "done", epoch: rollbackEpoch } as const;
      return { epoch, handoff, outcome, why, agoMs: nowMs - endedAtMs, rollback };
    }
  }
}

function loadedResourcesStatus(state: State, nowMs: number): Pick<ServiceStatus, "loaded"> {
  const newest = runningEnvoys(state).find(([, role]) => role === "newest")?.[0];
  const known = newest && lastKnownResources(state, newest);
  if (known === undefined) return {};
  const { last: { listeners, clusters, controlPlaneConnected: connected }, controlPlaneSinceMs, rejections } = known;
  const rejected = rejections.map(({ subscription }) => subscription);
  const controlPlane = connected === undefined ? undefined : { connected, forMs: nowMs - controlPlaneSinceMs };
  return { loaded: { listeners, clusters, rejected, controlPlane } };
}

function healthNotes(state: State, epoch: Epoch): readonly string[] {
  const { stall } = getHealth(state, epoch);
  if (isHung(state, epoch)) return [`the serving epoch is hung: ${stall?.detail}`];
  return [
    ...(stall?.isOverdue ? [stall.detail] : []),
    ...(isAdminSilent(state, epoch) ? ["the admin of the serving epoch does not respond, so handoffs wait"] : []),
  ];
}

function statusNote(state: State): string | undefined {
  const { phase, markerProblem } = state;
  if (phase.kind === "ended") return phase.reason;
  if (phase.kind === "stopping" && phase.after === "stand_by") return "draining; the other slot starts afterwards";
  if (phase.kind === "stopping" && phase.after !== undefined) return "draining; restarts at epoch 0 afterwards";
  if (phase.kind === "serving") {
    if (state.handBack !== undefined) return "rolling back: waiting for the other slot to take over";
    const problem = listenerProblem(state, phase.epoch);
    if (problem === "listeners_closed") return "another program closed its listeners, connections are refused";
    if (problem === "listeners_awaited") return "the control plane has not sent a listener yet";
    if (problem === "listeners_removed") return "the control plane removed all listeners, connections are refused";
    if (problem === "socket_file_lost") {
      return `its socket file ${state.listenerHealth?.lostSocketFile} is gone, replaced or closed`;
    }
    if (problem === "health_failed") return "another program failed its health check";
  }
  const older = state.draining.find(({ isOfOlderPod }) => isOfOlderPod);
  if (phase.kind === "serving" && older !== undefined) {
    return `epoch ${older.number} of another supervisor is draining; ready when it has exited`;
  }
  if (phase.kind === "handing_over") return `epoch ${phase.epoch.number + 1} of another supervisor is taking over`;
  if (phase.kind === "superseded") return `epoch ${phase.epoch.number + 1} of another supervisor is serving`;
  if (phase.kind === "standing_by") return standbyNote(phase);
  return markerProblem === undefined ? undefined : `ready marker: ${markerProblem}`;
}

function standbyNote({ isServed, epoch, check, cold }: StandingBy): string {
  if (!isServed) return "no Envoy is serving; the other slot has priority to start one";
  const serves = `${epoch === undefined ? "an epoch" : `epoch ${epoch}`} of the other slot serves`;
  if (cold?.plan !== undefined) return `${serves} until it has drained, then this slot starts`;
  if (check.kind === "able") return `${serves}, this slot can take over`;
  if (check.kind === "unknown") {
    return `${serves}, but its admin has not reported a hot restart version: unknown whether this slot can take over`;
  }
  return check.kind === "unable" ? `${serves}, this slot cannot take over: ${check.refusal.detail}` : serves;
}

function epochStatus(child: Child | Epoch, role: Role, nowMs: number): EpochStatus {
  const { plan } = child;
  return {
    epoch: child.number,
    attempt: child.attempt,
    role,
    pid: child.pid,
    ...("version" in child
      ? { version: extractEnvoyReleaseNumber(child.version), liveForMs: nowMs - child.liveAtMs }
      : {}),
    bootstrapDigest: plan.bootstrap,
    binaryDigest: plan.binary,
    admin: formatAddress(plan.admin),
    ageMs: nowMs - child.spawnedAtMs,
  };
}
