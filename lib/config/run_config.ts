/**
 * The validated configuration of `epochd run`, with all defaults applied.
 *
 * @module
 */

import type { ClientRole } from "../settings/client_role.ts";
import type { ListenAddress } from "../settings/address.ts";
import type { ServiceConfig } from "../settings/service_config.ts";

export interface LogConfig {
  /** The log file. If undefined, epochd logs to stderr. */
  readonly file?: string;
  readonly format: "auto" | "text" | "json";
  readonly level: "debug" | "info" | "warn" | "error";
}

/** The settings of the API's TCP listener. */
export interface ListenConfig {
  readonly address: ListenAddress;
  readonly tls?: { readonly certPath: string; readonly keyPath: string; readonly clientCaPath?: string };
  readonly keysPath?: string;
}

export interface RunConfig {
  /** The services by name. There is always at least one. */
  readonly services: Readonly<Record<string, ServiceConfig>>;
  readonly apiSocket: string;
  /** Whether epochd logs the error and starts anyway if the API socket cannot be created. */
  readonly apiOptional: boolean;
  /** The API's TCP listener. If undefined, the API listens only on its unix socket. */
  readonly apiListen?: ListenConfig;
  /** The address of the unauthenticated metrics listener. If undefined, only the API serves metrics. */
  readonly metricsListen?: ListenAddress;
  readonly apiClientRoles: readonly ClientRole[];
  /** Whether changes made through the API are written back to epochd.yaml. */
  readonly persist: boolean;
  /** Minisign public keys. If there are any, `epochd upgrade` accepts only a binary signed by one of them. */
  readonly upgradePublicKeys: readonly string[];
  readonly log: LogConfig;
  /** The path of epochd.yaml. Undefined if epochd is configured only by flags and environment variables. */
  readonly configPath?: string;
}
