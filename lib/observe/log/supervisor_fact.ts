// Owns: what happens to the supervisor itself rather than to a service, as data. Must not: hold texts.

import type { WatchMode } from "../../core/model/event.ts";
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
  | { readonly kind: "config_history_failed"; readonly problem: string }
  | { readonly kind: "config_watch_changed"; readonly mode: WatchMode; readonly why: string }
  | { readonly kind: "service_not_added"; readonly name: string; readonly problem: string }
  /** A write, or a denial: `action` is method and path, `who` the channel and the key or certificate. */
  | {
    readonly kind: "api_audit";
    readonly who: string;
    readonly action: string;
    readonly status: number;
    readonly outcome: string;
    /** It was only asked what would happen. */
    readonly dryRun?: true;
    /** The process at the other end of the unix socket. */
    readonly peer?: string;
    /** The reason, as the caller gave it. */
    readonly reason?: string;
  }
  /** `count` more denials of this client than lines of api_audit were written, in the last minute; the last of them. */
  | {
    readonly kind: "api_denials";
    readonly who: string;
    readonly count: number;
    readonly action: string;
    readonly status: number;
    readonly outcome: string;
  }
  | { readonly kind: "api_waits"; readonly address: string; readonly problem: string }
  | { readonly kind: "metrics_waits"; readonly address: string; readonly problem: string }
  | { readonly kind: "metrics_listening"; readonly address: string }
  | { readonly kind: "api_credentials_read"; readonly what: string; readonly count: number }
  | { readonly kind: "api_credentials_failed"; readonly what: string; readonly problem: string }
  /** Facts until now have its `name`, from now on they have its sha256. */
  | { readonly kind: "executable_hashed"; readonly service: string; readonly name: string; readonly sha256: string }
  /** Named by the bootstrap (`watch_files`). */
  | { readonly kind: "named_files_watched"; readonly service: string; readonly files: readonly string[] }
  | { readonly kind: "start_refused"; readonly problem: string }
  | { readonly kind: "base_id_chosen"; readonly baseId: number }
  | { readonly kind: "concurrency_chosen"; readonly concurrency: number; readonly why: string }
  | {
    readonly kind: "binary_switched";
    readonly service: string;
    readonly to: string;
    readonly version: string;
    readonly source: "push" | "rollback";
  }
  | { readonly kind: "binary_proven"; readonly service: string; readonly digest: string }
  | {
    readonly kind: "binary_undone";
    readonly service: string;
    readonly from: string;
    readonly to: string;
    readonly why: string;
  }
  | { readonly kind: "binary_store_repaired"; readonly service: string; readonly what: string }
  | { readonly kind: "binary_store_failed"; readonly service: string; readonly problem: string }
  | { readonly kind: "launch_record_failed"; readonly baseId: number; readonly epoch: number; readonly problem: string }
  /** Envoys of this base id whose supervisor was killed before they would end with it. */
  | { readonly kind: "orphans_ended"; readonly baseId: number; readonly pids: readonly string[] }
  /** Which slot of the pod is to serve can't be read: the last wish stays. */
  /** The bootstrap that the gate of the fleet let through last did not come up: what there is now starts. */
  | { readonly kind: "admitted_given_up"; readonly service: string; readonly bootstrap: string }
  /** This node has no admitted bootstrap of its own: the first epoch gets that of the fleet, or what is configured. */
  | { readonly kind: "fleet_bootstrap_taken"; readonly service: string; readonly bootstrap: string }
  /** The configured bootstrap is `refused`, since it served here and was taken back. */
  | {
    readonly kind: "good_bootstrap_taken";
    readonly service: string;
    readonly bootstrap: string;
    readonly refused: string;
    readonly why: string;
  }
  | { readonly kind: "started_unadmitted"; readonly service: string; readonly why: string }
  | { readonly kind: "slot_file_unusable"; readonly service: string; readonly problem: string }
  | { readonly kind: "stale_marker_removed"; readonly path: string }
  | { readonly kind: "signal_received"; readonly signal: string }
  | { readonly kind: "api_listening"; readonly path: string }
  /** A living supervisor has the link: this one listens on `socket` alone. `pid` in its own PID namespace. */
  | {
    readonly kind: "api_link_held";
    readonly path: string;
    readonly holder: string;
    readonly pid: number | undefined;
    readonly socket: string;
  }
  | { readonly kind: "api_failed"; readonly path: string; readonly problem: string }
  | { readonly kind: "stale_socket_removed"; readonly path: string }
  | { readonly kind: "log_lines_dropped"; readonly lines: number }
  | { readonly kind: "ledger_failed"; readonly problem: string }
  | { readonly kind: "traces_failed"; readonly problem: string }
  | { readonly kind: "envoy_counters_failed"; readonly baseId: number; readonly problem: string }
  /** The service manager (NOTIFY_SOCKET) can't be told. */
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
  /** Every service of the new supervisor is LIVE; this one's epochs drain. */
  | { readonly kind: "upgrade_taken_over"; readonly pid: number; readonly version: string }
  | { readonly kind: "upgrade_failed"; readonly pid: number; readonly version: string; readonly problem: string }
  /** Nothing is left here: the new one is the main process from now on. */
  | { readonly kind: "upgrade_handed_over"; readonly pid: number }
  | { readonly kind: "supervisor_ended"; readonly exitCode: number }
  | { readonly kind: "bug"; readonly problem: string };

/** What of it is in the event stream as well: changes that were asked for, and what became of them. No client can flood it with these. */
export const streamedKinds = [
  "config_applied",
  "config_refused",
  "service_not_added",
  "binary_switched",
  "binary_proven",
  "binary_undone",
  "executable_hashed",
  "upgrade_began",
  "upgrade_refused",
  "upgrade_failed",
] as const;
export type StreamedFact = Extract<SupervisorFact, { readonly kind: typeof streamedKinds[number] }>;

export function isStreamed(fact: SupervisorFact): fact is StreamedFact {
  return (streamedKinds as readonly string[]).includes(fact.kind);
}
