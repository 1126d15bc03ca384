/**
 * Fixed timeouts, poll intervals and retry limits of the core, each with the reason for its value.
 *
 * @module
 */

/**
 * Initial interval of polling a child for LIVE. A hot restart takes at least 170 ms (Envoy 1.38.3 to 1.40.0), so this
 * adds at most 6 %.
 */
export const POLL_FAST_MS = 10;
/** Poll interval for a slow child, such as one that waits for xDS. Faster polling would only waste CPU. */
export const POLL_SLOW_MS = 250;
/** How long a child is polled at the fast interval. */
export const POLL_FAST_FOR_MS = 2_000;

/** Delay between SIGTERM and SIGKILL. Envoy normally exits within a second of SIGTERM. */
export const KILL_AFTER_MS = 5_000;

/** Poll interval while a handoff waits for the control plane. */
export const CONTROL_PLANE_POLL_MS = 500;

/**
 * Poll interval of the serving epoch's xDS resources. With 1,000 listeners a poll blocks its main thread for about 10
 * ms (Envoy 1.40.0).
 */
export const INVENTORY_POLL_MS = 2_000;

/** Poll interval of the connection count during a shutdown drain. */
export const CONNECTIONS_POLL_MS = 250;
/** Consecutive polls without connections that end a drain early. Four polls take one second. */
export const QUIET_POLLS = 4;

/** Initial interval of polling a draining epoch. Most are empty soon after their successor is LIVE. */
export const DRAIN_POLL_FIRST_MS = 250;
/** Longest interval of polling a draining epoch. Each poll makes its main thread export all of its statistics. */
export const DRAIN_POLL_MAX_MS = 2_000;
/** Envoy's upper limit for `stats_flush_interval`. */
export const MAX_STATS_FLUSH_MS = 300_000;
/**
 * How long a predecessor must be without connections before it is terminated. Envoy buffers gRPC access logs for this
 * long and drops them at exit.
 */
export const EMPTY_FOR_MS = 1_000;

/** LIVE timeout of a child whose parent has died. It is short, because nothing serves meanwhile. */
export const PARENTLESS_LIVE_TIMEOUT_MS = 3_000;

/** Attempts to restart a dead successor while older epochs are draining. See `decideRecovery`. */
export const REVIVAL_TRIES = 3;
/** How old the last sample of the traffic may be when a probation ends. */
export const FINAL_SAMPLE_AGE_MS = 1_000;
/** How long, in addition to `watchdog`, the end of a probation waits for a sample or for the outcome of a stall. */
export const PROBATION_EXTENSION_MS = 30_000;
/** The successors that the rollback of a failed probation may start, if `retry_limit` allows fewer. */
export const ROLLBACK_TRIES = 5;
/** How long a pod's other container has to begin a hand-back. This covers the backoffs between `ROLLBACK_TRIES`. */
export const HAND_BACK_WAIT_MS = 10_000;

/** Interval between attempts of a change that could not be written to the state directory. */
export const DISK_RETRY_MS = 10_000;

/** Upper limit of the backoff between attempts of a change. */
export const RETRY_MAX_MS = 180_000;

/** Initial restart backoff, about the duration of a cold start (170 to 290 ms). */
const BACKOFF_FIRST_MS = 200;
/** Upper limit of the restart backoff. */
export const BACKOFF_MAX_MS = 30_000;

/** Returns the restart backoff after `tries` failures: 200 ms, doubling up to 30 s. */
export function backoffMs(tries: number): number {
  return Math.min(BACKOFF_MAX_MS, BACKOFF_FIRST_MS * 2 ** Math.min(tries, 20));
}

/** Interval of the heartbeat file for peers. It matches that of the Go supervisor that uses the same protocol. */
export const HEARTBEAT_MS = 1_000;
/** Interval of polling for a peer's successor. One poll reads a directory and two small files. */
export const PEER_POLL_MS = 500;
/** Interval of polling for peers while a decision waits for the result. */
export const PEER_POLL_FAST_MS = 200;
/** How long a start keeps polling when it finds hot restart sockets but cannot tell which epoch owns them. */
export const PREDECESSOR_SEARCH_MS = 5_000;
/**
 * Interval at which a pod's standby container polls the serving container. On average half of it is added to a
 * failover.
 */
export const STANDBY_POLL_MS = 100;
/** Initial backoff before a pod's standby container repeats a failed preflight. It doubles after each failure. */
export const RECHECK_FIRST_MS = 5_000;
/** Upper limit of the backoff between a standby container's preflights. Each one runs a full Envoy validation. */
export const RECHECK_MAX_MS = 60_000;
/**
 * How long the standby container of a new pod waits for the preferred container to start Envoy first. The containers
 * start one after another.
 */
export const SLOT_PRECEDENCE_MS = 2_000;
/**
 * How long a container that is shutting down waits for the pod's standby container to begin a takeover. This covers a
 * few of that container's polls.
 */
export const SLOT_TAKEOVER_WAIT_MS = 500;
/**
 * How long a joining supervisor leaves handoff.lock free for a peer whose serving epoch has died. The peer tries every
 * 20 ms.
 */
export const LOCK_YIELD_MS = 500;
/**
 * How long the restart of a dead epoch waits for handoff.lock before it checks whether a peer has started a successor
 * instead.
 */
export const REVIVAL_LOCK_MS = 1_000;
/** How long a peer observation may be reused. An Envoy takes longer than this to start or exit. */
export const OBSERVATION_MAX_AGE_MS = 50;
/** How long a peer may take to restart a successor that disappeared before LIVE. Traffic is still served meanwhile. */
export const VANISHED_SUCCESSOR_WAIT_MS = 5_000;
/**
 * How long a peer may take to restart a successor that disappeared after LIVE. Connections are refused meanwhile, so
 * this is only two polls.
 */
export const VANISHED_LIVE_SUCCESSOR_WAIT_MS = 500;
/** Timeout for acquiring handoff.lock for the last peer check of a shutdown. */
export const VERIFY_LOCK_MS = 1_000;
/**
 * How long a superseded supervisor keeps its ready marker while the new one sends no heartbeat, or does not become
 * Ready. The probe allows a supervisor as long to refresh its own marker.
 */
export const SLOW_PEER_MS = 60_000;

/** How long a successor may initialise before a newer edit replaces it. */
export const REPLACE_SUCCESSOR_AFTER_MS = 5_000;
