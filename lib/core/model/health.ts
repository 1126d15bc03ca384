/**
 * Types for the health of the serving epoch.
 *
 * @module
 */

import type { Plan } from "./epoch.ts";

/** The part of a plan that the check of its vitals needs. */
export type WatchedPlan = Pick<Plan, "canStopAccepting" | "hasDynamicListeners" | "sockets">;

/** A time in which an Envoy has left clients waiting, according to the kernel. */
export interface Stall {
  /**
   * - `stopped`: all threads of the process are stopped.
   * - `listener`: every socket of a TCP listener has a queue, and no connection has been accepted from any.
   * - `overload`: the same, but the overload manager has or may have stopped accepting on purpose.
   * - `sockets`: some accept queue has not shrunk, as with one blocked worker of four.
   */
  readonly kind: "stopped" | "listener" | "overload" | "sockets";
  readonly forMs: number;
  /** One line, such as `listener 0.0.0.0:80 accepts none of its waiting connections`. */
  readonly detail: string;
}

/** What the kernel shows about an Envoy's process and sockets. */
export interface Vitals {
  /** Whether the Envoy holds a listening socket other than its admin's. Absent if that is unknown. */
  readonly isListening?: boolean;
  /** The path of a unix listener whose file is gone, or leads to another socket. */
  readonly lostSocketFile?: string;
  /** The worst current stall. Absent if none is visible. */
  readonly stall?: Stall;
}

/** The health of the epoch identified by `attempt`. */
export interface Health {
  readonly attempt: number;
  /** The polls since the admin last responded, the time of the first, and why the last failed, if it has. */
  readonly unanswered?: { readonly polls: number; readonly sinceMs: number; readonly detail?: string };
  /** The stall at the last check. `isOverdue` is true once it has lasted for `watchdog`. */
  readonly stall?: Omit<Stall, "forMs"> & { readonly sinceMs: number; readonly isOverdue: boolean };
  /** When the overload manager last explained a stall. Only the time since then counts towards a hang. */
  readonly overloadedAtMs?: number;
  /** The earliest time for the next query of the vitals. */
  readonly vitalsDueAtMs?: number;
  readonly isKilled?: true;
}
