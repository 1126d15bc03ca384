import type { ServiceConfig } from "../../settings/service_config.ts";
import type { Trigger, TriggerSource } from "../../core/model/event.ts";
import type { Refusal } from "../../core/model/refusal.ts";

/** The flags of the restart that a preflight is for. */
export type PreflightOptions = Partial<Pick<Trigger, "force" | "cold">>;

/** The operations that a configuration change performs on running services. */
export interface RunningServices {
  /**
   * Returns a service's state. `leaving` means removed but still draining. `ended` means added after startup and
   * stopped without ever becoming LIVE.
   */
  getServiceState(name: string): "absent" | "running" | "leaving" | "ended";
  /** Runs the preflight checks for this configuration without starting an epoch. */
  preflight(name: string, config: ServiceConfig, options?: PreflightOptions): Promise<Refusal | undefined>;
  /** Returns the serving epoch's open connections, or undefined if they are unknown. */
  countActiveConnections(name: string): Promise<number | undefined>;
  /** Updates a service's settings. Dynamic settings apply immediately, and the others with the next epoch. */
  updateSettings(name: string, config: ServiceConfig): void;
  /** Starts a new service. Resolves to an error message if one of its directories is unusable. */
  add(name: string, config: ServiceConfig): Promise<string | undefined>;
  /** Drains and removes a service. */
  remove(name: string): void;
  trigger(
    name: string,
    source: TriggerSource,
    options: { readonly force: boolean; readonly gated: boolean; readonly isSettingsChange?: boolean },
  ): { readonly request: string } | undefined;
}
