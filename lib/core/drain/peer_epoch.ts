/**
 * Tracks a peer's epoch that drains as the predecessor of our serving epoch. It is visible only by its hot restart
 * socket.
 *
 * @module
 */

import { EXIT_TIME_TOLERANCE_MS, LATE_TERMINATE_MS } from "../model/timing.ts";
import type { PeerObservation } from "../model/peer_observation.ts";
import type { Epoch } from "../model/epoch.ts";
import type { PeerEpoch } from "../model/envoys.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { currentServingEpoch } from "../envoys/running.ts";
import {
  peerEpochWithStandIn,
  shortenStandInDeadline,
  startStandIn,
  startStandInForOrphan,
  stopStandIn,
} from "./stand_in.ts";

/**
 * Records the peer's draining epoch once our successor is LIVE. With `drain: until_empty` it also prepares a stand-in
 * process that will respond to our Envoy in place of that parent, so that the peer can terminate its epoch as soon as
 * that is empty.
 */
export function trackPeerEpoch(b: StepBuilder, peerEpoch: PeerEpoch | undefined, newest: Epoch): void {
  b.setEnvoys({ peerEpoch });
  if (peerEpoch === undefined || peerEpoch.orphanPid !== undefined || b.settings.drain !== "until_empty") return;
  startStandIn(b, peerEpoch.epoch, newest, "preparing");
}

/** Reports, once, that the peer's draining epoch has exited or is overdue. */
export function handlePeerEpochExitOrDrainTimeout(b: StepBuilder, sentAtMs: number, seen: PeerObservation): void {
  const { peerEpoch } = b.state.envoys;
  const newest = currentServingEpoch(b.state);
  if (peerEpoch === undefined || newest === undefined || sentAtMs < peerEpoch.sinceMs) return;
  const { overdueAfterMs: timeoutMs, epoch, orphanPid, sinceMs } = peerEpoch;
  const drainedMs = b.nowMs - sinceMs;
  const isRelieved = peerEpochWithStandIn(b.state) === epoch;
  const isGone = !seen.socketIndexes.includes(epoch % 3);
  if (!isGone && drainedMs < timeoutMs) return;
  b.setEnvoys({ peerEpoch: undefined });
  if (!isGone) {
    if (isRelieved) stopStandIn(b);
    // Only the peer can kill its overdue epoch. A hung predecessor does not affect our readiness.
    b.report({ kind: "peer_overdue", epoch, timeoutMs });
    if (orphanPid !== undefined) {
      b.addEffects({ kind: "signal_orphan", pid: orphanPid, signal: "SIGKILL", unlessLive: false });
    }
    return reportTakeoverDone(b, peerEpoch, newest.number);
  }
  const isEarly =
    drainedMs < (newest.plan.parentShutdownTimeMs ?? b.settings.parentShutdownTimeMs) - EXIT_TIME_TOLERANCE_MS;
  b.report({ kind: isEarly && !isRelieved ? "peer_lost" : "peer_ended", epoch, drainedMs });
  reportTakeoverDone(b, peerEpoch, newest.number);
  // If the peer's epoch exited on time it has received Terminate, so the stand-in process that responds in its place is
  // needed only for a late repeat of that message.
  if (isRelieved) return isEarly ? undefined : shortenStandInDeadline(b, LATE_TERMINATE_MS);
  if (isEarly) startStandIn(b, epoch, newest);
  // The peer's epoch may have been killed between two polls, just before our Envoy sends it Terminate. A stand-in
  // process receives that message in its place.
  else startStandInForOrphan(b, newest.number, seen, LATE_TERMINATE_MS);
}

/**
 * Stops tracking the peer's epoch when our serving epoch exits or gets a successor. Envoy's protocol terminates it in
 * both cases.
 */
export function dropObsoletePeerEpoch(b: StepBuilder): void {
  const { phase, envoys: { peerEpoch } } = b.state;
  if (peerEpoch === undefined || phase.kind === "serving") return;
  if (phase.kind !== "stopping" || phase.newest === undefined) b.setEnvoys({ peerEpoch: undefined });
}

/** Sends SIGCONT to the peer's draining epoch if it is an orphan, since it has no supervisor to do that. */
export function sendSigcontToOrphanedPeerEpoch(b: StepBuilder): void {
  const pid = b.state.envoys.peerEpoch?.orphanPid;
  if (pid !== undefined) b.addEffects({ kind: "signal_orphan", pid, signal: "SIGCONT", unlessLive: false });
}

/** Reports a takeover from the pod's other Envoy container as done, because that container's epoch has exited. */
function reportTakeoverDone(b: StepBuilder, { takeover, sinceMs }: PeerEpoch, to: number): void {
  if (takeover === undefined) return;
  const { handoff: { id, requests }, from } = takeover;
  b.report({ kind: "handoff_done", handoff: id, from, to, requests, drainedMs: b.nowMs - sinceMs });
}
