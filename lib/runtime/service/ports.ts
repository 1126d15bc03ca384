/**
 * The interfaces that the runtime uses for I/O, implemented in lib/adapters. Expected failures are returned as values.
 * A rejected promise indicates a bug.
 *
 * @module
 */

import type { AdminAddress, Exit, Plan } from "../../core/model/epoch.ts";
import type {
  AdminState,
  Connections,
  IdentityResult,
  Inventory,
  RepairOutcome,
  SuccessorCheckResult,
  ValidationShortcut,
} from "../../core/model/event.ts";
import type { Vitals, WatchedPlan } from "../../core/model/health.ts";
import type { Refusal } from "../../core/model/refusal.ts";
import type { PeerObservation, PeerQuery, Published } from "../../core/model/peer_observation.ts";
import type { ChildSignal, PreflightRequest } from "../../core/model/effect.ts";
import type { Traffic } from "../../core/model/traffic.ts";
import type { ObservedEpoch } from "../../core/model/draining.ts";
import type { Content, Inputs, Overrides, WatchedFile } from "../../core/model/inputs.ts";
import type { WatchMode } from "../../core/model/desired.ts";

/** Source of time and timers. Deadlines use the monotonic clock, and the wall clock is only for display. */
export interface Clock {
  /** Returns monotonic time in milliseconds. */
  nowMs(): number;
  /** Returns Unix time in milliseconds. */
  wallMs(): number;
  /** Calls `fire` once after `afterMs`. Returns a function that cancels the timer. */
  after(afterMs: number, fire: () => void): () => void;
}

export interface SpawnRequest {
  readonly epoch: number;
  readonly plan: Plan;
  /** The epoch whose sockets the new one inherits. */
  readonly parent?: number;
  /** Replaces the plan's --parent-shutdown-time-s. */
  readonly terminatesParentAfterMs?: number;
}

export type SpawnResult =
  /** `admin` is the Envoy's private admin socket, and `publicAdmin` the address that leads to it after the commit. */
  | {
    readonly kind: "spawned";
    readonly process: ChildProcess;
    readonly admin: AdminAddress;
    readonly publicAdmin: AdminAddress;
  }
  | { readonly kind: "failed"; readonly refusal: Refusal };

export interface ChildProcess {
  readonly pid: number;
  /** Resolves when the process has been reaped. Never rejects. */
  readonly exit: Promise<Exit>;
  /**
   * Sends a signal. Returns false without sending it if the process has been reaped, since its PID may have been
   * reused.
   */
  signal(signal: ChildSignal): boolean;
}

/** Starts Envoy processes. `spawn` is synchronous so that the PID is known before any other event is processed. */
export interface Processes {
  spawn(request: SpawnRequest): SpawnResult;
  /** Sets the OOM score adjustment of an Envoy that has become LIVE to that of this supervisor. */
  markServing(pid: number): void;
}

/**
 * Client for Envoy's admin interface. Each request opens a new connection, and never uses a proxy. A response from any
 * address but a private admin socket is trusted only if the socket belongs to a user that this Envoy may run as.
 */
export interface Admin {
  queryIdentity(admin: AdminAddress, pid?: number): Promise<IdentityResult>;
  queryLoadedResources(admin: AdminAddress, pid?: number, query?: InventoryQuery): Promise<Inventory | undefined>;
  drain(
    admin: AdminAddress,
    form: "fail_health" | "listeners",
    pid?: number,
  ): Promise<{ readonly ok: boolean; readonly detail: string }>;
}

/** What to read in addition to the cheap parts of an Envoy's inventory. */
export interface InventoryQuery {
  /** Age of a starting Envoy. If given, the result includes how much longer it will wait for its control plane. */
  readonly ageMs?: number;
  /** Also list the subscriptions that a `stats_matcher` hides, which takes a dump of the whole configuration. */
  readonly isThorough?: true;
}

/** Reads counts that depend on Envoy's statistics, which a stats matcher can hide. Undefined means unknown. */
export interface Stats {
  queryConnections(admin: AdminAddress, pid?: number): Promise<Connections | undefined>;
  /** Counts the successes and failures of an Envoy's own clients since its start. */
  queryTraffic(admin: AdminAddress, pid?: number): Promise<Traffic | undefined>;
}

export type PreflightOutcome =
  | {
    readonly kind: "passed";
    readonly plan: Plan;
    readonly cached: boolean;
    readonly known?: ValidationShortcut;
    /** Why file-based xDS resources were not checked completely. */
    readonly filesUnchecked?: string;
    /** Why `plan` has a file's current content instead of the requested one. */
    readonly unavailable?: string;
  }
  | { readonly kind: "refused"; readonly refusal: Refusal };

export interface Preflight {
  /** Runs the preflight checks. Aborting `signal` kills any processes that they started. */
  run(request: PreflightRequest, signal: AbortSignal): Promise<PreflightOutcome>;
  /** Returns the `Plan.referencedFiles` that a preflight would find now. */
  fingerprintReferencedFiles(plan: Inputs): Promise<string | undefined>;
}

export interface SharedMemorySegment {
  /** Clears the INITIALIZING flag in Envoy's shared memory (bit 0 of the u64 at offset 96). */
  clearInitializingFlag(): Promise<RepairOutcome>;
}

/** Reads what the kernel shows about the serving Envoy. */
export interface VitalsReader {
  read(pid: number, admin: AdminAddress, plan: WatchedPlan): Promise<Vitals>;
}

/** Saves what the next supervisor of the state directory needs. */
export interface PlanStore {
  saveOverrides(overrides: Overrides): Promise<void>;
  saveLastGood(plan: Plan): Promise<void>;
}

/** Reads the bootstrap and the binary, and keeps their content available by digest. */
export interface Contents {
  readFiles(): Promise<Readonly<Record<WatchedFile, Content>>>;
  /** Stores the binary that `pid` runs for a later rollback, and deletes content that is no longer in use. */
  keep(plan: Plan, pid: number, version: string): Promise<void>;
}

/** An Envoy process and its current or former admin address. */
export interface EnvoyEndpoint {
  /** Absent if another supervisor started the process. */
  readonly pid?: number;
  readonly admin: AdminAddress;
}

/** Compares a LIVE successor with its predecessor, which still accepts connections. */
export interface SuccessorCheck {
  compare(predecessor: EnvoyEndpoint, successor: EnvoyEndpoint): Promise<SuccessorCheckResult>;
  /** Gives the successor what an operator has set through the predecessor's admin. See `Plan.adminLayer`. */
  carryAdminState(
    predecessor: EnvoyEndpoint,
    successor: EnvoyEndpoint,
    adminLayer: number | undefined,
  ): Promise<AdminState | Extract<SuccessorCheckResult, { kind: "unresponsive" }>>;
}

/** Decides which Envoy accepts connections. `pid` is that of an Envoy of this supervisor. */
export interface Handoffs {
  /** Resolves when the workers of a LIVE successor have started, when it has exited, or after a few seconds. */
  waitForWorkers(pid: number): Promise<void>;
  /** Gives an Envoy the admin address, and makes its predecessor drain. */
  commit(pid: number): void;
  /** Makes a successor that will not be committed close its listeners. */
  abort(pid: number): void;
  /** Starts or stops keeping the serving epoch's static listen sockets. `report` gets the epoch that they are from. */
  keepSockets(isWanted: boolean, report: (epoch: number | undefined) => void): void;
}

/** Queries and signals the Envoys of a base id through their relays, whichever supervisor started them. */
export interface DrainingEpochs {
  /** Lists the running epochs, with the usage of the draining ones, and keeps their counters for the serving epoch. */
  observe(): Promise<{ readonly epochs: readonly ObservedEpoch[]; readonly isMemoryShort: boolean }>;
  signal(epoch: number, signal: ChildSignal): void;
  /** Resolves to whether the newest Envoy has UDP listeners, or to undefined if that is unknown. */
  hasUdpListeners(): Promise<boolean | undefined>;
}

export interface ReadyMarker {
  /**
   * Atomically writes the epoch and PID to the file that signals readiness. Resolves to an error message on failure.
   */
  write(epoch: number): Promise<string | undefined>;
  remove(): Promise<string | undefined>;
}

export interface WatchedContent {
  /** Watches a file. Reports its content once at the start, and again whenever its digest or its usability changes. */
  watch(
    path: string,
    report: (content: Content) => void,
    mode: (mode: WatchMode, reason: string) => void,
  ): { close(): void };
}

/** Coordinates supervisors that share a base id, through files in their common state directory. */
export interface PodState {
  observePeers(query: PeerQuery): Promise<PeerObservation>;
  /**
   * Writes the heartbeat file and owner.json. Resolves to an error message on failure.
   *
   * @param isMarkerWritten The outcome of the latest write of the ready marker. A peer removes its own marker when
   *   owner.json says `ready`, so that is published only after this has resolved to true.
   */
  writeHeartbeatAndOwner(state: Published, isMarkerWritten?: Promise<boolean>): Promise<string | undefined>;
  /**
   * Acquires handoff.lock. It is held from before a spawn until the Envoy is LIVE, or until it has been reaped and
   * shared memory repaired.
   */
  takeHandoffLock(waitMs: number): Promise<{ readonly taken: boolean; readonly problem?: string }>;
  releaseHandoffLock(): void;
  /**
   * Acquires or releases takeover.lock, which one of a pod's two epochd containers holds while it waits for the other
   * container's Envoy to exit.
   */
  requestColdTakeover(isRequested: boolean): Promise<void>;
}
