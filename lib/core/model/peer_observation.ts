// Owns: what one supervisor can see of another one of the same base id, as data. Must not: decide by it; join_table.ts does.

import type { AdminAddress, Identity } from "./epoch.ts";
import type { Launches } from "./orphan.ts";
import type { Traffic } from "./traffic.ts";

/** One of two containers that can serve. */
export type PodSlot = "a" | "b";

/** What the serving slot says of itself in owner.json. */
export interface OwnerSlot {
  readonly name: PodSlot;
  /** The slot that was named and has had its try: it is not to take over by itself. */
  readonly settled?: PodSlot | undefined;
  /** The file name of the snapshot that it runs. */
  readonly bootstrap: string;
  /** It is told to stop: the other slot may take over. */
  readonly leaves?: boolean | undefined;
  /** What its Envoy did in the last `verdict_window`: the other slot's is measured by it. */
  readonly traffic?: Traffic | undefined;
}

/** `owner.json`: what the serving supervisor says of itself. */
export interface Owner {
  readonly epoch: number;
  /** Its marker is fresh: it serves and its predecessor is gone. */
  readonly ready: boolean;
  readonly admin: AdminAddress;
  readonly baseId: number;
  readonly concurrency: number;
  readonly drainTimeMs: number;
  readonly parentShutdownTimeMs: number;
  /** How long its pod lives after SIGTERM; 0: no bound is known. */
  readonly gracePeriodMs: number;
  readonly uid: number;
  /** /proc/sys/kernel/random/boot_id: a file of another boot speaks of processes that are gone. */
  readonly bootId: string;
  /** Drawn at the start of the supervisor: pids repeat across PID namespaces. */
  readonly instance: string;
  readonly pod: string;
  /** What takes the place of this draining epoch is ready: the supervisor that started it may end it before its time. */
  readonly standsInFor?: number | undefined;
  /** That epoch is to end now, whatever it still holds. */
  readonly endsNow?: boolean | undefined;
  /** This epoch has been LIVE for its parent-shutdown-time and a margin: an earlier epoch that still lives hangs. */
  readonly isPredecessorOverdue?: boolean | undefined;
  /** Pods that it has taken over from, the last one first; one that is started again leaves it alone. */
  readonly succeeds?: readonly string[] | undefined;
  readonly version: string;
  readonly envoyVersion: string;
  /** `proof` of the plan that serves. */
  readonly proof?: string | undefined;
  /** Absent where the pod has no slots. */
  readonly slot?: OwnerSlot | undefined;
}

/** The part of `owner.json` that the core knows; the adapter adds who and where this supervisor is. */
export type Published = Pick<
  Owner,
  "epoch" | "ready" | "admin" | "envoyVersion" | "proof" | "standsInFor" | "endsNow" | "isPredecessorOverdue" | "slot"
>;

/** The `epoch` file, its age by the wall clock that both supervisors share; negative: from the future. */
export type HeartbeatSeen =
  | { readonly kind: "none" }
  | { readonly kind: "beat"; readonly epoch: number; readonly ageMs: number };

/** What a look is to find out beside files and sockets. */
export interface Question {
  /** Where admin is asked for its identity, beside the address that the owner gives; absent: no admin is asked. */
  readonly admin?: AdminAddress;
  /** Ask at the owner's address although no other is known. */
  readonly askOwner?: boolean;
  /** Whether another supervisor holds handoff.lock. */
  readonly probeLock: boolean;
  /** Whether the other slot of the pod asks this one to end its Envoy. */
  readonly probeTakeover?: boolean;
}

/** Everything at one moment. */
export interface PeerObservation {
  readonly heartbeat: HeartbeatSeen;
  readonly owner?: Owner;
  /** This supervisor's own instance wrote owner.json. */
  readonly mine: boolean;
  /** The owner has taken over from an earlier container of this pod. */
  readonly hasSucceededUs?: true;
  /** The owner is of this boot of the machine; absent without an owner. */
  readonly sameBoot?: boolean;
  /** Slots (epoch modulo 3) with a parent socket: an Envoy of any supervisor lives there. */
  readonly slots: readonly number[];
  /** What /server_info says on a fresh connection. */
  readonly identity?: Pick<Identity, "epoch" | "state" | "hotRestartVersion" | "concurrency">;
  /** Another supervisor holds handoff.lock: a successor is on its way. */
  readonly handoffUnderWay?: boolean;
  /** The other slot takes over without a handoff: it starts when this one's Envoy has ended. */
  readonly isToEnd?: boolean;
  /** Absent where Envoys end with their supervisor. */
  readonly launches?: Launches;
  /** owner.json is about another base id, and an Envoy lives there: the state directory belongs to it. */
  readonly otherBase?: { readonly baseId: number; readonly pod: string };
}
