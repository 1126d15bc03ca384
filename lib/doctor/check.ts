/**
 * The input and the result of an `epochd doctor` check, and helpers that the checks share.
 *
 * @module
 */

import { readTextNow } from "../base/content.ts";
import type { ServiceConfig } from "../settings/service_config.ts";
import type { AdminAddress, Identity } from "../core/model/epoch.ts";
import type { EpochStatus, ServiceStatus } from "../core/status/status.ts";

/** The Envoy process that is currently serving. */
export interface ServingEnvoy {
  readonly pid: number;
  readonly epoch: number;
  readonly admin: AdminAddress;
  /** The parsed /server_info. Absent if the admin does not respond. */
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
    readonly loaded?: ServiceStatus["loaded"];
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
    return readTextNow(path);
  } catch {
    return undefined;
  }
}

/** Formats a size as `512 MiB` or `1.5 GiB`. */
export function formatBytes(bytes: number): string {
  const mebi = bytes / 1_048_576;
  return mebi >= 1024 ? `${(mebi / 1024).toFixed(1)} GiB` : `${mebi.toFixed(0)} MiB`;
}
