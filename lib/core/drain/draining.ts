/**
 * Keeps the list of draining epochs, and terminates each when it is empty or has reached a limit. A predecessor and
 * an aborted successor differ only in their deadline and in the reason that is reported for it.
 *
 * Any supervisor can query and signal any epoch of its base id through that epoch's relay. An empty epoch is terminated
 * by the supervisor that started it. The serving supervisor enforces the limits, and terminates an empty Envoy that
 * epochd did not start.
 *
 * @module
 */

import type { CutReason, ObservedEpoch } from "../model/draining.ts";
import type { DrainingEpoch } from "../model/envoys.ts";
import type { ChildSignal } from "../model/effect.ts";
import { type Epoch, type Exit, isCleanExit } from "../model/epoch.ts";
import type { Event } from "../model/event.ts";
import { type Refusal, refusal } from "../model/refusal.ts";
import { isReplaceablePod } from "../model/settings.ts";
import type { State } from "../model/state.ts";
import { pacedDelayMs } from "../model/pacing.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { DRAIN_POLL_FIRST_MS, DRAIN_POLL_MAX_MS, EMPTY_FOR_MS, KILL_AFTER_MS } from "../model/timing.ts";
import { currentServingEpoch, getRole, listPredecessors } from "../envoys/running.ts";
import { buildEpochExitedFact, drainTimeoutMs } from "../envoys/termination.ts";

/**
 * Adds an epoch to the list, and polls it immediately.
 *
 * @param successor Its parent shutdown time sets the deadline. Absent if a peer started the successor.
 */
export function trackDrainingEpoch(
  b: StepBuilder,
  entry: Pick<DrainingEpoch, "number"> & Partial<DrainingEpoch>,
  successor?: Pick<Epoch, "plan">,
): void {
  const { settings, state } = b;
  if (!entry.isAborted && listPredecessors(state).some(({ number }) => number === entry.number)) return;
  const sinceMs = entry.sinceMs ?? b.nowMs;
  const isOfOlderPod = entry.process === undefined && isReplaceablePod(settings);
  const deadlineMs = sinceMs + (successor?.plan.parentShutdownTimeMs ?? settings.parentShutdownTimeMs);
  const added = { sharesUdp: state.hasUdpListeners === true, isOfOlderPod, deadlineMs, ...entry, sinceMs };
  b.set({ draining: [added, ...state.draining].sort((one, other) => other.number - one.number) });
  b.setTimer("drain_poll", 0);
}

/** Makes a LIVE successor that will not be committed close its listeners, and gives it `drain_time` to finish. */
export function abortSuccessor(b: StepBuilder, process: Epoch): void {
  const { number, attempt, admin } = process;
  b.addEffects({ kind: "abort", attempt, admin });
  const deadlineMs = b.nowMs + drainTimeoutMs(b, process);
  trackDrainingEpoch(b, { number, process, isAborted: true, sharesUdp: false, deadlineMs });
}

/** Requests the state of all draining epochs. */
export function pollDrainingEpochs(b: StepBuilder): void {
  b.addEffects({ kind: "query_draining" });
  // The response sets the timer again. This one is for a poll that fails, as it does without a free descriptor.
  if (b.state.draining.length > 0) b.setTimer("drain_poll", 2 * DRAIN_POLL_MAX_MS);
}

/** Updates the list from a poll, terminates the epochs that are due, and schedules the next poll. */
export function onDrainingEpochsObserved(
  b: StepBuilder,
  { sentAtMs, epochs, isMemoryShort }: Extract<Event, { kind: "draining_observed" }>,
): void {
  b.set({ isMemoryShort });
  const serving = currentServingEpoch(b.state);
  for (const { number, drainingForMs, isOwn } of epochs) {
    if (serving === undefined || isOwn || drainingForMs === undefined || number >= serving.number) continue;
    trackDrainingEpoch(b, { number, sinceMs: sentAtMs - drainingForMs }, serving);
  }
  for (const entry of b.state.draining) {
    if (sentAtMs < entry.sinceMs) continue;
    const pid = entry.isAborted && entry.process?.pid;
    const seen = epochs.find(({ number, abortedPid }) => number === entry.number && abortedPid === pid);
    // An epoch that accepts connections again is a new one with the same number.
    const isGone = seen === undefined || (entry.wasSeenDraining && seen.drainingForMs === undefined);
    if (isGone && entry.process === undefined) {
      // A successor of the serving epoch makes that send Terminate early.
      if (epochs[0]?.number === serving?.number) markUnreadUdpSockets(b, entry);
      removeDrainingEpoch(b, entry);
    } else updateFromPoll(b, entry, seen);
  }
  for (const entry of b.state.draining) if (sentAtMs >= entry.sinceMs) terminateIfDue(b, entry);
  // This poll says nothing about an epoch that began to drain after it was sent.
  if (b.state.draining.some(({ sinceMs }) => sentAtMs < sinceMs)) return b.setTimer("drain_poll", 0);
  const dueTimes = b.state.draining.flatMap((entry) => listPollTimesMs(b, entry)).filter((atMs) => atMs > b.nowMs);
  if (dueTimes.length > 0) b.setTimer("drain_poll", Math.min(...dueTimes) - b.nowMs);
}

function updateFromPoll(b: StepBuilder, entry: DrainingEpoch, seen: ObservedEpoch | undefined): void {
  const usage = seen?.usage;
  const droppedUdpPackets = usage?.droppedUdpPackets ?? entry.droppedUdpPackets;
  const packets = (droppedUdpPackets ?? 0) - (entry.droppedUdpPackets ?? 0);
  if (packets > 0 && entry.process !== undefined) {
    b.report({ kind: "udp_packets_dropped", epoch: entry.number, packets });
  }
  // Until `drain_time` has passed, Envoy closes keep-alive connections itself, after a response, which no client notices.
  const holding = b.nowMs >= drainTimeEndMs(b, entry) ? usage?.busyConnections : usage?.connections;
  updateDrainingEpoch(b, entry, {
    usage,
    droppedUdpPackets,
    isUnresponsive: usage === undefined,
    isOrphan: usage === undefined ? entry.isOrphan : !usage.hasSupervisor,
    wasSeenDraining: entry.wasSeenDraining || seen?.drainingForMs !== undefined,
    sharesUdp: seen?.drainingForMs === undefined ? entry.sharesUdp : seen.sharesUdp === true,
    quietSinceMs: holding === 0 ? entry.quietSinceMs ?? b.nowMs : undefined,
  });
}

/** Changes fields of a draining epoch. */
export function updateDrainingEpoch(b: StepBuilder, entry: DrainingEpoch, patch: Partial<DrainingEpoch>): void {
  b.set({ draining: b.state.draining.map((one) => isSameEnvoy(one, entry) ? { ...one, ...patch } : one) });
}

function isSameEnvoy(one: DrainingEpoch, other: DrainingEpoch): boolean {
  return one.number === other.number && one.process?.attempt === other.process?.attempt;
}

function terminateIfDue(b: StepBuilder, entry: DrainingEpoch): void {
  const { number: epoch, process, signalledAtMs, sinceMs, usage, isAborted } = entry;
  if (signalledAtMs !== undefined) {
    if (b.nowMs - signalledAtMs < KILL_AFTER_MS) return;
    b.report({ kind: "epoch_ending", epoch, pid: process?.pid, signal: "SIGKILL", role: getRole(entry) });
    signalDrainingEpoch(b, entry, "SIGKILL");
    return updateDrainingEpoch(b, entry, { signalledAtMs: b.nowMs, kills: (entry.kills ?? 0) + 1 });
  }
  const of = { epoch, drainedMs: b.nowMs - sinceMs, isAborted };
  const why = entry.cutReason ?? findExceededLimit(b, entry);
  if (isEmpty(b, entry) && (why !== undefined || !isLingering(b, entry))) {
    b.report({ kind: "predecessor_empty", ...of, idleConnections: usage?.connections ?? 0 });
  } else if (why !== undefined) b.report({ kind: "drain_cut", ...of, why, connections: usage?.connections });
  else return;
  // An epoch that was paused with SIGSTOP handles SIGTERM only once it continues.
  for (const signal of ["SIGTERM", "SIGCONT"] as const) signalDrainingEpoch(b, entry, signal);
  updateDrainingEpoch(b, entry, { signalledAtMs: b.nowMs });
}

function isEmpty(b: StepBuilder, entry: DrainingEpoch): boolean {
  const { quietSinceMs, sharesUdp, process } = entry;
  const isResponsible = process !== undefined || (entry.isOrphan === true && enforcesLimits(b.state));
  return isResponsible && !sharesUdp && quietSinceMs !== undefined && b.nowMs - quietSinceMs >= EMPTY_FOR_MS;
}

/**
 * Whether a predecessor has no connections in use, and stays for a further `drain_time` only so that its tracers and
 * access logs send what they have buffered.
 */
function isLingering(b: Moment, { process, quietSinceMs, sharesUdp, isAborted }: DrainingEpoch): boolean {
  const { plan } = process ?? currentServingEpoch(b.state) ?? {};
  if (!plan?.buffersTelemetry || quietSinceMs === undefined || sharesUdp || isAborted) return false;
  return b.nowMs - quietSinceMs < EMPTY_FOR_MS + (plan.drainTimeMs ?? b.settings.drainTimeMs);
}

function findExceededLimit(b: StepBuilder, entry: DrainingEpoch): CutReason | undefined {
  const { state, settings, nowMs } = b;
  // Only the supervisor of the successor knows when that starts to read the shared UDP sockets.
  if (!enforcesLimits(state) && (entry.process === undefined || (entry.sharesUdp && !entry.isUnresponsive))) {
    return undefined;
  }
  if (mustExitBeforeStop(state, entry) && nowMs >= (state.stopDrainsAtMs ?? Infinity)) return "stop";
  // Let the epoch's own successor or supervisor act first, and step in only if that hangs.
  const marginMs = entry.sharesUdp || (entry.process === undefined && !entry.isOrphan) ? KILL_AFTER_MS : 0;
  if (nowMs >= drainDeadlineMs(state, entry) + marginMs) return entry.isAborted ? "abort" : "deadline";
  // Aborted successors have a limit of their own, because a failed change must not cut the streams of a predecessor.
  const rivals = state.draining.filter((one) => one.isAborted === entry.isAborted && !isBeingTerminated(one));
  const rank = sortByPriority(b, rivals).findIndex((one) => isSameEnvoy(one, entry));
  const limit = entry.sharesUdp ? 1 : settings.maxDrainingEpochs;
  return currentServingEpoch(state) !== undefined && rank >= limit ? "limit" : undefined;
}

/** What is needed to judge the draining epochs outside a step too. */
export type Moment = Pick<StepBuilder, "state" | "settings" | "nowMs">;

/** Returns the draining epochs that the next handoff would terminate although they are still in use. */
export function listDisplacedEpochs(b: Moment): readonly DrainingEpoch[] {
  const draining = sortByPriority(b, remainingPredecessors(b.state));
  const oldestOwn = b.state.isMemoryShort ? draining.findLast(({ process }) => process !== undefined) : undefined;
  return draining.filter((entry, index) =>
    entry.sharesUdp || entry === oldestOwn || index >= b.settings.maxDrainingEpochs - 1
  ).filter((entry) => !isLingering(b, entry));
}

/** Describes the connections that the next handoff would cut, and how to avoid that. Undefined if there are none. */
export function describeCutsOfNextHandoff(b: Moment): string | undefined {
  const cut = listDisplacedEpochs(b).filter(({ usage }) => usage?.busyConnections !== 0);
  if (cut.length === 0) return undefined;
  const parts = cut.map(({ number, usage }) =>
    `${usage?.connections ?? "the"} connection${usage?.connections === 1 ? "" : "s"} of draining epoch ${number}`
  );
  const remedy = cut.some(({ sharesUdp }) => sharesUdp)
    ? "with UDP listeners only one epoch can drain"
    : b.state.isMemoryShort
    ? "a higher memory limit avoids this"
    : `a max_draining_epochs above ${b.settings.maxDrainingEpochs} avoids this`;
  return `${parts.join(" and ")} (${remedy})`;
}

/** Sorts draining epochs in the order in which they are kept at a limit: newest first, but the lingering ones last. */
export function sortByPriority(b: Moment, entries: readonly DrainingEpoch[]): readonly DrainingEpoch[] {
  return entries.toSorted((one, other) => Number(isLingering(b, one)) - Number(isLingering(b, other)));
}

function listPollTimesMs(b: StepBuilder, entry: DrainingEpoch): readonly number[] {
  const { nowMs, state } = b;
  const { sinceMs, quietSinceMs, signalledAtMs } = entry;
  const intervalMs = Math.min(DRAIN_POLL_MAX_MS, Math.max(DRAIN_POLL_FIRST_MS, (nowMs - sinceMs) / 4));
  if (signalledAtMs !== undefined) return [nowMs + DRAIN_POLL_FIRST_MS];
  const emptyAtMs = (quietSinceMs ?? -Infinity) + EMPTY_FOR_MS;
  const nextMs = emptyAtMs > nowMs ? emptyAtMs : nowMs + pacedDelayMs(state.queryCosts.draining_observed, intervalMs);
  return [nextMs, drainTimeEndMs(b, entry), drainDeadlineMs(state, entry), state.stopDrainsAtMs ?? 0];
}

function enforcesLimits({ phase }: State): boolean {
  return phase.kind === "serving" || phase.kind === "replacing" || phase.kind === "stopping";
}

/** Returns when the epoch is terminated at the latest. */
export function drainDeadlineMs(state: State, { deadlineMs, sharesUdp }: DrainingEpoch): number {
  const successor = sharesUdp ? currentServingEpoch(state) : undefined;
  const afterMs = successor?.terminatesParentAfterMs;
  return successor === undefined || afterMs === undefined ? deadlineMs : successor.liveAtMs + afterMs;
}

/** Returns when the epoch has had its `drain_time`. */
export function drainTimeEndMs({ settings }: StepBuilder, { sinceMs, process }: DrainingEpoch): number {
  return sinceMs + (process?.plan.drainTimeMs ?? settings.drainTimeMs);
}

/** Returns the predecessors that are not being terminated, newest first. */
export function remainingPredecessors(state: State): readonly DrainingEpoch[] {
  return listPredecessors(state).filter((entry) => !isBeingTerminated(entry));
}

/** Whether a draining epoch has been signalled, or will be after the next poll. */
export function isBeingTerminated({ cutReason, signalledAtMs }: DrainingEpoch): boolean {
  return cutReason !== undefined || signalledAtMs !== undefined;
}

/** Whether a shutdown waits for this epoch. A cold restart also waits for those of a peer. */
export function mustExitBeforeStop({ phase }: State, entry: DrainingEpoch): boolean {
  if (entry.process !== undefined) return true;
  // A relay that does not know its Envoy's pid can only ask it to exit, which a hung one ignores.
  if ((entry.kills ?? 0) > 1) return false;
  return phase.kind === "stopping" &&
    (phase.after !== undefined || entry.isOrphan === true || isBeingTerminated(entry));
}

/** Returns how long the draining epochs may still drain after the first SIGTERM. */
export function drainTimeAtStopMs({ settings }: StepBuilder): number {
  return settings.onStop === "end" ? 0 : settings.drainTimeMs;
}

/** Limits how long the epochs that a shutdown waits for may still drain. */
export function limitDrainsForStop(b: StepBuilder, withinMs: number): void {
  b.set({ stopDrainsAtMs: Math.min(b.state.stopDrainsAtMs ?? Infinity, b.nowMs + withinMs) });
  if (b.state.draining.length > 0) b.setTimer("drain_poll", 0);
}

/** Terminates a draining epoch after one more poll, which collects its last statistics and counts its connections. */
export function cutDrainingEpoch(b: StepBuilder, entry: DrainingEpoch, cutReason: CutReason): void {
  updateDrainingEpoch(b, entry, { cutReason: entry.cutReason ?? cutReason });
  b.setTimer("drain_poll", 0);
}

/** Returns the draining epoch that an operator asks to terminate, or why it cannot be terminated. */
export function findEpochToTerminate(state: State, epoch: number): DrainingEpoch | Refusal {
  const matches = state.draining.filter(({ number }) => number === epoch);
  const entry = matches.find((one) => !isBeingTerminated(one)) ?? matches[0];
  if (entry === undefined) {
    const others = state.draining.map(({ number }) => number).join(", ");
    const expected = others === "" ? "no epoch is" : `expected one of ${others}`;
    return refusal("not_terminated", `epoch ${epoch} is not draining: ${expected}`);
  }
  if (!entry.sharesUdp) return entry;
  const why = "its successor reads their shared UDP sockets only from its deadline on, so UDP would stop until then";
  return refusal("not_terminated", `epoch ${epoch} must keep running: ${why}`);
}

/** Signals a draining epoch: directly if this supervisor started it, and otherwise through its relay. */
export function signalDrainingEpoch(b: StepBuilder, { number, process }: DrainingEpoch, signal: ChildSignal): void {
  if (process === undefined) b.addEffects({ kind: "signal_peer_epoch", epoch: number, signal });
  else b.addEffects({ kind: "signal", attempt: process.attempt, signal });
}

/** Handles the exit of an Envoy of this supervisor. Returns false if it was not draining. */
export function reapDrainingEpoch(b: StepBuilder, attempt: number, exit: Exit): boolean {
  const entry = b.state.draining.find(({ process }) => process?.attempt === attempt);
  if (entry?.process === undefined) return false;
  const { number: epoch, process, sharesUdp, signalledAtMs, sinceMs, usage } = entry;
  if (sharesUdp && signalledAtMs === undefined && isCleanExit(exit)) {
    b.report({ kind: "drain_cut", epoch, why: "udp", connections: usage?.connections, drainedMs: b.nowMs - sinceMs });
  }
  b.report(buildEpochExitedFact(b, process, exit, getRole(entry)));
  if (!isCleanExit(exit)) markUnreadUdpSockets(b, entry);
  removeDrainingEpoch(b, entry);
  return true;
}

/**
 * Removes the epochs of peers from `number` on, because that number is started again. They have exited since the last
 * poll, and the next one would mistake the new epoch for one of them.
 */
export function forgetPeerEpochsFrom(b: StepBuilder, number: number): void {
  for (const entry of b.state.draining) {
    if (entry.process === undefined && entry.number >= number) removeDrainingEpoch(b, entry);
  }
}

/**
 * Requests a recovery handoff if the epoch that read the shared UDP sockets has died long before its deadline. The
 * serving epoch would not read them until then, unless a successor attaches to it.
 */
function markUnreadUdpSockets(b: StepBuilder, entry: DrainingEpoch): void {
  const serving = currentServingEpoch(b.state);
  if (serving === undefined || !entry.sharesUdp || listPredecessors(b.state)[0]?.number !== entry.number) return;
  // An Envoy that crashes whenever it drains must not cause endless handoffs.
  if (entry.handoff?.source === "recovery" || drainDeadlineMs(b.state, entry) - b.nowMs <= KILL_AFTER_MS) return;
  b.set({ unreadUdpAttempt: serving.attempt });
}

function removeDrainingEpoch(b: StepBuilder, entry: DrainingEpoch): void {
  const { number, process, handoff, sinceMs } = entry;
  const drainedMs = b.nowMs - sinceMs;
  b.set({ draining: b.state.draining.filter((one) => !isSameEnvoy(one, entry)) });
  if (process === undefined) b.report({ kind: "peer_ended", epoch: number, drainedMs });
  if (handoff === undefined) return;
  const { id, requests } = handoff;
  b.report({ kind: "handoff_done", handoff: id, from: number, to: number + 1, requests, drainedMs });
}
