// Owns: the names of everything epochd expects to refuse. Must not: throw, or hold a stack.

/** Names are API: they stand in logs, in the ledger, in HTTP problems and in tests. */
export type RefusalName =
  | "address_in_use"
  | "address_unavailable"
  | "admin_address_differs"
  | "admin_address_missing"
  | "admin_paths_missing"
  | "base_id_held"
  | "binary_hangs"
  | "binary_missing"
  | "binary_not_elf"
  | "binary_not_executable"
  | "binary_too_large"
  | "binary_wrong_architecture"
  | "bootstrap_invalid"
  | "bootstrap_missing"
  | "bootstrap_unreadable"
  | "child_died"
  | "control_plane_away"
  | "control_plane_silent"
  | "digest_differs"
  | "disk_full"
  | "drain_not_finished"
  | "gate_closed"
  | "handoff_elsewhere"
  | "hot_restart_version_differs"
  | "internal_error"
  | "live_timeout"
  | "no_other_slot"
  | "push_busy"
  | "push_not_now"
  | "refused_before"
  | "resource_invalid"
  | "resource_rejected"
  | "segment_foreign"
  | "segment_missing"
  | "shared_memory_unusable"
  | "signature_invalid"
  | "signature_missing"
  | "size_differs"
  | "slot_unknown"
  | "slot_unsafe"
  | "slots_off"
  | "slots_unsafe"
  | "slots_unwritable"
  | "snapshot_failed"
  | "spawn_failed"
  | "stopping"
  | "superseded_by_crash"
  | "superseded"
  | "unchanged"
  | "upload_broken"
  | "verdict_bad";

/** An expected "no": what was refused and what the reader can do about it. */
export interface Refusal {
  readonly name: RefusalName;
  /** One line: what, the value, what is expected. */
  readonly detail: string;
}

/** A bootstrap that served and was taken back, as the state directory keeps it. */
export interface RefusedBootstrap {
  readonly digest: string;
  readonly refusal: Refusal;
  /** Of the permission by which it came, where the gate of the fleet gives some. */
  readonly mark?: string;
}

/** A refusal by its name and its one line. */
export function refusal(name: RefusalName, detail: string): Refusal {
  return { name, detail };
}
