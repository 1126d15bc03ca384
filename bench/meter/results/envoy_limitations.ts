/**
 * Decides from its timing whether a lost request is the supervisor's fault or a known limitation of Envoy.
 *
 * @module
 */
import type { Protocol } from "../protocols.ts";
import type { Loss } from "./tally.ts";

/** One restart or stop of Envoy, as observed from outside. Times are Unix milliseconds. */
export interface RestartRecord {
  readonly number: number;
  /**
   * - `handoff`: the new Envoy became LIVE while the old one was still running.
   * - `replaced`: the old Envoy exited before the new one was LIVE.
   * - `failed`: no new Envoy became LIVE before the timeout.
   * - `stop`: the supervisor was stopped, so no new Envoy was expected.
   */
  readonly kind: "handoff" | "replaced" | "failed" | "stop";
  readonly triggeredAtMs: number;
  /** When the meter saw that the successor was LIVE. On a busy machine that can be seconds after it happened. */
  readonly liveAtMs?: number;
  /** Time of the last poll that found the new Envoy not yet LIVE. Default: `triggeredAtMs`. */
  readonly notLiveAtMs?: number;
  /** When the last of the previous Envoys had exited. */
  readonly goneAtMs?: number;
  readonly from: string;
  readonly to?: string;
}

/** A kind of loss that Envoy itself causes and that no supervisor can prevent. */
export type EnvoyLimitation =
  /** With a parent older than Envoy 1.40, raw UDP is not read between the child's start and the parent's exit. */
  | "udp_dark"
  /** The parent had read a datagram but exited before responding to it. */
  | "udp_end"
  /** A connection that is still open at parent-shutdown-time is closed when the parent exits. */
  | "parent_shutdown"
  /** Envoy was stopped without a successor, and the listener has closed or the drain time has expired. */
  | "stopped";

export const LIMITATION_DESCRIPTIONS: Readonly<Record<EnvoyLimitation, string>> = {
  udp_dark:
    "with a parent older than Envoy 1.40, non-QUIC UDP is not read until the parent exits, whatever the child's version: " +
    "datagrams that fit in the socket buffer are answered afterwards and the rest are lost; the clients here wait 2 s",
  udp_end: "on Envoy 1.40, where the parent keeps reading UDP, a datagram that it is processing when it exits is lost",
  parent_shutdown:
    "on every version, a connection that is still open at parent-shutdown-time is closed when the parent exits",
  stopped: "after a stop nothing listens, and connections still open at the end of the drain time are closed",
};

/** The drain time and parent shutdown time that the Envoys were started with. */
export interface DrainTimes {
  readonly drainTimeMs: number;
  readonly parentShutdownTimeMs: number;
  /** Set if these are epochd's defaults, and it is started without flags for them. */
  readonly usesDefaultTimes?: boolean;
}

/** Tolerance between when Envoy acts and when the meter observes it, covering timer and /proc polling delays. */
const SLACK_MS = 500;
/**
 * A parent Envoy may stop responding up to this long before the meter sees it exit. Measured without a supervisor: 10
 * to 60 ms.
 */
const EXITING_MS = 250;
/** The longest delay before the meter observes that a parent has exited. */
const OBSERVATION_DELAY_MS = 50;
/** How long after the parent's exit a lost request is still attributed to that exit. */
const AFTER_EXIT_MS = 1_000;

export interface ExplainedLoss {
  readonly limit: EnvoyLimitation;
  /** The restart or stop during which the loss happened. */
  readonly mark: RestartRecord;
}

/** Returns the Envoy limitation that explains a loss, or undefined if the loss counts as a drop by the supervisor. */
export function attributeLossToEnvoyLimitation(
  protocol: Protocol | "load",
  loss: Loss,
  restarts: readonly RestartRecord[],
  drainTimes: DrainTimes,
): ExplainedLoss | undefined {
  // Check the latest restart first, because it may start within the tolerance window of the previous one.
  for (const mark of restarts.toReversed()) {
    const limit = findEnvoyLimitationCausingLoss(protocol, loss, mark, drainTimes);
    if (limit !== undefined) return { limit, mark };
  }
  return undefined;
}

function findEnvoyLimitationCausingLoss(
  protocol: Protocol | "load",
  loss: Loss,
  restart: RestartRecord,
  drainTimes: DrainTimes,
): EnvoyLimitation | undefined {
  const { kind, triggeredAtMs, liveAtMs, notLiveAtMs = triggeredAtMs, goneAtMs } = restart;
  switch (kind) {
    case "failed":
    case "replaced":
      return undefined;
    case "stop": {
      if (loss.atMs < triggeredAtMs) return undefined;
      if (loss.kind === "refused") return "stopped";
      const drainedAtMs = triggeredAtMs + drainTimes.drainTimeMs - SLACK_MS;
      // When the listener closes, the kernel resets connections in its accept queue. Treat those as refused.
      const isBacklog = protocol === "h1-new" && loss.kind === "reset" && loss.sentAtMs >= drainedAtMs;
      const isHeld = protocol === "tcp-for-ever" && loss.atMs >= drainedAtMs;
      return isBacklog || isHeld ? "stopped" : undefined;
    }
    case "handoff": {
      if (liveAtMs === undefined || goneAtMs === undefined) return undefined;
      // The earliest time at which the parent can have reached its parent shutdown time. On a busy machine the process
      // exits much later than it stops serving, so `goneAtMs` gives no lower limit.
      const shutdownFromMs = notLiveAtMs + drainTimes.parentShutdownTimeMs - SLACK_MS;
      if (protocol === "udp" && loss.kind === "unanswered") {
        const isUnread = isOlderThanEnvoy1_40(restart.from) &&
          isWithin(loss.sentAtMs, triggeredAtMs, goneAtMs + AFTER_EXIT_MS);
        if (isUnread) return "udp_dark";
        const exitingFromMs = Math.min(shutdownFromMs, goneAtMs - EXITING_MS);
        return isWithin(loss.sentAtMs, exitingFromMs, goneAtMs + OBSERVATION_DELAY_MS) ? "udp_end" : undefined;
      }
      const isCut = isWithin(loss.atMs, shutdownFromMs, goneAtMs + AFTER_EXIT_MS);
      // Only the client that never closes its connection is exempt. All others finish in time, so a reset is a real
      // drop.
      return protocol === "tcp-for-ever" && loss.kind === "reset" && isCut ? "parent_shutdown" : undefined;
    }
  }
}

function isWithin(ms: number, fromMs: number, toMs: number): boolean {
  return ms >= fromMs && ms <= toMs;
}

function isOlderThanEnvoy1_40(version: string): boolean {
  const [major = 0, minor = 0] = version.split(".").map(Number);
  return major < 1 || major === 1 && minor < 40;
}
