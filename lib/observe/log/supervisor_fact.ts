import type { WatchMode } from "../../core/model/desired.ts";
/**
 * An event in the supervisor itself, as opposed to a fact from a service's state machine. `kind` is the log event name.
 */
export type SupervisorFact =
  | {
    readonly kind: "supervisor_started";
    readonly version: string;
    readonly runtime: string;
    readonly pid: number;
    readonly services: readonly string[];
  }
  | { readonly kind: "config_loaded"; readonly path: string; readonly services: readonly string[] }
  | {
    readonly kind: "config_applied";
    readonly source: string;
    readonly who: string;
    readonly verdict: string;
    readonly fields: readonly string[];
    readonly added: readonly string[];
    readonly removed: readonly string[];
    readonly digest: string;
    readonly reason?: string;
  }
  | {
    readonly kind: "config_refused";
    readonly source: string;
    readonly who: string;
    readonly refusal: string;
    readonly detail: string;
  }
  | { readonly kind: "journal_failed"; readonly problem: string }
  | { readonly kind: "config_watch_changed"; readonly mode: WatchMode; readonly why: string }
  | { readonly kind: "service_not_added"; readonly name: string; readonly problem: string }
  /**
   * An API request that modifies something or was denied. `action` is the method and path. `who` is the transport and
   * the client's key or certificate.
   */
  | {
    readonly kind: "api_audit";
    readonly who: string;
    readonly action: string;
    readonly status: number;
    readonly outcome: string;
    /** Set if the request was a dry run. */
    readonly dryRun?: true;
    /** The client's process credentials, if the request came over the unix socket. */
    readonly peer?: string;
    /** The reason that the caller gave. */
    readonly reason?: string;
  }
  /**
   * Summarises `count` denied requests from one client in the last minute that got no `api_audit` line. The other
   * fields describe the last of them.
   */
  | {
    readonly kind: "api_denials";
    readonly who: string;
    readonly count: number;
    readonly action: string;
    readonly status: number;
    readonly outcome: string;
  }
  | { readonly kind: "api_listen_retrying"; readonly address: string; readonly problem: string }
  | { readonly kind: "metrics_listen_retrying"; readonly address: string; readonly problem: string }
  | { readonly kind: "metrics_listening"; readonly address: string }
  | { readonly kind: "api_credentials_read"; readonly what: string; readonly count: number }
  | { readonly kind: "api_credentials_failed"; readonly what: string; readonly problem: string }
  /**
   * The Envoy binary's SHA-256 has been computed. Earlier log events identify the binary by `name`, later ones by
   * `sha256`.
   */
  | { readonly kind: "executable_hashed"; readonly service: string; readonly name: string; readonly sha256: string }
  /** Lists the files that are watched because the bootstrap references them (`watch_files`). */
  | { readonly kind: "referenced_files_watched"; readonly service: string; readonly files: readonly string[] }
  /** An epoch hides statistics that `protections` need. `fix` says how to change the bootstrap. */
  | {
    readonly kind: "stats_hidden";
    readonly service: string;
    readonly epoch: number;
    readonly protections: readonly string[];
    readonly fix: string;
  }
  | { readonly kind: "start_refused"; readonly problem: string }
  | { readonly kind: "base_id_chosen"; readonly baseId: number; readonly why: "auto" | "zero_taken" }
  | { readonly kind: "concurrency_chosen"; readonly concurrency: number; readonly why: string }
  | { readonly kind: "binary_pushed"; readonly service: string; readonly digest: string; readonly version: string }
  /** The serving binary has no copy in the binary store. */
  | {
    readonly kind: "binary_not_kept";
    readonly service: string;
    readonly path: string;
    readonly problem: string;
    readonly hasBinaryDir: boolean;
  }
  | { readonly kind: "binary_store_repaired"; readonly service: string; readonly what: string }
  /** With this drain time, the serving epoch will reset its WebSocket and CONNECT streams when it drains. */
  | {
    readonly kind: "drain_resets_streams";
    readonly service: string;
    readonly epoch: number;
    readonly drainTimeMs: number;
    readonly fix: string;
  }
  | { readonly kind: "health_checks_pause"; readonly service: string; readonly problem: string; readonly fix: string }
  | {
    readonly kind: "cold_start_would_fail";
    readonly service: string;
    readonly epoch: number;
    readonly problem: string;
    readonly fix: string;
  }
  | { readonly kind: "relay_failed"; readonly baseId: number; readonly epoch: number; readonly problem: string }
  /** Envoy accepts a bootstrap that epochd cannot parse. */
  | { readonly kind: "bootstrap_unparsed"; readonly path: string; readonly problem: string }
  /** The bootstrap's `admin.allow_paths` blocks a path that epochd uses. */
  | { readonly kind: "admin_path_blocked"; readonly baseId: number; readonly path: string; readonly loss: string }
  /** The file that the user named with Envoy's `--admin-address-path` could not be written. */
  | { readonly kind: "admin_address_not_written"; readonly baseId: number; readonly problem: string }
  /** Envoys that a killed supervisor left running on this base id were terminated. */
  | { readonly kind: "orphans_terminated"; readonly baseId: number; readonly pids: readonly string[] }
  /** Envoy failed to start with the last bootstrap that the fleet gate approved, so another bootstrap is used. */
  | { readonly kind: "approved_bootstrap_abandoned"; readonly service: string; readonly bootstrap: string }
  /**
   * The fleet gate has not approved a bootstrap for this node yet, so Envoy starts with the last one rolled out to the
   * whole fleet.
   */
  | { readonly kind: "fleet_bootstrap_used"; readonly service: string; readonly bootstrap: string }
  | { readonly kind: "started_unapproved"; readonly service: string; readonly why: string }
  | { readonly kind: "slot_file_unusable"; readonly service: string; readonly problem: string }
  | { readonly kind: "signal_received"; readonly signal: string }
  | { readonly kind: "api_listening"; readonly path: string }
  /**
   * Another running supervisor owns the API socket symlink, so this one listens only on `socket`. `pid` is the owner's
   * PID in its own PID namespace.
   */
  | {
    readonly kind: "api_link_held";
    readonly path: string;
    readonly holder: string;
    readonly pid: number | undefined;
    readonly socket: string;
  }
  | { readonly kind: "api_failed"; readonly path: string; readonly problem: string }
  | { readonly kind: "log_lines_dropped"; readonly lines: number }
  /** Sending to the service manager (NOTIFY_SOCKET) failed. */
  | { readonly kind: "notify_failed"; readonly problem: string }
  | {
    readonly kind: "upgrade_began";
    readonly executable: string;
    readonly who: string;
    readonly version: string;
    readonly pid: number;
  }
  | {
    readonly kind: "upgrade_refused";
    readonly executable: string;
    readonly who: string;
    readonly refusal: string;
    readonly detail: string;
  }
  /** All services of the new supervisor are LIVE, and this supervisor's epochs are draining. */
  | { readonly kind: "upgrade_taken_over"; readonly pid: number; readonly version: string }
  | { readonly kind: "upgrade_failed"; readonly pid: number; readonly version: string; readonly problem: string }
  /** The new supervisor is now the main process. This one only drains its epochs. */
  | { readonly kind: "upgrade_handed_over"; readonly pid: number }
  | { readonly kind: "supervisor_exited"; readonly exitCode: number }
  | { readonly kind: "bug"; readonly problem: string };

/**
 * Supervisor facts that also appear in the API's event stream: requested changes and their outcomes. Facts that any
 * client could trigger in bulk, such as denials, are excluded.
 */
export const streamedKinds = [
  "config_applied",
  "config_refused",
  "service_not_added",
  "binary_pushed",
  "executable_hashed",
  "upgrade_began",
  "upgrade_refused",
  "upgrade_failed",
] as const;
export type StreamedFact = Extract<SupervisorFact, { readonly kind: typeof streamedKinds[number] }>;

/** Returns whether a supervisor fact belongs in the API's event stream. */
export function isStreamed(fact: SupervisorFact): fact is StreamedFact {
  return (streamedKinds as readonly string[]).includes(fact.kind);
}
