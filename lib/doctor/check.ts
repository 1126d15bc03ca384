/**
 * The input and the result of an `epochd doctor` check, and helpers that the checks share.
 *
 * @module
 */

import { readTextSync } from "../base/content.ts";
import type { ServiceConfig } from "../settings/service_config.ts";
import type { AdminAddress, Identity } from "../core/model/epoch.ts";
import type { EpochStatus, ServiceStatus } from "../core/status/status.ts";

/** The Envoy process that is currently serving. */
export interface ServingEnvoy {
  readonly pid: number;
  readonly epoch: number;
  /** The admin address of the bootstrap. */
  readonly admin: AdminAddress;
  /** The epoch's own admin socket, if it was found. */
  readonly privateAdmin?: AdminAddress;
  /** The epoch that responds at `admin`, or `blocked` if `admin.allow_paths` hides it. Absent if no Envoy responds. */
  readonly epochAtAdmin?: number | "blocked";
  /** The parsed /server_info from the epoch's private admin. Absent if that does not respond. */
  readonly identity?: Identity;
}

/** The service that `epochd doctor` examines: its settings, and its supervisor and Envoy if they are running. */
export interface CheckedService {
  readonly service: string;
  readonly config: ServiceConfig;
  /**
   * The supervisor that runs the service. If there is none, `config` comes from the flags and the configuration file.
   */
  readonly supervisor?: {
    readonly pid: number;
    readonly epochs: readonly EpochStatus[];
    readonly draining?: ServiceStatus["draining"];
    readonly loaded?: ServiceStatus["loaded"];
    readonly sync?: ServiceStatus["sync"];
    /** The files whose content was rolled back. */
    readonly rolledBackFiles?: readonly string[];
  };
  readonly serving?: ServingEnvoy;
  /** Whether doctor runs in a Kubernetes pod. */
  readonly inPod: boolean;
  /** A prefix for system paths such as /proc and /dev/shm. It is empty except in tests. */
  readonly root: string;
}

/** Reads a text file. Returns undefined on any error. */
export function tryReadText(path: string): string | undefined {
  try {
    return readTextSync(path);
  } catch {
    return undefined;
  }
}

/** The result of one `epochd doctor` check. */
export interface Finding {
  /** The name of the check, such as `shared_memory` or `base_id`. These names are part of the public API. */
  readonly check: string;
  /**
   * `fail`: the next hot restart will break. `warn`: it may break or be costly. `unknown`: the check could not be made.
   */
  readonly verdict: "ok" | "warn" | "fail" | "unknown";
  /** What the check found, including the measured values. */
  readonly found: string;
  /** How to fix the problem. Present for every `warn` and `fail`. */
  readonly todo?: string;
}

/** A finding without the name of its check. */
export type CheckResult = Omit<Finding, "check">;

/** Creates the result of a check that passed. */
export function ok(found: string): CheckResult {
  return { verdict: "ok", found };
}

/** Creates the result of a check that could not be made. */
export function unknown(found: string): CheckResult {
  return { verdict: "unknown", found };
}

/** Creates the result for a problem that may break a hot restart, with advice on fixing it. */
export function warn(found: string, todo: string): CheckResult {
  return { verdict: "warn", found, todo };
}

/** Creates the result for a problem that will break the next hot restart, with advice on fixing it. */
export function fail(found: string, todo: string): CheckResult {
  return { verdict: "fail", found, todo };
}
