// Owns: what the runtime needs of the world, as interfaces. Must not: import an adapter or Deno.
// Every call reports its outcome by resolving: an expected failure is a value, only a bug rejects.

import type { AdminAddress, Exit, Plan } from "../../core/model/epoch.ts";
import type {
  Connections,
  Content,
  IdentityResult,
  Inventory,
  RemainingConnections,
  RepairOutcome,
  StandInEnd,
  ValidationShortcut,
  Vitals,
  WatchMode,
} from "../../core/model/event.ts";
import type { GateResponse } from "../../core/model/gate.ts";
import type { Refusal, RefusedBootstrap } from "../../core/model/refusal.ts";
import type { PeerObservation, PeerQuery, Published } from "../../core/model/peer_observation.ts";
import type { ChildSignal } from "../../core/model/effect.ts";
import type { TrafficCounters, TrafficQuery } from "../../core/model/traffic.ts";

/** Time that never jumps; the wall clock is for people. */
export interface Clock {
  /** Milliseconds of a monotonic clock. */
  nowMs(): number;
  /** Unix milliseconds. */
  wallMs(): number;
  /** Calls back once after `afterMs`; the result cancels it. */
  after(afterMs: number, fire: () => void): () => void;
}

export interface SpawnRequest {
  readonly epoch: number;
  readonly plan: Plan;
  readonly sameBinaryAsPid?: number;
}

/** What Envoy's hot restart sockets are: files in the state directory, or abstract names. */
export type SocketKind = "files" | "abstract";

export type Spawned =
  | { readonly kind: "spawned"; readonly process: ChildProcess }
  | { readonly kind: "failed"; readonly refusal: Refusal };

export interface ChildProcess {
  readonly pid: number;
  /** The hot restart sockets that its chain has, where others are asked for: only an epoch 0 can have those. */
  readonly keptSockets?: SocketKind;
  /** Resolves when the process was reaped; never rejects. */
  readonly exit: Promise<Exit>;
  /** False when it has already ended: a reaped pid is never signalled. */
  signal(signal: ChildSignal): boolean;
}

/** Synchronous on purpose: the pid is known before any other event can be looked at. */
export interface Processes {
  spawn(request: SpawnRequest): Spawned;
  /** It is LIVE: from here on it counts as much as this supervisor, where the kernel has to end a process for its memory. */
  serves(pid: number): void;
  /** Keeps the binary that `pid` runs startable, and only those of `keepDigests`; the problem, or undefined. */
  keepBinary(
    binary: { readonly digest: string; readonly path: string; readonly pid: number },
    keepDigests: readonly string[],
  ): string | undefined;
}

/**
 * Every question on a connection of its own (a draining parent answers for ever on old ones), never through a proxy. An answer counts
 * where the socket is held by `pid`, the Envoy's process; without one, where it is a user's who may be this Envoy's.
 */
export interface Admin {
  identity(admin: AdminAddress, pid?: number): Promise<IdentityResult>;
  inventory(
    admin: AdminAddress,
    controlPlaneClusters?: readonly string[],
    pid?: number,
    /** Of one that starts: with the time that it still waits for its control plane. */
    ageMs?: number,
  ): Promise<Inventory | undefined>;
  connections(admin: AdminAddress, pid?: number): Promise<Connections | undefined>;
  traffic(admin: AdminAddress, pid?: number, question?: TrafficQuery): Promise<TrafficCounters | undefined>;
  drain(
    admin: AdminAddress,
    form: "fail_health" | "listeners",
    pid?: number,
  ): Promise<{ readonly ok: boolean; readonly detail: string }>;
}

export interface PreflightRequest {
  readonly depth: "first" | "full";
  readonly hotRestartVersion?: string;
  readonly provenKeys: readonly string[];
  /** To join another pod's Envoy: it lives on this base id on purpose. */
  readonly joining: boolean;
  /** Go on although what comes from files can't be had again. */
  readonly force?: boolean;
  /** `proof` of the plan that serves there. */
  readonly proven?: string;
  /** The file name of a snapshot to take instead of the bootstrap, where it is still there. */
  readonly snapshot?: string;
  /** Where the serving epoch's admin answers: a successor gets that address from it. */
  readonly admin?: AdminAddress;
}

export type PreflightOutcome =
  | { readonly kind: "passed"; readonly plan: Plan; readonly cached: boolean; readonly known?: ValidationShortcut }
  | {
    readonly kind: "refused";
    readonly refusal: Refusal;
    readonly looked?: { readonly bootstrapDigest: string; readonly binaryDigest: string };
  };

export interface Preflight {
  /** `signal` aborts: children of the preflight are ended. */
  run(request: PreflightRequest, signal: AbortSignal): Promise<PreflightOutcome>;
  prune(keepDigests: readonly string[]): Promise<void>;
}

export interface Segment {
  /** Clears INITIALIZING (bit 0 of the u64 at offset 96). */
  repair(): Promise<RepairOutcome>;
  vitals(pid: number, epoch: number, admin: AdminAddress): Promise<Vitals>;
}

/** Who may hand off now, in a fleet; and what the next supervisor of this node has to know of it. */
export interface FleetGate {
  /** `serving`: the digest of the bootstrap that runs. */
  ask(serving: string | undefined, refused?: readonly RefusedBootstrap[]): Promise<GateResponse>;
  /** Gives the place back; resolves to the problem, or undefined. */
  leave(): Promise<string | undefined>;
  keepPlace(why: string): Promise<void>;
  keepAdmitted(bootstrap: string): Promise<void>;
}

/** Bootstraps that served on this node and were taken back: every supervisor of its state directory knows them. */
export interface RefusedBootstraps {
  /** `good`: the snapshot that serves instead. */
  keep(refused: readonly RefusedBootstrap[], good: string): Promise<void>;
  all(): Promise<readonly RefusedBootstrap[]>;
}

/** Whatever answers an Envoy in place of its parent. */
export interface StandIn {
  /** Its pid once it answers; undefined where it never did. */
  readonly began: Promise<number | undefined>;
  readonly end: Promise<StandInEnd>;
  stop(): void;
}

export interface StandIns {
  /**
   * For an epoch that died; ends by itself after `boundMs`. `awaits`: the epoch still lives; `ready` is called when all is prepared, and
   * the stand-in begins when the epoch ends.
   */
  begin(
    asked: {
      readonly epoch: number;
      readonly boundMs: number;
      readonly isPrecaution?: true;
      readonly awaits?: true;
    },
    ready?: () => void,
  ): StandIn;
}

/** A process and where its admin is, or was. */
export interface AskedEnvoy {
  /** Absent where another supervisor has started it. */
  readonly pid?: number | undefined;
  readonly admin: AdminAddress;
}

/** What a predecessor still has; undefined where it can't be known. `isDeaf`: it is known to listen no more. */
export type HeldBy = (
  predecessor: AskedEnvoy & { readonly pid: number },
  successor: AskedEnvoy,
  isDeaf: boolean,
) => Promise<RemainingConnections | undefined>;

/** The links of the slots, once a push or a rollback has moved them. Resolves when they are written; problems are told. */
export interface BinaryLinks {
  /** `running`: the executables of epochs that run, or may be started again. */
  keep(running: readonly string[]): Promise<void>;
  /** `path`: the executable that serves instead. */
  undo(why: string, path: string | undefined, died?: string): Promise<void>;
}

export interface ReadyMarker {
  /** Resolves to the problem, or undefined. Atomic; the content names epoch and pid. */
  write(epoch: number): Promise<string | undefined>;
  remove(): Promise<string | undefined>;
}

export interface WatchedContent {
  /** Reports the content once at the start of the watch and then whenever its digest or its usability changes. */
  watch(
    path: string,
    report: (content: Content) => void,
    mode: (mode: WatchMode, why: string) => void,
  ): { close(): void };
}

/** The state directory as two supervisors of one base id share it. */
export interface PodState {
  look(question: PeerQuery): Promise<PeerObservation>;
  /** Heartbeat and owner.json; resolves to the problem, or undefined. */
  publish(told: Published): Promise<string | undefined>;
  /** handoff.lock: held from before a spawn until LIVE, or until reaped and repaired. */
  takeHandoffLock(waitMs: number): Promise<{ readonly taken: boolean; readonly problem?: string }>;
  releaseHandoffLock(): void;
  /** takeover.lock: held by the slot that waits for the end of the other one's Envoy. */
  askForEnd(isAsked: boolean): Promise<void>;
  /** What has become of it by then shows at the next look. */
  signalOrphan(
    orphan: { readonly pid: number; readonly signal: ChildSignal; readonly unlessLive: boolean },
  ): Promise<void>;
}
