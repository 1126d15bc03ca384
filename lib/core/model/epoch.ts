/**
 * Types for one Envoy process: its plan (binary, bootstrap and arguments), its identity and its exit status.
 *
 * @module
 */

import type { PlanSockets } from "./sockets.ts";
import type { Inputs } from "./inputs.ts";

/** The address at which epochd reaches Envoy's admin endpoint. A path that starts with `@` is an abstract socket. */
export type AdminAddress =
  | { readonly kind: "tcp"; readonly host: string; readonly port: number }
  /** `epoch` is set for a private admin socket, which leads to that epoch and no other. */
  | { readonly kind: "unix"; readonly path: string; readonly epoch?: number };

/** Inputs that have passed a preflight, with everything needed to start their Envoy. */
export interface Plan extends Inputs {
  /**
   * The bootstrap's snapshot in the state directory, named by digest, so that Envoy runs exactly what was validated.
   */
  readonly bootstrapPath: string;
  /**
   * The file that Envoy starts from instead, if `--config-yaml` alone cannot give it its private admin. It is the
   * bootstrap merged with the user's `--config-yaml`, without `admin.socket_options`.
   */
  readonly derivedBootstrapPath?: string;
  readonly binaryPath: string;
  /** Where users reach the admin of the serving epoch. A port 0 is replaced when the plan is spawned. */
  readonly admin: AdminAddress;
  /** The sockets that epochd binds or keeps for this plan. The core does not read them. */
  readonly sockets?: PlanSockets;
  /** Identifies the state of the files that the bootstrap references. Absent if those are unknown. */
  readonly referencedFiles?: string;
  /** Set if Envoy gets its listeners by xDS. */
  readonly hasDynamicListeners?: true;
  /** Set if Envoy's overload manager has the action that leaves connections in the accept queue. */
  readonly canStopAccepting?: true;
  /** Set if Envoy may have a tracer or an access log that sends in batches. It drops the last batch when it exits. */
  readonly buffersTelemetry?: true;
  /** The index of the runtime layer that holds the values of POST /runtime_modify, if there is one. */
  readonly adminLayer?: number;
  /**
   * A fingerprint with which two supervisors can tell that they run the same Envoy configuration. Absent if that
   * depends on more than the bootstrap and binary.
   */
  readonly proof?: string;
  /**
   * The drain time of this Envoy, and the time that its predecessor may drain. Changed settings apply only to later
   * epochs.
   */
  readonly drainTimeMs?: number;
  readonly parentShutdownTimeMs?: number;
}

/** Returns the file name of the snapshot of a bootstrap that was read from `path`. It is the same in every pod. */
export function snapshotName(digest: string, path: string): string {
  return digest + (/(?<=[^/])\.[^./]*$/.exec(path)?.[0] ?? "");
}

/** Returns the digest of a bootstrap from the file name of its snapshot. */
export function digestOfSnapshot(name: string): string {
  return name.split(".", 1)[0]!;
}

/** Whether these inputs come with the results of a preflight, so that they can be spawned immediately. */
export function isChecked(plan: Inputs): plan is Plan {
  return "bootstrapPath" in plan;
}

/** The exit status of a process. */
export interface Exit {
  /** 0 to 255, or 128 + the signal number. */
  readonly code: number;
  readonly signal?: string;
  /** The cause of the exit, if epochd could determine it. */
  readonly why?: string;
}

/** Whether the exit code is 0. Envoy exits so after /quitquitquit, SIGTERM, SIGINT or a Terminate request. */
export function isCleanExit({ code, signal }: Exit): boolean {
  return code === 0 && signal === undefined;
}

/** Formats an exit status, for example `exit code 1` or `killed by SIGSEGV`, followed by its cause if known. */
export function formatExit({ code, signal, why }: Exit): string {
  const how = signal === undefined ? `exit code ${code}` : `killed by ${signal}`;
  return why === undefined ? how : `${how}: ${why}`;
}

/** A spawned Envoy process. `attempt` is its unique id; `number` (--restart-epoch) is reused after a failure. */
export interface Child {
  readonly attempt: number;
  readonly number: number;
  readonly plan: Plan;
  /** Its private admin socket, once the spawn has completed. */
  readonly admin: AdminAddress;
  readonly spawnedAtMs: number;
  /** How long after LIVE it sends Terminate: its --parent-shutdown-time-s. Absent for epoch 0. */
  readonly terminatesParentAfterMs?: number;
  /** Absent until the spawn has completed. */
  readonly pid?: number;
}

/** An Envoy that has reported LIVE at its own epoch number. */
export interface Epoch extends Child {
  readonly liveAtMs: number;
  /** The version from /server_info, for example `<sha>/1.40.0/Clean/RELEASE/BoringSSL`. */
  readonly version: string;
  /** `hot_restart_version` from /server_info. A successor's binary must report the same. */
  readonly hotRestartVersion: string;
}

/** Extracts `1.40.0` from `<sha>/1.40.0/Clean/RELEASE/BoringSSL`. Returns text in any other format unchanged. */
export function extractEnvoyReleaseNumber(text: string): string {
  return text.split("/")[1] ?? text;
}

/** Whether a version, in either form that {@link extractEnvoyReleaseNumber} takes, is this release or a later one. */
export function isEnvoyAtLeast(version: string, major: number, minor: number): boolean {
  const [ownMajor = 0, ownMinor = 0] = extractEnvoyReleaseNumber(version).split(".").map(Number);
  return ownMajor > major || (ownMajor === major && ownMinor >= minor);
}

/** The fields of a /server_info response that identify an Envoy. */
export interface Identity {
  readonly epoch: number;
  readonly state: "LIVE" | "DRAINING" | "PRE_INITIALIZING" | "INITIALIZING";
  readonly version: string;
  readonly hotRestartVersion: string;
  /** The number of worker threads, if the response includes it. */
  readonly concurrency?: number;
}
