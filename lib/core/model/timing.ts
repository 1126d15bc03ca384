// Owns: the core's fixed bounds and paces, each with its reason. Must not: hold anything a user may want to set.

import type { Plan } from "./epoch.ts";
import type { Settings } from "./settings.ts";

/** First polls for LIVE: a hot restart takes 170 ms and more (1.38.3 to 1.40.0), so 10 ms costs at most 6 % of it. */
export const POLL_FAST_MS = 10;
/** Once a child is slow (xDS), polling it fast only burns CPU. */
export const POLL_SLOW_MS = 250;
/** A child that is not LIVE by then is a slow one. */
export const POLL_FAST_FOR_MS = 2_000;

/** SIGTERM ends an Envoy in under a second; after this it is killed. */
export const KILL_AFTER_MS = 5_000;

/** A parent is ended by its child at parent-shutdown-time; this much later it is overdue. */
export const PREDECESSOR_MARGIN_MS = 10_000;

/** A parent that still has its admin answers in milliseconds; this long refused is lost. */
export const ADMIN_CHECK_MS = 1_000;
/** How often it is asked within `ADMIN_CHECK_MS`. */
export const ADMIN_CHECK_POLL_MS = 100;

/** A handoff that waits for it is not missed for half a second more. */
export const CONTROL_PLANE_POLL_MS = 500;

/** How often it is asked what it has by xDS. Of 1,000 listeners that holds its main thread for about 10 ms (1.40.0). */
export const INVENTORY_MS = 2_000;

/** Connections are counted this often while draining; this many quiet counts in a row end the drain early. */
export const CONNECTIONS_POLL_MS = 250;
/** Four counts are one second without a connection. */
export const QUIET_POLLS = 4;

/** First looks at a predecessor that is to end when it is empty: most hold nothing soon after LIVE. */
export const HELD_POLL_FIRST_MS = 250;
/** One that drains for long is not looked at more often: its successor's main thread has to answer. */
export const HELD_POLL_MS = 800;
/** For so long it has to be without a connection: Envoy holds access logs by gRPC back for as long, and drops them when it ends. */
export const SETTLED_MS = 1_000;

/** A child whose parent died comes up as a first epoch does, or never: where it had attached it waits for that parent, and aborts. */
export const ADOPTED_MS = 3_000;

/** A revived successor is tried this often while its parent drains. */
export const REVIVAL_TRIES = 3;
/** A parent that lost its admin is replaced by its own plan at most this often in a row. */
export const RECOVERY_TRIES = 5;

/** A place in the fleet that is taken is asked for again after this long, then half as often each time. */
export const GATE_REST_FIRST_MS = 500;
/** A thousand nodes that wait ask a gate 70 times a second. */
export const GATE_REST_MAX_MS = 15_000;
/** For so long an epoch has to be LIVE before the next node may follow: one that dies of its first requests has died by then. */
export const PROVING_MS = 5_000;

/** Interval between attempts of a change that could not be written to the state directory. */
export const DISK_RETRY_MS = 10_000;

/** About the time of a cold start (170 to 290 ms). */
export const BACKOFF_FIRST_MS = 200;
/** What fails for so long won't be missed for half a minute more. */
export const BACKOFF_MAX_MS = 30_000;

/** 200 ms, 400 ms, ... 30 s. */
export function backoffMs(tries: number): number {
  return Math.min(BACKOFF_MAX_MS, BACKOFF_FIRST_MS * 2 ** Math.min(tries, 20));
}

/** The heartbeat of the Go supervisor of this design comes every second as well. */
export const HEARTBEAT_MS = 1_000;
/** Looking out for another pod's successor: one read of /proc/net/unix and two small files. */
export const LOOK_MS = 500;
/** The pace of looks that something waits for. */
export const LOOK_FAST_MS = 200;
/** A start that sees sockets and cannot tell whose they are looks on for this long. */
export const SEEK_MS = 5_000;
/** A slot that stands by looks this often: half of it is what a failover takes longer than a start. */
export const STANDBY_LOOK_MS = 100;
/** A standby that has failed its check repeats it after this pause, which then doubles. */
export const RECHECK_FIRST_MS = 5_000;
/** The longest such pause. A check costs a whole validation by Envoy. */
export const RECHECK_MAX_MS = 60_000;
/** In a pod that starts, the containers come one after the other: for so long the slot that is to serve has precedence. */
export const SLOT_PRECEDENCE_MS = 2_000;
/** A serving slot that is told to stop waits this long for the other one to begin: a few looks. */
export const SLOT_ANSWER_MS = 500;
/** As long as a start that waits leaves handoff.lock to the supervisor whose newest has died: it tries every 20 ms. */
export const GIVE_WAY_MS = 500;
/** A revival waits for handoff.lock this long before it looks whether a successor has come instead. */
export const REVIVAL_LOCK_MS = 1_000;
/** A look is as good as a new one for this long: an Envoy takes longer to start or to end. */
export const SEEN_MS = 50;
/** A successor that vanished before LIVE is given this long to be started again by its own supervisor; requests go on meanwhile. */
export const VANISHED_MS = 5_000;
/** Two observations: no Envoy accepts connections, and its own supervisor would hold handoff.lock by then. */
export const VANISHED_LIVE_MS = 500;
/** Within the ten seconds that an Envoy whose parent vanished tries for (1.38.3 to 1.40.0), with the pauses of `backoffMs` between. */
export const STAND_IN_TRIES = 5;
/** LIVE is seen a poll later than it is: an orderly end this much before the time that was reckoned from there is by protocol. */
export const EARLY_MS: number = POLL_SLOW_MS + 50;
/** Envoy tries again to tell its parent to terminate every second (1.38.3 to 1.40.0). */
export const LATE_WORD_MS = 2_500;
/** A successor that has closed its parent's listeners is heard within this, by its admin or its first beats. */
export const CLOSED_MS = 1_500;
/** The last look before an epoch is ended waits for handoff.lock no longer than this. */
export const VERIFY_LOCK_MS = 1_000;
/** A successor that writes no owner.json counts as ready after this many milliseconds of its heartbeat. */
export const READY_BY_BEAT_MS = 3_000;
/** The marker of a succeeded supervisor stays until the new one is ready, no longer than this. */
export const READY_HANDOVER_MS = 30_000;

/** How long after LIVE a successor of this plan may take to end its predecessor. */
export function overdueAfterMs({ parentShutdownTimeMs }: Settings, successor: Plan): number {
  return Math.max(parentShutdownTimeMs, successor.parentShutdownTimeMs ?? 0) + PREDECESSOR_MARGIN_MS;
}
