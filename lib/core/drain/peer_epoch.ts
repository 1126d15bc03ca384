// Owns: another supervisor's epoch that drains beside the newest, which ends it by protocol: seen by its sockets, until it is gone.
// Must not: know what the service does meanwhile, or end one that has a supervisor.

import { EARLY_MS, LATE_WORD_MS } from "../model/timing.ts";
import type { PeerObservation } from "../model/peer_observation.ts";
import type { Epoch } from "../model/epoch.ts";
import type { PeerEpoch } from "../model/envoys.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { takeoverDone } from "../coordination/takeover.ts";
import { newestEpoch } from "../envoys/running.ts";
import { boundStandIn, endStandIn, relievedEpoch, standBy, standIn } from "./stand_in.ts";

/**
 * Its successor, of this supervisor, is LIVE. With `drain: until_empty` a stand-in waits for its end from now on: the peer may then end it as soon as
 * it is empty. No supervisor is there to end an orphan.
 */
export function peerEpochDrains(b: StepBuilder, peerEpoch: PeerEpoch | undefined, newest: Epoch): void {
  b.setEnvoys({ peerEpoch });
  if (peerEpoch === undefined || peerEpoch.orphanPid !== undefined || b.settings.drain !== "until_empty") return;
  standIn(b, peerEpoch.epoch, newest, "preparing");
}

/** Tells once that the peer's epoch is gone, or overdue. */
export function peerEpochObserved(b: StepBuilder, askedAtMs: number, seen: PeerObservation): void {
  const { peerEpoch } = b.state.envoys;
  const newest = newestEpoch(b.state);
  if (peerEpoch === undefined || newest === undefined || askedAtMs < peerEpoch.sinceMs) return;
  const { boundMs, epoch, orphanPid, sinceMs } = peerEpoch;
  const drainedMs = b.nowMs - sinceMs;
  const isRelieved = relievedEpoch(b.state) === epoch;
  const isGone = !seen.slots.includes(epoch % 3);
  if (!isGone && drainedMs < boundMs) return;
  b.setEnvoys({ peerEpoch: undefined });
  if (!isGone) {
    if (isRelieved) endStandIn(b);
    // It can't be ended from here; that it hangs does not make the newest less ready.
    b.say({ kind: "peer_overdue", epoch, boundMs });
    if (orphanPid !== undefined) b.do({ kind: "signal_orphan", pid: orphanPid, signal: "SIGKILL", unlessLive: false });
    return takeoverDone(b, peerEpoch, newest.number);
  }
  const isEarly = drainedMs < (newest.plan.parentShutdownTimeMs ?? b.settings.parentShutdownTimeMs) - EARLY_MS;
  b.say({ kind: isEarly && !isRelieved ? "peer_lost" : "peer_ended", epoch, drainedMs });
  takeoverDone(b, peerEpoch, newest.number);
  // At its time it was told to end, and what has its name now will hear nothing more.
  if (isRelieved) return isEarly ? undefined : boundStandIn(b, LATE_WORD_MS);
  if (isEarly) standIn(b, epoch, newest);
  // It may have been killed between two looks, just before its time.
  else standBy(b, newest.number, seen, LATE_WORD_MS);
}

/** Called after every step. The protocol ends it together with the newest, and when the newest gets a successor. */
export function keepPeerEpoch(b: StepBuilder): void {
  const { phase, envoys: { peerEpoch } } = b.state;
  if (peerEpoch === undefined || phase.kind === "serving") return;
  if (phase.kind !== "stopping" || phase.newest === undefined) b.setEnvoys({ peerEpoch: undefined });
}

/** An orphan has no supervisor to wake it. */
export function wakePeerEpoch(b: StepBuilder): void {
  const pid = b.state.envoys.peerEpoch?.orphanPid;
  if (pid !== undefined) b.do({ kind: "signal_orphan", pid, signal: "SIGCONT", unlessLive: false });
}
