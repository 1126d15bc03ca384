/**
 * Types for running Envoys, and for the handoffs and starts that create them.
 *
 * @module
 */

import type { AdminAddress, Epoch, Plan } from "./epoch.ts";
import type { StartCause } from "./fact.ts";
import type { HandBackRequest } from "./probation.ts";
import type { Baseline } from "./traffic.ts";
import type { CutReason, EpochUsage } from "./draining.ts";
import type { Inputs } from "./inputs.ts";
import type { RequestOptions, TriggerSource } from "./desired.ts";

/** What a handoff is to do, and who asks for it. */
export interface HandoffRequest extends RequestOptions {
  readonly source: TriggerSource;
  readonly requests: readonly string[];
  /** It needs no preflight if `isChecked`. */
  readonly plan: Inputs;
  /** Set if the pod's other container is to take over instead, with this bootstrap. */
  readonly handBackTo?: string;
  /** See `QueuedChange.isReplacement`. */
  readonly isReplacement?: true;
}

/** A handoff that has started. Ids count up from 1. */
export interface Handoff extends HandoffRequest {
  readonly id: number;
  readonly beganAtMs: number;
  /** Set once a rollback has made another plan desired. The successor is then not committed. */
  readonly isCancelled?: true;
}

/** An Envoy that has closed its listeners: a predecessor or an aborted successor. */
export interface DrainingEpoch {
  readonly number: number;
  /** Absent unless this supervisor started it. */
  readonly process?: Epoch;
  /** Set if it was never committed. It is nobody's parent, and a later epoch gets the same number. */
  readonly isAborted?: true;
  /** True if no other epochd will terminate it, typically because epochd did not start it. */
  readonly isOrphan?: boolean;
  /** The handoff of this supervisor that replaced the epoch. It is done when the epoch exits. */
  readonly handoff?: Handoff;
  /** Set if that handoff was a takeover from the pod's other Envoy container. */
  readonly takeover?: Takeover;
  readonly sinceMs: number;
  readonly deadlineMs: number;
  /**
   * True if the successor has inherited a UDP socket. It reads that socket only after it has sent Terminate, so the
   * epoch must run exactly until then (Envoy 1.38.3 to 1.40.0).
   */
  readonly sharesUdp: boolean;
  /** Absent before the first poll, and while the epoch does not respond. */
  readonly usage?: EpochUsage;
  /** The count of the last poll that it responded to. */
  readonly droppedUdpPackets?: number;
  /** True once a poll has confirmed that it was told to drain. */
  readonly wasSeenDraining?: boolean;
  /** True if it did not respond to the last poll. */
  readonly isUnresponsive?: boolean;
  /** Since when no client would notice the epoch's exit. */
  readonly quietSinceMs?: number;
  /** Set if the epoch is to be terminated at the next poll, which collects its last statistics. */
  readonly cutReason?: CutReason;
  /** When the epoch was last sent SIGTERM or SIGKILL. */
  readonly signalledAtMs?: number;
  /** How often it was sent SIGKILL. */
  readonly kills?: number;
  /** Set if the epoch belongs to an older pod, which stays Ready, and so is not deleted, until the epoch has exited. */
  readonly isOfOlderPod?: boolean;
}

/** The epoch that a successor is compared with before the commit. */
export interface CheckedPredecessor {
  readonly admin: AdminAddress;
  /** True if the handoff is committed whatever the successor lacks. */
  readonly isForced: boolean;
  /** Absent for a peer's epoch, whose health check a stop may have failed on purpose. */
  readonly carriesOver?: { readonly adminLayer?: number };
}

/** A restart without a handoff. It lasts from the drain of `from` until epoch 0 of `plan` is LIVE. */
export interface ColdRestart {
  readonly handoff: Handoff;
  readonly from: Epoch;
  readonly plan: Plan;
  /** When the drain began, and (`endedAtMs`) when the last Envoy exited. */
  readonly sinceMs: number;
  readonly endedAtMs?: number;
}

/** Describes the epoch to start while none is serving. */
export interface StartGoal {
  readonly cause: StartCause;
  readonly number: number;
  /** It needs a preflight unless `isChecked`. */
  readonly plan: Inputs;
  /** The number of the peer's epoch to succeed. */
  readonly peerEpoch: number | undefined;
  /** Set if that epoch still accepts connections. */
  readonly predecessor?: CheckedPredecessor;
  /** True if that epoch's pod is being deleted and no other pod has an Envoy, so this one must be Ready at LIVE. */
  readonly isOnlyRemainingPod?: boolean;
  /** When the service stopped accepting connections, if it had been accepting them. */
  readonly gapSinceMs: number | undefined;
  readonly tries: number;
  /** Set after a start that was to inherit the kept sockets has failed. */
  readonly mustBeEpochZero?: true;
  /** Set once the preflight is repeated, because the binary was no longer at its path. */
  readonly isRechecked?: true;
  readonly cold?: ColdRestart;
  /** Set if this start is a takeover from the pod's other Envoy container. */
  readonly takeover?: Takeover;
  /** Set if the pod's standby container gets the first chance to start Envoy after this crash. */
  readonly defersToOtherSlot?: true;
}

/** A handoff from the pod's other Envoy container (slot) to this one. */
export interface Takeover {
  readonly handoff: Handoff;
  /** The number of the epoch that was serving in the pod's other container. */
  readonly from: number;
  /** The failed attempts before this one. */
  readonly tries: number;
  /** True if the pod's other container is shutting down, so that there is nothing to fall back to. */
  readonly isPeerStopping: boolean;
  /**
   * The recent traffic of the Envoy in the pod's other container, as the baseline for checking the new epoch's error
   * rates.
   */
  readonly traffic?: Baseline;
  /** The bootstrap that the other container serves again if this takeover is rolled back. */
  readonly handBackTo?: string;
  /** Set if this takeover is itself a rollback, which the other container has asked for. */
  readonly handBack?: HandBackRequest;
}

/** A rollback that waits for the pod's other container to take over from epoch `from`. */
export interface PendingHandBack {
  readonly handoff: Handoff;
  readonly from: number;
  readonly request: HandBackRequest;
}
