import type { ServiceConfig } from "../../settings/service_config.ts";
import type { Refusal } from "../../core/model/refusal.ts";
import type { RequestedChange, RequestOptions } from "../../core/model/desired.ts";

/** The operations that a configuration change performs on running services. */
export interface RunningServices {
  /**
   * Returns a service's state. `leaving` means removed but still draining. `ended` means added after startup and
   * stopped without ever becoming LIVE.
   */
  getServiceState(name: string): "absent" | "running" | "leaving" | "ended";
  /** Runs the preflight checks for this configuration without starting an epoch. */
  preflight(name: string, config: ServiceConfig, options?: RequestOptions): Promise<Refusal | undefined>;
  /** Returns the serving epoch's open connections, or undefined if they are unknown. */
  countActiveConnections(name: string): Promise<number | undefined>;
  /** Updates a service's settings. Dynamic settings apply immediately, and the others with the next epoch. */
  updateSettings(name: string, config: ServiceConfig): void;
  /** Starts a new service. Resolves to an error message if one of its directories is unusable. */
  add(name: string, config: ServiceConfig): Promise<string | undefined>;
  /** Drains and removes a service. */
  remove(name: string): void;
  /** Submits a request. Resolves to its id once it is queued, or to undefined if the service does not exist. */
  request(name: string, request: RequestedChange & RequestOptions): Promise<string | undefined>;
}
