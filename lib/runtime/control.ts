/**
 * The interface through which the API and the command line control a running supervisor.
 *
 * @module
 */

import type { ServiceStatus } from "../core/status/status.ts";
import type { Refusal } from "../core/model/refusal.ts";
import type { ConfigSummary } from "./configuration/config_summary.ts";
import type { ConnectionCount } from "../observe/telemetry_source.ts";
import type { Observer, RecordedFact } from "../observe/record.ts";
import type { UpgradeStatus } from "./upgrade/upgrade_status.ts";
import type { RequestOptions } from "../core/model/desired.ts";

export interface SupervisorStatus {
  readonly version: string;
  readonly pid: number;
  /** When the supervisor started, in Unix milliseconds. */
  readonly startedAtMs: number;
  readonly stopping: boolean;
  /** Absent if the supervisor does not track a configuration. */
  readonly config?: ConfigSummary;
  readonly services: Readonly<Record<string, ServiceStatus>>;
  /** Connection counts by service. Present only if they were requested and Envoy responded. */
  readonly connections?: Readonly<Record<string, ConnectionCount>>;
  /** Path of the supervisor's executable. Absent when running from source. */
  readonly executable?: string;
  /** The most recent upgrade of epochd that this supervisor started. */
  readonly upgrade?: UpgradeStatus;
}

/** Options of a restart. */
export interface RestartOptions extends RequestOptions {
  /** In a pod with two Envoy containers (slots), make this standby container take over from the one that is serving. */
  readonly takeover?: boolean;
}

export interface Control {
  status(): SupervisorStatus;
  /**
   * Requests a hot restart. Returns the request id that related events list in `requests`, or undefined if the service
   * does not exist.
   */
  restart(service: string, options: RestartOptions): { readonly request: string } | undefined;
  /** Terminates a draining epoch, which closes its connections. Returns a refusal if that is not possible. */
  terminateDrainingEpoch(service: string, epoch: number): Refusal | undefined;
  /**
   * Calls `observer` with every new fact. If `afterSeq` is given, first replays the buffered facts after it. Returns a
   * function that unsubscribes.
   */
  subscribe(observer: Observer, afterSeq?: number): () => void;
  getRecentFacts(): readonly RecordedFact[];
}
