// Owns: the start of a supervisor that shares its base id with another pod: lock, look, check, repair, join or start afresh.
// Must not: hold the table (join_table.ts), or start anything without the lock.

import type { Event } from "../model/event.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import type { Plan } from "../model/epoch.ts";
import type { PeerObservation } from "../model/peer_observation.ts";
import type { Joining } from "../model/peer_phases.ts";
import type { PeerEpoch, StartGoal } from "../model/envoys.ts";
import { type Refusal, refusal } from "../model/refusal.ts";
import {
  CONTROL_PLANE_POLL_MS,
  GIVE_WAY_MS,
  LOOK_FAST_MS,
  LOOK_MS,
  PREDECESSOR_MARGIN_MS,
  SEEK_MS,
  SEEN_MS,
} from "../model/timing.ts";
import { begin } from "../lifecycle/recovery.ts";
import { abandon } from "../lifecycle/cold_restart.ts";
import { awaitUnfinished } from "../drain/orphans.ts";
import { classify, epochToJoin, newestSlot, type Verdict, verdict } from "./join_table.ts";
import { tellRepair } from "../envoys/segment.ts";
import { standBy } from "../drain/stand_in.ts";
import { beginFirst } from "../lifecycle/starting.ts";
import { end } from "../lifecycle/shutdown.ts";
import { takeoverFailed } from "../coordination/takeover.ts";

type StepOf<K extends Joining["step"]["kind"]> = Extract<Joining["step"], { kind: K }>;

/** What a supervisor comes for. */
export type Aim = Partial<Pick<Joining, "wish" | "takeover" | "gapSinceMs">>;

/** A slot of a pod that was not asked to take over joins no Envoy. */
export function beginJoining(b: StepBuilder, tries: number, { wish, takeover, gapSinceMs }: Aim = {}): void {
  const attempt = b.nextAttempt();
  b.to({
    kind: "joining",
    attempt,
    sinceMs: b.nowMs,
    tries,
    told: false,
    newestSlot: undefined,
    wish,
    takeover,
    gapSinceMs,
    adopted: undefined,
    step: { kind: "locking" },
  });
  b.do({ kind: "take_handoff_lock", attempt, waitMs: b.settings.liveTimeoutMs });
  const { slot, verdict, rollbackWithinMs } = b.settings;
  if (slot !== undefined && (verdict !== undefined || rollbackWithinMs > 0)) b.do({ kind: "ask_refused" });
}

/** Every event while this supervisor looks for a peer's epoch. */
export function joining(b: StepBuilder, phase: Joining, event: Event): void {
  const { step, attempt } = phase;
  if (event.kind === "timer") {
    if (step.kind === "looking" && event.name === "observe_peers") {
      b.do({ kind: "observe_peers", askOwner: true, probeLock: false });
    }
    if (step.kind === "deciding" && event.name === "observe_peers") lookAgain(b, step.plan);
    if (step.kind === "standing_back" && event.name === "observe_peers") {
      b.do({ kind: "observe_peers", probeLock: false });
    }
    if (step.kind === "giving_way" && event.name === "observe_peers") {
      beginJoining(b, phase.tries, { takeover: phase.takeover });
    }
    if (step.kind === "awaiting_control_plane" && event.name === "control_plane_poll") ask(b, attempt, step);
    return;
  }
  if (!("attempt" in event)) {
    if (event.kind !== "peers_observed" || event.askedAtMs < phase.sinceMs) return;
    if (step.kind === "standing_back") {
      if (isSucceeded(event.observation)) return b.timer("observe_peers", LOOK_MS);
      return beginJoining(b, phase.tries, { takeover: phase.takeover });
    }
    if (step.kind !== "looking" && step.kind !== "deciding") return;
    const orphan = awaitUnfinished(b, phase, event.observation);
    if (orphan === "waiting") return;
    if (orphan !== "none") return giveUp(b, phase, 4, orphan);
    const { awaited: _, ...now } = phase;
    // What stood by for it is not needed any more.
    if (phase.awaited !== undefined) b.to(now);
    return step.kind === "looking" ? looked(b, now, event.observation) : decide(b, now, step, event.observation);
  }
  if (event.attempt !== attempt) return;
  if (step.kind === "locking" && event.kind === "handoff_lock") return locked(b, phase, event.taken, event.problem);
  if (step.kind === "preflight" && event.kind === "preflight_refused") {
    const { refusal: why } = event;
    b.say({ kind: "preflight_refused", refusal: why, tookMs: b.nowMs - step.beganAtMs });
    return giveUp(b, phase, 3, `${why.name}: ${why.detail}`, why);
  }
  if (step.kind === "preflight" && event.kind === "preflight_passed") {
    const { plan, cached, known } = event;
    const { bootstrapDigest, binaryDigest } = plan;
    const tookMs = b.nowMs - step.beganAtMs;
    const how = known === undefined ? {} : { known };
    b.say({ kind: "preflight_passed", cached, ...how, tookMs, bootstrapDigest, binaryDigest });
    const now: Joining = { ...phase, sinceMs: b.nowMs };
    const next = { kind: "deciding", plan, controlPlane: "unasked" } as const;
    b.to({ ...now, step: next });
    // The lock is ours: what was seen a moment ago has had no time to become something else.
    const isFresh = tookMs < SEEN_MS && verdict(step.seen) === "join_by_admin";
    return isFresh ? decide(b, now, next, step.seen) : lookAgain(b, plan);
  }
  if (step.kind === "awaiting_control_plane" && event.kind === "inventory") {
    return heard(b, phase, step, event.inventory?.controlPlaneConnected !== false);
  }
  if (step.kind === "repairing" && event.kind === "segment_repaired") {
    if (event.outcome.kind !== "clean") tellRepair(b, event.outcome);
    return begin(b, step.goal);
  }
}

/** This supervisor can't start what it came for: it ends, unless it is a slot that was asked to take over. */
function giveUp(b: StepBuilder, { takeover }: Joining, exitCode: 3 | 4, reason: string, why?: Refusal): void {
  if (takeover === undefined) return end(b, exitCode, reason);
  b.set({ refusals: b.state.refusals + 1 });
  takeoverFailed(b, takeover, why ?? refusal("handoff_elsewhere", reason));
}

function lookAgain(b: StepBuilder, { admin }: Plan): void {
  b.do({ kind: "observe_peers", admin, askOwner: true, probeLock: false });
}

function locked(b: StepBuilder, phase: Joining, taken: boolean, problem: string | undefined): void {
  if (problem !== undefined) return giveUp(b, phase, 3, problem);
  const waitedMs = b.nowMs - phase.sinceMs;
  if (!taken) {
    if (waitedMs >= 2 * b.settings.liveTimeoutMs) {
      return giveUp(b, phase, 4, `another supervisor has held handoff.lock for ${Math.round(waitedMs / 1000)} s`);
    }
    b.say({ kind: "handoff_lock_awaited", waitedMs });
    return b.do({ kind: "take_handoff_lock", attempt: phase.attempt, waitMs: b.settings.liveTimeoutMs });
  }
  b.to({ ...phase, sinceMs: b.nowMs, step: { kind: "looking" } });
  b.do({ kind: "observe_peers", askOwner: true, probeLock: false });
}

/** No Envoy there: an ordinary start. Otherwise what its owner.json says is taken over before the checks. */
function looked(b: StepBuilder, phase: Joining, seen: PeerObservation): void {
  const { wish, tries, takeover } = phase;
  if (seen.otherBase !== undefined) {
    const { baseId, pod } = seen.otherBase;
    const todo = "another base id takes a state directory of its own, or a delete-first roll";
    return end(b, 3, `the state directory is that of base id ${baseId}, where an Envoy of ${pod} lives: ${todo}`);
  }
  // Slots take over from each other again and again, when they are asked.
  if (b.settings.slot === undefined && isSucceeded(seen)) {
    b.say({ kind: "successor_left_alone", epoch: seen.owner?.epoch ?? 0, pod: seen.owner?.pod ?? "unknown" });
    b.to({ ...phase, step: { kind: "standing_back" } });
    return b.timer("observe_peers", LOOK_MS);
  }
  if (verdict(seen) === "fresh_start") {
    if (wish === undefined) return beginAlone(b, phase, seen);
    // Its predecessor is gone together with it.
    return begin(b, wish.peerEpoch === undefined ? wish : { ...wish, cause: "crash", number: 0, peerEpoch: undefined });
  }
  const peerEpoch = wish?.peerEpoch;
  if (wish !== undefined && peerEpoch !== undefined && isAlone(seen, peerEpoch.epoch)) return repair(b, phase, wish);
  abandon(b, phase, "superseded");
  // The other slot was quicker.
  if (b.settings.slot !== undefined && takeover === undefined) {
    return b.next({ kind: "stand_by", mayStartAtMs: b.nowMs });
  }
  preflight(b, { ...phase, wish: undefined, tries }, seen);
}

/**
 * The pod that has taken over from this one serves, and its supervisor lives: this container would bring the older bootstrap back, and the roll
 * would wait for the other pod to be Ready again.
 */
function isSucceeded(seen: PeerObservation): boolean {
  return seen.hasSucceededUs === true && seen.slots.length > 0 && classify(seen).beat === "fresh";
}

/** What was taken over from a supervisor that is gone binds no longer. A slot goes on with the bootstrap that served last. */
function beginAlone(b: StepBuilder, { takeover, gapSinceMs }: Joining, { owner }: PeerObservation): void {
  b.do({ kind: "adopt" });
  beginFirst(b, { takeover, gapSinceMs, snapshot: b.settings.slot && owner?.slot?.bootstrap });
}

function isAlone({ slots }: PeerObservation, epoch: number): boolean {
  return slots.length === 1 && slots[0] === epoch % 3;
}

/**
 * Concurrency must be equal in every epoch. The parent ends when this child's parent-shutdown-time says so (a parent started with 3 s
 * under a child with 9 s ended after 9.2 s), so it must fit into what the other pod's grace period bears.
 */
function preflight(b: StepBuilder, phase: Joining, seen: PeerObservation): void {
  const { identity } = seen;
  const owner = seen.sameBoot === true ? seen.owner : undefined;
  const concurrency = identity?.concurrency ?? owner?.concurrency;
  if (concurrency !== undefined) {
    const graceMs = owner?.gracePeriodMs ?? 0;
    const bearsMs = graceMs > 0 ? Math.max(1_000, wholeSeconds(graceMs - PREDECESSOR_MARGIN_MS / 2)) : Infinity;
    const parentShutdownTimeMs = Math.min(b.settings.parentShutdownTimeMs, bearsMs);
    const pod = owner?.pod ?? "unknown";
    b.say({ kind: "settings_adopted", concurrency, parentShutdownTimeMs, pod });
    b.do({ kind: "adopt", concurrency, parentShutdownTimeMs });
  }
  const { attempt } = phase;
  b.to({ ...phase, adopted: concurrency, step: { kind: "preflight", beganAtMs: b.nowMs, seen } });
  const { hotRestartVersion } = identity ?? {};
  // By its admin it is certain that what owner.json speaks of serves.
  const proven = verdict(seen) === "join_by_admin" && owner?.epoch === identity?.epoch ? owner?.proof : undefined;
  const { takeover } = phase;
  // Who asks for a takeover wants the bootstrap of now, refused or not, as with a restart. Where the other slot only leaves, nothing else changes.
  const snapshot = takeover === undefined ? b.state.first : takeover.leaves ? seen.owner?.slot?.bootstrap : undefined;
  b.do({
    kind: "preflight",
    attempt,
    depth: "full",
    provenKeys: [],
    joining: true,
    ...(snapshot === undefined ? {} : { snapshot }),
    ...(takeover?.handoff.force ? { force: true } : {}),
    ...(hotRestartVersion === undefined ? {} : { hotRestartVersion }),
    ...(proven === undefined ? {} : { proven }),
  });
}

function wholeSeconds(ms: number): number {
  return Math.floor(ms / 1_000) * 1_000;
}

function decide(b: StepBuilder, phase: Joining, step: StepOf<"deciding">, seen: PeerObservation): void {
  const how = verdict(seen);
  const { tries } = phase;
  const { plan } = step;
  const goal: StartGoal = {
    cause: "first",
    number: 0,
    plan,
    peerEpoch: undefined,
    gapSinceMs: undefined,
    tries,
    takeover: phase.takeover,
  };
  if (how === "fresh_start") return beginAlone(b, phase, seen);
  if (phase.newestSlot !== undefined && !seen.slots.includes(phase.newestSlot)) {
    b.to({ ...phase, step: { kind: "giving_way" } });
    return b.timer("observe_peers", GIVE_WAY_MS);
  }
  const boundMs = seekMs(b, seen);
  const mayWait = how.startsWith("wait") && b.nowMs - phase.sinceMs < boundMs;
  if (mayWait) {
    if (!phase.told) b.say({ kind: "predecessor_sought", slots: seen.slots, boundMs, why: how });
    b.to({ ...phase, told: true, newestSlot: seen.slots.length > 1 ? newestSlot(seen.slots) : undefined });
    return b.timer("observe_peers", LOOK_FAST_MS);
  }
  const isNews = seen.identity?.concurrency !== undefined && seen.identity.concurrency !== phase.adopted;
  // The first look knew no address to ask at: without an owner only the bootstrap names one.
  if (isNews) return preflight(b, phase, seen);
  const epoch = epochToJoin(seen, how) ?? 0;
  if (plan.controlPlaneClusters !== undefined && step.controlPlane === "unasked" && proofOf(how) === "admin") {
    const admin = seen.sameBoot === true && seen.owner !== undefined ? seen.owner.admin : plan.admin;
    const asking = { kind: "awaiting_control_plane", plan, admin, epoch, sinceMs: b.nowMs, told: false } as const;
    b.to({ ...phase, step: asking });
    return ask(b, phase.attempt, asking);
  }
  const orphan = seen.launches?.orphans.find((one) => one.epoch % 3 === epoch % 3);
  if (orphan !== undefined && !standBy(b, epoch, seen)) return b.timer("observe_peers", LOOK_FAST_MS);
  const pod = seen.owner === undefined ? {} : { pod: seen.owner.pod };
  b.say({ kind: "predecessor_found", epoch, by: proofOf(how), ...pod });
  const orphaned = orphan === undefined ? {} : { orphanPid: orphan.pid };
  const peerEpoch: PeerEpoch = { epoch, sinceMs: b.nowMs, boundMs: boundOf(b, seen), ...orphaned };
  repair(b, phase, { ...goal, cause: "join", number: epoch + 1, peerEpoch });
}

function ask(
  b: StepBuilder,
  attempt: number,
  { admin, plan: { controlPlaneClusters } }: StepOf<"awaiting_control_plane">,
): void {
  const clusters = controlPlaneClusters === undefined ? {} : { controlPlaneClusters };
  b.do({ kind: "ask_inventory", attempt, admin, ...clusters });
}

/** A successor that is made while the control plane is away would be LIVE without clusters while its parent drains. */
function heard(b: StepBuilder, phase: Joining, step: StepOf<"awaiting_control_plane">, isThere: boolean): void {
  if (isThere) {
    const { plan } = step;
    // Much may have happened meanwhile.
    b.to({ ...phase, sinceMs: b.nowMs, step: { kind: "deciding", plan, controlPlane: "there" } });
    return lookAgain(b, plan);
  }
  const boundMs = b.settings.controlPlaneWaitMs;
  if (b.nowMs - step.sinceMs >= boundMs) {
    const who = `epoch ${step.epoch} of another supervisor`;
    const why = refusal(
      "control_plane_away",
      `${who} has been disconnected from its control plane for ${boundMs / 1000} s`,
    );
    return giveUp(b, phase, 4, `${why.name}: ${why.detail}`, why);
  }
  if (!step.told) {
    b.say({ kind: "control_plane_awaited", epoch: step.epoch, boundMs });
    b.to({ ...phase, step: { ...step, told: true } });
  }
  b.timer("control_plane_poll", CONTROL_PLANE_POLL_MS);
}

function seekMs(b: StepBuilder, { slots, owner, identity }: PeerObservation): number {
  if (slots.length > 1) {
    return (owner?.parentShutdownTimeMs ?? b.settings.parentShutdownTimeMs) + PREDECESSOR_MARGIN_MS;
  }
  // Started by a supervisor that takes no handoff.lock, and not LIVE yet.
  const starts = identity?.state === "INITIALIZING" || identity?.state === "PRE_INITIALIZING";
  return starts ? b.settings.liveTimeoutMs : SEEK_MS;
}

/**
 * A supervisor may have been killed while its child started, and the flag would end every other child. This one holds the lock and one
 * Envoy is there, which serves: no other initialises.
 */
function repair(b: StepBuilder, phase: Joining, goal: StartGoal): void {
  b.to({ ...phase, step: { kind: "repairing", goal } });
  b.do({ kind: "repair_segment", attempt: phase.attempt });
}

/** How long after LIVE its sockets may be there: this child's parent-shutdown-time rules. */
function boundOf(b: StepBuilder, seen: PeerObservation): number {
  const grace = seen.owner?.gracePeriodMs ?? 0;
  const ownMs = b.settings.parentShutdownTimeMs;
  return (grace > 0 ? Math.min(ownMs, grace) : ownMs) + PREDECESSOR_MARGIN_MS;
}

function proofOf(how: Verdict): "admin" | "beat" | "sockets" {
  if (how === "join_by_admin" || how === "wait_then_by_admin") return "admin";
  return how === "join_by_beat" || how === "wait_then_by_beat" ? "beat" : "sockets";
}
